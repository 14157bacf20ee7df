# The controller creates, copies, expands and deletes volumes. It has a mount and a key of its own.
# Volumes that are in use do not need this pod.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: lcfs-controller
  namespace: lcfs
spec:
  replicas: 1
  strategy:
    type: Recreate # two of these pods on one node would want the same mount point
  selector:
    matchLabels: {app.kubernetes.io/name: lcfs-controller}
  template:
    metadata:
      labels: {app.kubernetes.io/name: lcfs-controller}
      annotations: {kubectl.kubernetes.io/default-container: driver}
    spec:
      priorityClassName: system-cluster-critical
      nodeSelector: {kubernetes.io/os: linux}
      serviceAccountName: lcfs-controller
      enableServiceLinks: false # a Service could set a variable LCFS_…, which is a setting
      shareProcessNamespace: true # the driver finds the mount's process by its id
      terminationGracePeriodSeconds: 90 # to flush
      initContainers:
        - name: mount
          restartPolicy: Always # starts before the other containers, and stops after them
          image: lcfs
          args:
            - mount
            - --foreground
            - --keys-from=/keys
            - --memory-limit=512M
            - --cache-size=0
            - --wait=1h
            - /mnt/lcfs
          securityContext: {privileged: true, runAsUser: 0, runAsGroup: 0}
          resources:
            requests: {cpu: 50m, memory: 512Mi}
          startupProbe:
            exec:
              command: [/usr/bin/lcfs, csi, --check, /mnt/lcfs]
            periodSeconds: 2
            timeoutSeconds: 30
            failureThreshold: 1800
          readinessProbe:
            exec:
              command: [/usr/bin/lcfs, csi, --check, /mnt/lcfs]
            periodSeconds: 10
            timeoutSeconds: 30
          volumeMounts:
            - {name: keys, mountPath: /keys, readOnly: true}
            - {name: state, mountPath: /etc/lcfs/keys}
            - {name: run, mountPath: /run}
            - {name: mnt, mountPath: /mnt, mountPropagation: Bidirectional}
      containers:
        - name: driver
          image: lcfs
          args:
            - csi
            - /mnt/lcfs/kubernetes
            - --only=controller
            - --endpoint=unix:///csi/csi.sock
            - --await-mount
          securityContext:
            runAsUser: 0
            runAsGroup: 0
            readOnlyRootFilesystem: true
            # To copy and remove the files of all users. Without SYS_ADMIN, a clone would silently
            # lack the extended attributes trusted.*.
            capabilities:
              drop: [ALL]
              add: [CHOWN, DAC_OVERRIDE, FOWNER, FSETID, MKNOD, SETFCAP, SYS_ADMIN]
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: run, mountPath: /run}
            - {name: mnt, mountPath: /mnt, mountPropagation: HostToContainer}
        - name: provisioner
          image: registry.k8s.io/sig-storage/csi-provisioner:v6.4.1
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=1m
            - --extra-create-metadata # a volume's record names its claim
          securityContext:
            runAsUser: 0 # for the socket
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
        - name: resizer
          image: registry.k8s.io/sig-storage/csi-resizer:v2.3.1
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=1m
            - --handle-volume-inuse-error=false # needs no right to watch pods
          securityContext:
            runAsUser: 0 # for the socket
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
        - name: snapshotter
          image: registry.k8s.io/sig-storage/csi-snapshotter:v8.7.1
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=1m
            - --feature-gates=CSIVolumeGroupSnapshot=false
          securityContext:
            runAsUser: 0 # for the socket
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
      volumes:
        - name: keys
          secret: {secretName: lcfs-controller, defaultMode: 0400}
        - name: state # the renewed certificate and the last keyring, but not the key
          hostPath: {path: /var/lib/csi.lcfs/controller/state, type: DirectoryOrCreate}
        - name: run # lcfs creates /run/lcfs in it, with a stricter mode
          emptyDir: {medium: Memory}
        - name: socket
          emptyDir: {medium: Memory}
        - name: mnt # never an emptyDir: the kubelet removes all files below one
          hostPath: {path: /var/lib/csi.lcfs/controller/mnt, type: DirectoryOrCreate}
