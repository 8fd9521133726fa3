apiVersion: v2
name: clicktally
description: Counts ad clicks exactly once, in real time and again for the invoice.
type: application
version: 0.5.0
# The pods' preStop hook sleeps without a shell.
kubeVersion: ">=1.30.0-0"
