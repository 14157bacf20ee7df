{{- /* deploy/kubernetes/node.yaml has the reasons. */ -}}
{{- $kubelet := clean .Values.kubeletDir -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: lcfs-node
  namespace: {{ .Release.Namespace | quote }}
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
      enableServiceLinks: false
      {{- include "lcfs.pullSecrets" . | nindent 6 }}
      hostPID: true
      containers:
        - name: driver
          image: {{ include "lcfs.image" . }}
          args:
            - csi
            - {{ printf "/mnt/lcfs/%s" .Values.directory | quote }}
            - --only=node
            - --node-id=$(NODE)
            - --endpoint=unix:///csi/csi.sock
            - --await-mount
            - --group-policy={{ .Values.fsGroupChangePolicy }}
          env:
            - name: NODE
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- range $name, $dirs := dict "LCFS_ALLOW" .Values.allow "LCFS_ALLOW_READ" .Values.allowRead }}
            {{- if $dirs }}
            - name: {{ $name }}
              value: {{ join "," $dirs | quote }}
            {{- end }}
            {{- end }}
          securityContext: {privileged: true, runAsUser: 0, runAsGroup: 0}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: mnt, mountPath: /mnt, mountPropagation: HostToContainer}
            - {name: pods, mountPath: {{ print $kubelet "/pods" | quote }}, mountPropagation: Bidirectional}
        - name: registrar
          image: {{ .Values.sidecars.registrar | quote }}
          args:
            - --csi-address=/csi/csi.sock
            - {{ printf "--kubelet-registration-path=%s/plugins/csi.lcfs/csi.sock" $kubelet | quote }}
          securityContext:
            runAsUser: 0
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
          hostPath: {path: {{ print $kubelet "/plugins/csi.lcfs" | quote }}, type: DirectoryOrCreate}
        - name: pods
          hostPath: {path: {{ print $kubelet "/pods" | quote }}, type: Directory}
        - name: registration
          hostPath: {path: {{ print $kubelet "/plugins_registry" | quote }}, type: Directory}
