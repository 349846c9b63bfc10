# Generated from crds/src by `cargo generate`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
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
    - description: Percentage copied; -1 if unknown. Reaches 100 only when the copy is complete.
      jsonPath: .status.progress.percent
      name: Percent
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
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
            description: An online data migration between databases. All fields except `cancel` are immutable.
            properties:
              cancel:
                default: false
                description: Cancels the repartition, deleting the copy and leaving the source unchanged. Has no effect after the cutover.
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
                  policy:
                    default: Automatic
                    description: With Automatic, the cutover starts as soon as the copy is verified, and source cleanup follows immediately.
                    enum:
                    - Automatic
                    type: string
                type: object
              operation:
                description: Operation to perform. Set exactly one.
                properties:
                  split:
                    description: Splits a range in two and moves the upper part to another database.
                    properties:
                      at:
                        description: 'Split point: the first slot to move.'
                        items:
                          maximum: 1048575.0
                          minimum: 1.0
                          type: integer
                        maxItems: 1
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                      from:
                        description: First slot of the range to split, as listed in the TimCluster's `status.partitions`.
                        maximum: 1048575.0
                        minimum: 0.0
                        type: integer
                      targets:
                        description: Target database for the moved slots.
                        items:
                          description: Target database for the moved slots.
                          properties:
                            database:
                              description: Name of a database in `spec.databases` of the TimCluster.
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
                    - message: TIM-C102 split.at must be greater than split.from and inside the range
                      rule: self.at.all(a, a > self.from)
                    - message: TIM-C102 split needs one target for each slot in at
                      rule: size(self.at) == size(self.targets)
                type: object
                x-kubernetes-validations:
                - message: 'TIM-C105 operation: exactly one of [split] is required'
                  rule: has(self.split)
            required:
            - clusterRef
            - operation
            type: object
            x-kubernetes-validations:
            - message: 'TIM-C104 a TimRepartition cannot be changed, only cancelled (spec.cancel: true). try: delete it and create another'
              rule: self.clusterRef == oldSelf.clusterRef && self.operation == oldSelf.operation && self.cutover == oldSelf.cutover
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
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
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
                description: Idempotency key that prevents the nodes from starting the operation twice.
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
                - CuttingOver
                - Cleaning
                - Completed
                - Canceling
                - Canceled
                - Failed
                type: string
              phaseReason:
                description: Reason for the current phase, such as the cause of a delay or failure.
                maxLength: 512
                type: string
              pointOfNoReturn:
                default: false
                description: True once the repartition can no longer be cancelled.
                type: boolean
              progress:
                description: Overall progress.
                properties:
                  percent:
                    description: Percentage copied; -1 if unknown. Reaches 100 only when the copy is complete.
                    format: int32
                    type: integer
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
                      minimum: 0.0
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
                      description: Rows found equal by the last verification. Excludes rows with changes that were still to be copied.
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
