# EKS has no class for encrypted volumes. The chart's values name this one.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: clicktally
provisioner: ebs.csi.aws.com
parameters:
  type: gp3
  encrypted: "true"
  throughput: "250"
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
