# Generated from crds/src by `cargo generate`
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: timbackups.timcluster.io}
spec:
  group: timcluster.io
  names: {categories: [tim], kind: TimBackup, plural: timbackups, shortNames: [timb], singular: timbackup}
  scope: Namespaced
  versions:
  - additionalPrinterColumns: [{jsonPath: ".spec.clusterRef.name", name: Cluster, type: string}, {description: "Current phase of the backup.", jsonPath: ".status.phase", name: Phase, type: string}, {description: "True if the backup lacks data that the cluster had lost.", jsonPath: ".status.conditions[?(@.type=='LacksData')].status", name: "Lacks Data", type: string}, {description: "Name of the backup in the bucket.", jsonPath: ".status.backupName", name: Backup, type: string}, {description: "Storage key that a restore needs.", jsonPath: ".status.storageKey.id", name: Key, type: string}, {jsonPath: ".metadata.creationTimestamp", name: Age, type: date}, {description: "Reason for the current phase.", jsonPath: ".status.phaseReason", name: Reason, priority: 1, type: string}, {description: "Result of the latest verification.", jsonPath: ".status.verification.result", name: Verification, priority: 1, type: string}]
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "One backup of a TimCluster. Deleting this object leaves the backup in the bucket. Skipped by `tim up`."
        properties:
          spec: {description: "One backup of a TimCluster. Deleting this object leaves the backup in the bucket.", properties: {clusterRef: {description: "TimCluster to back up, in the same namespace. Its `spec.backup` names the bucket. Immutable.", properties: {name: {description: "Name of the TimCluster.", maxLength: 40, minLength: 1, type: string}}, required: [name], type: object}, deleteData: {default: false, description: "Stops the backup, deletes it from the bucket and then deletes this object. Retention sets this field.\nCannot be undone.", type: boolean}}, required: [clusterRef], type: object, x-kubernetes-validations: [{message: "TIM-C104 clusterRef cannot be changed. try: create another TimBackup", rule: "self.clusterRef == oldSelf.clusterRef"}, {message: "TIM-C104 deleteData cannot be undone. try: create another TimBackup", rule: "!oldSelf.deleteData || self.deleteData"}]}
          status:
            description: "Observed state of the backup."
            properties:
              attempts: {default: 0, description: "Number of attempts started. Each continues the previous one.", format: int32, type: integer}
              backupName: {description: "Name of the backup in the bucket, for `spec.restore.backupName`.", maxLength: 253, type: string}
              completionTime: {description: "Time at which the backup completed or failed.", format: date-time, type: string}
              conditions:
                description: "Standard Kubernetes status conditions: `Complete`, `LacksData`, `Failed` and `Waiting`. Only the one\nthat is true is listed."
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
              location: {description: "`s3://BUCKET/PREFIX/NAME`. Set once complete.", maxLength: 1100, type: string}
              loss: {description: "Data that the backup lacks. It is whole if all counts are 0. Set once complete, except for an old\nbackup that did not record it.", properties: {damagedAttachments: {description: "Number of files that do not decrypt.", format: int64, type: integer}, damagedRows: {description: "Number of database rows that do not decrypt, of conversations that disagree with their messages, and\nof tables without a primary key.", format: int64, type: integer}, lostAttachments: {description: "Number of attachments that have not been deleted, but have no file.", format: int64, type: integer}, lostSlots: {default: 0, description: "Number of slots whose database was lost.", format: int64, type: integer}}, required: [damagedAttachments, damagedRows, lostAttachments], type: object}
              node: {description: "Node that runs the current attempt, or that completed the backup.", maxLength: 63, type: string}
              observedGeneration: {description: "Spec generation that this status reflects.", format: int64, type: integer}
              phase: {default: Pending, description: "Current phase of the backup.", enum: [Pending, Running, Completed, Failed, Deleting], type: string}
              phaseReason: {description: "Cause of a delay, a failure or a loss, and its remedy.", maxLength: 512, type: string}
              pointInTime: {description: "The point in time that the backup contains. Set once complete.", format: date-time, type: string}
              progress: {description: "Amount of data written.", properties: {attachments: {description: "Number of attachments.", format: int64, type: integer}, bytes: {description: "Size in bytes.", format: int64, type: integer}, missingAttachments: {description: "Number of attachments that were deleted before they could be copied, or are lost.", format: int64, type: integer}, rows: {description: "Number of database rows.", format: int64, type: integer}, updatedAt: {description: "Time of the last change to the counters, which are refreshed at most every 10 seconds.", format: date-time, type: string}}, required: [attachments, bytes, missingAttachments, rows, updatedAt], type: object}
              storageKey: {description: "Storage key that a restore needs. Set once complete.", properties: {id: {description: "Newest key that the backup needs, as GENERATION-HASH. Later versions of the Secret also contain it.", maxLength: 128, type: string}, recoveryKey: {description: "Fingerprint of the recovery key that also opens the backup.", maxLength: 64, type: string}, secretName: {description: "Secret that held the key when the backup completed.", maxLength: 253, type: string}}, required: [id, secretName], type: object}
              verification: {description: "The latest verification. Each new value of the annotation `timcluster.io/verify` requests one.", properties: {completionTime: {description: "Time at which it ended. Absent while it runs.", format: date-time, type: string}, message: {description: "Reason for a result other than `Intact`.", maxLength: 512, type: string}, node: {description: "Node that reads the backup.", maxLength: 63, type: string}, request: {description: "The first 64 characters of the annotation that requested it.", maxLength: 64, type: string}, result: {description: "Result of a verification.", enum: [Intact, Damaged, Failed, Skipped], type: string}, startTime: {description: "Time at which it started.", format: date-time, type: string}}, required: [request, startTime], type: object}
            type: object
        required: [spec]
        title: TimBackup
        type: object
        x-kubernetes-validations: [{message: "TIM-C106 metadata.name must have at most 63 characters", rule: "size(self.metadata.name) <= 63"}]
    served: true
    storage: true
    subresources: {status: {}}
