{{- /* deploy/kubernetes/driver.yaml has the reasons. */ -}}
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: csi.lcfs
spec:
  attachRequired: false
  requiresRepublish: true
  fsGroupPolicy: None
  volumeLifecycleModes: [Persistent]
