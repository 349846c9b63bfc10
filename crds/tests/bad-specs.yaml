# Specs that must be refused, and in which words. Each case is fed to the checker of this crate (tests/bad_specs.rs) and
# to a real API server (e2e). `message`: both say it. Where a rule of the schema itself is broken the API server has its
# own words: `server` is its message, `local` ours. `old`: the case is an update of that object.
- name: replicas below zero
  message: TIM-C102 replicas must be 0 or more (is -1)
  spec: {replicas: -1}
- name: SQLite with two replicas
  message: "TIM-C107 databases: SQLite is local to one node, so replicas must be 1 (is 2). try: managedDatabases: {count: 1}, or give databases a PostgreSQL or MySQL DSN"
  spec: {replicas: 2}
- name: an empty list of databases is none
  message: "TIM-C107 databases: SQLite is local to one node, so replicas must be 1 (is 3). try: managedDatabases: {count: 1}, or give databases a PostgreSQL or MySQL DSN"
  spec: {replicas: 3, databases: []}
- name: restore added to an existing cluster
  message: "TIM-C104 restore applies only to a new cluster. try: a new TimCluster with empty databases"
  old: {}
  spec: {restore: {backupName: monday, s3: {bucket: b, credentialsSecretRef: {name: keys}}}}
- name: restore by origin without a bucket
  message: "TIM-C102 restore needs a bucket. try: restore.from with objectStorage, or restore.s3"
  spec: {restore: {from: default.chat}}
- name: named backup of an origin without its ID
  message: "TIM-C102 restore.backupName needs the ID in from. try: from: NAMESPACE.NAME/ID, as in the backup's place"
  spec: {restore: {from: default.chat, backupName: monday}, objectStorage: {bucket: b, credentials: Instance}}
- name: backup without a bucket
  message: "TIM-C102 backup needs a bucket. try: objectStorage, or backup.s3"
  spec: {backup: {verifyIntervalHours: 24}}
- name: host beside an Ingress
  message: "TIM-C102 host cannot be combined with ingress or httpRoute, which name their own hosts"
  spec: {host: chat.example.com, ingress: {host: chat.example.com}}
- name: admin listener on the port of host
  message: "TIM-C102 listeners: with host, port 443 is the default of the client listener. try: another port"
  spec: {host: chat.example.com, listeners: [{name: admin, port: 443}]}
- name: unfinished restore removed
  message: "TIM-C104 restore cannot be removed before it is complete, or the cluster would start empty. try: correct it, or delete the TimCluster"
  old: {restore: {backupName: monday, s3: {bucket: b, credentialsSecretRef: {name: keys}}}}
  spec: {}
- name: name of 41 characters
  message: "TIM-C106 metadata.name must start with a letter and have at most 40 lower-case letters, digits or '-', because pod and Service names derive from it"
  metadataName: abcdefghijabcdefghijabcdefghijabcdefghija
  spec: {}
- name: name with a dot
  message: "TIM-C106 metadata.name must start with a letter and have at most 40 lower-case letters, digits or '-', because pod and Service names derive from it"
  metadataName: chat.eu
  spec: {}
- name: name that begins with a digit
  message: "TIM-C106 metadata.name must start with a letter and have at most 40 lower-case letters, digits or '-', because pod and Service names derive from it"
  metadataName: 1chat
  spec: {}
- name: clusterId changed
  message: "TIM-C104 clusterId cannot be changed, added or removed: databases and certificates are bound to it. try: a new TimCluster"
  old: {clusterId: chat-eu}
  spec: {clusterId: chat-us}
- name: clusterId removed
  message: "TIM-C104 clusterId cannot be changed, added or removed: databases and certificates are bound to it. try: a new TimCluster"
  old: {clusterId: chat-eu}
  spec: {}
- name: clusterId added
  message: "TIM-C104 clusterId cannot be changed, added or removed: databases and certificates are bound to it. try: a new TimCluster"
  old: {}
  spec: {clusterId: chat-eu}
