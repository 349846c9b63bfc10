# Generated from crds/src by `cargo generate`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: timrepartitions.timcluster.io}
spec:
  group: timcluster.io
  names: {categories: [tim], kind: TimRepartition, plural: timrepartitions, shortNames: [timr], singular: timrepartition}
  scope: Namespaced
  versions:
  - additionalPrinterColumns: [{jsonPath: ".spec.clusterRef.name", name: Cluster, type: string}, {description: "Current phase of the repartition.", jsonPath: ".status.phase", name: Phase, type: string}, {description: "Percentage copied; -1 if unknown. Reaches 100 only when the copy is complete.", jsonPath: ".status.progress.percent", name: Percent, type: integer}, {jsonPath: ".metadata.creationTimestamp", name: Age, type: date}, {description: "Estimated seconds until the copy is complete.", jsonPath: ".status.progress.etaSeconds", name: ETA, priority: 1, type: integer}, {description: "Reason for the current phase.", jsonPath: ".status.phaseReason", name: Reason, priority: 1, type: string}]
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "An online data migration between the databases of a TimCluster."
        properties:
          spec:
            description: "An online data migration between databases. `clusterRef`, `operation` and `cutover.policy` are immutable."
            properties:
              cancel: {default: false, description: "Cancels the repartition, deleting the copy and leaving the source unchanged. Has no effect after the\ncutover.", type: boolean}
              clusterRef: {description: "TimCluster to repartition, in the same namespace.", properties: {name: {description: "Name of the TimCluster.", maxLength: 40, minLength: 1, type: string}}, required: [name], type: object}
              cutover: {default: {policy: Automatic}, description: "Policy for the cutover to the target database.", properties: {approved: {description: "Allows a Manual cutover. Can be set before the copy is complete.", type: boolean}, policy: {default: Automatic, description: "With Automatic, the cutover starts as soon as the copy is verified. With Manual, it also waits for\n`approved`.", enum: [Automatic, Manual], type: string}}, type: object, x-kubernetes-validations: [{message: "TIM-C102 cutover.approved has no effect without policy: Manual", rule: "!has(self.approved) || !self.approved || self.policy == 'Manual'"}]}
              operation:
                description: "Operation to perform. Set exactly one."
                properties:
                  divide: {description: "Divides a range into two on the same database, so that the lower one can move alone. It copies\nnothing.", properties: {at: {description: "First slot of the new upper range.", maximum: 1048575.0, minimum: 1.0, type: integer}, from: {description: "First slot of the range, as listed in the TimCluster's `status.partitions`. If earlier repartitions\nchange that range, the one that then has `at` is divided.", maximum: 1048575.0, minimum: 0.0, type: integer}}, required: [at, from], type: object, x-kubernetes-validations: [{message: "TIM-C102 divide.at must be greater than divide.from and inside the range", rule: "self.at > self.from"}]}
                  merge: {description: "Joins a range to the one below it, moving its data to that range's database if needed.", properties: {from: {description: "First slot of the upper range, as listed in the TimCluster's `status.partitions`.", maximum: 1048575.0, minimum: 1.0, type: integer}}, required: [from], type: object}
                  move: {description: "Moves a whole range to another database.", properties: {from: {description: "First slot of the range, as listed in the TimCluster's `status.partitions`.", maximum: 1048575.0, minimum: 0.0, type: integer}, to: {description: "Name of a database in `spec.databases` of the TimCluster.", maxLength: 40, minLength: 1, type: string}}, required: [from, to], type: object}
                  split:
                    description: "Splits a range in two and moves the upper part to another database."
                    properties: {at: {description: "Split point: the first slot to move.", items: {maximum: 1048575.0, minimum: 1.0, type: integer}, maxItems: 1, minItems: 1, type: array, x-kubernetes-list-type: atomic}, from: {description: "First slot of the range to split, as listed in the TimCluster's `status.partitions`.", maximum: 1048575.0, minimum: 0.0, type: integer}, targets: {description: "Target database for the moved slots.", items: {description: "Target database for the moved slots.", properties: {database: {description: "Name of a database in `spec.databases` of the TimCluster.", maxLength: 40, minLength: 1, type: string}}, required: [database], type: object}, maxItems: 1, minItems: 1, type: array, x-kubernetes-list-type: atomic}}
                    required: [at, from, targets]
                    type: object
                    x-kubernetes-validations: [{message: "TIM-C102 split.at must be greater than split.from and inside the range", rule: "self.at.all(a, a > self.from)"}, {message: "TIM-C102 split needs one target for each slot in at", rule: "size(self.at) == size(self.targets)"}]
                type: object
                x-kubernetes-validations: [{message: "TIM-C105 operation: exactly one of [split, move, merge, divide] is required", rule: "(has(self.split) ? 1 : 0) + (has(self.move) ? 1 : 0) + (has(self.merge) ? 1 : 0) + (has(self.divide) ? 1 : 0) == 1"}]
              paused: {description: "Suspends the copy and the cleanup, and keeps their progress. A cutover, rollback window or rollback\ncontinues.", type: boolean}
              rollback: {description: "Keeps the source up to date after the cutover, so that the repartition can be rolled back.", properties: {requested: {default: false, description: "Returns the range to the source, including writes made since the cutover. Before the cutover, it\ncancels the repartition. Cannot be undone.", type: boolean}, windowSeconds: {default: 0, description: "Seconds after the cutover during which a rollback is possible. Set it to 0 to close the window early.", maximum: 604800.0, minimum: 0.0, type: integer}}, type: object, x-kubernetes-validations: [{message: "TIM-C102 rollback.requested requires windowSeconds above 0. try: cancel before the cutover, or move the range back after it", rule: "!self.requested || self.windowSeconds > 0"}]}
              throttle: {description: "Limits the copy rate. Unlimited by default.", properties: {rowsPerSecond: {default: 0, description: "Maximum rows copied per second; 0 is unlimited.", maximum: 1000000000.0, minimum: 0.0, type: integer}}, type: object}
            required: [clusterRef, operation]
            type: object
            x-kubernetes-validations: [{message: "TIM-C104 clusterRef, operation and cutover.policy cannot be changed. try: cancel this TimRepartition (spec.cancel: true) and create another", rule: "self.clusterRef == oldSelf.clusterRef && self.operation == oldSelf.operation && self.cutover.policy == oldSelf.cutover.policy"}, {message: "TIM-C104 rollback.windowSeconds cannot be raised from 0: a rollback window must be set at creation and cannot be reopened. try: create another TimRepartition", rule: "!has(self.rollback) || self.rollback.windowSeconds == 0 || has(oldSelf.rollback) && oldSelf.rollback.windowSeconds > 0"}, {message: "TIM-C104 rollback.requested cannot be undone. try: create another TimRepartition", rule: "!has(oldSelf.rollback) || !oldSelf.rollback.requested || has(self.rollback) && self.rollback.requested"}, {message: "TIM-C104 cancel cannot be undone. try: create another TimRepartition", rule: "!oldSelf.cancel || self.cancel"}]
          status:
            description: "Observed state of the repartition."
            properties:
              completionTime: {description: "Time at which the operation finished.", format: date-time, type: string}
              conditions:
                description: "Standard Kubernetes status conditions."
                items:
                  description: "Condition contains details for one aspect of the current state of this API Resource."
                  properties:
                    lastTransitionTime: {description: "lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.", format: date-time, type: string}
                    message: {description: "message is a human readable message indicating details about the transition. This may be an empty string.", type: string}
                    observedGeneration: {description: "observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.", format: int64, type: integer}
                    reason: {description: "reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.", type: string}
                    status: {description: "status of the condition, one of True, False, Unknown.", type: string}
                    type: {description: "type of condition in CamelCase or in foo.example.com/CamelCase.", type: string}
                  required: [lastTransitionTime, message, reason, status, type]
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys: [type]
                x-kubernetes-list-type: map
              cutover: {description: "Cutover status.", properties: {attempts: {default: 0, description: "Number of cutover attempts.", format: int32, type: integer}, lastWritePauseMillis: {default: 0, description: "Write pause during the last attempt, in milliseconds.", format: int64, type: integer}, reversible: {default: false, description: "Whether a rollback is possible now.", type: boolean}, rollbackDeadline: {description: "Time at which the rollback window closes. Set only while it is open.", format: date-time, type: string}, switchedAt: {description: "Time of the successful cutover.", format: date-time, type: string}}, type: object}
              fencingEpoch: {description: "Epoch that takes effect at the cutover.", format: int64, type: integer}
              observedGeneration: {description: "Spec generation that this status reflects.", format: int64, type: integer}
              operationId: {description: "Idempotency key that prevents the nodes from starting the operation twice.", maxLength: 64, type: string}
              phase: {default: Pending, description: "Current phase of the repartition.", enum: [Pending, PreparingTargets, Copying, CatchingUp, Verifying, ReadyToCutOver, CuttingOver, Switched, Cleaning, Completed, Canceling, Canceled, Failed, Paused, RollingBack, RolledBack], type: string}
              phaseReason: {description: "Reason for the current phase, such as the cause of a delay or failure.", maxLength: 512, type: string}
              pointOfNoReturn: {default: false, description: "True once the repartition can no longer be cancelled. See `cutover.reversible` for rollback.", type: boolean}
              progress: {description: "Overall progress.", properties: {etaSeconds: {description: "Estimated seconds until the copy is complete. Set only while copying.", format: int64, type: integer}, percent: {description: "Percentage copied; -1 if unknown. Reaches 100 only when the copy is complete.", format: int32, type: integer}, rowsPerSecond: {description: "Measured copy rate. Set only while copying.", format: int64, type: integer}, updatedAt: {description: "Time of the last change to the counters. Within a phase, they are refreshed every 1 to 10 seconds.", format: date-time, type: string}}, required: [percent], type: object}
              ranges: {description: "Progress of each resulting range.", items: {description: "Progress of one range.", properties: {from: {description: "First slot.", minimum: 0.0, type: integer}, mismatches: {default: 0, description: "Mismatches found during verification.", format: int64, type: integer}, rowsCopied: {default: 0, description: "Rows copied so far.", format: int64, type: integer}, rowsEstimated: {default: 0, description: "Estimated number of rows; -1 if unknown.", format: int64, type: integer}, rowsVerified: {default: 0, description: "Rows found equal by the last verification. Excludes rows with changes that were still to be copied.", format: int64, type: integer}, source: {description: "Source database.", maxLength: 40, type: string}, target: {description: "Target database.", maxLength: 40, type: string}}, required: [from, source, target], type: object}, maxItems: 64, type: array, x-kubernetes-list-map-keys: [from], x-kubernetes-list-type: map}
              startTime: {description: "Time at which the nodes accepted the operation.", format: date-time, type: string}
            type: object
        required: [spec]
        title: TimRepartition
        type: object
        x-kubernetes-validations: [{message: "TIM-C106 metadata.name must have at most 63 characters", rule: "size(self.metadata.name) <= 63"}]
    served: true
    storage: true
    subresources: {status: {}}
