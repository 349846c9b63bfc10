{{- if .Values.rbac.create }}
{{- $rules := .Files.Get "files/rules.yaml" | fromYaml }}
{{- $clusters := $rules.clusters }}
{{- if (.Values.issuer | default dict).name }}
{{- $clusters = concat $clusters $rules.certificates }}
{{- end }}
{{- range (.Values.managedDatabases | default dict).resources }}
{{- $verbs := concat (list "get" "list" "create" "patch") (ternary (list "delete") list (.delete | default false)) }}
{{- $clusters = append $clusters (dict "apiGroups" (list .group) "resources" (list .resource) "verbs" $verbs) }}
{{- end }}
{{- range include "tim-operator.classes" . | fromJson }}
{{- range .resources }}
{{- $rule := dict "apiGroups" (list .group) "resources" (list .resource) "verbs" (list "get" "list" "create" "patch" "delete") }}
{{- if not (has $rule $clusters) }}{{ $clusters = append $clusters $rule }}{{ end }}
{{- end }}
{{- end }}
{{- $name := include "tim-operator.name" . }}
{{- $subject := dict "kind" "ServiceAccount" "name" (include "tim-operator.serviceAccount" .) "namespace" .Release.Namespace }}
{{- if eq .Values.rbac.scope "cluster" }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ printf "%s-%s" .Release.Namespace $name }}
  labels: {{- include "tim-operator.labels" . | nindent 4 }}
rules: {{- toYaml (concat $clusters $rules.zones) | nindent 0 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ printf "%s-%s" .Release.Namespace $name }}
  labels: {{- include "tim-operator.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ printf "%s-%s" .Release.Namespace $name }}}
subjects: [{{ $subject | toJson }}]
{{- else }}
{{- range (include "tim-operator.watchNamespaces" . | splitList ",") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels: {{- include "tim-operator.labels" $ | nindent 4 }}
rules: {{- toYaml $clusters | nindent 0 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels: {{- include "tim-operator.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{{ $subject | toJson }}]
{{- end }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels: {{- include "tim-operator.labels" . | nindent 4 }}
rules: {{- toYaml $rules.lease | nindent 0 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-lease
  namespace: {{ .Release.Namespace }}
  labels: {{- include "tim-operator.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-lease}
subjects: [{{ $subject | toJson }}]
{{- end }}
