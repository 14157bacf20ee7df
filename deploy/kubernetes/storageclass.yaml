apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: lcfs
provisioner: csi.lcfs
allowVolumeExpansion: true
reclaimPolicy: Delete
# parameters: # the first three are options of 'lcfs project set'
#   replicas: "2"
#   files: 1M
#   snapshots: "off"
#   fsGroupChangePolicy: Always
