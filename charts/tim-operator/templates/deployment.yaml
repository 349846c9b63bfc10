{{- include "tim-operator.checkValues" . }}
{{- define "tim-operator.deployment" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "tim-operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "tim-operator.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "tim-operator.selector" . | nindent 6 }}
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 1, maxSurge: 1}
  template:
    metadata:
      labels: {{- merge (include "tim-operator.labels" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "tim-operator.serviceAccount" . }}
      automountServiceAccountToken: true
      terminationGracePeriodSeconds: 30
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        {{- if not .Values.platformAssignsIds }}
        runAsUser: 65532
        runAsGroup: 65532
        {{- end }}
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels: {{- include "tim-operator.selector" . | nindent 12 }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
      - name: operator
        image: {{ include "tim-operator.image" . }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        env:
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        - {name: TIM_OPERATOR_LEASE, value: {{ include "tim-operator.name" . | quote }}}
        - {name: TIM_OPERATOR_LOG, value: {{ .Values.log.filter | quote }}}
        - {name: TIM_OPERATOR_CONCURRENCY, value: {{ .Values.concurrency | quote }}}
        {{- with (include "tim-operator.watchNamespaces" .) }}
        - {name: TIM_OPERATOR_WATCH_NAMESPACES, value: {{ . | quote }}}
        {{- end }}
        {{- with .Values.nodeImage }}
        - {name: TIM_OPERATOR_NODE_IMAGE, value: {{ . | quote }}}
        {{- end }}
        {{- with (.Values.managedDatabases | default dict).image }}
        - {name: TIM_OPERATOR_DATABASE_IMAGE, value: {{ . | quote }}}
        {{- end }}
        {{- with (.Values.managedDatabases | default dict).resources }}
        - name: TIM_OPERATOR_DATABASE_RESOURCES
          value: "{{ range $index, $entry := . }}{{ if $index }},{{ end }}{{ $entry.resource }}.{{ $entry.group }}{{ end }}"
        {{- end }}
        - {name: TIM_OPERATOR_PLATFORM, value: {{ include "tim-operator.platform" . | quote }}}
        {{- with .Values.telemetry.otlpEndpoint }}
        - {name: TIM_OPERATOR_OTLP_ENDPOINT, value: {{ . | quote }}}
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        ports:
        - {name: http, containerPort: 8080, protocol: TCP}
        livenessProbe:
          httpGet: {path: /healthz, port: http}
          periodSeconds: 10
          failureThreshold: 3
        readinessProbe:
          httpGet: {path: /readyz, port: http}
          periodSeconds: 5
        resources: {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
{{- end }}
{{ include "tim-operator.withOverlay" (dict "root" . "kind" "deployment") }}
