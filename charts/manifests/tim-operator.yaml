# Install the TimCluster operator without Helm: kubectl apply --server-side -f charts/manifests/tim-operator.yaml
# Generated from charts/tim-operator by charts/manifests/generate; changes here are overwritten.
---
apiVersion: v1
kind: Namespace
metadata:
  name: tim-system
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
# Source: tim-operator/templates/poddisruptionbudget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/instance: tim
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: tim-operator
    app.kubernetes.io/part-of: timcluster
    app.kubernetes.io/version: 0.1.0
  name: tim-operator
  namespace: tim-system
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/instance: tim
      app.kubernetes.io/name: tim-operator
  unhealthyPodEvictionPolicy: AlwaysAllow

---
# Source: tim-operator/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: tim-operator
  namespace: tim-system
  labels:
    app.kubernetes.io/name: tim-operator
    app.kubernetes.io/instance: tim
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/part-of: timcluster
automountServiceAccountToken: false

---
# Source: tim-operator/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
  name: timclusters.timcluster.io
spec:
  group: timcluster.io
  names:
    categories:
    - tim
    kind: TimCluster
    plural: timclusters
    shortNames:
    - timc
    singular: timcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Nodes wanted.
      jsonPath: .spec.replicas
      name: Desired
      type: integer
    - description: Nodes that serve.
      jsonPath: .status.readyReplicas
      name: Ready
      type: integer
    - description: What is going on, for humans.
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: Ranges of the partition map.
      jsonPath: .status.partitions.ranges
      name: Partitions
      type: integer
    - description: Version that all nodes run.
      jsonPath: .status.version
      name: Version
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Why the phase is what it is.
      jsonPath: .status.phaseReason
      name: Reason
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A cluster of tim nodes: how many, of which image, on which databases.'
        properties:
          spec:
            description: 'A cluster of tim nodes: how many, of which image, on which
              databases.'
            properties:
              clusterId:
                description: 'Identity of the cluster in databases, certificates and
                  handshakes; cannot be changed. Absent: NAMESPACE.NAME.'
                maxLength: 105
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                type: string
              config:
                description: Additions to the nodes' configuration file.
                properties:
                  inline:
                    description: |-
                      Keys of node.toml, as the configuration reference names them (`sessions.commands_off: [14]`) or by section
                      (`sessions: {commands_off: [14]}`); they win over what the operator sets, except identity, addresses and paths. A
                      change restarts the nodes one by one.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  secretRefs:
                    description: Secrets with further TOML, read in this order, each
                      over the ones before.
                    items:
                      description: One key of a Secret that holds TOML.
                      properties:
                        key:
                          default: tim.toml
                          description: Key in the Secret.
                          maxLength: 253
                          minLength: 1
                          type: string
                        name:
                          description: Name of the Secret.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 8
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    - key
                    x-kubernetes-list-type: map
                type: object
              databases:
                description: 'The databases that hold the partitions. None: one SQLite
                  file on the volume of the single node.'
                items:
                  description: A database that holds partitions.
                  properties:
                    dsnSecretRef:
                      description: |-
                        The Secret with its DSN (`sqlite:`, `postgres:` or `mysql:`). On a laptop a Secret that is not among the documents
                        means a SQLite file.
                      properties:
                        key:
                          default: dsn
                          description: Key in the Secret.
                          maxLength: 253
                          minLength: 1
                          type: string
                        name:
                          description: Name of the Secret.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    name:
                      description: Name by which ranges refer to it.
                      maxLength: 40
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                  required:
                  - dsnSecretRef
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              disruption:
                default:
                  maxUnavailable: 1
                description: How many nodes an eviction may take away at the same
                  time (PodDisruptionBudget).
                properties:
                  maxUnavailable:
                    default: 1
                    description: Nodes that may be away voluntarily at the same time.
                      0 forbids evictions.
                    format: int32
                    maximum: 1000
                    minimum: 0
                    type: integer
                type: object
              drain:
                default:
                  connectionsPerSecond: 500
                  onTimeout: Force
                  settleSeconds: 5
                  timeoutSeconds: 300
                description: How a node is emptied before it stops.
                properties:
                  connectionsPerSecond:
                    default: 500
                    description: Connections closed per second, so that the others
                      are not stormed.
                    format: int64
                    maximum: 100000
                    minimum: 1
                    type: integer
                  onTimeout:
                    default: Force
                    description: What happens when the time is over.
                    enum:
                    - Force
                    - Wait
                    type: string
                  settleSeconds:
                    default: 5
                    description: Seconds between leaving the Service and the first
                      closed connection, for load balancers to notice.
                    format: int64
                    maximum: 3600
                    minimum: 0
                    type: integer
                  timeoutSeconds:
                    default: 300
                    description: Seconds a drain may take.
                    format: int64
                    maximum: 86400
                    minimum: 1
                    type: integer
                type: object
              image:
                description: |-
                  Image of the nodes. Absent: the operator's default image at the time the cluster was created; a later release of
                  the operator does not change it. Ignored on a laptop.
                maxLength: 512
                minLength: 1
                type: string
              listeners:
                default:
                - name: client
                  port: 5080
                  service:
                    type: ClusterIP
                  tls: false
                - name: admin
                  port: 5082
                  service:
                    type: ClusterIP
                  tls: false
                description: Ports that clients and administrators use.
                items:
                  description: A port of the nodes.
                  properties:
                    certificateSecretRef:
                      description: |-
                        The Secret with the certificate that clients believe, as cert-manager writes it and `kubectl create secret tls`
                        makes it. A changed one is taken up without a restart. On a laptop a Secret that is not among the documents means
                        the node's own certificate.
                      properties:
                        name:
                          description: Name of the Secret.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    name:
                      description: What it is for.
                      enum:
                      - client
                      - admin
                      type: string
                    port:
                      description: The port.
                      maximum: 65535
                      minimum: 1
                      type: integer
                    service:
                      default:
                        type: ClusterIP
                      description: The Service in front of it.
                      properties:
                        annotations:
                          additionalProperties:
                            type: string
                          description: Annotations of the Service, for load balancers.
                          maxProperties: 32
                          type: object
                        type:
                          default: ClusterIP
                          description: Type of the Service.
                          enum:
                          - ClusterIP
                          - NodePort
                          - LoadBalancer
                          type: string
                      type: object
                    tls:
                      default: false
                      description: |-
                        Whether it speaks TLS: with the certificate of `certificateSecretRef`, or else with the node's own, which browsers
                        do not believe.
                      type: boolean
                  required:
                  - name
                  - port
                  type: object
                maxItems: 2
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: 'TIM-C102 listeners: port 5083 belongs to the links between
                    nodes, choose another'
                  rule: self.all(l, l.port != 5083)
                - message: 'TIM-C102 listeners: two listeners cannot share a port'
                  rule: size(self) < 2 || self[0].port != self[1].port
                - message: 'TIM-C102 listeners: certificateSecretRef needs tls: true,
                    else nobody is shown the certificate'
                  rule: self.all(l, !has(l.certificateSecretRef) || l.tls)
              networkPolicy:
                default:
                  enabled: false
                description: A NetworkPolicy for the nodes.
                properties:
                  clientFrom:
                    description: 'Who may reach the client port; needs `enabled`.
                      Empty: everybody.'
                    items:
                      description: 'Who may reach a port: pods, namespaces, or addresses.'
                      properties:
                        ipBlock:
                          description: Addresses; not together with selectors.
                          properties:
                            cidr:
                              description: The range, such as 10.0.0.0/8.
                              maxLength: 64
                              minLength: 1
                              type: string
                            except:
                              description: Ranges within it that are left out.
                              items:
                                maxLength: 64
                                type: string
                              maxItems: 32
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: Namespaces with these labels.
                          properties:
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: Labels and their values.
                              maxProperties: 16
                              type: object
                          type: object
                        podSelector:
                          description: Pods with these labels, in the cluster's namespace
                            or those of `namespaceSelector`.
                          properties:
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: Labels and their values.
                              maxProperties: 16
                              type: object
                          type: object
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  enabled:
                    default: false
                    description: Whether to make one.
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: 'TIM-C102 networkPolicy: clientFrom needs enabled: true,
                    else everybody may still connect'
                  rule: self.enabled || !has(self.clientFrom) || size(self.clientFrom)
                    == 0
              partitioning:
                description: Which database holds which slots.
                properties:
                  layout:
                    description: |-
                      The partition map that a new cluster begins with: each range reaches from its lower bound to the next. Read once;
                      later edits move nothing and set the condition LayoutDiffers. Absent: the databases share the slots evenly.
                    items:
                      description: A range of slots, by its lower bound, and the database
                        that holds it.
                      properties:
                        database:
                          description: Name of a database in `spec.databases`.
                          maxLength: 40
                          minLength: 1
                          type: string
                        from:
                          description: First slot of the range.
                          maximum: 1048575
                          minimum: 0
                          type: integer
                      required:
                      - database
                      - from
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - from
                    x-kubernetes-list-type: map
                    x-kubernetes-validations:
                    - message: 'TIM-C108 partitioning.layout: exactly one range must
                        begin at slot 0, else the first slots belong to nobody'
                      rule: size(self) == 0 || self.exists_one(r, r.from == 0)
                type: object
              pod:
                default:
                  terminationGracePeriodSeconds: 360
                description: Settings of the pods.
                properties:
                  overlay:
                    description: |-
                      A partial pod template (`metadata`, `spec`), merged over the operator's as a strategic merge: containers, volumes
                      and environment by name, everything else by key. The node's container is called `node`.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  resources:
                    description: 'Resources of the node''s container. It requests
                      `cpu: 100m` and `memory: 128Mi` unless that resource is named
                      here.'
                    properties:
                      limits:
                        additionalProperties:
                          description: IntOrString is a type that can hold an int32
                            or a string.  When used in JSON or YAML marshalling and
                            unmarshalling, it produces or consumes the inner type.  This
                            allows you to have, for example, a JSON field that can
                            accept a name or number.
                          x-kubernetes-int-or-string: true
                        description: What may not be exceeded.
                        maxProperties: 8
                        type: object
                      requests:
                        additionalProperties:
                          description: IntOrString is a type that can hold an int32
                            or a string.  When used in JSON or YAML marshalling and
                            unmarshalling, it produces or consumes the inner type.  This
                            allows you to have, for example, a JSON field that can
                            accept a name or number.
                          x-kubernetes-int-or-string: true
                        description: What is reserved.
                        maxProperties: 8
                        type: object
                    type: object
                  terminationGracePeriodSeconds:
                    default: 360
                    description: Seconds that Kubernetes gives a node to drain and
                      stop.
                    format: int64
                    maximum: 86400
                    minimum: 1
                    type: integer
                type: object
              replicas:
                default: 1
                description: How many nodes are wanted. 0 stops all of them and keeps
                  the data. `kubectl scale` and an HPA write this field.
                format: int32
                maximum: 1000
                type: integer
              storage:
                default:
                  retain:
                    whenDeleted: Retain
                    whenScaled: Retain
                  size: 1Gi
                description: 'The volume of each node: control group state, and SQLite
                  files where no databases are declared.'
                properties:
                  retain:
                    default:
                      whenDeleted: Retain
                      whenScaled: Retain
                    description: What happens to volumes that are not needed any more.
                    properties:
                      whenDeleted:
                        default: Retain
                        description: |-
                          When the TimCluster is deleted. The Secret with the storage key goes with the volumes only where `databases` is
                          empty: declared databases stay, and cannot be read without it.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      whenScaled:
                        default: Retain
                        description: When `replicas` is lowered.
                        enum:
                        - Retain
                        - Delete
                        type: string
                    type: object
                  size:
                    default: 1Gi
                    description: Size of the volume; it can grow where the class allows
                      expansion, never shrink.
                    maxLength: 16
                    pattern: ^[1-9][0-9]{0,9}(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                    type: string
                  storageClassName:
                    description: 'Class of the volume. Absent: the default class.'
                    maxLength: 253
                    type: string
                type: object
                x-kubernetes-validations:
                - messageExpression: '''TIM-C104 storage.size cannot shrink (from
                    '' + oldSelf.size + '' to '' + self.size + ''): volumes only grow.
                    try: size: '' + oldSelf.size'
                  rule: quantity(self.size).compareTo(quantity(oldSelf.size)) >= 0
                - message: 'TIM-C104 storage.storageClassName cannot be changed, added
                    or removed: existing volumes keep their class'
                  rule: has(self.storageClassName) == has(oldSelf.storageClassName)
                    && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)
              telemetry:
                description: Where traces, metrics and logs go.
                properties:
                  otlpEndpoint:
                    description: 'OTLP/gRPC endpoint such as `http://collector:4317`.
                      Absent: the standard OTEL_* variables, else nothing is sent.'
                    maxLength: 512
                    pattern: ^(https?://.+)?$
                    type: string
                type: object
              tls:
                default:
                  mode: SelfManaged
                description: Where certificates come from.
                properties:
                  mode:
                    default: SelfManaged
                    description: 'SelfManaged: the operator keeps a CA for this cluster,
                      issues and renews the nodes'' certificates.'
                    enum:
                    - SelfManaged
                    type: string
                type: object
            type: object
            x-kubernetes-validations:
            - messageExpression: '''TIM-C102 replicas must be 0 or more (is %d)''.format([self.replicas])'
              rule: self.replicas >= 0
            - messageExpression: '"TIM-C107 databases: SQLite lives on one node''s
                disk, so replicas must be 1 (is %d). try: replicas: 1, or give databases
                a PostgreSQL or MySQL DSN".format([self.replicas])'
              rule: has(self.databases) && size(self.databases) > 0 || self.replicas
                <= 1
            - fieldPath: .clusterId
              message: 'TIM-C104 clusterId cannot be changed, added or removed: databases
                and certificates are bound to it. try: a new TimCluster'
              rule: has(self.clusterId) == has(oldSelf.clusterId) && (!has(self.clusterId)
                || self.clusterId == oldSelf.clusterId)
            - message: 'TIM-C108 partitioning.layout: every range must name one of
                spec.databases'
              rule: '!has(self.partitioning) || !has(self.partitioning.layout) ||
                self.partitioning.layout.all(r, has(self.databases) && self.databases.exists(d,
                d.name == r.database))'
            - messageExpression: '''TIM-C109 drain.timeoutSeconds + 30 must be at
                most pod.terminationGracePeriodSeconds (%d + 30 > %d), else Kubernetes
                kills a node that still drains''.format([self.drain.timeoutSeconds,
                self.pod.terminationGracePeriodSeconds])'
              rule: self.drain.timeoutSeconds + 30 <= self.pod.terminationGracePeriodSeconds
          status:
            description: What is known of a cluster.
            properties:
              availableReplicas:
                default: 0
                description: Nodes that serve and are not draining.
                format: int32
                type: integer
              certificates:
                description: The nodes' certificates.
                properties:
                  notAfter:
                    description: When the first of them ends.
                    format: date-time
                    type: string
                  renewAt:
                    description: When they are renewed.
                    format: date-time
                    type: string
                required:
                - notAfter
                - renewAt
                type: object
              conditions:
                description: The state, for machines.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              currentRevision:
                description: Revision that all nodes had last.
                maxLength: 64
                type: string
              nodes:
                description: The nodes.
                items:
                  description: One node.
                  properties:
                    drain:
                      description: Its drain, while there is one.
                      properties:
                        deadline:
                          description: When the node stops at the latest, if `onTimeout`
                            is Force.
                          format: date-time
                          type: string
                        initialConnections:
                          default: 0
                          description: Connections at the beginning.
                          format: int64
                          type: integer
                        remainingConnections:
                          default: 0
                          description: Connections left.
                          format: int64
                          type: integer
                        startedAt:
                          description: When it began.
                          format: date-time
                          type: string
                      required:
                      - deadline
                      - startedAt
                      type: object
                    name:
                      description: Name of the node and its pod.
                      maxLength: 63
                      type: string
                    revision:
                      description: Revision it runs.
                      maxLength: 64
                      type: string
                    serving:
                      default: false
                      description: Whether it takes clients.
                      type: boolean
                    state:
                      default: Pending
                      description: Where it is in its life.
                      enum:
                      - Pending
                      - Joining
                      - Serving
                      - Draining
                      - Left
                      - Unreachable
                      - Failed
                      type: string
                    uid:
                      description: Identity of this life of the pod or process.
                      maxLength: 64
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 1000
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              observedGeneration:
                description: The generation of the spec that this status speaks of.
                format: int64
                type: integer
              partitions:
                description: The partition map, as the nodes report it.
                properties:
                  activeRepartition:
                    description: The TimRepartition at work.
                    maxLength: 63
                    type: string
                  epoch:
                    default: 0
                    description: 'Epoch of the map: the highest of its ranges.'
                    format: int64
                    type: integer
                  map:
                    description: The ranges, while there are at most 64.
                    items:
                      description: A range of the map.
                      properties:
                        database:
                          description: Database that holds it.
                          maxLength: 40
                          type: string
                        epoch:
                          default: 0
                          description: Number of the range's last change.
                          format: int64
                          type: integer
                        from:
                          description: First slot.
                          minimum: 0
                          type: integer
                      required:
                      - database
                      - from
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - from
                    x-kubernetes-list-type: map
                  queuedRepartitions:
                    description: Those that wait for it.
                    items:
                      maxLength: 63
                      type: string
                    maxItems: 100
                    type: array
                  ranges:
                    default: 0
                    description: Number of ranges.
                    format: int32
                    type: integer
                type: object
              phase:
                description: What is going on.
                enum:
                - Pending
                - ScalingOut
                - ScalingIn
                - Updating
                - Running
                - Degraded
                - Unavailable
                - Stopped
                - Paused
                - Blocked
                - Deleting
                type: string
              phaseReason:
                description: Why the phase is what it is.
                maxLength: 512
                type: string
              readyReplicas:
                default: 0
                description: Nodes that serve.
                format: int32
                type: integer
              replicas:
                default: 0
                description: Nodes that exist.
                format: int32
                type: integer
              selector:
                description: Label selector of the pods, for /scale.
                maxLength: 512
                type: string
              targetImage:
                description: Image that the nodes shall run.
                maxLength: 512
                type: string
              updateRevision:
                description: Revision (image and configuration) that the spec asks
                  for.
                maxLength: 64
                type: string
              updatedReplicas:
                default: 0
                description: Nodes of the wanted revision.
                format: int32
                type: integer
              version:
                description: Version that all nodes run; moves when the last one does.
                maxLength: 256
                type: string
            type: object
        required:
        - spec
        title: TimCluster
        type: object
        x-kubernetes-validations:
        - message: 'TIM-C106 metadata.name must have at most 40 characters, lower-case
            letters, digits and ''-'', beginning with a letter: names of pods and
            Services derive from it'
          rule: size(self.metadata.name) <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
---
# Source: tim-operator/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
  name: timrepartitions.timcluster.io
spec:
  group: timcluster.io
  names:
    categories:
    - tim
    kind: TimRepartition
    plural: timrepartitions
    shortNames:
    - timr
    singular: timrepartition
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: How far it is.
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: Of the copy; -1 unknown, 100 only after its end.
      jsonPath: .status.progress.percent
      name: Percent
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: What it waits for.
      jsonPath: .status.phaseReason
      name: Reason
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: One movement of data between databases of a TimCluster, while
          people chat.
        properties:
          spec:
            description: One movement of data between databases. Everything but `cancel`
              is immutable.
            properties:
              cancel:
                default: false
                description: 'Give up: the copy is removed, the source stays as it
                  is. Too late once switched over.'
                type: boolean
              clusterRef:
                description: The TimCluster, in the same namespace.
                properties:
                  name:
                    description: Its name.
                    maxLength: 40
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              cutover:
                default:
                  policy: Automatic
                description: When to switch over.
                properties:
                  policy:
                    default: Automatic
                    description: 'Automatic: as soon as the copy is verified; cleaning
                      follows at once.'
                    enum:
                    - Automatic
                    type: string
                type: object
              operation:
                description: What to do; exactly one.
                properties:
                  split:
                    description: Cut a range in two and move the upper part to another
                      database.
                    properties:
                      at:
                        description: 'Where to cut: first slot of the part that moves.'
                        items:
                          maximum: 1048575
                          minimum: 1
                          type: integer
                        maxItems: 1
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                      from:
                        description: Lower bound of the range to cut, as `status.partitions`
                          of the TimCluster shows it.
                        maximum: 1048575
                        minimum: 0
                        type: integer
                      targets:
                        description: Where that part goes.
                        items:
                          description: A database that takes over a part.
                          properties:
                            database:
                              description: Name of a database in `spec.databases`
                                of the TimCluster.
                              maxLength: 40
                              minLength: 1
                              type: string
                          required:
                          - database
                          type: object
                        maxItems: 1
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                    required:
                    - at
                    - from
                    - targets
                    type: object
                    x-kubernetes-validations:
                    - message: TIM-C102 split.at must lie above split.from, inside
                        the range
                      rule: self.at.all(a, a > self.from)
                    - message: TIM-C102 split needs one target for each slot in at
                      rule: size(self.at) == size(self.targets)
                type: object
                x-kubernetes-validations:
                - message: 'TIM-C105 operation: exactly one of [split] is needed'
                  rule: has(self.split)
            required:
            - clusterRef
            - operation
            type: object
            x-kubernetes-validations:
            - message: 'TIM-C104 a TimRepartition cannot be changed, only cancelled
                (spec.cancel: true). try: delete it and create another'
              rule: self.clusterRef == oldSelf.clusterRef && self.operation == oldSelf.operation
                && self.cutover == oldSelf.cutover
            - message: 'TIM-C104 cancel cannot be taken back. try: create another
                TimRepartition'
              rule: '!oldSelf.cancel || self.cancel'
          status:
            description: How far a repartition is.
            properties:
              completionTime:
                description: When it ended.
                format: date-time
                type: string
              conditions:
                description: The state, for machines.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              cutover:
                description: The switch.
                properties:
                  attempts:
                    default: 0
                    description: How often it was tried.
                    format: int32
                    type: integer
                  lastWritePauseMillis:
                    default: 0
                    description: How long writes waited the last time.
                    format: int64
                    type: integer
                  switchedAt:
                    description: When it succeeded.
                    format: date-time
                    type: string
                type: object
              fencingEpoch:
                description: Epoch that the switch installs.
                format: int64
                type: integer
              observedGeneration:
                description: The generation of the spec that this status speaks of.
                format: int64
                type: integer
              operationId:
                description: 'Idempotency key at the nodes: starting twice starts
                  once.'
                maxLength: 64
                type: string
              phase:
                default: Pending
                description: How far it is.
                enum:
                - Pending
                - PreparingTargets
                - Copying
                - CatchingUp
                - Verifying
                - CuttingOver
                - Cleaning
                - Completed
                - Canceling
                - Canceled
                - Failed
                type: string
              phaseReason:
                description: What it waits for, or why it ended.
                maxLength: 512
                type: string
              pointOfNoReturn:
                default: false
                description: Whether it can no longer be cancelled.
                type: boolean
              progress:
                description: All ranges together.
                properties:
                  percent:
                    description: Of the copy; -1 unknown, 100 only after its end.
                    format: int32
                    type: integer
                required:
                - percent
                type: object
              ranges:
                description: The ranges it ends with.
                items:
                  description: One range and how far it is.
                  properties:
                    from:
                      description: First slot.
                      minimum: 0
                      type: integer
                    mismatches:
                      default: 0
                      description: Differences found.
                      format: int64
                      type: integer
                    rowsCopied:
                      default: 0
                      description: Rows copied so far.
                      format: int64
                      type: integer
                    rowsEstimated:
                      default: 0
                      description: Rows expected; -1 unknown.
                      format: int64
                      type: integer
                    rowsVerified:
                      default: 0
                      description: Rows compared.
                      format: int64
                      type: integer
                    source:
                      description: Database that had it.
                      maxLength: 40
                      type: string
                    target:
                      description: Database that gets it.
                      maxLength: 40
                      type: string
                  required:
                  - from
                  - source
                  - target
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - from
                x-kubernetes-list-type: map
              startTime:
                description: When the nodes took it on.
                format: date-time
                type: string
            type: object
        required:
        - spec
        title: TimRepartition
        type: object
        x-kubernetes-validations:
        - message: TIM-C106 metadata.name must have at most 63 characters
          rule: size(self.metadata.name) <= 63
    served: true
    storage: true
    subresources:
      status: {}

---
# Source: tim-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tim-system-tim-operator
  labels:
    app.kubernetes.io/name: tim-operator
    app.kubernetes.io/instance: tim
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/part-of: timcluster
rules:
- apiGroups:
  - timcluster.io
  resources:
  - timclusters
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - timcluster.io
  resources:
  - timrepartitions
  verbs:
  - list
  - watch
  - patch
- apiGroups:
  - timcluster.io
  resources:
  - timclusters/status
  - timrepartitions/status
  verbs:
  - patch
- apiGroups:
  - timcluster.io
  resources:
  - timclusters/finalizers
  verbs:
  - update
- apiGroups:
  - apps
  resources:
  - statefulsets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - list
  - watch
  - delete
- apiGroups:
  - ""
  resources:
  - persistentvolumeclaims
  verbs:
  - list
  - patch
- apiGroups:
  - ""
  resources:
  - secrets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - services
  - configmaps
  - serviceaccounts
  verbs:
  - get
  - list
  - create
  - patch
- apiGroups:
  - policy
  resources:
  - poddisruptionbudgets
  verbs:
  - get
  - list
  - create
  - patch
- apiGroups:
  - networking.k8s.io
  resources:
  - networkpolicies
  verbs:
  - get
  - list
  - create
  - patch
  - delete
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
---
# Source: tim-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: tim-system-tim-operator
  labels:
    app.kubernetes.io/name: tim-operator
    app.kubernetes.io/instance: tim
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/part-of: timcluster
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: tim-system-tim-operator}
subjects: [{"kind":"ServiceAccount","name":"tim-operator","namespace":"tim-system"}]
---
# Source: tim-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: tim-operator-lease
  namespace: tim-system
  labels:
    app.kubernetes.io/name: tim-operator
    app.kubernetes.io/instance: tim
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/part-of: timcluster
rules:
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - get
  - create
  - patch
---
# Source: tim-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: tim-operator-lease
  namespace: tim-system
  labels:
    app.kubernetes.io/name: tim-operator
    app.kubernetes.io/instance: tim
    app.kubernetes.io/version: "0.1.0"
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/part-of: timcluster
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: tim-operator-lease}
subjects: [{"kind":"ServiceAccount","name":"tim-operator","namespace":"tim-system"}]

---
# Source: tim-operator/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/instance: tim
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: tim-operator
    app.kubernetes.io/part-of: timcluster
    app.kubernetes.io/version: 0.1.0
  name: tim-operator
  namespace: tim-system
spec:
  ports:
  - name: http
    port: 8080
    protocol: TCP
    targetPort: http
  selector:
    app.kubernetes.io/instance: tim
    app.kubernetes.io/name: tim-operator

---
# Source: tim-operator/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/instance: tim
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: tim-operator
    app.kubernetes.io/part-of: timcluster
    app.kubernetes.io/version: 0.1.0
  name: tim-operator
  namespace: tim-system
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/instance: tim
      app.kubernetes.io/name: tim-operator
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 1
    type: RollingUpdate
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: tim
        app.kubernetes.io/managed-by: kubectl
        app.kubernetes.io/name: tim-operator
        app.kubernetes.io/part-of: timcluster
        app.kubernetes.io/version: 0.1.0
    spec:
      automountServiceAccountToken: true
      containers:
      - env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: TIM_OPERATOR_LEASE
          value: tim-operator
        - name: TIM_OPERATOR_LOG
          value: info
        - name: TIM_OPERATOR_CONCURRENCY
          value: "16"
        image: timcluster/tim-operator:0.1.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 3
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 10
        name: operator
        ports:
        - containerPort: 8080
          name: http
          protocol: TCP
        readinessProbe:
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 5
        resources:
          limits:
            memory: 256Mi
          requests:
            cpu: 20m
            memory: 48Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
      securityContext:
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: tim-operator
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: tim
            app.kubernetes.io/name: tim-operator
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