- name: storage shrinks
  message: "TIM-C104 storage.size cannot shrink (from 10Gi to 9Gi): volumes only grow. try: size: 10Gi"
  old: {storage: {size: 10Gi}}
  spec: {storage: {size: 9Gi}}
- name: storage shrinks in another unit
  message: "TIM-C104 storage.size cannot shrink (from 1Gi to 1G): volumes only grow. try: size: 1Gi"
  old: {}
  spec: {storage: {size: 1G}}
- name: storage class changed under SQLite
  message: "TIM-C104 storage.storageClassName cannot be changed without databases: the volume holds the SQLite database and is never replaced"
  old: {storage: {storageClassName: fast}}
  spec: {storage: {storageClassName: slow}}
- name: storage class removed
  message: "TIM-C104 storage.storageClassName cannot be removed. try: the name of the default class"
  old: {storage: {storageClassName: fast}}
  spec: {}
- name: memory in a unit that Kubernetes does not know
  local: (is "1GB")
  server: spec.pod.resources.limits.memory in body should match
  spec: {pod: {resources: {limits: {memory: 1GB}}}}
- name: misspelt resource
  message: "TIM-C102 pod.resources: a resource must be cpu, memory, ephemeral-storage, hugepages-SIZE or DOMAIN/NAME"
  spec: {pod: {resources: {limits: {mem: 1Gi}}}}
- name: memory request above its limit
  message: "TIM-C102 pod.resources: requests.memory must not exceed limits.memory"
  spec: {pod: {resources: {requests: {memory: 1Gi, cpu: 500m}, limits: {memory: 1G, cpu: 1}}}}
- name: integer request above its limit
  message: "TIM-C102 pod.resources: requests.cpu must not exceed limits.cpu"
  spec: {pod: {resources: {requests: {cpu: 2}, limits: {cpu: 1500m}}}}
- name: S3 endpoint without a scheme
  local: (is "minio:9000")
  server: spec.attachments.s3.endpoint in body should match
  spec: {attachments: {s3: {bucket: b, endpoint: "minio:9000", credentialsSecretRef: {name: s}}}}
- name: bucket given as a URL
  local: (is "s3://b")
  server: spec.attachments.s3.bucket in body should match
  spec: {attachments: {s3: {bucket: "s3://b", credentialsSecretRef: {name: s}}}}
- name: static S3 credentials without their Secret
  message: "TIM-C102 s3: credentialsSecretRef is required with Static credentials, and not allowed with the others"
  spec: {attachments: {s3: {bucket: b}}}
- name: maintenance window at an impossible time
  local: (is "24:00")
  server: spec.rollout.maintenanceWindows[0].start in body should match
  spec: {rollout: {maintenanceWindows: [{start: "24:00", durationMinutes: 60}]}}
- name: a label that the operator sets
  message: "TIM-C102 labels: the operator sets timcluster.io/* and app.kubernetes.io/name, instance, component and managed-by"
  spec: {commonMetadata: {labels: {app.kubernetes.io/instance: other}}}
- name: a label key with a space
  message: "TIM-C102 labels: a key must be a name of at most 63 letters, digits, '-', '_' or '.', with an optional DNS prefix"
  spec: {commonMetadata: {labels: {cost centre: chat}}}
- name: an annotation of the operator
  message: "TIM-C102 annotations: a key must be a name of at most 63 letters, digits, '-', '_' or '.', with an optional DNS prefix other than timcluster.io"
  spec: {commonMetadata: {annotations: {timcluster.io/zone: a}}}
- name: a node port on a ClusterIP Service
  message: "TIM-C102 service: externalTrafficPolicy and nodePort require type NodePort or LoadBalancer"
  spec: {listeners: [{name: client, port: 5080, service: {nodePort: 30080}}]}
