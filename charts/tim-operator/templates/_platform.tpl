{{- /* What the operator offers to every TimCluster, as the JSON of its `Platform`. */ -}}
{{- define "tim-operator.platform" -}}
{{- $platform := dict -}}
{{- $issuer := .Values.issuer | default dict -}}
{{- with $issuer.name }}{{ $_ := set $platform "issuer" (dict "name" . "kind" ($issuer.kind | default "ClusterIssuer")) }}{{ end -}}
{{- with .Values.telemetry.otlpEndpoint }}{{ $_ := set $platform "otlpEndpoint" . }}{{ end -}}
{{- toJson $platform -}}
{{- end }}
