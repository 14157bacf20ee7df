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
  # The driver applies a pod's fsGroup itself, once for each pod. The kubelet would walk through
  # all files at each of those calls.
  fsGroupPolicy: None
  volumeLifecycleModes: [Persistent]
