{{- /* deploy/kubernetes/controller.yaml has the reasons. */ -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: lcfs-controller
  namespace: {{ .Release.Namespace | quote }}
spec:
  replicas: 1
  strategy:
    type: Recreate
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
      enableServiceLinks: false
      {{- include "lcfs.pullSecrets" . | nindent 6 }}
      shareProcessNamespace: true
      terminationGracePeriodSeconds: 90
      initContainers:
        - name: mount
          restartPolicy: Always
          image: {{ include "lcfs.image" . }}
          args:
            - mount
            - --foreground
            - --keys-from=/keys
            - --memory-limit=512M
            - --cache-size=0
            - --wait=1h
            - /mnt/lcfs
          {{- include "lcfs.mountEnv" . | nindent 10 }}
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
          image: {{ include "lcfs.image" . }}
          args:
            - csi
            - {{ printf "/mnt/lcfs/%s" .Values.directory | quote }}
            - --only=controller
            - --endpoint=unix:///csi/csi.sock
            - --await-mount
          securityContext:
            runAsUser: 0
            runAsGroup: 0
            readOnlyRootFilesystem: true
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
          image: {{ .Values.sidecars.provisioner | quote }}
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=1m
            - --extra-create-metadata
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
        - name: resizer
          image: {{ .Values.sidecars.resizer | quote }}
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=1m
            - --handle-volume-inuse-error=false
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
        - name: snapshotter
          image: {{ .Values.sidecars.snapshotter | quote }}
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=1m
            - --feature-gates=CSIVolumeGroupSnapshot=false
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
      volumes:
        - name: keys
          secret: {secretName: {{ .Values.secrets.controller | quote }}, defaultMode: 0400}
        - name: state
          hostPath: {path: /var/lib/csi.lcfs/controller/state, type: DirectoryOrCreate}
        - name: run
          emptyDir: {medium: Memory}
        - name: socket
          emptyDir: {medium: Memory}
        - name: mnt
          hostPath: {path: /var/lib/csi.lcfs/controller/mnt, type: DirectoryOrCreate}
