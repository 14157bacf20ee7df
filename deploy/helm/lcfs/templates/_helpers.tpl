{{- define "lcfs.image" -}}
{{- $repository := required "set image.repository to the place of lcfs in your registry" .Values.image.repository -}}
{{- $tag := required "set image.tag to the tag that scripts/image has printed" .Values.image.tag -}}
{{- printf "%s:%v" $repository (kindIs "float64" $tag | ternary (int64 $tag) $tag) | quote -}}
{{- end -}}

{{- define "lcfs.pullSecrets" -}}
{{- with .Values.image.pullSecrets -}}
imagePullSecrets:
{{- range . }}
  - name: {{ . | quote }}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "lcfs.mountEnv" -}}
{{- with .Values.masters -}}
env:
  - name: LCFS_MASTER
    value: {{ join "," . | quote }}
{{- end -}}
{{- end -}}
