# kustomization.yaml leaves this out, because not every cluster knows the kind.
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: lcfs
driver: csi.lcfs
deletionPolicy: Delete