- name: source ranges without a load balancer
  message: "TIM-C102 service: loadBalancerClass and loadBalancerSourceRanges require type LoadBalancer"
  spec: {listeners: [{name: client, port: 5080, service: {type: NodePort, loadBalancerSourceRanges: [10.0.0.0/8]}}]}
- name: Ingress host given as a URL
  local: (is "https://chat.example.org")
  server: spec.ingress.host in body should match
  spec: {ingress: {host: "https://chat.example.org"}}
- name: route timeout that the Gateway API refuses
  local: (is "1.5h")
  server: spec.httpRoute.timeouts.request in body should match
  spec: {httpRoute: {parentRefs: [{name: public}], timeouts: {request: 1.5h}}}
- name: no range from 0
  message: "TIM-C108 partitioning.layout: exactly one range must begin at slot 0, so that every slot has a database"
  spec:
    databases: [{name: d0, dsnSecretRef: {name: s}}]
    partitioning: {layout: [{from: 5, database: d0}]}
- name: range names a database that is not declared
  message: "TIM-C108 partitioning.layout: every range must name one of spec.databases"
  spec:
    databases: [{name: d0, dsnSecretRef: {name: s}}]
    partitioning: {layout: [{from: 0, database: d0}, {from: 9, database: d1}]}
- name: layout without databases
  message: "TIM-C108 partitioning.layout: every range must name one of spec.databases"
  spec: {partitioning: {layout: [{from: 0, database: d0}]}}
- name: drain longer than the pod's grace
  message: "TIM-C109 drain.timeoutSeconds + 30 must be at most pod.terminationGracePeriodSeconds (400 + 30 > 360), or Kubernetes may kill a draining node"
  spec: {drain: {timeoutSeconds: 400}}
- name: listener on the port of peers
  message: "TIM-C102 listeners: port 5083 is reserved for peer traffic; choose another port"
  spec: {listeners: [{name: client, port: 5083}]}
- name: two listeners on one port
  message: "TIM-C102 listeners: two listeners cannot share a port"
  spec: {listeners: [{name: client, port: 5082}, {name: admin, port: 5082}]}
- name: listener on the default port of admin
  message: "TIM-C102 listeners: port 5082 is the default of the admin listener. try: another port, or list admin with a port of its own"
  spec: {listeners: [{name: client, port: 5082}]}
- name: listener on the default port of border
  message: "TIM-C102 listeners: port 5084 is the default of the border listener. try: another port, or list border with a port of its own"
  spec: {listeners: [{name: client, port: 5084}], dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2}]}}
- name: certificate that nobody is shown
  message: "TIM-C102 listeners: certificateSecretRef requires tls: true"
  spec: {listeners: [{name: client, port: 5080, certificateSecretRef: {name: chat-tls}}]}
- name: a choice of clients that nothing enforces
  message: "TIM-C102 networkPolicy: clientFrom has no effect without enabled: true"
  spec: {networkPolicy: {clientFrom: [{ipBlock: {cidr: 10.0.0.0/8}}]}}
- name: admin sources without a policy
  message: "TIM-C102 networkPolicy: adminFrom has no effect without enabled: true"
  spec: {networkPolicy: {adminFrom: [{ipBlock: {cidr: 10.0.0.0/8}}]}}
- name: unknown field
  local: "spec.replica is not a field of TimCluster; did you mean spec.replicas?"
  server: 'unknown field "spec.replica"'
  spec: {replica: 3}
- name: field of a later version
  local: "spec.updateStrategy is not a field of TimCluster"
  server: 'unknown field "spec.updateStrategy"'
  spec: {updateStrategy: {type: Rolling}}
- name: word for a number
  local: 'spec.replicas must be an integer (is the string "three")'
  server: 'spec.replicas in body must be of type integer: "string"'
  spec: {replicas: three}
- name: unknown TLS mode
  local: 'spec.tls.mode must be one of SelfManaged (is "Disabled")'
  server: 'spec.tls.mode: Unsupported value: "Disabled": supported values: "SelfManaged"'
  spec: {tls: {mode: Disabled}}
