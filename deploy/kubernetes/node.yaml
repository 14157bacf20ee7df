# The driver on each node. It makes bind mounts of the node's mount, and has no key. Programs do not
# notice when this pod ends.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: lcfs-node
  namespace: lcfs
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: lcfs-node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: lcfs-node}
    spec:
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      tolerations:
        - operator: Exists
      automountServiceAccountToken: false
      enableServiceLinks: false # a Service could set a variable LCFS_…, which is a setting
      hostPID: true # to see whether a new mount over a dead one would harm a container
      containers:
        - name: driver
          image: lcfs
          args:
            - csi
            - /mnt/lcfs/kubernetes
            - --only=node
            - --node-id=$(NODE)
            - --endpoint=unix:///csi/csi.sock
            - --await-mount
            - --group-policy=OnRootMismatch
          env:
            - name: NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          securityContext: {privileged: true, runAsUser: 0, runAsGroup: 0}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: mnt, mountPath: /mnt, mountPropagation: HostToContainer}
            - {name: pods, mountPath: /var/lib/kubelet/pods, mountPropagation: Bidirectional}
        - name: registrar
          image: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.18.0
          args:
            - --csi-address=/csi/csi.sock
            - --kubelet-registration-path=/var/lib/kubelet/plugins/csi.lcfs/csi.sock
          securityContext:
            runAsUser: 0 # for the sockets
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: registration, mountPath: /registration}
      volumes:
        - name: mnt
          hostPath: {path: /var/lib/csi.lcfs/node/mnt, type: DirectoryOrCreate}
        - name: socket
          hostPath: {path: /var/lib/kubelet/plugins/csi.lcfs, type: DirectoryOrCreate}
        - name: pods
          hostPath: {path: /var/lib/kubelet/pods, type: Directory}
        - name: registration
          hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}
