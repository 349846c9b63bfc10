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
    app.kubernetes.io/version: 0.9.0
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
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/part-of: timcluster
automountServiceAccountToken: false

---
# Source: tim-operator/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
  name: timbackups.timcluster.io
spec:
  group: timcluster.io
  names:
    categories:
    - tim
    kind: TimBackup
    plural: timbackups
    shortNames:
    - timb
    singular: timbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: Current phase of the backup.
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: True if the backup lacks data that the cluster had lost.
      jsonPath: .status.conditions[?(@.type=='LacksData')].status
      name: Lacks Data
      type: string
    - description: Name of the backup in the bucket.
      jsonPath: .status.backupName
      name: Backup
      type: string
    - description: Storage key that a restore needs.
      jsonPath: .status.storageKey.id
      name: Key
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Reason for the current phase.
      jsonPath: .status.phaseReason
      name: Reason
      priority: 1
      type: string
    - description: Result of the latest verification.
      jsonPath: .status.verification.result
      name: Verification
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: One backup of a TimCluster. Deleting this object leaves the backup
          in the bucket. Skipped by `tim up`.
        properties:
          spec:
            description: One backup of a TimCluster. Deleting this object leaves the
              backup in the bucket.
            properties:
              clusterRef:
                description: TimCluster to back up, in the same namespace. Its `spec.backup`
                  names the bucket. Immutable.
                properties:
                  name:
                    description: Name of the TimCluster.
                    maxLength: 40
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              deleteData:
                default: false
                description: |-
                  Stops the backup, deletes it from the bucket and then deletes this object. Retention sets this field.
                  Cannot be undone.
                type: boolean
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - message: 'TIM-C104 clusterRef cannot be changed. try: create another
                TimBackup'
              rule: self.clusterRef == oldSelf.clusterRef
            - message: 'TIM-C104 deleteData cannot be undone. try: create another
                TimBackup'
              rule: '!oldSelf.deleteData || self.deleteData'
          status:
            description: Observed state of the backup.
            properties:
              attempts:
                default: 0
                description: Number of attempts started. Each continues the previous
                  one.
                format: int32
                type: integer
              backupName:
                description: Name of the backup in the bucket, for `spec.restore.backupName`.
                maxLength: 253
                type: string
              completionTime:
                description: Time at which the backup completed or failed.
                format: date-time
                type: string
              conditions:
                description: |-
                  Standard Kubernetes status conditions: `Complete`, `LacksData`, `Failed` and `Waiting`. Only the one
                  that is true is listed.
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
              location:
                description: '`s3://BUCKET/PREFIX/NAME`. Set once complete.'
                maxLength: 1100
                type: string
              loss:
                description: |-
                  Data that the backup lacks. It is whole if all counts are 0. Set once complete, except for an old
                  backup that did not record it.
                properties:
                  damagedAttachments:
                    description: Number of files that do not decrypt.
                    format: int64
                    type: integer
                  damagedRows:
                    description: |-
                      Number of database rows that do not decrypt, of conversations that disagree with their messages, and
                      of tables without a primary key.
                    format: int64
                    type: integer
                  lostAttachments:
                    description: Number of attachments that have not been deleted,
                      but have no file.
                    format: int64
                    type: integer
                  lostSlots:
                    default: 0
                    description: Number of slots whose database was lost.
                    format: int64
                    type: integer
                required:
                - damagedAttachments
                - damagedRows
                - lostAttachments
                type: object
              node:
                description: Node that runs the current attempt, or that completed
                  the backup.
                maxLength: 63
                type: string
              observedGeneration:
                description: Spec generation that this status reflects.
                format: int64
                type: integer
              phase:
                default: Pending
                description: Current phase of the backup.
                enum:
                - Pending
                - Running
                - Completed
                - Failed
                - Deleting
                type: string
              phaseReason:
                description: Cause of a delay, a failure or a loss, and its remedy.
                maxLength: 512
                type: string
              pointInTime:
                description: The point in time that the backup contains. Set once
                  complete.
                format: date-time
                type: string
              progress:
                description: Amount of data written.
                properties:
                  attachments:
                    description: Number of attachments.
                    format: int64
                    type: integer
                  bytes:
                    description: Size in bytes.
                    format: int64
                    type: integer
                  missingAttachments:
                    description: Number of attachments that were deleted before they
                      could be copied, or are lost.
                    format: int64
                    type: integer
                  rows:
                    description: Number of database rows.
                    format: int64
                    type: integer
                  updatedAt:
                    description: Time of the last change to the counters, which are
                      refreshed at most every 10 seconds.
                    format: date-time
                    type: string
                required:
                - attachments
                - bytes
                - missingAttachments
                - rows
                - updatedAt
                type: object
              storageKey:
                description: Storage key that a restore needs. Set once complete.
                properties:
                  id:
                    description: Newest key that the backup needs, as GENERATION-HASH.
                      Later versions of the Secret also contain it.
                    maxLength: 128
                    type: string
                  recoveryKey:
                    description: Fingerprint of the recovery key that also opens the
                      backup.
                    maxLength: 64
                    type: string
                  secretName:
                    description: Secret that held the key when the backup completed.
                    maxLength: 253
                    type: string
                required:
                - id
                - secretName
                type: object
              verification:
                description: The latest verification. Each new value of the annotation
                  `timcluster.io/verify` requests one.
                properties:
                  completionTime:
                    description: Time at which it ended. Absent while it runs.
                    format: date-time
                    type: string
                  message:
                    description: Reason for a result other than `Intact`.
                    maxLength: 512
                    type: string
                  node:
                    description: Node that reads the backup.
                    maxLength: 63
                    type: string
                  request:
                    description: The first 64 characters of the annotation that requested
                      it.
                    maxLength: 64
                    type: string
                  result:
                    description: Result of a verification.
                    enum:
                    - Intact
                    - Damaged
                    - Failed
                    - Skipped
                    type: string
                  startTime:
                    description: Time at which it started.
                    format: date-time
                    type: string
                required:
                - request
                - startTime
                type: object
            type: object
        required:
        - spec
        title: TimBackup
        type: object
        x-kubernetes-validations:
        - message: TIM-C106 metadata.name must have at most 63 characters
          rule: size(self.metadata.name) <= 63
    served: true
    storage: true
    subresources:
      status: {}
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
    - description: Desired number of nodes.
      jsonPath: .spec.replicas
      name: Desired
      type: integer
    - description: Number of ready nodes.
      jsonPath: .status.readyReplicas
      name: Ready
      type: integer
    - description: Summary of the cluster state.
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: Number of ranges in the partition map.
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
    - description: Reason for the current phase.
      jsonPath: .status.phaseReason
      name: Reason
      priority: 1
      type: string
    - description: What the balancer is doing.
      jsonPath: .status.balance.state
      name: Balance
      priority: 1
      type: string
    - description: Progress of the balancer's plan.
      jsonPath: .status.balance.plan.percent
      name: Percent
      priority: 1
      type: integer
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A cluster of chat nodes, defined by its replica count, image
          and databases.
        properties:
          spec:
            description: A cluster of chat nodes, defined by its replica count, image
              and databases.
            properties:
              acknowledgedRewind:
                description: |-
                  The epoch of the latest rewind, from the condition `DataIntact`. Setting it accepts the loss: the
                  nodes delete the lost accounts for good, and the condition and the alert end. Any other value has no
                  effect.
                format: int64
                minimum: 1
                type: integer
              attachments:
                description: |-
                  The storage for attachments. By default, `tim up` uses a local directory, and on Kubernetes uploads
                  are disabled. A change triggers a rolling restart and does not move existing files.
                properties:
                  s3:
                    description: Stores attachments in a bucket of S3 or a compatible
                      server.
                    properties:
                      bucket:
                        description: Name of an existing bucket.
                        maxLength: 255
                        minLength: 1
                        pattern: ^[^/]*$
                        type: string
                      checksum:
                        description: Checksum of uploads to a bucket.
                        enum:
                        - None
                        - SHA256
                        type: string
                      credentials:
                        description: Source of the credentials for a bucket.
                        enum:
                        - Static
                        - WebIdentity
                        - Container
                        - Instance
                        type: string
                      credentialsSecretRef:
                        description: |-
                          Secret that contains the access keys, for Static credentials. Nodes reload its content without a
                          restart.
                        properties:
                          accessKeyIdKey:
                            default: AWS_ACCESS_KEY_ID
                            description: Key in the Secret that holds the access key
                              ID.
                            maxLength: 253
                            minLength: 1
                            type: string
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                          secretAccessKeyKey:
                            default: AWS_SECRET_ACCESS_KEY
                            description: Key in the Secret that holds the secret access
                              key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: '`https://` or `http://` URL of an S3-compatible
                          server. Omit it for AWS.'
                        maxLength: 300
                        pattern: ^(https?://.+)?$
                        type: string
                      prefix:
                        description: Prefix of all object names.
                        maxLength: 512
                        type: string
                      region:
                        description: Region of the bucket. If omitted, `us-east-1`.
                        maxLength: 63
                        type: string
                      virtualHostedStyle:
                        description: |-
                          Addresses the bucket as `BUCKET.HOST` instead of `HOST/BUCKET`. Alibaba OSS and Tencent COS require
                          this.
                        type: boolean
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: 'TIM-C102 s3: credentialsSecretRef is required with
                        Static credentials, and not allowed with the others'
                      rule: has(self.credentialsSecretRef) == (!has(self.credentials)
                        || self.credentials == 'Static')
                type: object
              backup:
                description: Destination, schedule and retention of backups. Skipped
                  by `tim up`.
                properties:
                  retention:
                    description: Deletes old scheduled backups. Required with a new
                      schedule.
                    properties:
                      keepDays:
                        description: Also keeps every backup that is younger than
                          this many days.
                        maximum: 3650
                        minimum: 1
                        type: integer
                      keepLast:
                        description: Keeps this many of the newest backups, whatever
                          their age.
                        maximum: 1000
                        minimum: 1
                        type: integer
                    required:
                    - keepLast
                    type: object
                  s3:
                    description: |-
                      Bucket that receives the backups. A change triggers a rolling restart and leaves existing backups
                      where they are. Defaults to `objectStorage`.
                    properties:
                      bucket:
                        description: Name of an existing bucket.
                        maxLength: 255
                        minLength: 1
                        pattern: ^[^/]*$
                        type: string
                      checksum:
                        description: Checksum of uploads to a bucket.
                        enum:
                        - None
                        - SHA256
                        type: string
                      credentials:
                        description: Source of the credentials for a bucket.
                        enum:
                        - Static
                        - WebIdentity
                        - Container
                        - Instance
                        type: string
                      credentialsSecretRef:
                        description: |-
                          Secret that contains the access keys, for Static credentials. Nodes reload its content without a
                          restart.
                        properties:
                          accessKeyIdKey:
                            default: AWS_ACCESS_KEY_ID
                            description: Key in the Secret that holds the access key
                              ID.
                            maxLength: 253
                            minLength: 1
                            type: string
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                          secretAccessKeyKey:
                            default: AWS_SECRET_ACCESS_KEY
                            description: Key in the Secret that holds the secret access
                              key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: '`https://` or `http://` URL of an S3-compatible
                          server. Omit it for AWS.'
                        maxLength: 300
                        pattern: ^(https?://.+)?$
                        type: string
                      prefix:
                        description: Prefix of all object names.
                        maxLength: 512
                        type: string
                      region:
                        description: Region of the bucket. If omitted, `us-east-1`.
                        maxLength: 63
                        type: string
                      virtualHostedStyle:
                        description: |-
                          Addresses the bucket as `BUCKET.HOST` instead of `HOST/BUCKET`. Alibaba OSS and Tencent COS require
                          this.
                        type: boolean
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: 'TIM-C102 s3: credentialsSecretRef is required with
                        Static credentials, and not allowed with the others'
                      rule: has(self.credentialsSecretRef) == (!has(self.credentials)
                        || self.credentials == 'Static')
                  schedule:
                    description: |-
                      Cron expression in UTC: five fields, or `@hourly`, `@daily`, `@weekly` or `@monthly`. If omitted,
                      backups are taken nightly with `objectStorage`, and otherwise only on request.
                    maxLength: 128
                    pattern: ^(@(hourly|daily|weekly|monthly)|[-0-9A-Za-z*/,#]+( +[-0-9A-Za-z*/,#]+){4})$
                    type: string
                  timeoutSeconds:
                    default: 21600
                    description: |-
                      Seconds after its creation at which an unfinished TimBackup fails, and after which a scheduled backup
                      is overdue.
                    maximum: 604800
                    minimum: 60
                    type: integer
                  verifyIntervalHours:
                    description: |-
                      Hours between verifications, in which a node reads all of the newest backup. The default is 168, and 0
                      disables them.
                    maximum: 8760
                    minimum: 0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: TIM-C102 backup.schedule needs backup.retention, or erased
                    data stays in the backups for ever
                  optionalOldSelf: true
                  rule: '!has(self.schedule) || has(self.retention) || oldSelf.hasValue()
                    && has(oldSelf.value().schedule) && !has(oldSelf.value().retention)'
              calls:
                description: |-
                  The TURN server for voice and video calls. Without one, calls need a direct path between the devices.
                  A change triggers a rolling restart.
                properties:
                  turn:
                    description: |-
                      Relays the calls that find no direct path. Nodes issue its credentials; the operator does not deploy
                      it.
                    properties:
                      secretRef:
                        description: Secret that contains the shared secret. Nodes
                          reload its content without a restart.
                        properties:
                          key:
                            default: secret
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
                      urls:
                        description: URLs at which clients reach it, such as `turn:turn.example.org:3478`.
                        items:
                          type: string
                        maxItems: 8
                        minItems: 1
                        type: array
                    required:
                    - secretRef
                    - urls
                    type: object
                type: object
              clusterId:
                description: |-
                  Identifies the cluster in databases, certificates and handshakes. Immutable. Defaults to
                  NAMESPACE.NAME.
                maxLength: 105
                minLength: 1
                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                type: string
              commonMetadata:
                description: |-
                  Labels and annotations for every generated object, including pods and volume claims. A change restarts
                  no node.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Annotations to add.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: 'TIM-C102 annotations: a key must be a name of at most
                        63 letters, digits, ''-'', ''_'' or ''.'', with an optional
                        DNS prefix other than timcluster.io'
                      rule: self.all(k, k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')
                        && !k.startsWith('timcluster.io/'))
                  labels:
                    additionalProperties:
                      maxLength: 63
                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                      type: string
                    description: Labels to add.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: 'TIM-C102 labels: a key must be a name of at most 63
                        letters, digits, ''-'', ''_'' or ''.'', with an optional DNS
                        prefix'
                      rule: self.all(k, k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: 'TIM-C102 labels: the operator sets timcluster.io/*
                        and app.kubernetes.io/name, instance, component and managed-by'
                      rule: self.all(k, !k.matches('^(timcluster[.]io/.*|app[.]kubernetes[.]io/(name|instance|component|managed-by))$'))
                type: object
              config:
                description: Node configuration overrides.
                properties:
                  inline:
                    description: |-
                      Keys of node.toml, in dotted form (`sessions.commands_off: [14]`) or nested by section
                      (`sessions: {commands_off: [14]}`). They override the operator's settings, except identity, addresses
                      and paths. A change triggers a rolling restart.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  secretRefs:
                    description: Secrets that contain additional TOML configuration.
                      Later entries override earlier ones.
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
              dataCenter:
                description: Replication with the clusters of other data centres.
                properties:
                  members:
                    description: |-
                      All data centres, including this one and retired ones. At most 8 may be in service. A change triggers
                      a rolling restart.
                    items:
                      description: One data centre.
                      properties:
                        address:
                          description: |-
                            HOST:PORT of its border listener. Defaults to the TimCluster of that name in the same namespace or
                            `.tim` directory. On Kubernetes, the default assumes that its listeners use the same ports as this
                            cluster's.
                          maxLength: 261
                          pattern: ^([-A-Za-z0-9._]+|\[[0-9A-Fa-f:.]+\]):[1-9][0-9]{0,4}$
                          type: string
                        clientUrl:
                          description: |-
                            The `ws://` or `wss://` URL that clients fail over to. Defaults like `address`, unless that names
                            another host.
                          maxLength: 512
                          pattern: ^wss?://[^ ]+$
                          type: string
                        name:
                          description: Name of the data centre.
                          maxLength: 40
                          minLength: 1
                          pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                          type: string
                        number:
                          description: |-
                            Permanent number. The lowest number in service registers all accounts, so give 1 to a cluster that
                            already has data.
                          maximum: 255
                          minimum: 1
                          type: integer
                        retired:
                          default: false
                          description: Drops the backlog for this data centre and
                            refuses its connections. Cannot be undone.
                          type: boolean
                      required:
                      - name
                      - number
                      type: object
                    maxItems: 64
                    minItems: 2
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                    x-kubernetes-validations:
                    - message: 'TIM-C102 dataCenter.members: at most 8 may be in service.
                        try: retire one first'
                      rule: size(self.filter(m, !m.retired)) <= 8
                    - message: 'TIM-C102 dataCenter.members: two members cannot share
                        a number'
                      rule: self.all(m, self.exists_one(other, other.number == m.number))
                    - message: 'TIM-C104 dataCenter.members: a member cannot be removed,
                        renamed or renumbered. try: retired: true'
                      rule: oldSelf.all(old, self.exists(m, m.name == old.name &&
                        m.number == old.number))
                    - message: 'TIM-C104 dataCenter.members: retirement cannot be
                        undone. try: add a member with a new name and number'
                      rule: oldSelf.all(old, !old.retired || self.all(m, m.name !=
                        old.name || m.retired))
                    - message: 'TIM-C104 dataCenter.members: a new member needs a
                        higher number than all existing ones'
                      rule: self.all(m, oldSelf.exists(old, old.name == m.name ||
                        old.number == m.number) || oldSelf.all(old, old.number < m.number))
                  name:
                    description: The member that this cluster is. Immutable.
                    maxLength: 40
                    minLength: 1
                    pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                    type: string
                  resync:
                    default: 0
                    description: |-
                      Raise this after restoring a backup. The nodes then stay unready until they have caught up with the
                      peers.
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  secretRef:
                    description: |-
                      Secret with `storage.key` and `link.key`, equal in all data centres. `tim secret datacenters` prints
                      one. If the manifests do not define it, `tim up` generates it.
                    properties:
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                required:
                - members
                - name
                - secretRef
                type: object
                x-kubernetes-validations:
                - message: 'TIM-C104 dataCenter.name cannot be changed: stored messages
                    carry the member''s number. try: a new TimCluster'
                  rule: self.name == oldSelf.name
                - message: TIM-C104 dataCenter.resync cannot be lowered
                  rule: self.resync >= oldSelf.resync
                - message: 'TIM-C102 dataCenter.name must be a member that is not
                    retired. try: list it in members, or delete the TimCluster of
                    a retired data centre'
                  rule: self.members.exists(m, m.name == self.name && !m.retired)
              databases:
                description: |-
                  Databases that store the partitions. Without these or `managedDatabases`, the cluster is limited to
                  one node, with a SQLite file on its volume.
                items:
                  description: A database that holds partitions.
                  properties:
                    acceptCommitLoss:
                      description: Lets it get data although its server does not flush
                        commits, so a crash can lose messages.
                      type: boolean
                    capacity:
                      description: |-
                        In Balanced mode, the space for its rows and indexes, such as 500Gi. The status then forecasts when it
                        is full.
                      maxLength: 16
                      pattern: ^[1-9][0-9]{0,5}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)$
                      type: string
                    dsnSecretRef:
                      description: Secret that contains the DSN (`sqlite:`, `postgres:`
                        or `mysql:`).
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
                      description: Database name used in the partition map.
                      maxLength: 40
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    spare:
                      description: In Balanced mode, keeps the database empty until
                        another one nears its `capacity`.
                      type: boolean
                    weight:
                      description: |-
                        In Balanced mode, the database's share of the data relative to the others. Defaults to 1; 0 empties
                        it.
                      maximum: 100
                      minimum: 0
                      type: integer
                  required:
                  - dsnSecretRef
                  - name
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              disruption:
                default:
                  maxUnavailable: 1
                description: PodDisruptionBudget settings.
                properties:
                  maxUnavailable:
                    default: 1
                    description: Maximum number of nodes unavailable during voluntary
                      disruptions. 0 blocks evictions.
                    format: int32
                    maximum: 1000
                    minimum: 0
                    type: integer
                  replaceLostPodAfterSeconds:
                    description: |-
                      Replaces a pod on a lost machine (TIM-K123), and its volume, this long after the pod's grace period
                      has ended. That happens only while the control group has a quorum without it, and never to a volume
                      with a SQLite database. If unset, an administrator replaces it. Ignored by `tim up`.
                    maximum: 604800
                    minimum: 30
                    type: integer
                type: object
              drain:
                default:
                  connectionsPerSecond: 500
                  onTimeout: Force
                  settleSeconds: 5
                  timeoutSeconds: 300
                description: Connection draining before a node stops.
                properties:
                  connectionsPerSecond:
                    default: 500
                    description: Connections closed per second. Limits the reconnect
                      load on the remaining nodes.
                    format: int64
                    maximum: 100000
                    minimum: 1
                    type: integer
                  onTimeout:
                    default: Force
                    description: Action to take when the drain times out.
                    enum:
                    - Force
                    - Wait
                    type: string
                  settleSeconds:
                    default: 5
                    description: |-
                      Delay between leaving the Service and closing the first connection, in seconds. Gives load balancers
                      time to update.
                    format: int64
                    maximum: 3600
                    minimum: 0
                    type: integer
                  timeoutSeconds:
                    default: 300
                    description: Drain timeout, in seconds.
                    format: int64
                    maximum: 86400
                    minimum: 1
                    type: integer
                type: object
              federation:
                description: Membership in a network of independent clusters. Cannot
                  be combined with `dataCenter`.
                properties:
                  advertise:
                    description: The addresses at which other clusters and clients
                      reach this cluster.
                    properties:
                      border:
                        description: HOST:PORT of the border listener.
                        maxLength: 261
                        pattern: ^([-A-Za-z0-9._]+|\[[0-9A-Fa-f:.]+\]):[1-9][0-9]{0,4}$
                        type: string
                      clientUrl:
                        description: |-
                          The `ws://` or `wss://` URL to which users fail over from their other host. It has no default if the
                          border listener is exposed and the client listener has no load balancer.
                        maxLength: 256
                        pattern: ^wss?://[^ ]+$
                        type: string
                      directory:
                        description: HOST:PORT of the directory listener.
                        maxLength: 261
                        pattern: ^([-A-Za-z0-9._]+|\[[0-9A-Fa-f:.]+\]):[1-9][0-9]{0,4}$
                        type: string
                    type: object
                  allow:
                    description: IDs of the only clusters to connect with. If empty,
                      all are allowed.
                    items:
                      maxLength: 64
                      pattern: ^12D3KooW[1-9A-HJ-NP-Za-km-z]{44}$
                      type: string
                    maxItems: 1000
                    type: array
                  bootstrap:
                    description: |-
                      Clusters through which this one first joins the directory. None is built in; an empty list starts a
                      network.
                    items:
                      description: A cluster that is already in the network. Set one
                        of the two fields.
                      properties:
                        address:
                          description: Its `status.federation.bootstrapAddress`, such
                            as `/ip4/192.0.2.7/tcp/5085/p2p/CLUSTER_ID`.
                          maxLength: 400
                          pattern: ^/(ip4|ip6|dns)/[^/ ]+/tcp/[1-9][0-9]{0,4}/p2p/12D3KooW[1-9A-HJ-NP-Za-km-z]{44}$
                          type: string
                        cluster:
                          description: Name of a TimCluster in the same namespace
                            or `.tim` directory.
                          maxLength: 40
                          minLength: 1
                          pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                    x-kubernetes-validations:
                    - message: 'TIM-C102 federation.bootstrap: each entry needs either
                        address or cluster'
                      rule: self.all(peer, has(peer.address) != has(peer.cluster))
                  deny:
                    description: IDs of clusters to refuse, even if `allow` lists
                      them.
                    items:
                      maxLength: 64
                      pattern: ^12D3KooW[1-9A-HJ-NP-Za-km-z]{44}$
                      type: string
                    maxItems: 1000
                    type: array
                  network:
                    description: Name of the network. Only clusters with the same
                      name connect. Immutable.
                    maxLength: 63
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  partners:
                    description: |-
                      Clusters that are the standby hosts of this one's users, and whose users this one hosts in return.
                      Both sides must list each other. The first is the default.
                    items:
                      description: A partner cluster. Set either `id` or `cluster`.
                      properties:
                        addressesMax:
                          description: The most addresses that this cluster hosts
                            for it. The default is 1000. With 0 it is no standby.
                          maximum: 20000
                          minimum: 0
                          type: integer
                        border:
                          description: HOST:PORT of its border listener. By default
                            the directory supplies it.
                          maxLength: 261
                          pattern: ^([-A-Za-z0-9._]+|\[[0-9A-Fa-f:.]+\]):[1-9][0-9]{0,4}$
                          type: string
                        cluster:
                          description: Name of a TimCluster in the same namespace
                            or `.tim` directory.
                          maxLength: 40
                          minLength: 1
                          pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                          type: string
                        id:
                          description: Its `status.federation.id`.
                          maxLength: 64
                          pattern: ^12D3KooW[1-9A-HJ-NP-Za-km-z]{44}$
                          type: string
                        relayPort:
                          description: |-
                            Accepts other clusters' connections for it on this port of the directory's Service, if it has no
                            public port.
                          maximum: 65535
                          minimum: 1024
                          type: integer
                        useRelay:
                          description: Receives other clusters' connections through
                            its relay.
                          type: boolean
                      type: object
                    maxItems: 8
                    type: array
                    x-kubernetes-list-type: atomic
                    x-kubernetes-validations:
                    - message: 'TIM-C102 federation.partners: each entry needs either
                        id or cluster'
                      rule: self.all(partner, has(partner.id) != has(partner.cluster))
                  privateNetworks:
                    description: |-
                      Non-public IP ranges that nodes may dial, in CIDR notation. Other clusters choose the addresses that
                      are dialled, so list only what the network needs.
                    items:
                      maxLength: 64
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                required:
                - network
                type: object
                x-kubernetes-validations:
                - message: 'TIM-C104 federation.network cannot be changed: addresses
                    and messages are signed for it. try: a new TimCluster'
                  rule: self.network == oldSelf.network
              host:
                description: |-
                  Public DNS name. Short for a client listener on port 443, with a LoadBalancer and a certificate from
                  the operator's issuer. Skipped by `tim up`.
                maxLength: 253
                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)+$
                type: string
              httpRoute:
                description: Creates a Gateway API HTTPRoute for the client Service.
                  Ignored by `tim up`.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Annotations of the HTTPRoute.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: 'TIM-C102 annotations: a key must be a name of at most
                        63 letters, digits, ''-'', ''_'' or ''.'', with an optional
                        DNS prefix other than timcluster.io'
                      rule: self.all(k, k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')
                        && !k.startsWith('timcluster.io/'))
                  hostnames:
                    description: Host names that clients connect to. If empty, those
                      of the Gateway's listener.
                    items:
                      maxLength: 253
                      pattern: ^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                      type: string
                    maxItems: 16
                    type: array
                  parentRefs:
                    description: Gateways to attach the route to.
                    items:
                      description: A Gateway, or one of its listeners.
                      properties:
                        name:
                          description: Name of the Gateway.
                          maxLength: 253
                          minLength: 1
                          type: string
                        namespace:
                          description: Namespace of the Gateway. Defaults to the cluster's.
                          maxLength: 63
                          minLength: 1
                          type: string
                        sectionName:
                          description: Name of the Gateway's listener. If unset, all
                            listeners that allow the route.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 8
                    minItems: 1
                    type: array
                  timeouts:
                    description: |-
                      Timeouts of the route. Needs Gateway API 1.2 or later. If unset, the gateway's defaults apply, which
                      may cut off attachment transfers.
                    properties:
                      request:
                        description: Time limit for a request and its whole response,
                          such as 90s or 1h30m. 0s disables it.
                        maxLength: 28
                        pattern: ^([0-9]{1,5}(h|m|s|ms)){1,4}$
                        type: string
                    required:
                    - request
                    type: object
                  tlsProxy:
                    description: |-
                      IP addresses or CIDR ranges from which the gateway connects. The route is created only with them,
                      because they confirm that clients reach the gateway only over TLS. They are added to
                      `listeners.trusted_proxies`, so a change triggers a rolling restart.
                    items:
                      maxLength: 64
                      pattern: ^[0-9a-fA-F.:]+(/[0-9]{1,3})?$
                      type: string
                    maxItems: 16
                    type: array
                required:
                - parentRefs
                type: object
              image:
                description: |-
                  Node container image. Defaults to the operator's default image at cluster creation; upgrading the
                  operator does not change it. Ignored by `tim up`.
                maxLength: 512
                minLength: 1
                type: string
              imagePullSecrets:
                description: Secrets with credentials for the registries of the pods'
                  images. A change triggers a rolling restart.
                items:
                  description: A Secret with the credentials for an image registry.
                  properties:
                    name:
                      description: Name of the Secret.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
              ingress:
                description: Creates an Ingress for the client Service. Ignored by
                  `tim up`.
                properties:
                  annotations:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Annotations of the Ingress, for example for cert-manager
                      or the controller's timeouts.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: 'TIM-C102 annotations: a key must be a name of at most
                        63 letters, digits, ''-'', ''_'' or ''.'', with an optional
                        DNS prefix other than timcluster.io'
                      rule: self.all(k, k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')
                        && !k.startsWith('timcluster.io/'))
                  host:
                    description: Host name that clients connect to.
                    maxLength: 253
                    pattern: ^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$
                    type: string
                  ingressClassName:
                    description: Name of the IngressClass. If unset, the default class
                      is used.
                    maxLength: 253
                    minLength: 1
                    type: string
                  tlsProxy:
                    description: |-
                      IP addresses or CIDR ranges from which the ingress controller connects. Without `tlsSecretName`, they
                      confirm that clients reach it only over TLS. They are added to `listeners.trusted_proxies`, so a
                      change triggers a rolling restart.
                    items:
                      maxLength: 64
                      pattern: ^[0-9a-fA-F.:]+(/[0-9]{1,3})?$
                      type: string
                    maxItems: 16
                    type: array
                  tlsSecretName:
                    description: |-
                      TLS Secret with which the ingress controller terminates TLS. If unset, the Ingress has no `tls`
                      section, and needs `tlsProxy`.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - host
                type: object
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
                description: |-
                  Client, admin, border and directory listeners. One that is left out has its default port, which no
                  other may use.
                items:
                  description: A listener on every node.
                  properties:
                    certificateSecretRef:
                      description: |-
                        TLS Secret with a certificate that clients trust, as created by cert-manager or
                        `kubectl create secret tls`. Reloaded without a restart. If the manifests do not define it, `tim up`
                        uses the node certificate.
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
                      description: Purpose of the listener.
                      enum:
                      - client
                      - admin
                      - border
                      - directory
                      type: string
                    port:
                      description: TCP port.
                      maximum: 65535
                      minimum: 1
                      type: integer
                    service:
                      default:
                        type: ClusterIP
                      description: Service that exposes the listener.
                      properties:
                        annotations:
                          additionalProperties:
                            type: string
                          description: Service annotations, for example to configure
                            a load balancer.
                          maxProperties: 32
                          type: object
                        externalTrafficPolicy:
                          description: Routing of external traffic.
                          enum:
                          - Cluster
                          - Local
                          type: string
                        ipFamilyPolicy:
                          description: IP families of a Service.
                          enum:
                          - SingleStack
                          - PreferDualStack
                          - RequireDualStack
                          type: string
                        labels:
                          additionalProperties:
                            maxLength: 63
                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                            type: string
                          description: Service labels.
                          maxProperties: 32
                          type: object
                          x-kubernetes-validations:
                          - message: 'TIM-C102 labels: a key must be a name of at
                              most 63 letters, digits, ''-'', ''_'' or ''.'', with
                              an optional DNS prefix'
                            rule: self.all(k, k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                          - message: 'TIM-C102 labels: the operator sets timcluster.io/*
                              and app.kubernetes.io/name, instance, component and
                              managed-by'
                            rule: self.all(k, !k.matches('^(timcluster[.]io/.*|app[.]kubernetes[.]io/(name|instance|component|managed-by))$'))
                        loadBalancerClass:
                          description: Load balancer implementation. Kubernetes does
                            not allow changing it while the type is LoadBalancer.
                          maxLength: 317
                          minLength: 1
                          type: string
                        loadBalancerSourceRanges:
                          description: CIDR ranges from which the load balancer accepts
                            connections. If empty, all.
                          items:
                            maxLength: 64
                            pattern: ^[0-9a-fA-F.:]+/[0-9]{1,3}$
                            type: string
                          maxItems: 64
                          type: array
                        nodePort:
                          description: Port on every Kubernetes node. If unset, Kubernetes
                            allocates one.
                          maximum: 65535
                          minimum: 1
                          type: integer
                        tlsProxy:
                          description: |-
                            IP addresses or CIDR ranges of the proxy or load balancer that terminates TLS. A NodePort or
                            LoadBalancer needs them unless its listener has `tls`. They are added to `listeners.trusted_proxies`,
                            so a change triggers a rolling restart. They need `listeners.forwarded_header` in `config.inline`.
                          items:
                            maxLength: 64
                            pattern: ^[0-9a-fA-F.:]+(/[0-9]{1,3})?$
                            type: string
                          maxItems: 16
                          type: array
                        type:
                          default: ClusterIP
                          description: Type of the Service.
                          enum:
                          - ClusterIP
                          - NodePort
                          - LoadBalancer
                          type: string
                      type: object
                      x-kubernetes-validations:
                      - message: 'TIM-C102 service: externalTrafficPolicy and nodePort
                          require type NodePort or LoadBalancer'
                        rule: self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)
                          && !has(self.nodePort)
                      - message: 'TIM-C102 service: loadBalancerClass and loadBalancerSourceRanges
                          require type LoadBalancer'
                        rule: self.type == 'LoadBalancer' || !has(self.loadBalancerClass)
                          && !has(self.loadBalancerSourceRanges)
                    tls:
                      default: false
                      description: |-
                        Enables TLS. Uses the certificate from `certificateSecretRef` if set, otherwise the node certificate,
                        which browsers do not trust.
                      type: boolean
                  required:
                  - name
                  - port
                  type: object
                maxItems: 4
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: 'TIM-C102 listeners: port 5083 is reserved for peer traffic;
                    choose another port'
                  rule: self.all(l, l.port != 5083)
                - message: 'TIM-C102 listeners: two listeners cannot share a port'
                  rule: self.all(l, self.exists_one(other, other.port == l.port))
                - message: 'TIM-C102 listeners: border and directory always use their
                    own mutual TLS; remove tls and certificateSecretRef'
                  rule: self.all(l, l.name != 'border' && l.name != 'directory' ||
                    !l.tls)
                - message: 'TIM-C102 listeners: no proxy can terminate the TLS of
                    border and directory; remove service.tlsProxy'
                  rule: self.all(l, l.name != 'border' && l.name != 'directory' ||
                    !has(l.service) || !has(l.service.tlsProxy) || size(l.service.tlsProxy)
                    == 0)
                - message: 'TIM-C102 listeners: certificateSecretRef requires tls:
                    true'
                  rule: self.all(l, !has(l.certificateSecretRef) || l.tls)
              managedDatabases:
                description: Databases that the operator creates and retires, in addition
                  to `databases`. Implies Balanced mode.
                properties:
                  caSecret:
                    description: The Secret with the CA by which nodes verify each
                      database.
                    properties:
                      key:
                        description: Key in the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                      suffix:
                        description: Follows the object's name.
                        maxLength: 63
                        pattern: ^([-.a-z0-9]*[a-z0-9])?$
                        type: string
                    required:
                    - key
                    type: object
                  capacity:
                    description: |-
                      The space of each database for its rows and indexes, such as 70Gi. Without a template, its volume is
                      twice as large, plus 256Mi, and the default follows from the volume.
                    maxLength: 16
                    pattern: ^[1-9][0-9]{0,5}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)$
                    type: string
                  class:
                    description: A template of the operator's chart, such as cloudnative-pg.
                    maxLength: 63
                    pattern: ^[a-z0-9][-a-z0-9]*$
                    type: string
                  companions:
                    description: Further objects for each database. `$(TIM_DATABASE)`
                      stands for the name of its object.
                    items:
                      properties:
                        apiVersion:
                          description: API group and version.
                          maxLength: 320
                          pattern: ^[-.a-z0-9]+/[a-z0-9]+$
                          type: string
                        kind:
                          description: Kind.
                          maxLength: 63
                          pattern: ^[A-Z][A-Za-z0-9]*$
                          type: string
                      required:
                      - apiVersion
                      - kind
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 8
                    type: array
                  count:
                    default: 1
                    description: Number of databases. Lowering it empties and retires
                      the newest ones.
                    maximum: 64
                    minimum: 0
                    type: integer
                  dsnSecret:
                    description: The Secret in which the template's controller publishes
                      each DSN.
                    properties:
                      key:
                        default: dsn
                        description: Key in the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                      suffix:
                        description: The Secret's name is the object's name with this
                          suffix.
                        maxLength: 63
                        pattern: ^([-.a-z0-9]*[a-z0-9])?$
                        type: string
                    type: object
                  maxCount:
                    description: Adds databases up to this number as the others near
                      their `capacity`.
                    maximum: 64
                    minimum: 1
                    type: integer
                  podOverlay:
                    description: Like `pod.overlay`, for evaluation databases. The
                      container is named `postgresql`.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  readyCondition:
                    description: The condition of the template's object that updates
                      and moves wait for. Defaults to Ready, if present.
                    maxLength: 316
                    minLength: 1
                    type: string
                  size:
                    description: The volume of each database of the class, such as
                      50Gi. `capacity` defaults to 70 % of it.
                    maxLength: 16
                    pattern: ^[1-9][0-9]{0,4}(Mi|Gi|Ti)$
                    type: string
                  template:
                    description: |-
                      The object to create for each database, such as a CloudNativePG Cluster. The chart value
                      `managedDatabases.resources` must allow its kind. If omitted, each database is one PostgreSQL pod, for
                      evaluation only. `tim up` always uses SQLite files.
                    properties:
                      apiVersion:
                        description: API group and version, such as postgresql.cnpg.io/v1.
                        maxLength: 320
                        pattern: ^[-.a-z0-9]+/[a-z0-9]+$
                        type: string
                      kind:
                        description: Kind. Changing it moves the data to new databases,
                          and retires the old ones.
                        maxLength: 63
                        pattern: ^[A-Z][A-Za-z0-9]*$
                        type: string
                    required:
                    - apiVersion
                    - kind
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  whenRetired:
                    default: Retain
                    description: With Delete, a retired database is deleted after
                      24 hours, and after a backup if `spec.backup` is set.
                    enum:
                    - Retain
                    - Delete
                    type: string
                type: object
                x-kubernetes-validations:
                - message: TIM-C102 managedDatabases.podOverlay has no effect with
                    template
                  rule: '!has(self.podOverlay) || !has(self.template) && !has(self.class)'
                - message: TIM-C102 managedDatabases.readyCondition has no effect
                    without template
                  rule: '!has(self.readyCondition) || has(self.template) || has(self.class)'
                - message: TIM-C102 managedDatabases.maxCount must be at least count
                  rule: '!has(self.maxCount) || self.maxCount >= self.count'
                - message: TIM-C102 managedDatabases.maxCount has no effect without
                    capacity, which decides when a database is added
                  rule: '!has(self.maxCount) || has(self.capacity) || has(self.size)'
                - message: TIM-C102 managedDatabases.class and size go together, and
                    exclude template
                  rule: has(self.class) == has(self.size) && !(has(self.class) &&
                    has(self.template))
                - message: TIM-C102 managedDatabases.companions has no effect without
                    template
                  rule: '!has(self.companions) || has(self.template)'
                - message: TIM-C102 managedDatabases.caSecret has no effect without
                    template
                  rule: '!has(self.caSecret) || has(self.template) || has(self.class)'
                - message: TIM-C102 managedDatabases.dsnSecret has no effect without
                    template
                  rule: '!has(self.dsnSecret) || has(self.template) || has(self.class)'
              networkPolicy:
                default:
                  enabled: false
                description: A NetworkPolicy for the nodes.
                properties:
                  adminFrom:
                    description: |-
                      Sources allowed to connect to the admin port, in addition to all pods. Requires `enabled`.
                      `kubectl tim status` connects from the API server, which usually needs an `ipBlock`.
                    items:
                      description: 'A traffic source: pods, namespaces or an IP range.'
                      properties:
                        ipBlock:
                          description: Selects an IP range. Cannot be combined with
                            selectors.
                          properties:
                            cidr:
                              description: IP range in CIDR notation, such as 10.0.0.0/8.
                              maxLength: 64
                              minLength: 1
                              type: string
                            except:
                              description: Subranges to exclude.
                              items:
                                maxLength: 64
                                type: string
                              maxItems: 32
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: Selects namespaces by label.
                          properties:
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: Required labels and their values.
                              maxProperties: 16
                              type: object
                          type: object
                        podSelector:
                          description: Selects pods in the cluster's namespace, or
                            in the namespaces that match `namespaceSelector`.
                          properties:
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: Required labels and their values.
                              maxProperties: 16
                              type: object
                          type: object
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  clientFrom:
                    description: Sources allowed to connect to the client port. Requires
                      `enabled`. If empty, all sources are allowed.
                    items:
                      description: 'A traffic source: pods, namespaces or an IP range.'
                      properties:
                        ipBlock:
                          description: Selects an IP range. Cannot be combined with
                            selectors.
                          properties:
                            cidr:
                              description: IP range in CIDR notation, such as 10.0.0.0/8.
                              maxLength: 64
                              minLength: 1
                              type: string
                            except:
                              description: Subranges to exclude.
                              items:
                                maxLength: 64
                                type: string
                              maxItems: 32
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: Selects namespaces by label.
                          properties:
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: Required labels and their values.
                              maxProperties: 16
                              type: object
                          type: object
                        podSelector:
                          description: Selects pods in the cluster's namespace, or
                            in the namespaces that match `namespaceSelector`.
                          properties:
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: Required labels and their values.
                              maxProperties: 16
                              type: object
                          type: object
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  enabled:
                    default: false
                    description: Creates the NetworkPolicy.
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: 'TIM-C102 networkPolicy: clientFrom has no effect without
                    enabled: true'
                  rule: self.enabled || !has(self.clientFrom) || size(self.clientFrom)
                    == 0
                - message: 'TIM-C102 networkPolicy: adminFrom has no effect without
                    enabled: true'
                  rule: self.enabled || !has(self.adminFrom) || size(self.adminFrom)
                    == 0
              objectStorage:
                description: |-
                  One bucket for attachments and for nightly incremental backups, which are kept for 7 days. Short for
                  `attachments` and `backup`, whose fields override it. Skipped by `tim up`.
                properties:
                  bucket:
                    description: Name of an existing bucket.
                    maxLength: 255
                    minLength: 1
                    pattern: ^[^/]*$
                    type: string
                  checksum:
                    description: Checksum of uploads to a bucket.
                    enum:
                    - None
                    - SHA256
                    type: string
                  credentials:
                    description: Source of the credentials for a bucket.
                    enum:
                    - Static
                    - WebIdentity
                    - Container
                    - Instance
                    type: string
                  credentialsSecretRef:
                    description: |-
                      Secret that contains the access keys, for Static credentials. Nodes reload its content without a
                      restart.
                    properties:
                      accessKeyIdKey:
                        default: AWS_ACCESS_KEY_ID
                        description: Key in the Secret that holds the access key ID.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                      secretAccessKeyKey:
                        default: AWS_SECRET_ACCESS_KEY
                        description: Key in the Secret that holds the secret access
                          key.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  endpoint:
                    description: '`https://` or `http://` URL of an S3-compatible
                      server. Omit it for AWS.'
                    maxLength: 300
                    pattern: ^(https?://.+)?$
                    type: string
                  prefix:
                    description: Prefix of all object names.
                    maxLength: 512
                    type: string
                  region:
                    description: Region of the bucket. If omitted, `us-east-1`.
                    maxLength: 63
                    type: string
                  virtualHostedStyle:
                    description: |-
                      Addresses the bucket as `BUCKET.HOST` instead of `HOST/BUCKET`. Alibaba OSS and Tencent COS require
                      this.
                    type: boolean
                required:
                - bucket
                type: object
                x-kubernetes-validations:
                - message: 'TIM-C102 s3: credentialsSecretRef is required with Static
                    credentials, and not allowed with the others'
                  rule: has(self.credentialsSecretRef) == (!has(self.credentials)
                    || self.credentials == 'Static')
              partitioning:
                description: Assignment of slots to databases.
                properties:
                  balance:
                    description: When the plans of Balanced mode run. By default,
                      they run at once.
                    properties:
                      approval:
                        default: Automatic
                        description: With Manual, a plan waits until `approvedPlan`
                          names it.
                        enum:
                        - Automatic
                        - Manual
                        type: string
                      approvedPlan:
                        description: |-
                          The `status.balance.plan.id` of the plan that may run. Only Manual approval needs it, and the first
                          plan of Declarative mode (`status.layoutPlan.awaitsApproval`).
                        maxLength: 13
                        pattern: ^plan-[0-9a-f]{8}$
                        type: string
                      maintenanceWindows:
                        description: Periods in which a step may begin and cut over.
                          If empty, at any time.
                        items:
                          description: A recurring period, in UTC.
                          properties:
                            days:
                              description: Days on which the window opens, in UTC.
                                If empty, every day.
                              items:
                                description: A day of the week.
                                enum:
                                - Monday
                                - Tuesday
                                - Wednesday
                                - Thursday
                                - Friday
                                - Saturday
                                - Sunday
                                type: string
                              maxItems: 7
                              type: array
                            durationMinutes:
                              description: Length of the window, in minutes.
                              maximum: 10080
                              minimum: 1
                              type: integer
                            start:
                              description: Opening time in UTC, as HH:MM.
                              maxLength: 5
                              pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                              type: string
                          required:
                          - durationMinutes
                          - start
                          type: object
                        maxItems: 16
                        type: array
                      pauseOutsideWindows:
                        description: |-
                          Also suspends a step's copy, verification and cleanup outside the windows. Recent changes are still
                          copied.
                        type: boolean
                      spareThresholdPercent:
                        description: |-
                          A spare comes into use when a database's data would exceed this percentage of its `capacity` without
                          it. Defaults to 80.
                        maximum: 100
                        minimum: 1
                        type: integer
                    type: object
                    x-kubernetes-validations:
                    - message: TIM-C102 partitioning.balance.pauseOutsideWindows has
                        no effect without maintenanceWindows
                      rule: '!has(self.pauseOutsideWindows) || !self.pauseOutsideWindows
                        || has(self.maintenanceWindows) && size(self.maintenanceWindows)
                        > 0'
                  concurrentMoves:
                    description: |-
                      How many TimRepartitions may run at once, in every mode. Defaults to 1. Those that share a database
                      never do. Above 1, an open rollback window does not count.
                    maximum: 32
                    minimum: 1
                    type: integer
                  defaults:
                    description: Settings of the TimRepartitions that the operator
                      creates in Declarative and Balanced mode.
                    properties:
                      cutover:
                        default: Automatic
                        description: With Manual, each step that moves data waits
                          for approval before its cutover.
                        enum:
                        - Automatic
                        - Manual
                        type: string
                      rollbackWindowSeconds:
                        default: 0
                        description: |-
                          Seconds after each cutover during which the step can be rolled back. A step that it holds up waits
                          for the window, in Balanced mode for at most 300 seconds.
                        maximum: 604800
                        minimum: 0
                        type: integer
                      rowsPerSecond:
                        default: 0
                        description: Maximum rows copied per second; 0 is unlimited.
                        maximum: 1000000000
                        minimum: 0
                        type: integer
                    type: object
                  layout:
                    description: |-
                      Desired partition map. Each range ends where the next one starts. If omitted, slots are divided evenly
                      among the databases at cluster creation.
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
                    maxItems: 256
                    type: array
                    x-kubernetes-list-map-keys:
                    - from
                    x-kubernetes-list-type: map
                    x-kubernetes-validations:
                    - message: 'TIM-C108 partitioning.layout: exactly one range must
                        begin at slot 0, so that every slot has a database'
                      rule: size(self) == 0 || self.exists_one(r, r.from == 0)
                  mode:
                    description: |-
                      With Manual (the default), `layout` applies only at cluster creation, and later edits only set the
                      LayoutDiffers condition. With Declarative, the operator moves data until the partition map matches
                      `layout`. With Balanced, it derives the layout from the databases' weights and measured data.
                    enum:
                    - Manual
                    - Declarative
                    - Balanced
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'TIM-C108 partitioning.mode: Declarative requires a layout.
                    try: copy the ranges from status.partitions.map'
                  rule: '!has(self.mode) || self.mode != ''Declarative'' || has(self.layout)
                    && size(self.layout) > 0'
                - message: 'TIM-C102 partitioning.layout has no effect with mode:
                    Balanced. try: remove it, which moves no data'
                  rule: '!has(self.mode) || self.mode != ''Balanced'' || !has(self.layout)
                    || size(self.layout) == 0'
              pod:
                default:
                  terminationGracePeriodSeconds: 360
                description: Pod settings.
                properties:
                  overlay:
                    description: |-
                      Partial pod template (`metadata`, `spec`) applied to the operator's template as a strategic merge.
                      Containers, volumes and environment variables merge by name, other fields by key. `$patch: delete`
                      removes an object. The node container is named `node`.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  platformAssignsIds:
                    description: Omits the default user and group IDs of all pods,
                      for platforms that assign them, such as OpenShift.
                    type: boolean
                  resources:
                    description: |-
                      Compute resources of the node container. Requests default to `cpu: 100m` and `memory: 128Mi` unless
                      that resource is set here.
                    properties:
                      limits:
                        additionalProperties:
                          pattern: ^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                          x-kubernetes-int-or-string: true
                        description: Resource limits.
                        maxProperties: 8
                        type: object
                        x-kubernetes-validations:
                        - message: 'TIM-C102 pod.resources: a resource must be cpu,
                            memory, ephemeral-storage, hugepages-SIZE or DOMAIN/NAME'
                          rule: self.all(k, k.matches('^(cpu|memory|ephemeral-storage|hugepages-.+|.+/.+)$'))
                      requests:
                        additionalProperties:
                          pattern: ^[+]?([0-9]+[.]?[0-9]*|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?$
                          x-kubernetes-int-or-string: true
                        description: Resource requests.
                        maxProperties: 8
                        type: object
                        x-kubernetes-validations:
                        - message: 'TIM-C102 pod.resources: a resource must be cpu,
                            memory, ephemeral-storage, hugepages-SIZE or DOMAIN/NAME'
                          rule: self.all(k, k.matches('^(cpu|memory|ephemeral-storage|hugepages-.+|.+/.+)$'))
                    type: object
                    x-kubernetes-validations:
                    - message: 'TIM-C102 pod.resources: requests.cpu must not exceed
                        limits.cpu'
                      rule: '!has(self.requests) || !has(self.limits) || !(''cpu''
                        in self.requests) || !(''cpu'' in self.limits) || (string(self.requests[''cpu''])
                        == self.requests[''cpu''] ? quantity(self.requests[''cpu''])
                        : quantity(''0'').add(self.requests[''cpu''])).compareTo((string(self.limits[''cpu''])
                        == self.limits[''cpu''] ? quantity(self.limits[''cpu'']) :
                        quantity(''0'').add(self.limits[''cpu'']))) <= 0'
                    - message: 'TIM-C102 pod.resources: requests.memory must not exceed
                        limits.memory'
                      rule: '!has(self.requests) || !has(self.limits) || !(''memory''
                        in self.requests) || !(''memory'' in self.limits) || (string(self.requests[''memory''])
                        == self.requests[''memory''] ? quantity(self.requests[''memory''])
                        : quantity(''0'').add(self.requests[''memory''])).compareTo((string(self.limits[''memory''])
                        == self.limits[''memory''] ? quantity(self.limits[''memory''])
                        : quantity(''0'').add(self.limits[''memory'']))) <= 0'
                    - message: 'TIM-C102 pod.resources: requests.ephemeral-storage
                        must not exceed limits.ephemeral-storage'
                      rule: '!has(self.requests) || !has(self.limits) || !(''ephemeral-storage''
                        in self.requests) || !(''ephemeral-storage'' in self.limits)
                        || (string(self.requests[''ephemeral-storage'']) == self.requests[''ephemeral-storage'']
                        ? quantity(self.requests[''ephemeral-storage'']) : quantity(''0'').add(self.requests[''ephemeral-storage''])).compareTo((string(self.limits[''ephemeral-storage''])
                        == self.limits[''ephemeral-storage''] ? quantity(self.limits[''ephemeral-storage''])
                        : quantity(''0'').add(self.limits[''ephemeral-storage''])))
                        <= 0'
                  serviceAccountAnnotations:
                    additionalProperties:
                      maxLength: 4096
                      type: string
                    description: Annotations of the nodes' ServiceAccount, for example
                      a cloud role for workload identity.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: 'TIM-C102 annotations: a key must be a name of at most
                        63 letters, digits, ''-'', ''_'' or ''.'', with an optional
                        DNS prefix other than timcluster.io'
                      rule: self.all(k, k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')
                        && !k.startsWith('timcluster.io/'))
                  terminationGracePeriodSeconds:
                    default: 360
                    description: Seconds that Kubernetes gives a node to drain and
                      stop.
                    format: int64
                    maximum: 86400
                    minimum: 1
                    type: integer
                type: object
              presence:
                description: |-
                  The store for online sessions. By default, the nodes keep them in memory. A change triggers a rolling
                  restart.
                properties:
                  redis:
                    description: |-
                      Keeps sessions in Redis or Valkey, which can be one server, a primary that sentinels monitor, or a
                      Redis Cluster.
                    properties:
                      urlSecretRef:
                        description: |-
                          Secret that contains the `redis://`, `redis+sentinel://` or `redis+cluster://` URL, with `rediss` for
                          TLS. Nodes reload its content without a restart.
                        properties:
                          key:
                            default: url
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
                    required:
                    - urlSecretRef
                    type: object
                type: object
              rebalance:
                description: Spreads sessions over the nodes after scaling or a restart.
                  On by default.
                properties:
                  enabled:
                    default: true
                    description: |-
                      Makes clients of the fullest nodes reconnect whenever a node's sessions are more than 20% from the
                      mean.
                    type: boolean
                  percentPerMinute:
                    description: |-
                      Largest share of the cluster's sessions that is closed per minute, also by `tim rebalance`. Defaults
                      to 30.
                    format: int64
                    maximum: 100
                    minimum: 5
                    type: integer
                type: object
              replicas:
                default: 1
                description: |-
                  Desired number of nodes. 0 stops all nodes and keeps the data. `kubectl scale` and an HPA write this
                  field.
                format: int32
                maximum: 1000
                type: integer
              restore:
                description: |-
                  Restores a backup before any node starts, into new managed databases or empty `databases`. The storage
                  key must exist. Its completion triggers one rolling restart. Refused by `tim up`; use `tim restore`.
                properties:
                  backupName:
                    description: |-
                      Name of the backup under the bucket's prefix, as in `status.backupName` of its TimBackup. If omitted,
                      the newest whole backup.
                    maxLength: 253
                    pattern: ^[-A-Za-z0-9_][-A-Za-z0-9_.]*$
                    type: string
                  from:
                    description: |-
                      The cluster whose backups are in `objectStorage`, as NAMESPACE.NAME or its `clusterId`. If several
                      clusters had that name, add a slash and the `status.objectStorageId` of one.
                    maxLength: 128
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?(/[0-9a-f]+)?$
                    type: string
                  s3:
                    description: Bucket that holds the backup. Read access is enough.
                      Defaults to `objectStorage`.
                    properties:
                      bucket:
                        description: Name of an existing bucket.
                        maxLength: 255
                        minLength: 1
                        pattern: ^[^/]*$
                        type: string
                      checksum:
                        description: Checksum of uploads to a bucket.
                        enum:
                        - None
                        - SHA256
                        type: string
                      credentials:
                        description: Source of the credentials for a bucket.
                        enum:
                        - Static
                        - WebIdentity
                        - Container
                        - Instance
                        type: string
                      credentialsSecretRef:
                        description: |-
                          Secret that contains the access keys, for Static credentials. Nodes reload its content without a
                          restart.
                        properties:
                          accessKeyIdKey:
                            default: AWS_ACCESS_KEY_ID
                            description: Key in the Secret that holds the access key
                              ID.
                            maxLength: 253
                            minLength: 1
                            type: string
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                          secretAccessKeyKey:
                            default: AWS_SECRET_ACCESS_KEY
                            description: Key in the Secret that holds the secret access
                              key.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: '`https://` or `http://` URL of an S3-compatible
                          server. Omit it for AWS.'
                        maxLength: 300
                        pattern: ^(https?://.+)?$
                        type: string
                      prefix:
                        description: Prefix of all object names.
                        maxLength: 512
                        type: string
                      region:
                        description: Region of the bucket. If omitted, `us-east-1`.
                        maxLength: 63
                        type: string
                      virtualHostedStyle:
                        description: |-
                          Addresses the bucket as `BUCKET.HOST` instead of `HOST/BUCKET`. Alibaba OSS and Tencent COS require
                          this.
                        type: boolean
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - message: 'TIM-C102 s3: credentialsSecretRef is required with
                        Static credentials, and not allowed with the others'
                      rule: has(self.credentialsSecretRef) == (!has(self.credentials)
                        || self.credentials == 'Static')
                  skipDamaged:
                    description: The damaged parts of a backup that a restore may
                      leave out.
                    enum:
                    - Attachments
                    - All
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'TIM-C102 restore.backupName needs the ID in from. try:
                    from: NAMESPACE.NAME/ID, as in the backup''s place'
                  rule: '!has(self.from) || !has(self.backupName) || self.from.contains(''/'')'
              rollout:
                description: The pace of rolling updates. By default, each node follows
                  as soon as the previous one is ready.
                properties:
                  canary:
                    description: Observes the first updated node before the update
                      continues.
                    properties:
                      maxErrorPercent:
                        default: 1
                        description: |-
                          Highest share of server errors during the soak time. It applies to the cluster's messages, and
                          separately to the canary's own messages, logins and other requests.
                        maximum: 100
                        minimum: 0
                        type: integer
                      minMessages:
                        description: |-
                          Extends the soak time until the canary has stored this many messages of its own clients. If unset, a
                          canary without traffic passes, and the CanaryUntested condition reports it.
                        maximum: 1000000000
                        minimum: 1
                        type: integer
                      soakSeconds:
                        default: 300
                        description: Seconds for which the node must stay ready.
                        maximum: 604800
                        minimum: 1
                        type: integer
                    type: object
                  copySecrets:
                    description: |-
                      Whether the Secret `NAME-last-working` keeps copies of the storage key and outbound credentials, for
                      pods that start while one is wrong. Defaults to true; false deletes the copies.
                    type: boolean
                  maintenanceWindows:
                    description: Periods in which a drain for an update may begin.
                      If empty, at any time.
                    items:
                      description: A recurring period, in UTC.
                      properties:
                        days:
                          description: Days on which the window opens, in UTC. If
                            empty, every day.
                          items:
                            description: A day of the week.
                            enum:
                            - Monday
                            - Tuesday
                            - Wednesday
                            - Thursday
                            - Friday
                            - Saturday
                            - Sunday
                            type: string
                          maxItems: 7
                          type: array
                        durationMinutes:
                          description: Length of the window, in minutes.
                          maximum: 10080
                          minimum: 1
                          type: integer
                        start:
                          description: Opening time in UTC, as HH:MM.
                          maxLength: 5
                          pattern: ^([01][0-9]|2[0-3]):[0-5][0-9]$
                          type: string
                      required:
                      - durationMinutes
                      - start
                      type: object
                    maxItems: 16
                    type: array
                  pauseSeconds:
                    description: Seconds between an updated node becoming ready and
                      the drain of the next.
                    maximum: 86400
                    minimum: 0
                    type: integer
                type: object
              storage:
                default:
                  retain:
                    whenDeleted: Retain
                    whenScaled: Retain
                  size: 1Gi
                description: |-
                  Per-node volume. Holds the control group (Raft) state and, if no databases are declared, the SQLite
                  files.
                properties:
                  retain:
                    default:
                      whenDeleted: Retain
                      whenScaled: Retain
                    description: Retention policy for unused volumes.
                    properties:
                      whenDeleted:
                        default: Retain
                        description: |-
                          Policy when the TimCluster is deleted. The storage key Secret is deleted with the volumes only if
                          `databases` is empty, because declared databases outlive the cluster and are unreadable without the
                          key.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      whenScaled:
                        default: Retain
                        description: Policy when `replicas` is reduced.
                        enum:
                        - Retain
                        - Delete
                        type: string
                    type: object
                  size:
                    default: 1Gi
                    description: |-
                      Volume size. Can be increased if the StorageClass allows expansion. Cannot be decreased, except back
                      to `status.storageSize` after a failed expansion.
                    maxLength: 16
                    pattern: ^[1-9][0-9]{0,9}(Ki|Mi|Gi|Ti|Pi|k|M|G|T|P)?$
                    type: string
                  storageClassName:
                    description: |-
                      StorageClass of new volumes. If unset, the default class is used. `kubectl tim replace` moves a node
                      to it.
                    maxLength: 253
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'TIM-C104 storage.storageClassName cannot be removed. try:
                    the name of the default class'
                  rule: has(self.storageClassName) || !has(oldSelf.storageClassName)
              storageKeySecretRef:
                description: |-
                  Secret with the storage key. The operator waits for it and never writes, owns or deletes it. If unset,
                  the operator generates the Secret NAME-storage. A change triggers a rolling restart and must not
                  change the key.
                properties:
                  key:
                    default: storage.key
                    description: Key in the Secret. Its value has one line per generation,
                      each with 32 bytes in base64.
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
              telemetry:
                description: Export of traces, metrics and logs.
                properties:
                  otlpEndpoint:
                    description: |-
                      OTLP endpoint, such as `http://collector:4317`. Defaults to the pod's OTEL_* variables, or else the
                      chart's endpoint, which "" turns off.
                    maxLength: 512
                    pattern: ^(https?://.+)?$
                    type: string
                type: object
              tls:
                default:
                  mode: SelfManaged
                description: Node certificate management.
                properties:
                  mode:
                    default: SelfManaged
                    description: With SelfManaged, the operator maintains a CA for
                      the cluster and issues and renews node certificates.
                    enum:
                    - SelfManaged
                    type: string
                type: object
            type: object
            x-kubernetes-validations:
            - messageExpression: '''TIM-C102 replicas must be 0 or more (is %d)''.format([self.replicas])'
              rule: self.replicas >= 0
            - messageExpression: '"TIM-C107 databases: SQLite is local to one node,
                so replicas must be 1 (is %d). try: managedDatabases: {count: 1},
                or give databases a PostgreSQL or MySQL DSN".format([self.replicas])'
              rule: has(self.managedDatabases) || has(self.databases) && size(self.databases)
                > 0 || self.replicas <= 1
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
            - message: 'TIM-C102 databases: weight, capacity and spare have no effect
                without partitioning.mode: Balanced'
              rule: has(self.managedDatabases) || !has(self.databases) || self.databases.all(d,
                !has(d.weight) && !has(d.capacity) && !(has(d.spare) && d.spare))
                || has(self.partitioning) && has(self.partitioning.mode) && self.partitioning.mode
                == 'Balanced'
            - message: 'TIM-C108 databases: Balanced mode needs a database that has
                a weight above 0 and is not a spare'
              rule: '(has(self.managedDatabases) ? self.managedDatabases.count > 0
                : !(has(self.partitioning) && has(self.partitioning.mode) && self.partitioning.mode
                == ''Balanced'')) || has(self.databases) && self.databases.exists(d,
                (!has(d.weight) || d.weight != 0) && !(has(d.spare) && d.spare))'
            - message: 'TIM-C102 databases: a spare never comes into use unless another
                database has a capacity'
              rule: has(self.managedDatabases) && (has(self.managedDatabases.capacity)
                || has(self.managedDatabases.size)) || !has(self.databases) || !self.databases.exists(d,
                has(d.spare) && d.spare) || self.databases.exists(d, has(d.capacity)
                && !(has(d.spare) && d.spare))
            - message: 'TIM-C102 managedDatabases implies Balanced mode. try: remove
                partitioning.mode and partitioning.layout'
              rule: '!has(self.managedDatabases) || !has(self.partitioning) || (!has(self.partitioning.mode)
                || self.partitioning.mode == ''Balanced'') && (!has(self.partitioning.layout)
                || size(self.partitioning.layout) == 0)'
            - message: 'TIM-C102 managedDatabases: a cluster has at most 64 databases,
                including those in databases'
              rule: '!has(self.managedDatabases) || (has(self.managedDatabases.maxCount)
                ? self.managedDatabases.maxCount : self.managedDatabases.count) +
                (has(self.databases) ? size(self.databases) : 0) <= 64'
            - message: 'TIM-C102 partitioning.defaults has no effect without mode:
                Declarative or Balanced'
              rule: '!has(self.partitioning) || !has(self.partitioning.defaults) ||
                has(self.managedDatabases) || has(self.partitioning.mode) && self.partitioning.mode
                != ''Manual'''
            - message: 'TIM-C102 partitioning.balance has no effect without mode:
                Balanced'
              rule: '!has(self.partitioning) || !has(self.partitioning.balance) ||
                has(self.managedDatabases) || has(self.partitioning.mode) && (self.partitioning.mode
                == ''Balanced'' || self.partitioning.mode == ''Declarative'' && has(self.partitioning.balance.approvedPlan)
                && self.partitioning.balance.approval != ''Manual'' && !has(self.partitioning.balance.maintenanceWindows)
                && !has(self.partitioning.balance.spareThresholdPercent))'
            - message: 'TIM-C102 listeners: border has no effect without dataCenter
                or federation'
              rule: has(self.dataCenter) || has(self.federation) || self.listeners.all(l,
                l.name != 'border')
            - message: 'TIM-C102 listeners: directory has no effect without federation'
              rule: has(self.federation) || self.listeners.all(l, l.name != 'directory')
            - message: 'TIM-C102 listeners: port 5080 is the default of the client
                listener. try: another port, or list client with a port of its own'
              rule: self.listeners.exists(l, l.name == 'client') || self.listeners.all(l,
                l.port != 5080)
            - message: 'TIM-C102 listeners: port 5082 is the default of the admin
                listener. try: another port, or list admin with a port of its own'
              rule: self.listeners.exists(l, l.name == 'admin') || self.listeners.all(l,
                l.port != 5082)
            - message: 'TIM-C102 listeners: port 5084 is the default of the border
                listener. try: another port, or list border with a port of its own'
              rule: '!has(self.dataCenter) && !has(self.federation) || self.listeners.exists(l,
                l.name == ''border'') || self.listeners.all(l, l.port != 5084)'
            - message: 'TIM-C102 listeners: port 5085 is the default of the directory
                listener. try: another port, or list directory with a port of its
                own'
              rule: '!has(self.federation) || self.listeners.exists(l, l.name == ''directory'')
                || self.listeners.all(l, l.port != 5085)'
            - message: TIM-C102 host cannot be combined with ingress or httpRoute,
                which name their own hosts
              rule: '!has(self.host) || !has(self.ingress) && !has(self.httpRoute)'
            - message: 'TIM-C102 listeners: with host, port 443 is the default of
                the client listener. try: another port'
              rule: '!has(self.host) || self.listeners.all(l, l.name == ''client''
                || l.port != 443)'
            - message: 'TIM-C102 backup needs a bucket. try: objectStorage, or backup.s3'
              rule: '!has(self.backup) || has(self.backup.s3) || has(self.objectStorage)'
            - message: 'TIM-C102 restore needs a bucket. try: restore.from with objectStorage,
                or restore.s3'
              rule: '!has(self.restore) || has(self.restore.s3) || has(self.restore.from)
                && has(self.objectStorage)'
            - message: 'TIM-C102 federation cannot be combined with dataCenter. try:
                separate TimClusters, with a standby host for each user'
              rule: '!has(self.federation) || !has(self.dataCenter)'
            - messageExpression: '''TIM-C109 drain.timeoutSeconds + 30 must be at
                most pod.terminationGracePeriodSeconds (%d + 30 > %d), or Kubernetes
                may kill a draining node''.format([self.drain.timeoutSeconds, self.pod.terminationGracePeriodSeconds])'
              rule: self.drain.timeoutSeconds + 30 <= self.pod.terminationGracePeriodSeconds
          status:
            default:
              observedGeneration: -1
            description: Observed state of the cluster.
            properties:
              availableReplicas:
                default: 0
                description: Number of ready nodes that are not draining.
                format: int32
                type: integer
              backup:
                description: The latest completed backup, and the schedule.
                properties:
                  dueSince:
                    description: Time since which a scheduled backup has been due
                      and no whole one has completed.
                    format: date-time
                    type: string
                  lastScheduleTime:
                    description: Latest scheduled time for which a TimBackup was created.
                    format: date-time
                    type: string
                  lastSuccessfulBackup:
                    description: Name in the bucket of the newest completed backup
                      that lacks no data.
                    maxLength: 253
                    type: string
                  lastSuccessfulTime:
                    description: The point in time that this backup contains.
                    format: date-time
                    type: string
                  lastVerifiedTime:
                    description: Time at which a verification last found a backup
                      intact.
                    format: date-time
                    type: string
                  nextScheduleTime:
                    description: Next scheduled time.
                    format: date-time
                    type: string
                type: object
              balance:
                description: The databases' shares, and the plan that corrects them.
                  Set only in Balanced mode.
                properties:
                  databases:
                    description: Estimates for each database. They are refreshed when
                      one has changed by 5 %.
                    items:
                      description: Estimates for one database. Its load is its bytes
                        plus four weeks of its writes.
                      properties:
                        bytes:
                          description: Size of its live rows and their index entries.
                          minimum: 0
                          type: integer
                        daysUntilFull:
                          description: Days until `bytes` reaches its `capacity`,
                            at most 3650. Unset without a capacity or without growth.
                          minimum: 0
                          type: integer
                        name:
                          description: Name of the database.
                          type: string
                        percent:
                          description: Its share of the load, in percent.
                          type: number
                        plannedPercent:
                          description: Its share after the plan.
                          type: number
                        splitSeconds:
                          description: Seconds that it would take to move half of
                            its data.
                          minimum: 0
                          type: integer
                        targetPercent:
                          description: The share that its weight gives it.
                          type: number
                      required:
                      - bytes
                      - name
                      - percent
                      - splitSeconds
                      - targetPercent
                      type: object
                    type: array
                  hold:
                    description: Why no step may begin or cut over now. Unset while
                      the plan's conditions hold.
                    maxLength: 512
                    type: string
                  message:
                    description: The reason for the state.
                    maxLength: 512
                    type: string
                  plan:
                    description: The proposed or running plan.
                    properties:
                      bytes:
                        description: Estimated bytes that all moves copy.
                        minimum: 0
                        type: integer
                      id:
                        description: Identifies this plan for `approvedPlan`.
                        type: string
                      layout:
                        description: The resulting partition map.
                        items:
                          description: A range of slots, by its lower bound, and the
                            database that holds it.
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
                        type: array
                      moves:
                        description: The steps that copy data, in order. With `concurrentMoves`,
                          a later one can begin early.
                        items:
                          description: A step that copies data.
                          properties:
                            bytes:
                              description: Estimated size.
                              minimum: 0
                              type: integer
                            from:
                              description: First slot that moves.
                              minimum: 0
                              type: integer
                            percent:
                              description: Its progress, which is 100 from its cutover
                                on. Unset until it has begun.
                              minimum: 0
                              type: integer
                            source:
                              description: Source database.
                              type: string
                            target:
                              description: Target database.
                              type: string
                            until:
                              description: First slot after those that move.
                              minimum: 0
                              type: integer
                          required:
                          - bytes
                          - from
                          - source
                          - target
                          - until
                          type: object
                        type: array
                      percent:
                        description: Progress over all moves, weighted by their size.
                          Unset until the plan has begun.
                        minimum: 0
                        type: integer
                      sampledAt:
                        description: Time of the sample from which the sizes were
                          estimated.
                        format: date-time
                        type: string
                      seconds:
                        description: Estimated duration of all moves, without waits
                          for windows, approvals and standbys.
                        minimum: 0
                        type: integer
                      started:
                        description: Whether the plan has begun. Measurements then
                          no longer change it.
                        type: boolean
                      warnings:
                        description: Risks that the operator cannot check.
                        items:
                          type: string
                        type: array
                      weightsHash:
                        description: Hash of the weights that the plan is for.
                        type: string
                    required:
                    - bytes
                    - id
                    - layout
                    - moves
                    - seconds
                    - started
                    - weightsHash
                    type: object
                  state:
                    description: What the balancer is doing.
                    enum:
                    - Measuring
                    - Balanced
                    - Uneven
                    - AwaitingApproval
                    - Waiting
                    - Moving
                    - Halted
                    type: string
                required:
                - message
                - state
                type: object
              certificates:
                description: Expiry and renewal of node certificates.
                properties:
                  notAfter:
                    description: Earliest expiry time of any node certificate.
                    format: date-time
                    type: string
                  renewAt:
                    description: Time of the next renewal.
                    format: date-time
                    type: string
                required:
                - notAfter
                - renewAt
                type: object
              conditions:
                description: Standard Kubernetes status conditions.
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
                description: Last revision that was rolled out to all nodes.
                maxLength: 64
                type: string
              dataCenters:
                description: Replication to each other data centre, as the nodes last
                  reported it.
                items:
                  description: Replication to one other data centre.
                  properties:
                    name:
                      description: Name of the member.
                      maxLength: 40
                      type: string
                    since:
                      description: Time at which the operator first observed this
                        state.
                      format: date-time
                      type: string
                    state:
                      description: Replication state.
                      enum:
                      - InSync
                      - Behind
                      - Joining
                      - Unreachable
                      - Retired
                      type: string
                  required:
                  - name
                  - since
                  - state
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              databases:
                description: The managed databases, oldest first.
                items:
                  description: A managed database.
                  properties:
                    created:
                      description: Whether its object has ever existed.
                      type: boolean
                    dsnSecretRef:
                      description: Secret that contains its DSN.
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
                    message:
                      description: What it waits for, or what to know about it.
                      type: string
                    name:
                      description: Its name in the partition map, `db-N`. Its object
                        is named `CLUSTER-db-N`.
                      type: string
                    ready:
                      description: Whether its object's ready condition is true.
                      type: boolean
                    since:
                      description: When it entered that state.
                      format: date-time
                      type: string
                    state:
                      description: The stage of its life.
                      enum:
                      - Provisioning
                      - Serving
                      - Draining
                      - Retired
                      - Replaced
                      - Lost
                      type: string
                    template:
                      description: The type of its object. Unset without a template.
                      properties:
                        apiVersion:
                          description: API group and version.
                          type: string
                        kind:
                          description: Kind.
                          type: string
                      required:
                      - apiVersion
                      - kind
                      type: object
                    volumeSize:
                      description: Size of its volume, if known.
                      type: string
                    weight:
                      description: 1 if it should hold data, and 0 if not. Unset while
                        the nodes need not open it.
                      minimum: 0
                      type: integer
                  required:
                  - dsnSecretRef
                  - name
                  - since
                  - state
                  type: object
                type: array
              defaultImage:
                description: 'Image used while `spec.image` is unset: the operator''s
                  default when the cluster was created.'
                maxLength: 512
                type: string
              expansion:
                description: The fields of the spec that its short forms change, as
                  JSON. `kubectl tim expand` shows the result.
                type: string
              federation:
                description: The cluster's identity in its network. Set only with
                  `spec.federation`.
                properties:
                  bootstrapAddress:
                    description: |-
                      The value for `bootstrap[].address` of other clusters. Absent until the directory's load balancer has
                      an address.
                    maxLength: 400
                    type: string
                  id:
                    description: |-
                      The cluster's ID, derived from the key in Secret NAME-federation. Other clusters list it in `allow` or
                      `deny`.
                    maxLength: 64
                    type: string
                required:
                - id
                type: object
              layoutPlan:
                description: Remaining steps towards the layout. Unset in Manual mode.
                properties:
                  awaitsApproval:
                    description: After a switch to Declarative mode, the ID that `balance.approvedPlan`
                      must name before a step runs.
                    type: string
                  firstStep:
                    default: 0
                    description: Number of the first TimRepartition (CLUSTER-layout-NUMBER)
                      that belongs to this plan.
                    format: int64
                    type: integer
                  keptSteps:
                    description: Numbers of earlier TimRepartitions that belong to
                      it too.
                    items:
                      format: int64
                      type: integer
                    type: array
                  layoutHash:
                    description: Hash of the layout that this plan is for.
                    maxLength: 64
                    type: string
                  remaining:
                    default: 0
                    description: Number of operations that have not changed the partition
                      map yet.
                    format: int32
                    type: integer
                  steps:
                    description: The next 16 of those operations, in order.
                    items:
                      maxLength: 200
                      type: string
                    maxItems: 16
                    type: array
                required:
                - layoutHash
                type: object
              nodes:
                description: Status of each node.
                items:
                  description: Status of one node.
                  properties:
                    drain:
                      description: Progress of the current drain.
                      properties:
                        deadline:
                          description: Time by which the node is stopped if `onTimeout`
                            is Force.
                          format: date-time
                          type: string
                        initialConnections:
                          default: 0
                          description: Connections open when the drain started.
                          format: int64
                          type: integer
                        remainingConnections:
                          default: 0
                          description: Connections still open.
                          format: int64
                          type: integer
                        startedAt:
                          description: Start time of the drain.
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
                      description: Revision that the node runs.
                      maxLength: 64
                      type: string
                    serving:
                      default: false
                      description: Whether the node accepts clients.
                      type: boolean
                    state:
                      default: Pending
                      description: Lifecycle state of the node.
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
                      description: Unique ID of this pod or process instance.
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
              objectStorageId:
                description: The ID in the cluster's prefixes in `spec.objectStorage`.
                type: string
              observedGeneration:
                description: Spec generation that this status reflects; -1 until the
                  operator has seen the cluster.
                format: int64
                type: integer
              partitions:
                description: The partition map, as the nodes report it.
                properties:
                  activeRepartition:
                    description: Name of the oldest running TimRepartition.
                    maxLength: 63
                    type: string
                  concurrentRepartitions:
                    description: Names of the TimRepartitions that run beside it.
                    items:
                      maxLength: 63
                      type: string
                    maxItems: 100
                    type: array
                  epoch:
                    default: 0
                    description: Highest epoch of any range in the map.
                    format: int64
                    type: integer
                  map:
                    description: Ranges in the map. Omitted if there are more than
                      256.
                    items:
                      description: A range of the map.
                      properties:
                        database:
                          description: Database that stores the range.
                          maxLength: 40
                          type: string
                        epoch:
                          default: 0
                          description: Epoch (version number) of the range's last
                            change.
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
                    maxItems: 256
                    type: array
                    x-kubernetes-list-map-keys:
                    - from
                    x-kubernetes-list-type: map
                  queuedRepartitions:
                    description: Names of the queued TimRepartitions.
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
                description: Summary of the cluster state.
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
                description: Reason for the current phase.
                maxLength: 512
                type: string
              readyReplicas:
                default: 0
                description: Number of ready nodes.
                format: int32
                type: integer
              replicas:
                default: 0
                description: Current number of nodes.
                format: int32
                type: integer
              restoredFrom:
                description: Name of the backup that the cluster started from. Set
                  once `spec.restore` is complete.
                maxLength: 253
                type: string
              rollout:
                description: Progress of a rolling update that `spec.rollout` paces.
                properties:
                  canary:
                    description: The canary, once it has been ready.
                    properties:
                      baseline:
                        description: The nodes' message counters at the start.
                        properties:
                          failed:
                            description: Messages that failed with a server error.
                            format: int64
                            type: integer
                          processes:
                            description: Identifies the processes that counted.
                            maxLength: 64
                            type: string
                          stored:
                            description: Messages that were stored.
                            format: int64
                            type: integer
                        required:
                        - failed
                        - processes
                        - stored
                        type: object
                      failure:
                        description: Why the canary has failed.
                        maxLength: 200
                        type: string
                      node:
                        description: Name of the node.
                        maxLength: 63
                        type: string
                      passed:
                        default: false
                        description: Whether the soak time has ended without a failure.
                        type: boolean
                      process:
                        description: Identifies the node's process, to detect a restart.
                        maxLength: 64
                        type: string
                      startedAt:
                        description: Start of the soak time.
                        format: date-time
                        type: string
                    required:
                    - node
                    - process
                    - startedAt
                    type: object
                  readyAt:
                    description: Time when all of them were first ready. The pause
                      starts here.
                    format: date-time
                    type: string
                  revision:
                    description: Revision that is being rolled out.
                    maxLength: 64
                    type: string
                  updatedNodes:
                    default: 0
                    description: Number of nodes at that revision.
                    minimum: 0
                    type: integer
                required:
                - revision
                type: object
              selector:
                description: Pod label selector for the scale subresource.
                maxLength: 512
                type: string
              storageKey:
                description: Generations of the storage key, and the progress of a
                  rotation.
                properties:
                  activeGeneration:
                    description: Oldest key that any database uses for writes, or
                      0 if unknown.
                    minimum: 0
                    type: integer
                  completedGeneration:
                    description: Oldest key that a row may have, or 0 if unknown.
                    minimum: 0
                    type: integer
                  generation:
                    description: |-
                      Number of keys in the Secret. To rotate, set the annotation timcluster.io/storage-key-generation to
                      the next number.
                    minimum: 0
                    type: integer
                  message:
                    description: Current step of the rotation, or the reason for a
                      refusal.
                    maxLength: 512
                    type: string
                  phase:
                    description: Phase of the latest rotation.
                    enum:
                    - Activating
                    - Reencrypting
                    - Complete
                    - Refused
                    type: string
                required:
                - activeGeneration
                - completedGeneration
                - generation
                - phase
                type: object
              storageSize:
                description: |-
                  Size of the smallest volume, or 0 if none is provisioned. `spec.storage.size` can be lowered to this
                  value.
                maxLength: 32
                type: string
              targetImage:
                description: Desired node image.
                maxLength: 512
                type: string
              updateRevision:
                description: Desired revision (image and configuration).
                maxLength: 64
                type: string
              updatedReplicas:
                default: 0
                description: Number of nodes at the desired revision.
                format: int32
                type: integer
              url:
                description: The address that `spec.host` gives clients. The condition
                  `HostReady` reports what it lacks.
                type: string
              version:
                description: Version running on all nodes. Changes after the last
                  node is updated.
                maxLength: 256
                type: string
              waits:
                description: What the operator is waiting for, with deadlines.
                items:
                  description: Something that the operator is waiting for.
                  properties:
                    deadline:
                      description: Time after which the Stalled condition reports
                        the wait.
                      format: date-time
                      type: string
                    reason:
                      description: What has not happened yet.
                      maxLength: 200
                      type: string
                  required:
                  - deadline
                  - reason
                  type: object
                maxItems: 16
                type: array
            type: object
        required:
        - spec
        title: TimCluster
        type: object
        x-kubernetes-validations:
        - message: TIM-C106 metadata.name must start with a letter and have at most
            40 lower-case letters, digits or '-', because pod and Service names derive
            from it
          rule: size(self.metadata.name) <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.storage.size
          messageExpression: '''TIM-C104 storage.size cannot shrink (from '' + oldSelf.spec.storage.size
            + '' to '' + self.spec.storage.size + ''): volumes only grow. try: size:
            '' + (has(oldSelf.status) && has(oldSelf.status.storageSize) ? oldSelf.status.storageSize
            : oldSelf.spec.storage.size)'
          rule: quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size))
            >= 0 || has(oldSelf.status) && has(oldSelf.status.storageSize) && quantity(self.spec.storage.size).compareTo(quantity(oldSelf.status.storageSize))
            >= 0
        - fieldPath: .spec.storage.storageClassName
          message: 'TIM-C104 storage.storageClassName cannot be changed without databases:
            the volume holds the SQLite database and is never replaced'
          rule: has(self.spec.managedDatabases) || has(self.spec.databases) && size(self.spec.databases)
            > 0 || !has(self.spec.storage.storageClassName) || has(oldSelf.spec.storage.storageClassName)
            && self.spec.storage.storageClassName == oldSelf.spec.storage.storageClassName
            || has(oldSelf.status) && has(oldSelf.status.storageSize) && oldSelf.status.storageSize
            == '0'
        - fieldPath: .spec.restore
          message: 'TIM-C104 restore applies only to a new cluster. try: a new TimCluster
            with empty databases'
          rule: '!has(self.spec.restore) || has(oldSelf.spec.restore) && ((has(self.spec.restore.backupName)
            ? has(oldSelf.spec.restore.backupName) && self.spec.restore.backupName
            == oldSelf.spec.restore.backupName : !has(oldSelf.spec.restore.backupName))
            && (has(self.spec.restore.from) ? has(oldSelf.spec.restore.from) && self.spec.restore.from
            == oldSelf.spec.restore.from : !has(oldSelf.spec.restore.from)) || !has(oldSelf.status)
            || !has(oldSelf.status.restoredFrom))'
        - fieldPath: .spec.restore
          message: 'TIM-C104 restore cannot be removed before it is complete, or the
            cluster would start empty. try: correct it, or delete the TimCluster'
          rule: has(self.spec.restore) || !has(oldSelf.spec.restore) || has(oldSelf.status)
            && has(oldSelf.status.restoredFrom)
        - fieldPath: .spec.dataCenter
          message: 'TIM-C104 dataCenter cannot be removed once nodes have run with
            it. try: retire the other members'
          rule: has(self.spec.dataCenter) || !has(oldSelf.spec.dataCenter) || !has(oldSelf.status)
            || !has(oldSelf.status.dataCenters)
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
    - description: Current phase of the repartition.
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: Percentage copied; -1 if unknown. Reaches 100 only when the copy
        is complete.
      jsonPath: .status.progress.percent
      name: Percent
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Estimated seconds until the copy is complete.
      jsonPath: .status.progress.etaSeconds
      name: ETA
      priority: 1
      type: integer
    - description: Reason for the current phase.
      jsonPath: .status.phaseReason
      name: Reason
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: An online data migration between the databases of a TimCluster.
        properties:
          spec:
            description: An online data migration between databases. `clusterRef`,
              `operation` and `cutover.policy` are immutable.
            properties:
              cancel:
                default: false
                description: |-
                  Cancels the repartition, deleting the copy and leaving the source unchanged. Has no effect after the
                  cutover.
                type: boolean
              clusterRef:
                description: TimCluster to repartition, in the same namespace.
                properties:
                  name:
                    description: Name of the TimCluster.
                    maxLength: 40
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              cutover:
                default:
                  policy: Automatic
                description: Policy for the cutover to the target database.
                properties:
                  approved:
                    description: Allows a Manual cutover. Can be set before the copy
                      is complete.
                    type: boolean
                  policy:
                    default: Automatic
                    description: |-
                      With Automatic, the cutover starts as soon as the copy is verified. With Manual, it also waits for
                      `approved`.
                    enum:
                    - Automatic
                    - Manual
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'TIM-C102 cutover.approved has no effect without policy:
                    Manual'
                  rule: '!has(self.approved) || !self.approved || self.policy == ''Manual'''
              operation:
                description: Operation to perform. Set exactly one.
                properties:
                  divide:
                    description: |-
                      Divides a range into two on the same database, so that the lower one can move alone. It copies
                      nothing.
                    properties:
                      at:
                        description: First slot of the new upper range.
                        maximum: 1048575
                        minimum: 1
                        type: integer
                      from:
                        description: |-
                          First slot of the range, as listed in the TimCluster's `status.partitions`. If earlier repartitions
                          change that range, the one that then has `at` is divided.
                        maximum: 1048575
                        minimum: 0
                        type: integer
                    required:
                    - at
                    - from
                    type: object
                    x-kubernetes-validations:
                    - message: TIM-C102 divide.at must be greater than divide.from
                        and inside the range
                      rule: self.at > self.from
                  merge:
                    description: Joins a range to the one below it, moving its data
                      to that range's database if needed.
                    properties:
                      from:
                        description: First slot of the upper range, as listed in the
                          TimCluster's `status.partitions`.
                        maximum: 1048575
                        minimum: 1
                        type: integer
                    required:
                    - from
                    type: object
                  move:
                    description: Moves a whole range to another database.
                    properties:
                      from:
                        description: First slot of the range, as listed in the TimCluster's
                          `status.partitions`.
                        maximum: 1048575
                        minimum: 0
                        type: integer
                      to:
                        description: Name of a database in `spec.databases` of the
                          TimCluster.
                        maxLength: 40
                        minLength: 1
                        type: string
                    required:
                    - from
                    - to
                    type: object
                  split:
                    description: Splits a range in two and moves the upper part to
                      another database.
                    properties:
                      at:
                        description: 'Split point: the first slot to move.'
                        items:
                          maximum: 1048575
                          minimum: 1
                          type: integer
                        maxItems: 1
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                      from:
                        description: First slot of the range to split, as listed in
                          the TimCluster's `status.partitions`.
                        maximum: 1048575
                        minimum: 0
                        type: integer
                      targets:
                        description: Target database for the moved slots.
                        items:
                          description: Target database for the moved slots.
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
                    - message: TIM-C102 split.at must be greater than split.from and
                        inside the range
                      rule: self.at.all(a, a > self.from)
                    - message: TIM-C102 split needs one target for each slot in at
                      rule: size(self.at) == size(self.targets)
                type: object
                x-kubernetes-validations:
                - message: 'TIM-C105 operation: exactly one of [split, move, merge,
                    divide] is required'
                  rule: '(has(self.split) ? 1 : 0) + (has(self.move) ? 1 : 0) + (has(self.merge)
                    ? 1 : 0) + (has(self.divide) ? 1 : 0) == 1'
              paused:
                description: |-
                  Suspends the copy and the cleanup, and keeps their progress. A cutover, rollback window or rollback
                  continues.
                type: boolean
              rollback:
                description: Keeps the source up to date after the cutover, so that
                  the repartition can be rolled back.
                properties:
                  requested:
                    default: false
                    description: |-
                      Returns the range to the source, including writes made since the cutover. Before the cutover, it
                      cancels the repartition. Cannot be undone.
                    type: boolean
                  windowSeconds:
                    default: 0
                    description: Seconds after the cutover during which a rollback
                      is possible. Set it to 0 to close the window early.
                    maximum: 604800
                    minimum: 0
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: 'TIM-C102 rollback.requested requires windowSeconds above
                    0. try: cancel before the cutover, or move the range back after
                    it'
                  rule: '!self.requested || self.windowSeconds > 0'
              throttle:
                description: Limits the copy rate. Unlimited by default.
                properties:
                  rowsPerSecond:
                    default: 0
                    description: Maximum rows copied per second; 0 is unlimited.
                    maximum: 1000000000
                    minimum: 0
                    type: integer
                type: object
            required:
            - clusterRef
            - operation
            type: object
            x-kubernetes-validations:
            - message: 'TIM-C104 clusterRef, operation and cutover.policy cannot be
                changed. try: cancel this TimRepartition (spec.cancel: true) and create
                another'
              rule: self.clusterRef == oldSelf.clusterRef && self.operation == oldSelf.operation
                && self.cutover.policy == oldSelf.cutover.policy
            - message: 'TIM-C104 rollback.windowSeconds cannot be raised from 0: a
                rollback window must be set at creation and cannot be reopened. try:
                create another TimRepartition'
              rule: '!has(self.rollback) || self.rollback.windowSeconds == 0 || has(oldSelf.rollback)
                && oldSelf.rollback.windowSeconds > 0'
            - message: 'TIM-C104 rollback.requested cannot be undone. try: create
                another TimRepartition'
              rule: '!has(oldSelf.rollback) || !oldSelf.rollback.requested || has(self.rollback)
                && self.rollback.requested'
            - message: 'TIM-C104 cancel cannot be undone. try: create another TimRepartition'
              rule: '!oldSelf.cancel || self.cancel'
          status:
            description: Observed state of the repartition.
            properties:
              completionTime:
                description: Time at which the operation finished.
                format: date-time
                type: string
              conditions:
                description: Standard Kubernetes status conditions.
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
                description: Cutover status.
                properties:
                  attempts:
                    default: 0
                    description: Number of cutover attempts.
                    format: int32
                    type: integer
                  lastWritePauseMillis:
                    default: 0
                    description: Write pause during the last attempt, in milliseconds.
                    format: int64
                    type: integer
                  reversible:
                    default: false
                    description: Whether a rollback is possible now.
                    type: boolean
                  rollbackDeadline:
                    description: Time at which the rollback window closes. Set only
                      while it is open.
                    format: date-time
                    type: string
                  switchedAt:
                    description: Time of the successful cutover.
                    format: date-time
                    type: string
                type: object
              fencingEpoch:
                description: Epoch that takes effect at the cutover.
                format: int64
                type: integer
              observedGeneration:
                description: Spec generation that this status reflects.
                format: int64
                type: integer
              operationId:
                description: Idempotency key that prevents the nodes from starting
                  the operation twice.
                maxLength: 64
                type: string
              phase:
                default: Pending
                description: Current phase of the repartition.
                enum:
                - Pending
                - PreparingTargets
                - Copying
                - CatchingUp
                - Verifying
                - ReadyToCutOver
                - CuttingOver
                - Switched
                - Cleaning
                - Completed
                - Canceling
                - Canceled
                - Failed
                - Paused
                - RollingBack
                - RolledBack
                type: string
              phaseReason:
                description: Reason for the current phase, such as the cause of a
                  delay or failure.
                maxLength: 512
                type: string
              pointOfNoReturn:
                default: false
                description: True once the repartition can no longer be cancelled.
                  See `cutover.reversible` for rollback.
                type: boolean
              progress:
                description: Overall progress.
                properties:
                  etaSeconds:
                    description: Estimated seconds until the copy is complete. Set
                      only while copying.
                    format: int64
                    type: integer
                  percent:
                    description: Percentage copied; -1 if unknown. Reaches 100 only
                      when the copy is complete.
                    format: int32
                    type: integer
                  rowsPerSecond:
                    description: Measured copy rate. Set only while copying.
                    format: int64
                    type: integer
                  updatedAt:
                    description: Time of the last change to the counters. Within a
                      phase, they are refreshed every 1 to 10 seconds.
                    format: date-time
                    type: string
                required:
                - percent
                type: object
              ranges:
                description: Progress of each resulting range.
                items:
                  description: Progress of one range.
                  properties:
                    from:
                      description: First slot.
                      minimum: 0
                      type: integer
                    mismatches:
                      default: 0
                      description: Mismatches found during verification.
                      format: int64
                      type: integer
                    rowsCopied:
                      default: 0
                      description: Rows copied so far.
                      format: int64
                      type: integer
                    rowsEstimated:
                      default: 0
                      description: Estimated number of rows; -1 if unknown.
                      format: int64
                      type: integer
                    rowsVerified:
                      default: 0
                      description: Rows found equal by the last verification. Excludes
                        rows with changes that were still to be copied.
                      format: int64
                      type: integer
                    source:
                      description: Source database.
                      maxLength: 40
                      type: string
                    target:
                      description: Target database.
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
                description: Time at which the nodes accepted the operation.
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
# Source: tim-operator/templates/aggregated-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tim-system-tim-operator-view
  labels:
    app.kubernetes.io/name: tim-operator
    app.kubernetes.io/instance: tim
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/part-of: timcluster
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [timcluster.io]
  resources: [timclusters, timclusters/scale, timclusters/status, timrepartitions, timrepartitions/status, timbackups, timbackups/status]
  verbs: [get, list, watch]