- name: slot beyond the last
  local: spec.partitioning.layout[1].from must be at most 1048575 (is 1048576)
  server: "spec.partitioning.layout[1].from in body should be less than or equal to 1048575"
  spec:
    databases: [{name: d0, dsnSecretRef: {name: s}}]
    partitioning: {layout: [{from: 0, database: d0}, {from: 1048576, database: d0}]}
- name: database without a Secret
  local: spec.databases[0].dsnSecretRef is missing
  server: "spec.databases[0].dsnSecretRef: Required value"
  spec: {databases: [{name: d0}]}
- name: database twice
  local: 'spec.databases[1]: duplicate name "d0"'
  server: 'spec.databases[1]: Duplicate value: {"name":"d0"}'
  spec: {databases: [{name: d0, dsnSecretRef: {name: s}}, {name: d0, dsnSecretRef: {name: t}}]}
- name: cluster id in capitals
  local: 'spec.clusterId must match ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$ (is "Chat")'
  server: "spec.clusterId in body should match '^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$'"
  spec: {clusterId: Chat}
- name: repartition without an operation
  kind: TimRepartition
  message: "TIM-C105 operation: exactly one of [split, move, merge, divide] is required"
  spec: {clusterRef: {name: chat}, operation: {}}
- name: split at its lower bound
  kind: TimRepartition
  message: "TIM-C102 split.at must be greater than split.from and inside the range"
  spec: {clusterRef: {name: chat}, operation: {split: {from: 5, at: [5], targets: [{database: d2}]}}}
- name: divide at its lower bound
  kind: TimRepartition
  message: "TIM-C102 divide.at must be greater than divide.from and inside the range"
  spec: {clusterRef: {name: chat}, operation: {divide: {from: 5, at: 5}}}
- name: repartition changed
  kind: TimRepartition
  message: "TIM-C104 clusterRef, operation and cutover.policy cannot be changed. try: cancel this TimRepartition (spec.cancel: true) and create another"
  old: {clusterRef: {name: chat}, operation: {split: {from: 0, at: [5], targets: [{database: d2}]}}}
  spec: {clusterRef: {name: chat}, operation: {split: {from: 0, at: [6], targets: [{database: d2}]}}}
- name: cancel taken back
  kind: TimRepartition
  message: "TIM-C104 cancel cannot be undone. try: create another TimRepartition"
  old: {clusterRef: {name: chat}, cancel: true, operation: {split: {from: 0, at: [5], targets: [{database: d2}]}}}
  spec: {clusterRef: {name: chat}, operation: {split: {from: 0, at: [5], targets: [{database: d2}]}}}
- name: two operations
  kind: TimRepartition
  message: "TIM-C105 operation: exactly one of [split, move, merge, divide] is required"
  spec: {clusterRef: {name: chat}, operation: {merge: {from: 5}, move: {from: 5, to: d2}}}
- name: cutover policy changed
  kind: TimRepartition
  message: "TIM-C104 clusterRef, operation and cutover.policy cannot be changed. try: cancel this TimRepartition (spec.cancel: true) and create another"
  old: {clusterRef: {name: chat}, operation: {merge: {from: 5}}, cutover: {policy: Manual}}
  spec: {clusterRef: {name: chat}, operation: {merge: {from: 5}}}
- name: approval of an automatic cutover
  kind: TimRepartition
  message: "TIM-C102 cutover.approved has no effect without policy: Manual"
  spec: {clusterRef: {name: chat}, operation: {merge: {from: 5}}, cutover: {approved: true}}
- name: rollback without a window
  kind: TimRepartition
  message: "TIM-C102 rollback.requested requires windowSeconds above 0. try: cancel before the cutover, or move the range back after it"
  spec: {clusterRef: {name: chat}, operation: {merge: {from: 5}}, rollback: {requested: true}}
