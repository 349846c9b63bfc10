{{- define "tim-operator.name" -}}
{{- if contains "tim-operator" .Release.Name }}{{ .Release.Name | trunc 50 | trimSuffix "-" }}{{ else }}{{ printf "%s-operator" (.Release.Name | trunc 40 | trimSuffix "-") }}{{ end }}
{{- end }}

{{- define "tim-operator.selector" -}}
app.kubernetes.io/name: tim-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "tim-operator.labels" -}}
{{ include "tim-operator.selector" . }}
app.kubernetes.io/version: {{ include "tim-operator.labelValue" .Chart.AppVersion }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
app.kubernetes.io/part-of: timcluster
helm.sh/chart: {{ include "tim-operator.labelValue" (printf "%s-%s" .Chart.Name .Chart.Version) }}
{{- end }}

{{- /* A version as a valid label value. Flux appends +DIGEST to the version of a chart from an OCIRepository. */ -}}
{{- define "tim-operator.labelValue" -}}
{{- . | replace "+" "_" | trunc 63 | trimAll "-_." | quote }}
{{- end }}

{{- define "tim-operator.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (include "tim-operator.name" .) }}
{{- end }}

{{- define "tim-operator.image" -}}
{{- with .Values.image.registry }}{{ . }}/{{ end }}{{ .Values.image.repository }}{{ if .Values.image.digest }}@{{ .Values.image.digest }}{{ else }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}
{{- end }}

{{- /* The namespaces to watch, as a comma-separated list; empty: all. */ -}}
{{- define "tim-operator.watchNamespaces" -}}
{{- if .Values.watchNamespaces }}{{ join "," .Values.watchNamespaces }}{{ else if eq .Values.rbac.scope "namespaced" }}{{ .Release.Namespace }}{{ end }}
{{- end }}

{{- /* "true" if the Prometheus Operator's object of the values' .section is wanted. `auto` follows its CRDs. A section
       is absent after `helm upgrade --reuse-values` from a release without it. */ -}}
{{- define "tim-operator.monitors" -}}
{{- $enabled := get .root.Values .section | default dict | dig "enabled" false | toString -}}
{{- if .root.Capabilities.APIVersions.Has "monitoring.coreos.com/v1" -}}
  {{- if ne $enabled "false" }}true{{ end -}}
{{- else if eq $enabled "true" -}}
  {{- fail (printf "%s.enabled needs the CRDs of the Prometheus Operator (monitoring.coreos.com/v1), which this Kubernetes cluster does not have" .section) -}}
{{- end -}}
{{- end }}

{{- /* Merges .patch into .base in place. Maps merge by key, and null removes a key. Lists merge by name if every item
       of both has one; other lists are replaced. */ -}}
{{- define "tim-operator.merge" -}}
{{- range $key, $value := .patch -}}
  {{- $present := get $.base $key -}}
  {{- if kindIs "invalid" $value -}}
    {{- $_ := unset $.base $key -}}
  {{- else if and (kindIs "map" $present) (kindIs "map" $value) -}}
    {{- include "tim-operator.merge" (dict "base" $present "patch" $value) -}}
  {{- else if and (include "tim-operator.isNamedList" $present) (include "tim-operator.isNamedList" $value) -}}
    {{- $byName := dict -}}
    {{- range $present }}{{ $_ := set $byName (toString .name) . }}{{ end -}}
    {{- range $item := $value -}}
      {{- with get $byName (toString $item.name) -}}
        {{- include "tim-operator.merge" (dict "base" . "patch" $item) -}}
      {{- else -}}
        {{- $present = append $present $item -}}
      {{- end -}}
    {{- end -}}
    {{- $_ := set $.base $key $present -}}
  {{- else -}}
    {{- $_ := set $.base $key $value -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* "true" for a non-empty list whose items all have a name; otherwise empty. */ -}}
{{- define "tim-operator.isNamedList" -}}
{{- $named := and (kindIs "slice" .) (not (empty .)) -}}
{{- if $named }}{{ range . }}{{ $named = and $named (kindIs "map" .) (hasKey . "name") }}{{ end }}{{ end -}}
{{- if $named }}true{{ end -}}
{{- end }}

{{- /* Renders the template tim-operator.KIND with overlay.KIND merged into it. */ -}}
{{- define "tim-operator.withOverlay" -}}
{{- $object := include (printf "tim-operator.%s" .kind) .root | fromYaml -}}
{{- with $object.Error }}{{ fail . }}{{ end -}}
{{- $overlay := get (.root.Values.overlay | default dict) .kind | default dict -}}
{{- include "tim-operator.merge" (dict "base" $object "patch" (deepCopy $overlay)) -}}
{{- toYaml $object -}}
{{- end }}
