{{- /* Applies one entry of prometheusRule.alerts to .rule in place. */ -}}
{{- define "tim-operator.overrideAlert" -}}
{{- if hasKey .override "threshold" -}}
  {{- $threshold := `([<>]) [0-9.]+$` -}}
  {{- if not (regexMatch $threshold .rule.expr) -}}
    {{- fail (printf "TIM-C102 prometheusRule.alerts.%s.threshold: this alert has no threshold; remove the value." .rule.alert) -}}
  {{- end -}}
  {{- $_ := set .rule "expr" (regexReplaceAll $threshold .rule.expr (printf "${1} %v" .override.threshold)) -}}
{{- end -}}
{{- with .override.for }}{{ $_ := set $.rule "for" . }}{{ end -}}
{{- $_ := mergeOverwrite .rule.labels (.override.labels | default dict) -}}
{{- end }}

{{- if include "tim-operator.monitors" (dict "root" . "section" "prometheusRule") }}
{{- $values := .Values.prometheusRule }}
{{- $overrides := $values.alerts | default dict }}

{{- /* Limit the rules to this release's operator and nodes. The ServiceMonitor's job is the name of the Service. */}}
{{- $text := .Files.Get "files/monitoring/alerts.yaml" }}
{{- $text = replace `job="tim-operator"` (printf "job=%q, namespace=%q" (include "tim-operator.name" .) .Release.Namespace) $text }}
{{- with include "tim-operator.watchNamespaces" . }}
  {{- $text = replace `job="tim-node"` (printf `job="tim-node", namespace=~%q` (replace "," "|" .)) $text }}
{{- end }}

{{- $groups := list }}
{{- $known := list }}
{{- range $group := (fromYaml $text).groups }}
  {{- $rules := list }}
  {{- range $rule := $group.rules }}
    {{- $known = append $known $rule.alert }}
    {{- $override := get $overrides $rule.alert | default dict }}
    {{- $_ := mergeOverwrite $rule.labels ($values.alertLabels | default dict) }}
    {{- include "tim-operator.overrideAlert" (dict "rule" $rule "override" $override) }}
    {{- with $values.runbookUrl }}
      {{- $_ := set $rule.annotations "runbook_url" (printf "%s#%s" . (lower $rule.alert)) }}
    {{- end }}
    {{- if dig "enabled" true $override }}{{ $rules = append $rules $rule }}{{ end }}
  {{- end }}
  {{- if $rules }}{{ $groups = append $groups (set $group "rules" $rules) }}{{ end }}
{{- end }}
{{- include "tim-operator.checkNames" (dict "prefix" "prometheusRule.alerts." "given" $overrides "known" $known) }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "tim-operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- merge (include "tim-operator.labels" . | fromYaml) ($values.labels | default dict) | toYaml | nindent 4 }}
spec:
  groups: {{- toYaml $groups | nindent 2 }}
{{- end }}
