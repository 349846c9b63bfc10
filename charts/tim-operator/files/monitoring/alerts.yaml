# Prometheus alert rules for TimCluster: a plain rules file, and the source of the chart's PrometheusRule.
# docs/how-to/monitoring.md lists the target labels that they need.
# An expression that ends in "> NUMBER" or "< NUMBER" has a threshold that chart values can override.
groups:
- name: tim-node
  rules:
  - alert: TimClusterUnavailable
    expr: |-
      count by (namespace, timcluster) (up{job="tim-node"})
      unless count by (namespace, timcluster) (tim_member_count{job="tim-node", tim_member_state="serving"} != 0)
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: No node is serving.
      description: No node of {{ $labels.namespace }}/{{ $labels.timcluster }} is both reachable and serving clients.
      runbook: docs/how-to/alerts.md#timclusterunavailable

  - alert: TimNodeDown
    expr: max by (namespace, timcluster, pod) (up{job="tim-node"}) == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A node is unreachable.
      description: Prometheus cannot scrape {{ $labels.namespace }}/{{ $labels.pod }}.
      runbook: docs/how-to/alerts.md#timnodedown

  - alert: TimNodeRestarting
    expr: max by (namespace, timcluster, pod) (resets(process_uptime_seconds{job="tim-node"}[30m])) > 2
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: A node restarts repeatedly.
      description: '{{ $labels.namespace }}/{{ $labels.pod }} restarted {{ $value }} times in 30 minutes.'
      runbook: docs/how-to/alerts.md#timnoderestarting

  - alert: TimMembershipSplit
    expr: |-
      count by (namespace, timcluster) (tim_member_count{job="tim-node", tim_member_state="serving"})
      - min by (namespace, timcluster) (sum by (namespace, timcluster, pod) (tim_member_count{job="tim-node"})) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: Running nodes cannot reach each other.
      description: A node of {{ $labels.namespace }}/{{ $labels.timcluster }} is missing {{ $value }} running nodes from its member list.
      runbook: docs/how-to/alerts.md#timmembershipsplit

  - alert: TimNodeCutOff
    expr: max by (namespace, timcluster, pod, tim_dependency_kind) (tim_unreachable_count{job="tim-node"}) > 0
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: A node does not reach something that other nodes do.
      description: '{{ $labels.namespace }}/{{ $labels.pod }} is cut off from a dependency of the kind {{ $labels.tim_dependency_kind }}.'
      runbook: docs/how-to/alerts.md#timnodecutoff

  - alert: TimRequestsFailing
    expr: max by (namespace, timcluster) (tim_request_failing{job="tim-node"}) > 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: A kind of request keeps failing on the server's side.
      description: 'Requests to {{ $labels.namespace }}/{{ $labels.timcluster }} keep failing. Its status names them and the cause.'
      runbook: docs/how-to/alerts.md#timrequestsfailing

  - alert: TimJobOverdue
    expr: max by (namespace, timcluster, tim_job_name) (tim_job_age_seconds{job="tim-node"}) > 86400
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A background job is overdue.
      description: In {{ $labels.namespace }}/{{ $labels.timcluster }}, {{ $labels.tim_job_name }} has been unfinished for more than a day.
      runbook: docs/how-to/alerts.md#timjoboverdue

  - alert: TimDrainStuck
    expr: max by (namespace, timcluster, pod) (tim_drain_session_remaining{job="tim-node"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A drain does not finish.
      description: '{{ $labels.namespace }}/{{ $labels.pod }} is draining and still has {{ $value }} sessions.'
      runbook: docs/how-to/alerts.md#timdrainstuck

  - alert: TimSessionsNearLimit
    expr: max by (namespace, timcluster, pod) (tim_session_count{job="tim-node"} / tim_session_limit{job="tim-node"}) > 0.8
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: A node is close to its connection limit.
      description: '{{ $labels.namespace }}/{{ $labels.pod }} is at {{ $value | humanizePercentage }} of its connection limit.'
      runbook: docs/how-to/alerts.md#timsessionsnearlimit

  - alert: TimSessionsUnregistered
    expr: |-
      max by (namespace, timcluster, pod) (tim_session_unregistered_count{job="tim-node"} / tim_session_count{job="tim-node"})
      > 0.05
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Sessions are missing from the presence registry.
      description: '{{ $value | humanizePercentage }} of the sessions on {{ $labels.namespace }}/{{ $labels.pod }} are not registered.'
      runbook: docs/how-to/alerts.md#timsessionsunregistered

  - alert: TimJournalUnread
    expr: max by (namespace, timcluster) (tim_journal_lag_seconds{job="tim-node"}) > 60
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: Caches are off, because a change journal is not read.
      description: 'A node of {{ $labels.namespace }}/{{ $labels.timcluster }} has not read a journal for {{ $value | humanizeDuration }}.'
      runbook: docs/how-to/alerts.md#timjournalunread

  - alert: TimPresenceRedisFallback
    expr: count by (namespace, timcluster) (tim_presence_redis_connected_ratio{job="tim-node"} == 0) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Presence has fallen back to the embedded store.
      description: '{{ $value }} nodes of {{ $labels.namespace }}/{{ $labels.timcluster }} cannot use Redis.'
      runbook: docs/how-to/alerts.md#timpresenceredisfallback

  - alert: TimPresenceRedisResets
    expr: max by (namespace, timcluster) (increase(tim_presence_redis_resets_total{job="tim-node"}[15m])) > 5
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The presence store in Redis is reset repeatedly.
      description: 'A node of {{ $labels.namespace }}/{{ $labels.timcluster }} saw about {{ $value | printf "%.0f" }} resets in 15 minutes.'
      runbook: docs/how-to/alerts.md#timpresenceredisresets

  - alert: TimLoginErrors
    expr: |-
      sum by (namespace, timcluster) (rate(tim_login_duration_seconds_count{job="tim-node", tim_login_outcome=~"busy|failed"}[5m]))
      / sum by (namespace, timcluster) (rate(tim_login_duration_seconds_count{job="tim-node"}[5m])) > 0.05
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Logins fail with server errors.
      description: '{{ $value | humanizePercentage }} of the logins to {{ $labels.namespace }}/{{ $labels.timcluster }} fail because of overload or an unavailable dependency.'
      runbook: docs/how-to/alerts.md#timloginerrors

  - alert: TimMessageErrors
    # e2e/tests/repository/monitoring.rs compares the error types with the node's.
    expr: |-
      sum by (namespace, timcluster) (
        rate(tim_message_rejected_total{job="tim-node", error_type=~"storage_.+|database_.+|fence_refused|journal_sequence_behind|node_overloaded|hook_unavailable|user_database_fails|commit_stalled|data_center_unreachable|registrar_unavailable|attachment_store_failed|wrong_storage_key|other_account_ids|protection_omitted|restore_unfinished|replay_pending|cluster_held_data|older_node_runs|unknown_database_scheme|unsupported_database_server"}[5m])
      ) / sum by (namespace, timcluster) (
        rate(tim_message_accepted_total{job="tim-node"}[5m]) or rate(tim_message_rejected_total{job="tim-node"}[5m])
      ) > 0.01
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: Messages fail with server errors.
      description: '{{ $value | humanizePercentage }} of the messages sent to {{ $labels.namespace }}/{{ $labels.timcluster }} fail because of overload or an unavailable dependency.'
      runbook: docs/how-to/alerts.md#timmessageerrors

  - alert: TimSendLatencyHigh
    expr: |-
      histogram_quantile(0.99,
        sum by (namespace, timcluster, le) (rate(tim_message_ack_duration_seconds_bucket{job="tim-node"}[5m]))
      ) > 0.5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Send latency is high.
      description: The p99 send latency of {{ $labels.namespace }}/{{ $labels.timcluster }} is {{ $value | humanizeDuration }}.
      runbook: docs/how-to/alerts.md#timsendlatencyhigh

  - alert: TimRedeliveriesHigh
    # label_replace makes the two label sets differ, so that `or` keeps both.
    expr: |-
      sum by (namespace, timcluster) (rate(tim_message_redelivered_total{job="tim-node"}[5m]))
      / sum by (namespace, timcluster) (
        rate(tim_message_delivered_total{job="tim-node"}[5m])
        or label_replace(rate(tim_message_redelivered_total{job="tim-node"}[5m]), "resent", "true", "", "")
      ) > 0.2
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Clients do not confirm deliveries.
      description: '{{ $value | humanizePercentage }} of the deliveries in {{ $labels.namespace }}/{{ $labels.timcluster }} are resends.'
      runbook: docs/how-to/alerts.md#timredeliverieshigh

  - alert: TimQueueNearLimit
    expr: |-
      max by (namespace, timcluster, pod, tim_queue_name) (tim_queue_length{job="tim-node"} / tim_queue_limit{job="tim-node"})
      > 0.8
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A queue is almost full.
      description: The {{ $labels.tim_queue_name }} queue of {{ $labels.namespace }}/{{ $labels.pod }} is {{ $value | humanizePercentage }} full.
      runbook: docs/how-to/alerts.md#timqueuenearlimit

  - alert: TimDatabaseUnreachable
    expr: count by (namespace, timcluster, tim_database_name) (tim_database_reachable_ratio{job="tim-node"} == 0) > 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: A database is unavailable.
      description: Database {{ $labels.tim_database_name }} is unavailable to {{ $value }} nodes of {{ $labels.namespace }}/{{ $labels.timcluster }}.
      runbook: docs/how-to/alerts.md#timdatabaseunreachable

  - alert: TimDatabaseSnapshotOld
    expr: max by (namespace, timcluster, tim_database_name) (tim_database_snapshot_age_seconds{job="tim-node"}) > 1800
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: An old snapshot slows a database down.
      description: A snapshot has been open in database {{ $labels.tim_database_name }} of {{ $labels.namespace }}/{{ $labels.timcluster }} for {{ $value | humanizeDuration }}.
      runbook: docs/how-to/alerts.md#timdatabasesnapshotold

  - alert: TimCommitLatencyHigh
    expr: |-
      histogram_quantile(0.99,
        sum by (namespace, timcluster, tim_database_name, le) (rate(tim_storage_commit_duration_seconds_bucket{job="tim-node"}[5m]))
      ) > 0.25
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Database commits are slow.
      description: The p99 commit latency of database {{ $labels.tim_database_name }} in {{ $labels.namespace }}/{{ $labels.timcluster }} is {{ $value | humanizeDuration }}.
      runbook: docs/how-to/alerts.md#timcommitlatencyhigh

  - alert: TimStorageCeilingNear
    expr: |-
      max by (namespace, timcluster, tim_storage_ceiling) (
        tim_storage_ceiling_usage_bytes{job="tim-node"} / tim_storage_ceiling_limit_bytes{job="tim-node"}
      ) > 0.8
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Attachments or mailboxes have almost reached their ceiling.
      description: 'The {{ $labels.tim_storage_ceiling }} of {{ $labels.namespace }}/{{ $labels.timcluster }} use {{ $value | humanizePercentage }} of their ceiling.'
      runbook: docs/how-to/alerts.md#timstorageceilingnear

  - alert: TimDatabaseRewound
    expr: >-
      time() - max by (namespace, timcluster) (tim_rewind_epoch_seconds{job="tim-node"})
      and on (namespace, timcluster) tim_rewind_open{job="tim-node"} != 0
    labels: {severity: warning}
    annotations:
      summary: A database has gone back in time.
      description: A database of {{ $labels.namespace }}/{{ $labels.timcluster }} was restored or failed over {{ $value | humanizeDuration }} ago, and may have lost commits.
      runbook: docs/how-to/alerts.md#timdatabaserewound

  - alert: TimDatabaseContinuityAssumed
    # A starting node can count a change before its first scrape, which increase() alone would miss.
    expr: |-
      sum by (namespace, timcluster) (
        (tim_database_continuity_assumed_total{job="tim-node"} unless tim_database_continuity_assumed_total{job="tim-node"} offset 1h)
        or increase(tim_database_continuity_assumed_total{job="tim-node"}[1h])
      ) > 0
    labels: {severity: warning}
    annotations:
      summary: Nodes cannot tell whether a failover has lost commits.
      description: A database of {{ $labels.namespace }}/{{ $labels.timcluster }} changed its server while a node was down, whose last commits could not be checked.
      runbook: docs/how-to/alerts.md#timdatabasecontinuityassumed

  - alert: TimRewindRepairStalled
    expr: min by (namespace, timcluster) (tim_rewind_repair_progress_ratio{job="tim-node"}) != 1
    for: 15m
    labels: {severity: critical}
    annotations:
      summary: The repair after a rewind does not finish.
      description: The repair of {{ $labels.namespace }}/{{ $labels.timcluster }} is at {{ $value | humanizePercentage }}. Accounts cannot be created, and backups cannot start.
      runbook: docs/how-to/alerts.md#timrewindrepairstalled

  - alert: TimRangeMissing
    expr: max by (namespace, timcluster) (tim_partition_missing{job="tim-node"}) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: No database holds a slot range.
      description: '{{ $value }} partitions of {{ $labels.namespace }}/{{ $labels.timcluster }} are missing, and requests for their slots fail.'
      runbook: docs/how-to/alerts.md#timrangemissing

  - alert: TimControlGroupNoLeader
    expr: max by (namespace, timcluster) (tim_control_leader_ratio{job="tim-node"}) == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The control group (Raft) has no leader.
      description: '{{ $labels.namespace }}/{{ $labels.timcluster }} cannot change its partition map. Chat continues.'
      runbook: docs/how-to/alerts.md#timcontrolgroupnoleader

  - alert: TimRepartitionStalled
    expr: |-
      count by (namespace, timcluster) (
        max by (namespace, timcluster, tim_database_source) (changes(tim_repartition_copy_rows{job="tim-node"}[5m])) == 0
        and max by (namespace, timcluster, tim_database_source) (tim_repartition_copy_rows{job="tim-node"})
      )
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: A repartition copies no rows.
      description: The repartition of {{ $labels.namespace }}/{{ $labels.timcluster }} makes no progress while preparing or copying.
      runbook: docs/how-to/alerts.md#timrepartitionstalled

  - alert: TimRepartitionCutoverDelayed
    # Phases: 3 catching up, 4 verifying, 5 cutting over.
    expr: (max by (namespace, timcluster) (tim_repartition_phase_ratio{job="tim-node"}) >= 3) <= 5
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: A repartition does not complete its cutover.
      description: The repartition of {{ $labels.namespace }}/{{ $labels.timcluster }} is still catching up, verifying or cutting over.
      runbook: docs/how-to/alerts.md#timrepartitioncutoverdelayed

  - alert: TimRepartitionMismatch
    expr: max by (namespace, timcluster) (max_over_time(tim_repartition_verify_mismatches{job="tim-node"}[1h])) > 0
    labels: {severity: warning}
    annotations:
      summary: A repartition failed verification.
      description: Source and target in {{ $labels.namespace }}/{{ $labels.timcluster }} differed in {{ $value }} verifications.
      runbook: docs/how-to/alerts.md#timrepartitionmismatch

  - alert: TimDataCenterUnreachable
    expr: count by (namespace, timcluster, tim_border_peer) (tim_border_peer_up_ratio{job="tim-node"} == 0) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Another data centre is unreachable.
      description: Data centre {{ $labels.tim_border_peer }} is unreachable from {{ $value }} nodes of {{ $labels.namespace }}/{{ $labels.timcluster }}.
      runbook: docs/how-to/alerts.md#timdatacenterunreachable

  - alert: TimDataCenterBacklog
    expr: max by (namespace, timcluster, tim_border_peer) (tim_border_backlog_age_seconds{job="tim-node"}) > 300
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Replication to another data centre lags.
      description: The oldest change that {{ $labels.namespace }}/{{ $labels.timcluster }} owes data centre {{ $labels.tim_border_peer }} is {{ $value | humanizeDuration }} old.
      runbook: docs/how-to/alerts.md#timdatacenterbacklog

  - alert: TimDataCenterClockOffset
    expr: max by (namespace, timcluster, tim_border_peer) (abs(tim_border_clock_offset_seconds{job="tim-node"})) > 5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The clocks of two data centres differ.
      description: The clocks of {{ $labels.namespace }}/{{ $labels.timcluster }} and data centre {{ $labels.tim_border_peer }} differ by {{ $value | humanizeDuration }}.
      runbook: docs/how-to/alerts.md#timdatacenterclockoffset

  - alert: TimDataCenterDuplicateAccounts
    expr: sum by (namespace, timcluster) (tim_border_account_duplicates{job="tim-node"}) > 0
    labels: {severity: warning}
    annotations:
      summary: An account name was created in two data centres.
      description: '{{ $value }} accounts of {{ $labels.namespace }}/{{ $labels.timcluster }} are blocked until they get a new password.'
      runbook: docs/how-to/alerts.md#timdatacenterduplicateaccounts

  - alert: TimFederationIsolated
    expr: max by (namespace, timcluster) (tim_directory_peers{job="tim-node"}) < 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A federated cluster has too few directory peers.
      description: The directory of {{ $labels.namespace }}/{{ $labels.timcluster }} has {{ $value }} peers.
      runbook: docs/how-to/alerts.md#timfederationisolated

  - alert: TimFederationUnpublished
    expr: max by (namespace, timcluster) (tim_directory_unpublished{job="tim-node"} and tim_directory_peers{job="tim-node"} != 0) > 0
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: The directory does not confirm a cluster's records.
      description: '{{ $value }} records of {{ $labels.namespace }}/{{ $labels.timcluster }} are not published.'
      runbook: docs/how-to/alerts.md#timfederationunpublished

  - alert: TimFederationStorageHigh
    expr: |-
      max by (namespace, timcluster, tim_federation_quota) (
        tim_federation_storage_usage_bytes{job="tim-node"} / (tim_federation_storage_limit_bytes{job="tim-node"} != 0)
      ) > 0.8
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Other clusters have almost used up a disk quota.
      description: 'The {{ $labels.tim_federation_quota }} quota of {{ $labels.namespace }}/{{ $labels.timcluster }} is {{ $value | humanizePercentage }} full.'
      runbook: docs/how-to/alerts.md#timfederationstoragehigh

  - alert: TimFederationPeerFull
    expr: sum by (namespace, timcluster) (increase(tim_federation_storage_refused_by_peer_total{job="tim-node"}[10m])) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Another cluster refuses events because of its disk quota.
      description: Messages of {{ $labels.namespace }}/{{ $labels.timcluster }} wait for space on another cluster.
      runbook: docs/how-to/alerts.md#timfederationpeerfull

  - alert: TimWebhookErrors
    expr: |-
      sum by (namespace, timcluster) (rate(tim_webhook_duration_seconds_count{job="tim-node", tim_webhook_outcome="failed"}[5m]))
      / sum by (namespace, timcluster) (rate(tim_webhook_duration_seconds_count{job="tim-node"}[5m])) > 0.25
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Webhook requests fail.
      description: '{{ $value | humanizePercentage }} of the webhook requests of {{ $labels.namespace }}/{{ $labels.timcluster }} fail.'
      runbook: docs/how-to/alerts.md#timwebhookerrors

  - alert: TimWebhookBacklog
    expr: max by (namespace, timcluster) (tim_webhook_lag_seconds{job="tim-node"}) > 600
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Webhook delivery lags.
      description: The oldest queued webhook event of {{ $labels.namespace }}/{{ $labels.timcluster }} is {{ $value | humanizeDuration }} old.
      runbook: docs/how-to/alerts.md#timwebhookbacklog

  - alert: TimWebhookEventsDropped
    # The series first appears with a non-zero value, which increase() alone would miss.
    expr: |-
      sum by (namespace, timcluster) (
        (
          tim_webhook_events_total{job="tim-node", tim_webhook_outcome="dropped"}
          unless last_over_time(tim_webhook_events_total{job="tim-node", tim_webhook_outcome="dropped"}[1h] offset 15m)
        ) or increase(tim_webhook_events_total{job="tim-node", tim_webhook_outcome="dropped"}[15m])
      ) > 0
    labels: {severity: critical}
    annotations:
      summary: Webhook events are being lost.
      description: '{{ $labels.namespace }}/{{ $labels.timcluster }} dropped about {{ $value | printf "%.0f" }} webhook events in 15 minutes.'
      runbook: docs/how-to/alerts.md#timwebhookeventsdropped

  - alert: TimPushFailing
    expr: max by (namespace, timcluster, tim_push_provider) (tim_push_failing{job="tim-node"}) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Push notifications fail.
      description: '{{ $labels.namespace }}/{{ $labels.timcluster }} cannot send notifications through {{ $labels.tim_push_provider }}.'
      runbook: docs/how-to/alerts.md#timpushfailing

  - alert: TimAttachmentStoreDown
    expr: count by (namespace, timcluster) (tim_attachment_store_up_ratio{job="tim-node"} == 0) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The attachment store is unusable.
      description: '{{ $value }} nodes of {{ $labels.namespace }}/{{ $labels.timcluster }} cannot write, read or delete attachments.'
      runbook: docs/how-to/alerts.md#timattachmentstoredown

  - alert: TimSettingRefused
    expr: count by (namespace, timcluster, tim_input_setting) (tim_input_problems{job="tim-node", tim_input_state="refused"}) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Nodes use the previous value of a setting.
      description: '{{ $value }} nodes of {{ $labels.namespace }}/{{ $labels.timcluster }} have refused the new value of {{ $labels.tim_input_setting }}.'
      runbook: docs/how-to/alerts.md#timsettingrefused

  - alert: TimCertificateExpiring
    expr: |-
      (min by (namespace, timcluster, tim_certificate_purpose) (tim_certificate_not_after_seconds{job="tim-node"}) - time())
      / 86400 < 14
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A certificate expires soon.
      description: The {{ $labels.tim_certificate_purpose }} certificate of {{ $labels.namespace }}/{{ $labels.timcluster }} has {{ $value | printf "%.1f" }} days left.
      runbook: docs/how-to/alerts.md#timcertificateexpiring

  - alert: TimCertificateExpiryImminent
    expr: |-
      (min by (namespace, timcluster, tim_certificate_purpose) (tim_certificate_not_after_seconds{job="tim-node"}) - time())
      / 86400 < 2
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: A certificate is about to expire, or has expired.
      description: The {{ $labels.tim_certificate_purpose }} certificate of {{ $labels.namespace }}/{{ $labels.timcluster }} has {{ $value | printf "%.1f" }} days left.
      runbook: docs/how-to/alerts.md#timcertificateexpiryimminent
- name: tim-operator
  rules:
  - alert: TimOperatorNoLeader
    expr: |-
      max by (namespace) (tim_operator_leader_ratio{job="tim-operator"}) == 0
      or max by (namespace) (absent(tim_operator_leader_ratio{job="tim-operator"}))
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: No operator replica is the leader.
      description: Changes to TimClusters are not applied and certificates are not renewed. Running nodes are unaffected.
      runbook: docs/how-to/alerts.md#timoperatornoleader

  - alert: TimClusterNoReadyNodes
    expr: |-
      max by (k8s_namespace_name, tim_cluster_name) (tim_operator_cluster_node_ready{job="tim-operator"}) == 0
      and max by (k8s_namespace_name, tim_cluster_name) (tim_operator_cluster_node_desired{job="tim-operator"}) != 0
    for: 10m
    labels: {severity: critical}
    annotations:
      summary: A cluster has no ready node.
      description: '{{ $labels.k8s_namespace_name }}/{{ $labels.tim_cluster_name }} has no ready node, although spec.replicas is not 0.'
      runbook: docs/how-to/alerts.md#timclusternoreadynodes

  # These two leave out the reason, because a change of reason would restart their timers.
  - alert: TimClusterStalled
    expr: max by (k8s_namespace_name, tim_cluster_name) (tim_operator_cluster_condition{job="tim-operator", tim_condition_type="Stalled", tim_condition_status="True"})
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A cluster needs an administrator.
      description: The operator cannot apply the spec of {{ $labels.k8s_namespace_name }}/{{ $labels.tim_cluster_name }}. Its Stalled condition has the cause.
      runbook: docs/how-to/alerts.md#timclusterstalled

  - alert: TimClusterDegraded
    expr: |-
      max by (k8s_namespace_name, tim_cluster_name) (tim_operator_cluster_condition{job="tim-operator", tim_condition_type="Degraded", tim_condition_status="True"})
      unless max by (k8s_namespace_name, tim_cluster_name) (tim_operator_cluster_condition{job="tim-operator", tim_condition_type="Stalled", tim_condition_status="True"})
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A cluster is degraded.
      description: '{{ $labels.k8s_namespace_name }}/{{ $labels.tim_cluster_name }} has a lasting problem. Its Degraded condition has the cause.'
      runbook: docs/how-to/alerts.md#timclusterdegraded

  - alert: TimClusterOnFallback
    expr: max by (k8s_namespace_name, tim_cluster_name) (tim_operator_cluster_node_fallback{job="tim-operator"}) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A cluster runs on its last working state.
      description: '{{ $value }} nodes of {{ $labels.k8s_namespace_name }}/{{ $labels.tim_cluster_name }} use an earlier revision or Secret because the current one does not work.'
      runbook: docs/how-to/alerts.md#timclusteronfallback

  - alert: TimRevocationPending
    expr: max by (k8s_namespace_name, tim_cluster_name) (tim_operator_cluster_condition{job="tim-operator", tim_condition_type="RevocationPending", tim_condition_status="True"})
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A removed credential still works.
      description: A node of {{ $labels.k8s_namespace_name }}/{{ $labels.tim_cluster_name }} gives access that was removed. The RevocationPending condition names the setting.
      runbook: docs/how-to/alerts.md#timrevocationpending

  - alert: TimBackupFailedOrOverdue
    expr: min by (k8s_namespace_name, tim_cluster_name) (tim_operator_backup_healthy_ratio{job="tim-operator"}) == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A backup has failed, lacks data or is overdue.
      description: The latest backup of {{ $labels.k8s_namespace_name }}/{{ $labels.tim_cluster_name }} failed or lacks data, or a scheduled one is overdue.
      runbook: docs/how-to/alerts.md#timbackupfailedoroverdue

  - alert: TimDatabaseFillingUp
    expr: min by (k8s_namespace_name, tim_cluster_name, tim_database_name) (tim_operator_database_until_full_seconds{job="tim-operator"} - 2 * tim_operator_database_split_time_seconds{job="tim-operator"}) / 86400 < 14
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A database will soon reach its capacity.
      description: Database {{ $labels.tim_database_name }} of {{ $labels.k8s_namespace_name }}/{{ $labels.tim_cluster_name }} has {{ $value | humanize }} days left to start moving data away.
      runbook: docs/how-to/alerts.md#timdatabasefillingup

  # The range bridges a change of the operator's leader, which would otherwise restart the wait.
  - alert: TimBalanceNeedsAction
    expr: max by (k8s_namespace_name, tim_cluster_name, tim_operator_balance_state) (max_over_time(tim_operator_balance_state{job="tim-operator", tim_operator_balance_state=~"AwaitingApproval|Halted"}[5m]))
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: The balancer waits for an administrator.
      description: The balancer of {{ $labels.k8s_namespace_name }}/{{ $labels.tim_cluster_name }} is in the state {{ $labels.tim_operator_balance_state }}.
      runbook: docs/how-to/alerts.md#timbalanceneedsaction

  - alert: TimBalanceWaiting
    expr: max by (k8s_namespace_name, tim_cluster_name) (max_over_time(tim_operator_balance_state{job="tim-operator", tim_operator_balance_state="Waiting"}[5m]))
    for: 8d
    labels: {severity: warning}
    annotations:
      summary: A balanced plan has waited for more than a week.
      description: The plan of {{ $labels.k8s_namespace_name }}/{{ $labels.tim_cluster_name }} has waited for longer than a weekly maintenance window explains.
      runbook: docs/how-to/alerts.md#timbalancewaiting

  - alert: TimDatabaseRetired
    expr: max by (k8s_namespace_name, tim_cluster_name, tim_database_name) (max_over_time(tim_operator_database_state{job="tim-operator", tim_operator_database_state="Retired"}[5m]))
    for: 7d
    labels: {severity: warning}
    annotations:
      summary: A retired database still exists after a week.
      description: Database {{ $labels.tim_database_name }} of {{ $labels.k8s_namespace_name }}/{{ $labels.tim_cluster_name }} holds no data, and has not been deleted.
      runbook: docs/how-to/alerts.md#timdatabaseretired

  - alert: TimOperatorReconcileErrors
    expr: max by (namespace) (tim_operator_backoff_object_count{job="tim-operator"}) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: Reconciliation keeps failing.
      description: The operator in {{ $labels.namespace }} cannot reconcile {{ $value }} objects.
      runbook: docs/how-to/alerts.md#timoperatorreconcileerrors