- name: rollback window added
  kind: TimRepartition
  message: "TIM-C104 rollback.windowSeconds cannot be raised from 0: a rollback window must be set at creation and cannot be reopened. try: create another TimRepartition"
  old: {clusterRef: {name: chat}, operation: {merge: {from: 5}}}
  spec: {clusterRef: {name: chat}, operation: {merge: {from: 5}}, rollback: {windowSeconds: 60}}
- name: rollback window reopened
  kind: TimRepartition
  message: "TIM-C104 rollback.windowSeconds cannot be raised from 0: a rollback window must be set at creation and cannot be reopened. try: create another TimRepartition"
  old: {clusterRef: {name: chat}, operation: {merge: {from: 5}}, rollback: {windowSeconds: 0}}
  spec: {clusterRef: {name: chat}, operation: {merge: {from: 5}}, rollback: {windowSeconds: 60}}
- name: rollback request removed
  kind: TimRepartition
  message: "TIM-C104 rollback.requested cannot be undone. try: create another TimRepartition"
  old: {clusterRef: {name: chat}, operation: {merge: {from: 5}}, rollback: {windowSeconds: 60, requested: true}}
  spec: {clusterRef: {name: chat}, operation: {merge: {from: 5}}}
- name: Declarative mode without a layout
  message: "TIM-C108 partitioning.mode: Declarative requires a layout. try: copy the ranges from status.partitions.map"
  spec: {partitioning: {mode: Declarative}}
- name: repartition defaults in Manual mode
  message: "TIM-C102 partitioning.defaults has no effect without mode: Declarative or Balanced"
  spec: {partitioning: {defaults: {rowsPerSecond: 5}}}
- name: data centre renamed
  message: "TIM-C104 dataCenter.name cannot be changed: stored messages carry the member's number. try: a new TimCluster"
  old: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2}]}}
  spec: {dataCenter: {name: west, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2}]}}
- name: resync lowered
  message: "TIM-C104 dataCenter.resync cannot be lowered"
  old: {dataCenter: {name: east, secretRef: {name: dc}, resync: 1, members: [{name: east, number: 1}, {name: west, number: 2}]}}
  spec: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2}]}}
- name: data centre that is not a member
  message: "TIM-C102 dataCenter.name must be a member that is not retired. try: list it in members, or delete the TimCluster of a retired data centre"
  spec: {dataCenter: {name: north, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2}]}}
- name: data centre that is retired
  message: "TIM-C102 dataCenter.name must be a member that is not retired. try: list it in members, or delete the TimCluster of a retired data centre"
  spec: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1, retired: true}, {name: west, number: 2}]}}
- name: nine data centres
  message: "TIM-C102 dataCenter.members: at most 8 may be in service. try: retire one first"
  spec: {dataCenter: {name: d1, secretRef: {name: dc}, members: [{name: d1, number: 1}, {name: d2, number: 2}, {name: d3, number: 3}, {name: d4, number: 4}, {name: d5, number: 5}, {name: d6, number: 6}, {name: d7, number: 7}, {name: d8, number: 8}, {name: d9, number: 9}]}}
- name: member number twice
  message: "TIM-C102 dataCenter.members: two members cannot share a number"
  spec: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 1}]}}
- name: member removed
  message: "TIM-C104 dataCenter.members: a member cannot be removed, renamed or renumbered. try: retired: true"
  old: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2}, {name: north, number: 3}]}}
  spec: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2}]}}
- name: member renumbered
  message: "TIM-C104 dataCenter.members: a member cannot be removed, renamed or renumbered. try: retired: true"
  old: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2}]}}
  spec: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 7}]}}
- name: retirement undone
  message: "TIM-C104 dataCenter.members: retirement cannot be undone. try: add a member with a new name and number"
  old: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2, retired: true}]}}
  spec: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2}]}}
- name: new member with a low number
  message: "TIM-C104 dataCenter.members: a new member needs a higher number than all existing ones"
  old: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: north, number: 3}]}}
  spec: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2}, {name: north, number: 3}]}}
