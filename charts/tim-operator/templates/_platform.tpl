{{- /* The enabled database classes by name, as JSON: those in files/classes, with managedDatabases.classes merged in. */ -}}
{{- define "tim-operator.classes" -}}
{{- $stated := dict -}}
{{- range $path, $_ := .Files.Glob "files/classes/*.yaml" -}}
  {{- $_ := set $stated (base $path | trimSuffix ".yaml") ($.Files.Get $path | fromYaml) -}}
{{- end -}}
{{- include "tim-operator.merge" (dict "base" $stated "patch" (deepCopy ((.Values.managedDatabases).classes | default dict))) -}}
{{- $enabled := dict -}}
{{- range $name, $_ := $stated -}}
  {{- $class := dict -}}
  {{- include "tim-operator.inherit" (dict "into" $class "name" $name "stated" $stated "path" list) -}}
  {{- if dig "enabled" true $class -}}
    {{- include "tim-operator.checkClass" (dict "name" $name "class" $class) -}}
    {{- $_ := set $enabled $name (omit $class "enabled" "extends") -}}
  {{- end -}}
{{- end -}}
{{- toJson $enabled -}}
{{- end }}

{{- /* Merges the class .name into .into, after the one that it extends. .path has the classes that have led here. */ -}}
{{- define "tim-operator.inherit" -}}
{{- if or (not (hasKey .stated .name)) (has .name .path) -}}
  {{- fail (printf "TIM-C102 managedDatabases.classes.%s.extends: %s is not a class, or extends itself. Known: %s" (last .path) .name (keys .stated | sortAlpha | join ", ")) -}}
{{- end -}}
{{- $class := get .stated .name -}}
{{- with $class.extends -}}
  {{- include "tim-operator.inherit" (dict "into" $.into "name" . "stated" $.stated "path" (append $.path $.name)) -}}
{{- end -}}
{{- include "tim-operator.merge" (dict "base" .into "patch" (deepCopy $class)) -}}
{{- end }}

{{- /* Refuses a class with which the operator could not start, or could create no database. */ -}}
{{- define "tim-operator.checkClass" -}}
{{- $place := printf "TIM-C102 managedDatabases.classes.%s" .name -}}
{{- if not (and (.class.template).apiVersion (.class.template).kind .class.resources) -}}
  {{- fail (printf "%s needs resources, and a template with apiVersion and kind; add them, or set extends." $place) -}}
{{- end -}}
{{- $known := list "DATABASE" "DATABASE_ID" "SIZE" "STORAGE_CLASS" "S3_PATH" "S3_REGION" "S3_ENDPOINT" "S3_SECRET" "S3_ID_KEY" "S3_SECRET_KEY" -}}
{{- range regexFindAll `\$\(TIM_\w*\)` (toJson .class) -1 -}}
  {{- if not (has (. | trimPrefix "$(TIM_" | trimSuffix ")") $known) -}}
    {{- fail (printf "%s: %s is not a placeholder. Known: TIM_%s" $place . (join ", TIM_" $known)) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* What the operator offers to every TimCluster, as the JSON of its `Platform`. */ -}}
{{- define "tim-operator.platform" -}}
{{- $classes := include "tim-operator.classes" . | fromJson -}}
{{- range $classes }}{{ $_ := unset . "resources" }}{{ end -}}
{{- $platform := dict "databaseClasses" $classes -}}
{{- $issuer := .Values.issuer | default dict -}}
{{- with $issuer.name }}{{ $_ := set $platform "issuer" (dict "name" . "kind" ($issuer.kind | default "ClusterIssuer")) }}{{ end -}}
{{- with .Values.telemetry.otlpEndpoint }}{{ $_ := set $platform "otlpEndpoint" . }}{{ end -}}
{{- toJson $platform -}}
{{- end }}
