# The one mount of each node. All volumes on the node are bind mounts of it, and fail when this pod
# ends. So Kubernetes must never replace the pod by itself.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: lcfs-mount
  namespace: lcfs
spec:
  updateStrategy:
    type: OnDelete
  selector:
    matchLabels: {app.kubernetes.io/name: lcfs-mount}
  template:
    metadata:
      labels: {app.kubernetes.io/name: lcfs-mount}
    spec:
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      tolerations:
        - operator: Exists
      automountServiceAccountToken: false
      enableServiceLinks: false # a Service could set a variable LCFS_…, which is a setting
      hostNetwork: true # the mount does not depend on the pods of the network
      hostPID: true # the mount can tell the programs of other pods apart
      terminationGracePeriodSeconds: 90 # to flush
      containers:
        - name: mount
          image: lcfs
          args:
            - mount
            - --foreground
            - --keys-from=/keys
            - --snapshots=off
            - --memory-limit=1G
            - --wait=1h
            - /mnt/lcfs
          securityContext: {privileged: true, runAsUser: 0, runAsGroup: 0}
          # No limit, and no startup or liveness probe: each could end the mount under its programs.
          resources:
            requests: {cpu: 100m, memory: 1Gi}
          readinessProbe:
            exec:
              command: [/usr/bin/lcfs, csi, --check, /mnt/lcfs]
            periodSeconds: 10
            timeoutSeconds: 30
          volumeMounts:
            - {name: keys, mountPath: /keys, readOnly: true}
            - {name: state, mountPath: /etc/lcfs/keys}
            - {name: cache, mountPath: /var/cache/lcfs}
            - {name: run, mountPath: /run}
            - {name: mnt, mountPath: /mnt, mountPropagation: Bidirectional}
      volumes:
        - name: keys
          secret: {secretName: lcfs-nodes, defaultMode: 0400}
        - name: state # the renewed certificate and the last keyring, but not the key
          hostPath: {path: /var/lib/csi.lcfs/node/state, type: DirectoryOrCreate}
        - name: cache # encrypted blocks; --cache-size limits them
          hostPath: {path: /var/lib/csi.lcfs/node/cache, type: DirectoryOrCreate}
        - name: run # lcfs creates /run/lcfs in it, with a stricter mode
          emptyDir: {medium: Memory}
        - name: mnt
          hostPath: {path: /var/lib/csi.lcfs/node/mnt, type: DirectoryOrCreate}