- name: border listener without data centres
  message: "TIM-C102 listeners: border has no effect without dataCenter or federation"
  spec: {listeners: [{name: border, port: 5084}]}
- name: border listener with TLS settings
  message: "TIM-C102 listeners: border and directory always use their own mutual TLS; remove tls and certificateSecretRef"
  spec: {listeners: [{name: border, port: 5084, tls: true}], dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2}]}}
- name: border listener with a TLS proxy
  message: "TIM-C102 listeners: no proxy can terminate the TLS of border and directory; remove service.tlsProxy"
  spec: {listeners: [{name: border, port: 5084, service: {tlsProxy: [10.0.0.1]}}], dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2}]}}
- name: one data centre
  local: spec.dataCenter.members has 1 entries; at least 2 are needed
  server: "spec.dataCenter.members in body should have at least 2 items"
  spec: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}]}}
- name: member number beyond 255
  local: spec.dataCenter.members[1].number must be at most 255 (is 256)
  server: "spec.dataCenter.members[1].number in body should be less than or equal to 255"
  spec: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 256}]}}
- name: member name twice
  local: 'spec.dataCenter.members[1]: duplicate name "east"'
  server: 'spec.dataCenter.members[1]: Duplicate value: {"name":"east"}'
  spec: {dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: east, number: 2}]}}
- name: federation with data centres
  message: "TIM-C102 federation cannot be combined with dataCenter. try: separate TimClusters, with a standby host for each user"
  spec: {federation: {network: example}, dataCenter: {name: east, secretRef: {name: dc}, members: [{name: east, number: 1}, {name: west, number: 2}]}}
- name: network renamed
  message: "TIM-C104 federation.network cannot be changed: addresses and messages are signed for it. try: a new TimCluster"
  old: {federation: {network: example}}
  spec: {federation: {network: other}}
- name: empty bootstrap entry
  message: "TIM-C102 federation.bootstrap: each entry needs either address or cluster"
  spec: {federation: {network: example, bootstrap: [{cluster: alpha}, {}]}}
- name: cluster name instead of an ID
  local: 'spec.federation.deny[0] must match ^12D3KooW[1-9A-HJ-NP-Za-km-z]{44}$ (is "alpha")'
  server: "spec.federation.deny[0] in body should match"
  spec: {federation: {network: example, deny: [alpha]}}
- name: directory listener without federation
  message: "TIM-C102 listeners: directory has no effect without federation"
  spec: {listeners: [{name: directory, port: 5085}]}
- name: weight without Balanced mode
  message: "TIM-C102 databases: weight, capacity and spare have no effect without partitioning.mode: Balanced"
  spec: {databases: [{name: d0, dsnSecretRef: {name: s}, weight: 2}]}
- name: negative weight
  local: spec.databases[0].weight must be at least 0 (is -1)
  server: "spec.databases[0].weight in body should be greater than or equal to 0"
  spec: {partitioning: {mode: Balanced}, databases: [{name: d0, dsnSecretRef: {name: s}, weight: -1}]}
- name: every weight 0
  message: "TIM-C108 databases: Balanced mode needs a database that has a weight above 0 and is not a spare"
  spec: {partitioning: {mode: Balanced}, databases: [{name: d0, dsnSecretRef: {name: s}, weight: 0}]}
- name: capacity in an unknown unit
  local: 'spec.databases[0].capacity must match ^[1-9][0-9]{0,5}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)$ (is "5GB")'
  server: "spec.databases[0].capacity in body should match"
  spec: {partitioning: {mode: Balanced}, databases: [{name: d0, dsnSecretRef: {name: s}, capacity: 5GB}]}
- name: spare without a capacity
  message: "TIM-C102 databases: a spare never comes into use unless another database has a capacity"
  spec: {partitioning: {mode: Balanced}, databases: [{name: d0, dsnSecretRef: {name: s}}, {name: d1, dsnSecretRef: {name: s}, spare: true}]}
