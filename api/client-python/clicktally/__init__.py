"""Connects an ad server to a clicktally cluster. docs/guides/clients.md is its manual."""

from .client import Client
from .report import Report

__all__ = ["Client", "Report"]