---
# Source: tim-operator/templates/aggregated-roles.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tim-system-tim-operator-edit
  labels:
    app.kubernetes.io/name: tim-operator
    app.kubernetes.io/instance: tim
    app.kubernetes.io/version: "0.9.0"
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/part-of: timcluster
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [timcluster.io]
  resources: [timclusters, timrepartitions, timbackups]
  verbs: [create, update, patch, delete, deletecollection]
- apiGroups: [timcluster.io]
  resources: [timclusters/scale]
  verbs: [update, patch]

---
# Source: tim-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: tim-system-tim-operator
  labels:
    app.kubernetes.io/name: tim-operator
    app.kubernetes.io/instance: tim
    app.kubernetes.io/version: "0.9.0"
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
  - timbackups
  verbs:
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - timcluster.io
  resources:
  - timclusters/status
  - timrepartitions/status
  - timbackups/status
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
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - persistentvolumeclaims
  verbs:
  - list
  - watch
  - patch
  - delete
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
  - serviceaccounts
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - policy
  resources:
  - poddisruptionbudgets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - networking.k8s.io
  resources:
  - networkpolicies
  - ingresses
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - gateway.networking.k8s.io
  resources:
  - httproutes
  verbs:
  - get
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - configmaps
  verbs:
  - get
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - list
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
- apiGroups:
  - postgresql.cnpg.io
  resources:
  - clusters
  verbs:
  - get
  - list
  - create
  - patch
  - delete
