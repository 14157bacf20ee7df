{{- /* deploy/kubernetes/mount.yaml has the reasons. */ -}}
{{- if .Values.mount.enabled -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: lcfs-mount
  namespace: {{ .Release.Namespace | quote }}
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
      enableServiceLinks: false
      {{- include "lcfs.pullSecrets" . | nindent 6 }}
      hostNetwork: true
      hostPID: true
      terminationGracePeriodSeconds: 90
      containers:
        - name: mount
          image: {{ include "lcfs.image" . }}
          args:
            - mount
            - --foreground
            - --keys-from=/keys
            - --snapshots=off
            - --memory-limit={{ .Values.mount.memory | trimSuffix "i" }}
            {{- with .Values.mount.cacheSize | toString | trimSuffix "i" | trimSuffix "<nil>" }}
            - --cache-size={{ . }}
            {{- end }}
            - --wait=1h
            - /mnt/lcfs
          {{- include "lcfs.mountEnv" . | nindent 10 }}
          securityContext: {privileged: true, runAsUser: 0, runAsGroup: 0}
          resources:
            requests: {cpu: 100m, memory: {{ .Values.mount.memory | quote }} }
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
          secret: {secretName: {{ .Values.secrets.nodes | quote }}, defaultMode: 0400}
        - name: state
          hostPath: {path: /var/lib/csi.lcfs/node/state, type: DirectoryOrCreate}
        - name: cache
          hostPath: {path: /var/lib/csi.lcfs/node/cache, type: DirectoryOrCreate}
        - name: run
          emptyDir: {medium: Memory}
        - name: mnt
          hostPath: {path: /var/lib/csi.lcfs/node/mnt, type: DirectoryOrCreate}
{{- end }}
