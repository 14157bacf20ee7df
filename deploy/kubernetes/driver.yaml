apiVersion: v1
kind: Namespace
metadata:
  name: lcfs
  labels:
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: csi.lcfs
spec:
  attachRequired: false
  # The kubelet repeats its call, with which the driver mends a volume whose mount has died.
  requiresRepublish: true
  # A new volume is open to every user of the pod. With File, each of those calls would walk
  # through all files.
  fsGroupPolicy: None
  volumeLifecycleModes: [Persistent]