- apiGroups:
  - postgresql.cnpg.io
  resources:
  - scheduledbackups
  verbs:
  - get
  - list
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - nodes
  verbs:
  - get
---
# Source: tim-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: tim-system-tim-operator
  labels:
    app.kubernetes.io/name: tim-operator
    app.kubernetes.io/instance: tim
    app.kubernetes.io/version: "0.9.0"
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
    app.kubernetes.io/version: "0.9.0"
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
    app.kubernetes.io/version: "0.9.0"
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
    app.kubernetes.io/version: 0.9.0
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
    app.kubernetes.io/version: 0.9.0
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
        app.kubernetes.io/version: 0.9.0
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
        - name: TIM_OPERATOR_PLATFORM
          value: '{"databaseClasses":{"cloudnative-pg":{"caSecret":{"key":"ca.crt","suffix":"-ca"},"dsnSecret":{"key":"uri","suffix":"-app"},"readyCondition":"Ready","template":{"apiVersion":"postgresql.cnpg.io/v1","kind":"Cluster","spec":{"inheritedMetadata":{"labels":{"timcluster.io/volume-of":"$(TIM_DATABASE)"}},"instances":3,"postgresql":{"parameters":{"max_connections":"300","shared_buffers":"256MB"},"synchronous":{"failoverQuorum":true,"method":"any","number":1}},"resources":{"requests":{"cpu":"500m","memory":"1Gi"}},"smartShutdownTimeout":5,"storage":{"size":"$(TIM_SIZE)","storageClass":"$(TIM_STORAGE_CLASS)"}}}},"cloudnative-pg-archive":{"caSecret":{"key":"ca.crt","suffix":"-ca"},"companions":[{"apiVersion":"postgresql.cnpg.io/v1","kind":"ScheduledBackup","spec":{"backupOwnerReference":"self","cluster":{"name":"$(TIM_DATABASE)"},"immediate":true,"schedule":"0
            0 2 * * *"}}],"dsnSecret":{"key":"uri","suffix":"-app"},"readyCondition":"Ready","template":{"apiVersion":"postgresql.cnpg.io/v1","kind":"Cluster","spec":{"backup":{"barmanObjectStore":{"data":{"compression":"gzip"},"destinationPath":"s3://$(TIM_S3_PATH)/databases","endpointURL":"$(TIM_S3_ENDPOINT)","s3Credentials":{"accessKeyId":{"key":"$(TIM_S3_ID_KEY)","name":"$(TIM_S3_SECRET)"},"secretAccessKey":{"key":"$(TIM_S3_SECRET_KEY)","name":"$(TIM_S3_SECRET)"}},"serverName":"$(TIM_DATABASE)-$(TIM_DATABASE_ID)","wal":{"compression":"gzip"}},"retentionPolicy":"7d"},"env":[{"name":"AWS_DEFAULT_REGION","value":"$(TIM_S3_REGION)"}],"inheritedMetadata":{"labels":{"timcluster.io/volume-of":"$(TIM_DATABASE)"}},"instances":3,"postgresql":{"parameters":{"max_connections":"300","shared_buffers":"256MB"},"synchronous":{"failoverQuorum":true,"method":"any","number":1}},"resources":{"requests":{"cpu":"500m","memory":"1Gi"}},"smartShutdownTimeout":5,"storage":{"size":"$(TIM_SIZE)","storageClass":"$(TIM_STORAGE_CLASS)"}}}}}}'
        image: timcluster/tim-operator:0.9.0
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