- name: layout in Balanced mode
  message: "TIM-C102 partitioning.layout has no effect with mode: Balanced. try: remove it, which moves no data"
  spec: {partitioning: {mode: Balanced, layout: [{from: 0, database: d0}]}, databases: [{name: d0, dsnSecretRef: {name: s}}]}
- name: balance settings in Manual mode
  message: "TIM-C102 partitioning.balance has no effect without mode: Balanced"
  spec: {partitioning: {balance: {approval: Manual}}}
- name: pause outside windows that do not exist
  message: "TIM-C102 partitioning.balance.pauseOutsideWindows has no effect without maintenanceWindows"
  spec: {partitioning: {mode: Balanced, balance: {pauseOutsideWindows: true}}, databases: [{name: d0, dsnSecretRef: {name: s}}]}
- name: balance window at an hour that does not exist
  local: 'spec.partitioning.balance.maintenanceWindows[0].start must match ^([01][0-9]|2[0-3]):[0-5][0-9]$ (is "25:00")'
  server: "spec.partitioning.balance.maintenanceWindows[0].start in body should match"
  spec: {partitioning: {mode: Balanced, balance: {maintenanceWindows: [{start: "25:00", durationMinutes: 60}]}}, databases: [{name: d0, dsnSecretRef: {name: s}}]}
- name: managed databases that cannot grow to their count
  message: "TIM-C102 managedDatabases.maxCount must be at least count"
  spec: {managedDatabases: {count: 3, maxCount: 2, capacity: 1Gi}}
- name: growth without a capacity
  message: "TIM-C102 managedDatabases.maxCount has no effect without capacity, which decides when a database is added"
  spec: {managedDatabases: {count: 1, maxCount: 2}}
- name: database class without a size
  message: "TIM-C102 managedDatabases.class and size go together, and exclude template"
  spec: {managedDatabases: {class: cloudnative-pg}}
- name: database class with a template
  message: "TIM-C102 managedDatabases.class and size go together, and exclude template"
  spec: {managedDatabases: {class: cloudnative-pg, size: 50Gi, template: {apiVersion: example.com/v1, kind: Server}}}
- name: companions without a template
  message: "TIM-C102 managedDatabases.companions has no effect without template"
  spec: {managedDatabases: {companions: [{apiVersion: example.com/v1, kind: Schedule}]}}
- name: CA Secret without a template
  message: "TIM-C102 managedDatabases.caSecret has no effect without template"
  spec: {managedDatabases: {caSecret: {suffix: -ca, key: ca.crt}}}
- name: DSN Secret without a template
  message: "TIM-C102 managedDatabases.dsnSecret has no effect without template"
  spec: {managedDatabases: {count: 1, dsnSecret: {suffix: -app}}}
- name: ready condition without a template
  message: "TIM-C102 managedDatabases.readyCondition has no effect without template"
  spec: {managedDatabases: {count: 1, readyCondition: Healthy}}
- name: pod overlay with a template
  message: "TIM-C102 managedDatabases.podOverlay has no effect with template"
  spec: {managedDatabases: {count: 1, podOverlay: {spec: {hostname: db}}, template: {apiVersion: example.test/v1, kind: Server}}}
- name: managed databases in Manual mode
  message: "TIM-C102 managedDatabases implies Balanced mode. try: remove partitioning.mode and partitioning.layout"
  spec: {managedDatabases: {count: 1}, partitioning: {mode: Manual}}
- name: no managed database and no other
  message: "TIM-C108 databases: Balanced mode needs a database that has a weight above 0 and is not a spare"
  spec: {managedDatabases: {count: 0}}
- name: too many databases in all
  message: "TIM-C102 managedDatabases: a cluster has at most 64 databases, including those in databases"
  spec: {managedDatabases: {count: 64}, databases: [{name: d0, dsnSecretRef: {name: s}}]}
