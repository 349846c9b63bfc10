# Unit tests of the alert rules: promtool test rules alerts.test.yaml
# Each check lists all firing alerts. The cluster "ok" stays just short of the thresholds.
rule_files: [../../../../charts/tim-operator/files/monitoring/alerts.yaml]
evaluation_interval: 1m
tests:
- name: one node is down, then all
  interval: 1m
  input_series:
  - series: 'up{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 1x9 0x9
  - series: 'up{job="tim-node", namespace="n", timcluster="chat", pod="chat-1"}'
    values: 0x19
  - series: 'tim_member_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_member_state="serving"}'
    values: 1x9 stale
  promql_expr_test:
  - expr: &node sum without (alertstate, severity) (ALERTS{alertstate="firing", alertname!~"TimOperator.+"})
    eval_time: 4m
    exp_samples: []
  - expr: *node
    eval_time: 5m
    exp_samples:
    - {labels: '{alertname="TimNodeDown", namespace="n", timcluster="chat", pod="chat-1"}', value: 1}
  - expr: *node
    eval_time: 12m
    exp_samples:
    - {labels: '{alertname="TimNodeDown", namespace="n", timcluster="chat", pod="chat-1"}', value: 1}
    - {labels: '{alertname="TimClusterUnavailable", namespace="n", timcluster="chat"}', value: 1}

- name: the only node runs but does not serve
  interval: 1m
  input_series:
  - series: 'up{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 1x5
  - series: 'tim_member_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_member_state="serving"}'
    values: 0x5
  - series: 'tim_member_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_member_state="joining"}'
    values: 1x5
  promql_expr_test:
  - expr: *node
    eval_time: 2m
    exp_samples:
    - {labels: '{alertname="TimClusterUnavailable", namespace="n", timcluster="chat"}', value: 1}

- name: restarts
  interval: 1m
  input_series:
  - series: 'process_uptime_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 90 5 65 5 65 5 65
  - series: 'process_uptime_seconds{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 90 5 65 5 65 125 185
  promql_expr_test:
  - expr: *node
    eval_time: 6m
    exp_samples:
    - {labels: '{alertname="TimNodeRestarting", namespace="n", timcluster="chat", pod="chat-0"}', value: 1}

- name: a node that is cut off, and one that recovers
  interval: 1m
  input_series:
  - series: 'tim_unreachable_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_dependency_kind="database"}'
    values: 0 1 1 1
  - series: 'tim_unreachable_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-1", tim_dependency_kind="peer"}'
    values: 1 1 1 0
  promql_expr_test:
  - expr: *node
    eval_time: 3m
    exp_samples:
    - {labels: '{alertname="TimNodeCutOff", namespace="n", timcluster="chat", pod="chat-0", tim_dependency_kind="database"}', value: 1}

- name: logins that keep failing, and ones that recover
  interval: 1m
  input_series:
  - series: 'tim_request_failing{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_request_kind="login", error_type="storage_unavailable"}'
    values: 1x3
  - series: 'tim_request_failing{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", tim_request_kind="login", error_type="storage_unavailable"}'
    values: 1 1 stale
  promql_expr_test:
  - expr: *node
    eval_time: 2m
    exp_samples:
    - {labels: '{alertname="TimRequestsFailing", namespace="n", timcluster="chat"}', value: 1}

- name: an overdue job, and one that finishes
  interval: 1m
  input_series:
  - series: 'tim_job_age_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_job_name="retention"}'
    values: 86400+60x16
  - series: 'tim_job_age_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_job_name="key rotation"}'
    values: 86400+60x10 0x5
  promql_expr_test:
  - expr: *node
    eval_time: 16m
    exp_samples:
    - {labels: '{alertname="TimJobOverdue", namespace="n", timcluster="chat", tim_job_name="retention"}', value: 1}

- name: a partition into equal halves
  interval: 1m
  input_series:
  - series: 'tim_member_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_member_state="serving"}'
    values: 1x5
  - series: 'tim_member_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-1", tim_member_state="serving"}'
    values: 1x5
  promql_expr_test:
  - expr: *node
    eval_time: 5m
    exp_samples:
    - {labels: '{alertname="TimMembershipSplit", namespace="n", timcluster="chat"}', value: 1}

- name: a drain that never ends
  interval: 1m
  input_series:
  - series: 'tim_drain_session_remaining{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 3x15
  promql_expr_test:
  - expr: *node
    eval_time: 14m
    exp_samples: []
  - expr: *node
    eval_time: 15m
    exp_samples:
    - {labels: '{alertname="TimDrainStuck", namespace="n", timcluster="chat", pod="chat-0"}', value: 1}

- name: sessions
  interval: 1m
  input_series:
  - series: 'tim_session_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 81x10
  - series: 'tim_session_limit{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 100x10
  - series: 'tim_session_unregistered_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 5x10
  - series: 'tim_session_count{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 79x10
  - series: 'tim_session_limit{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 100x10
  - series: 'tim_session_unregistered_count{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 3x10
  promql_expr_test:
  - expr: *node
    eval_time: 10m
    exp_samples:
    - {labels: '{alertname="TimSessionsNearLimit", namespace="n", timcluster="chat", pod="chat-0"}', value: 1}
    - {labels: '{alertname="TimSessionsUnregistered", namespace="n", timcluster="chat", pod="chat-0"}', value: 1}

- name: an unread journal, but not an upgrade
  interval: 1m
  input_series:
  - series: 'tim_journal_lag_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0+60x35
  - series: 'tim_journal_lag_seconds{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 0x14 0+60x20
  promql_expr_test:
  - expr: *node
    eval_time: 35m
    exp_samples:
    - {labels: '{alertname="TimJournalUnread", namespace="n", timcluster="chat"}', value: 1}

- name: login errors, but not wrong passwords
  interval: 1m
  input_series:
  - series: 'tim_login_duration_seconds_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_login_outcome="accepted"}'
    values: 0+94x15
  - series: 'tim_login_duration_seconds_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_login_outcome="busy"}'
    values: 0+3x15
  - series: 'tim_login_duration_seconds_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_login_outcome="failed"}'
    values: 0+3x15
  - series: 'tim_login_duration_seconds_count{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", tim_login_outcome="refused"}'
    values: 0+100x15
  - series: 'tim_login_duration_seconds_count{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", tim_login_outcome="failed"}'
    values: 0+4x15
  promql_expr_test:
  - expr: *node
    eval_time: 15m
    exp_samples:
    - {labels: '{alertname="TimLoginErrors", namespace="n", timcluster="chat"}', value: 1}

- name: message errors, but not client errors
  interval: 1m
  input_series:
  - series: 'tim_message_accepted_total{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", messaging_destination_template="direct"}'
    values: 0+980x10
  - series: 'tim_message_rejected_total{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", error_type="node_overloaded"}'
    values: 0+20x10
  - series: 'tim_message_accepted_total{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", messaging_destination_template="direct"}'
    values: 0+900x10
  - series: 'tim_message_rejected_total{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", error_type="not_friends"}'
    values: 0+95x10
  - series: 'tim_message_rejected_total{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", error_type="storage_timeout"}'
    values: 0+5x10
  promql_expr_test:
  - expr: *node
    eval_time: 10m
    exp_samples:
    - {labels: '{alertname="TimMessageErrors", namespace="n", timcluster="chat"}', value: 1}

- name: no message was ever accepted
  interval: 1m
  input_series:
  - series: 'tim_message_rejected_total{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", error_type="storage_unavailable"}'
    values: 0+20x10
  promql_expr_test:
  - expr: *node
    eval_time: 10m
    exp_samples:
    - {labels: '{alertname="TimMessageErrors", namespace="n", timcluster="chat"}', value: 1}

- name: latency
  interval: 1m
  input_series:
  - series: 'tim_message_ack_duration_seconds_bucket{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", le="0.5"}'
    values: 0+980x15
  - series: 'tim_message_ack_duration_seconds_bucket{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", le="1"}'
    values: 0+1000x15
  - series: 'tim_message_ack_duration_seconds_bucket{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", le="+Inf"}'
    values: 0+1000x15
  - series: 'tim_message_ack_duration_seconds_bucket{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", le="0.5"}'
    values: 0+995x15
  - series: 'tim_message_ack_duration_seconds_bucket{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", le="1"}'
    values: 0+1000x15
  - series: 'tim_message_ack_duration_seconds_bucket{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", le="+Inf"}'
    values: 0+1000x15
  - series: 'tim_storage_commit_duration_seconds_bucket{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_database_name="d0", le="0.25"}'
    values: 0+980x15
  - series: 'tim_storage_commit_duration_seconds_bucket{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_database_name="d0", le="0.5"}'
    values: 0+1000x15
  - series: 'tim_storage_commit_duration_seconds_bucket{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_database_name="d0", le="+Inf"}'
    values: 0+1000x15
  - series: 'tim_storage_commit_duration_seconds_bucket{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_database_name="d1", le="0.25"}'
    values: 0+995x15
  - series: 'tim_storage_commit_duration_seconds_bucket{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_database_name="d1", le="0.5"}'
    values: 0+1000x15
  - series: 'tim_storage_commit_duration_seconds_bucket{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_database_name="d1", le="+Inf"}'
    values: 0+1000x15
  promql_expr_test:
  - expr: *node
    eval_time: 15m
    exp_samples:
    - {labels: '{alertname="TimSendLatencyHigh", namespace="n", timcluster="chat"}', value: 1}
    - {labels: '{alertname="TimCommitLatencyHigh", namespace="n", timcluster="chat", tim_database_name="d0"}', value: 1}

- name: resends
  interval: 1m
  input_series:
  - series: 'tim_message_delivered_total{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0+79x20
  - series: 'tim_message_redelivered_total{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0+21x20
  - series: 'tim_message_delivered_total{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 0+81x20
  - series: 'tim_message_redelivered_total{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 0+19x20
  promql_expr_test:
  - expr: *node
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="TimRedeliveriesHigh", namespace="n", timcluster="chat"}', value: 1}

- name: no delivery was ever confirmed
  interval: 1m
  input_series:
  - series: 'tim_message_redelivered_total{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0+5x20
  promql_expr_test:
  - expr: *node
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="TimRedeliveriesHigh", namespace="n", timcluster="chat"}', value: 1}

- name: queues
  interval: 1m
  input_series:
  - series: 'tim_queue_length{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_queue_name="home"}'
    values: 81x5
  - series: 'tim_queue_limit{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_queue_name="home"}'
    values: 100x5
  - series: 'tim_queue_length{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_queue_name="engine"}'
    values: 500x5
  - series: 'tim_queue_length{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", tim_queue_name="home"}'
    values: 79x5
  - series: 'tim_queue_limit{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", tim_queue_name="home"}'
    values: 100x5
  promql_expr_test:
  - expr: *node
    eval_time: 5m
    exp_samples:
    - {labels: '{alertname="TimQueueNearLimit", namespace="n", timcluster="chat", pod="chat-0", tim_queue_name="home"}', value: 1}

- name: one node loses one database
  interval: 1m
  input_series:
  - series: 'tim_database_reachable_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_database_name="d0"}'
    values: 0x2
  - series: 'tim_database_reachable_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-1", tim_database_name="d0"}'
    values: 1x2
  - series: 'tim_database_reachable_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_database_name="d1"}'
    values: 1x2
  promql_expr_test:
  - expr: *node
    eval_time: 1m
    exp_samples: []
  - expr: *node
    eval_time: 2m
    exp_samples:
    - {labels: '{alertname="TimDatabaseUnreachable", namespace="n", timcluster="chat", tim_database_name="d0"}', value: 1}

- name: a rewind is reported until it is acknowledged
  interval: 1m
  input_series:
  - series: 'tim_rewind_epoch_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 1x1450
  - series: 'tim_rewind_open{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 1x1450
  - series: 'tim_rewind_epoch_seconds{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 1x5
  - series: 'tim_rewind_open{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 1 0x4
  promql_expr_test:
  - expr: *node
    eval_time: 2m
    exp_samples:
    - {labels: '{alertname="TimDatabaseRewound", namespace="n", timcluster="chat"}', value: 1}
  - expr: *node
    eval_time: 24h2m
    exp_samples:
    - {labels: '{alertname="TimDatabaseRewound", namespace="n", timcluster="chat"}', value: 1}

- name: a new server is accepted without a proof
  interval: 1m
  input_series:
  - series: 'tim_database_continuity_assumed_total{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0x64 1x5
  - series: 'tim_database_continuity_assumed_total{job="tim-node", namespace="n", timcluster="new", pod="new-0"}'
    values: 1x70
  promql_expr_test:
  - expr: *node
    eval_time: 1m
    exp_samples:
    - {labels: '{alertname="TimDatabaseContinuityAssumed", namespace="n", timcluster="new"}', value: 1}
  - expr: *node
    eval_time: 68m
    exp_samples:
    - {labels: '{alertname="TimDatabaseContinuityAssumed", namespace="n", timcluster="chat"}', value: 1}

- name: a repair stalls, and a range is missing
  interval: 1m
  input_series:
  - series: 'tim_rewind_repair_progress_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0.4x15
  - series: 'tim_rewind_repair_progress_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-1"}'
    values: 1x15
  - series: 'tim_rewind_repair_progress_ratio{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 0.4x14 1
  - series: 'tim_partition_missing{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 1x15
  - series: 'tim_partition_missing{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 1 0x14
  promql_expr_test:
  - expr: *node
    eval_time: 1m
    exp_samples:
    - {labels: '{alertname="TimRangeMissing", namespace="n", timcluster="chat"}', value: 1}
  - expr: *node
    eval_time: 15m
    exp_samples:
    - {labels: '{alertname="TimRangeMissing", namespace="n", timcluster="chat"}', value: 1}
    - {labels: '{alertname="TimRewindRepairStalled", namespace="n", timcluster="chat"}', value: 1}

- name: no Raft leader
  interval: 1m
  input_series:
  - series: 'tim_control_leader_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0x5
  - series: 'tim_control_leader_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-1"}'
    values: 0x5
  - series: 'tim_control_leader_ratio{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 1x5
  promql_expr_test:
  - expr: *node
    eval_time: 5m
    exp_samples:
    - {labels: '{alertname="TimControlGroupNoLeader", namespace="n", timcluster="chat"}', value: 1}

- name: one of two concurrent copies stops
  interval: 1m
  input_series:
  - series: 'tim_repartition_copy_rows{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_database_source="d0"}'
    values: 0+10x5 50x20
  - series: 'tim_repartition_copy_rows{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_database_source="d1"}'
    values: 0+10x25
  - series: 'tim_repartition_copy_rows{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", tim_database_source="d0"}'
    values: 0+10x5 stale
  promql_expr_test:
  - expr: *node
    eval_time: 15m
    exp_samples: []
  - expr: *node
    eval_time: 25m
    exp_samples:
    - {labels: '{alertname="TimRepartitionStalled", namespace="n", timcluster="chat"}', value: 1}

- name: the cutover is retried for an hour
  interval: 1m
  input_series:
  - series: 'tim_repartition_phase_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 3x19 4x19 5 3x19 4
  - series: 'tim_repartition_rows_copied{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 50x61
  - series: 'tim_repartition_phase_ratio{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 6x61
  - series: 'tim_repartition_rows_copied{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 50x61
  promql_expr_test:
  - expr: *node
    eval_time: 59m
    exp_samples: []
  - expr: *node
    eval_time: 61m
    exp_samples:
    - {labels: '{alertname="TimRepartitionCutoverDelayed", namespace="n", timcluster="chat"}', value: 1}

- name: a mismatch stays visible after the repartition has ended
  interval: 1m
  input_series:
  - series: 'tim_repartition_verify_mismatches{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0 1 0x65
  promql_expr_test:
  - expr: *node
    eval_time: 30m
    exp_samples:
    - {labels: '{alertname="TimRepartitionMismatch", namespace="n", timcluster="chat"}', value: 1}
  - expr: *node
    eval_time: 65m
    exp_samples: []

- name: one node loses Redis, but not a restart of Redis
  interval: 1m
  input_series:
  - series: 'tim_presence_redis_connected_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0x6
  - series: 'tim_presence_redis_connected_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-1"}'
    values: 1x6
  - series: 'tim_presence_redis_connected_ratio{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 0x3 1x2
  promql_expr_test:
  - expr: *node
    eval_time: 4m
    exp_samples: []
  - expr: *node
    eval_time: 5m
    exp_samples:
    - {labels: '{alertname="TimPresenceRedisFallback", namespace="n", timcluster="chat"}', value: 1}

- name: Redis is reset every minute, but not a single failover
  interval: 1m
  input_series:
  - series: 'tim_presence_redis_resets_total{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0+1x20
  - series: 'tim_presence_redis_resets_total{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 0x3 2x16
  promql_expr_test:
  - expr: *node
    eval_time: 9m
    exp_samples: []
  - expr: *node
    eval_time: 15m
    exp_samples:
    - {labels: '{alertname="TimPresenceRedisResets", namespace="n", timcluster="chat"}', value: 1}

- name: a data centre is lost, but not one that restarts
  interval: 1m
  input_series:
  - series: 'tim_border_peer_up_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_border_peer="east"}'
    values: 0x12
  - series: 'tim_border_backlog_age_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_border_peer="east"}'
    values: 0+60x12
  - series: 'tim_border_backlog_age_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-1", tim_border_peer="east"}'
    values: 0x12
  - series: 'tim_border_peer_up_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_border_peer="north"}'
    values: 1x12
  - series: 'tim_border_peer_up_ratio{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", tim_border_peer="east"}'
    values: 0x3 1x8
  - series: 'tim_border_backlog_age_seconds{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", tim_border_peer="east"}'
    values: 300x12
  promql_expr_test:
  - expr: *node
    eval_time: 4m
    exp_samples: []
  - expr: *node
    eval_time: 10m
    exp_samples:
    - {labels: '{alertname="TimDataCenterUnreachable", namespace="n", timcluster="chat", tim_border_peer="east"}', value: 1}
  - expr: *node
    eval_time: 11m
    exp_samples:
    - {labels: '{alertname="TimDataCenterUnreachable", namespace="n", timcluster="chat", tim_border_peer="east"}', value: 1}
    - {labels: '{alertname="TimDataCenterBacklog", namespace="n", timcluster="chat", tim_border_peer="east"}', value: 1}

- name: clocks that are ahead or behind
  interval: 1m
  input_series:
  - series: 'tim_border_clock_offset_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_border_peer="east"}'
    values: 6x10
  - series: 'tim_border_clock_offset_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_border_peer="north"}'
    values: -6x10
  - series: 'tim_border_clock_offset_seconds{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", tim_border_peer="east"}'
    values: -5x10
  promql_expr_test:
  - expr: *node
    eval_time: 9m
    exp_samples: []
  - expr: *node
    eval_time: 10m
    exp_samples:
    - {labels: '{alertname="TimDataCenterClockOffset", namespace="n", timcluster="chat", tim_border_peer="east"}', value: 1}
    - {labels: '{alertname="TimDataCenterClockOffset", namespace="n", timcluster="chat", tim_border_peer="north"}', value: 1}

- name: a federated cluster is isolated or unpublished, but not one that restarts
  interval: 1m
  input_series:
  - series: 'tim_directory_peers{job="tim-node", namespace="n", timcluster="alone", pod="alone-0"}'
    values: 0x61
  - series: 'tim_directory_unpublished{job="tim-node", namespace="n", timcluster="alone", pod="alone-0"}'
    values: 1x61
  - series: 'tim_directory_peers{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 3x61
  - series: 'tim_directory_unpublished{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 2x61
  - series: 'tim_directory_peers{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 0x3 1x57
  - series: 'tim_directory_unpublished{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 5x9 0x51
  promql_expr_test:
  - expr: *node
    eval_time: 14m
    exp_samples: []
  - expr: *node
    eval_time: 60m
    exp_samples:
    - {labels: '{alertname="TimFederationIsolated", namespace="n", timcluster="alone"}', value: 1}
    - {labels: '{alertname="TimFederationUnpublished", namespace="n", timcluster="chat"}', value: 1}

- name: ceilings for attachments and mailboxes
  interval: 1m
  input_series:
  - series: 'tim_storage_ceiling_usage_bytes{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_storage_ceiling="attachments"}'
    values: 81x20
  - series: 'tim_storage_ceiling_limit_bytes{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_storage_ceiling="attachments"}'
    values: 100x20
  - series: 'tim_storage_ceiling_usage_bytes{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_storage_ceiling="mailboxes"}'
    values: 80x20
  - series: 'tim_storage_ceiling_limit_bytes{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_storage_ceiling="mailboxes"}'
    values: 100x20
  promql_expr_test:
  - expr: *node
    eval_time: 14m
    exp_samples: []
  - expr: *node
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="TimStorageCeilingNear", namespace="n", timcluster="chat", tim_storage_ceiling="attachments"}', value: 1}

- name: disk quotas between clusters
  interval: 1m
  input_series:
  - series: 'tim_federation_storage_usage_bytes{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_federation_quota="account"}'
    values: 90x20
  - series: 'tim_federation_storage_limit_bytes{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_federation_quota="account"}'
    values: 100x20
  - series: 'tim_federation_storage_usage_bytes{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_federation_quota="total"}'
    values: 90x20
  - series: 'tim_federation_storage_limit_bytes{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_federation_quota="total"}'
    values: 0x20
  - series: 'tim_federation_storage_refused_by_peer_total{job="tim-node", namespace="n", timcluster="sender", pod="sender-0"}'
    values: 0+1x20
  - series: 'tim_federation_storage_refused_by_peer_total{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 0 1x19
  promql_expr_test:
  - expr: *node
    eval_time: 14m
    exp_samples: []
  - expr: *node
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="TimFederationStorageHigh", namespace="n", timcluster="chat", tim_federation_quota="account"}', value: 1}
    - {labels: '{alertname="TimFederationPeerFull", namespace="n", timcluster="sender"}', value: 1}

- name: an account name is created twice
  interval: 1m
  input_series:
  - series: 'tim_border_account_duplicates{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0 1
  - series: 'tim_border_account_duplicates{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 0 0
  promql_expr_test:
  - expr: *node
    eval_time: 1m
    exp_samples:
    - {labels: '{alertname="TimDataCenterDuplicateAccounts", namespace="n", timcluster="chat"}', value: 1}

- name: a failing webhook endpoint
  interval: 1m
  input_series:
  - series: 'tim_webhook_duration_seconds_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_webhook_outcome="failed"}'
    values: 0+1x20
  - series: 'tim_webhook_lag_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0+60x20
  - series: 'tim_webhook_duration_seconds_count{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", tim_webhook_outcome="failed"}'
    values: 0+2x20
  - series: 'tim_webhook_duration_seconds_count{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", tim_webhook_outcome="accepted"}'
    values: 0+8x20
  - series: 'tim_webhook_lag_seconds{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 590x20
  promql_expr_test:
  - expr: *node
    eval_time: 12m
    exp_samples:
    - {labels: '{alertname="TimWebhookErrors", namespace="n", timcluster="chat"}', value: 1}
  - expr: *node
    eval_time: 20m
    exp_samples:
    - {labels: '{alertname="TimWebhookErrors", namespace="n", timcluster="chat"}', value: 1}
    - {labels: '{alertname="TimWebhookBacklog", namespace="n", timcluster="chat"}', value: 1}

- name: the first and a later drop, but not a gap in the scrapes
  interval: 1m
  input_series:
  - series: 'tim_webhook_events_total{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_webhook_outcome="dropped"}'
    values: _x4 7x19 stale _x9 7x25 9x5
  - series: 'tim_webhook_events_total{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_webhook_outcome="accepted"}'
    values: 0+10x65
  promql_expr_test:
  - expr: *node
    eval_time: 5m
    exp_samples:
    - {labels: '{alertname="TimWebhookEventsDropped", namespace="n", timcluster="chat"}', value: 1}
  - expr: *node
    eval_time: 22m
    exp_samples: []
  - expr: *node
    eval_time: 36m
    exp_samples: []
  - expr: *node
    eval_time: 62m
    exp_samples:
    - {labels: '{alertname="TimWebhookEventsDropped", namespace="n", timcluster="chat"}', value: 1}

- name: a push provider keeps failing, but not one that recovers
  interval: 1m
  input_series:
  - series: 'tim_push_failing{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_push_provider="apns"}'
    values: 1x11
  - series: 'tim_push_failing{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", tim_push_provider="apns"}'
    values: 1x8 0x2
  promql_expr_test:
  - expr: *node
    eval_time: 9m
    exp_samples: []
  - expr: *node
    eval_time: 10m
    exp_samples:
    - {labels: '{alertname="TimPushFailing", namespace="n", timcluster="chat", tim_push_provider="apns"}', value: 1}

- name: the attachment store is down, but not one that restarts
  interval: 1m
  input_series:
  - series: 'tim_attachment_store_up_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0x6
  - series: 'tim_attachment_store_up_ratio{job="tim-node", namespace="n", timcluster="ok", pod="ok-0"}'
    values: 0x3 1x2
  promql_expr_test:
  - expr: *node
    eval_time: 4m
    exp_samples: []
  - expr: *node
    eval_time: 5m
    exp_samples:
    - {labels: '{alertname="TimAttachmentStoreDown", namespace="n", timcluster="chat"}', value: 1}

- name: certificates with 1, 13 and 15 days left
  interval: 1m
  input_series:
  - series: 'tim_certificate_not_after_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_certificate_purpose="client"}'
    values: 86400x15
  - series: 'tim_certificate_not_after_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_certificate_purpose="admin"}'
    values: 1123200x15
  - series: 'tim_certificate_not_after_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_certificate_purpose="peer"}'
    values: 1296000x15
  promql_expr_test:
  - expr: *node
    eval_time: 15m
    exp_samples:
    - {labels: '{alertname="TimCertificateExpiryImminent", namespace="n", timcluster="chat", tim_certificate_purpose="client"}', value: 1}
    - {labels: '{alertname="TimCertificateExpiring", namespace="n", timcluster="chat", tim_certificate_purpose="client"}', value: 1}
    - {labels: '{alertname="TimCertificateExpiring", namespace="n", timcluster="chat", tim_certificate_purpose="admin"}', value: 1}

- name: no operator is running
  interval: 1m
  input_series:
  - series: 'tim_session_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0x10
  promql_expr_test:
  - expr: &operator sum without (alertstate, severity) (ALERTS{alertstate="firing", alertname=~"TimOperator.+"})
    eval_time: 9m
    exp_samples: []
  - expr: *operator
    eval_time: 10m
    exp_samples:
    - {labels: '{alertname="TimOperatorNoLeader"}', value: 1}

- name: only standbys are running
  interval: 1m
  input_series:
  - series: 'tim_operator_leader_ratio{job="tim-operator", namespace="ops", pod="a"}'
    values: 0x10
  - series: 'tim_operator_leader_ratio{job="tim-operator", namespace="ops", pod="b"}'
    values: 0x10
  promql_expr_test:
  - expr: *operator
    eval_time: 10m
    exp_samples:
    - {labels: '{alertname="TimOperatorNoLeader", namespace="ops"}', value: 1}

- name: reconciliation fails
  interval: 1m
  input_series:
  - series: 'tim_operator_leader_ratio{job="tim-operator", namespace="ops", pod="a"}'
    values: 1x15
  - series: 'tim_operator_backoff_object_count{job="tim-operator", namespace="ops", pod="a"}'
    values: 1x15
  promql_expr_test:
  - expr: *operator
    eval_time: 14m
    exp_samples: []
  - expr: *operator
    eval_time: 15m
    exp_samples:
    - {labels: '{alertname="TimOperatorReconcileErrors", namespace="ops"}', value: 1}

- name: a backup fails
  interval: 1m
  input_series:
  - series: 'tim_operator_leader_ratio{job="tim-operator", namespace="ops", pod="a"}'
    values: 1x15
  - series: 'tim_operator_backup_healthy_ratio{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat"}'
    values: 1x4 0x10
  - series: 'tim_operator_backup_healthy_ratio{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="ok"}'
    values: 1x5 0x3 1x5
  promql_expr_test:
  - expr: &backup sum without (alertstate, severity) (ALERTS{alertstate="firing"})
    eval_time: 9m
    exp_samples: []
  - expr: *backup
    eval_time: 10m
    exp_samples:
    - {labels: '{alertname="TimBackupFailedOrOverdue", k8s_namespace_name="n", tim_cluster_name="chat"}', value: 1}

- name: two databases are full in 15 days, and one of them takes a day to split
  interval: 1m
  input_series:
  - series: 'tim_operator_leader_ratio{job="tim-operator", namespace="ops", pod="a"}'
    values: 1x20
  - series: 'tim_operator_database_until_full_seconds{job="tim-operator", k8s_namespace_name="n", tim_cluster_name="chat", tim_database_name="d0"}'
    values: 1296000x20
  - series: 'tim_operator_database_split_time_seconds{job="tim-operator", k8s_namespace_name="n", tim_cluster_name="chat", tim_database_name="d0"}'
    values: 86400x20
  - series: 'tim_operator_database_until_full_seconds{job="tim-operator", k8s_namespace_name="n", tim_cluster_name="chat", tim_database_name="d1"}'
    values: 1296000x20
  - series: 'tim_operator_database_split_time_seconds{job="tim-operator", k8s_namespace_name="n", tim_cluster_name="chat", tim_database_name="d1"}'
    values: 3600x20
  promql_expr_test:
  - expr: sum without (alertstate, severity) (ALERTS{alertstate="firing"})
    eval_time: 16m
    exp_samples:
    - {labels: '{alertname="TimDatabaseFillingUp", k8s_namespace_name="n", tim_cluster_name="chat", tim_database_name="d0"}', value: 1}

- name: a plan awaits approval across an operator restart, one has halted, and one is approved in time
  interval: 1m
  input_series:
  - series: 'tim_operator_balance_state{job="tim-operator", k8s_namespace_name="n", tim_cluster_name="chat", tim_operator_balance_state="AwaitingApproval"}'
    values: 1x29 stale _ 1x33
  - series: 'tim_operator_balance_state{job="tim-operator", k8s_namespace_name="n", tim_cluster_name="full", tim_operator_balance_state="Halted"}'
    values: 1x65
  - series: 'tim_operator_balance_state{job="tim-operator", k8s_namespace_name="n", tim_cluster_name="ok", tim_operator_balance_state="AwaitingApproval"}'
    values: 1x50 stale
  - series: 'tim_operator_balance_state{job="tim-operator", k8s_namespace_name="n", tim_cluster_name="window", tim_operator_balance_state="Waiting"}'
    values: 1x65
  promql_expr_test:
  - expr: &balance sum without (alertstate, severity) (ALERTS{alertstate="firing", k8s_namespace_name="n"})
    eval_time: 59m
    exp_samples: []
  - expr: *balance
    eval_time: 61m
    exp_samples:
    - {labels: '{alertname="TimBalanceNeedsAction", k8s_namespace_name="n", tim_cluster_name="chat", tim_operator_balance_state="AwaitingApproval"}', value: 1}
    - {labels: '{alertname="TimBalanceNeedsAction", k8s_namespace_name="n", tim_cluster_name="full", tim_operator_balance_state="Halted"}', value: 1}

- name: one snapshot stays open, and another ends after 32 minutes
  interval: 1m
  input_series:
  - series: 'tim_database_snapshot_age_seconds{job="tim-node", namespace="n", timcluster="chat", tim_database_name="d0"}'
    values: 0+60x40
  - series: 'tim_database_snapshot_age_seconds{job="tim-node", namespace="n", timcluster="chat", tim_database_name="d1"}'
    values: 0+60x32 0x7
  promql_expr_test:
  - expr: &snapshot sum without (alertstate, severity) (ALERTS{alertstate="firing", timcluster="chat"})
    eval_time: 35m
    exp_samples: []
  - expr: *snapshot
    eval_time: 36m
    exp_samples:
    - {labels: '{alertname="TimDatabaseSnapshotOld", namespace="n", timcluster="chat", tim_database_name="d0"}', value: 1}

- name: a Secret is wrong for 20 minutes while all nodes stay ready, and the reason changes
  interval: 1m
  input_series:
  - series: 'tim_operator_cluster_node_desired{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat"}'
    values: 3x25
  - series: 'tim_operator_cluster_node_ready{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat"}'
    values: 3x25
  - series: 'tim_operator_cluster_node_fallback{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat"}'
    values: 3x19 0x5
  - series: 'tim_operator_cluster_condition{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat", tim_condition_type="Stalled", tim_condition_status="True", tim_condition_reason="SecretMissing"}'
    values: 1x2 stale
  - series: 'tim_operator_cluster_condition{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat", tim_condition_type="Stalled", tim_condition_status="True", tim_condition_reason="SecretUnusable"}'
    values: _x3 1x16 stale
  - series: 'tim_operator_cluster_condition{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat", tim_condition_type="Degraded", tim_condition_status="True", tim_condition_reason="SecretUnusable"}'
    values: 1x19 stale
  - series: 'tim_operator_cluster_condition{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="ok", tim_condition_type="Stalled", tim_condition_status="False", tim_condition_reason="NotStalled"}'
    values: 1x25
  promql_expr_test:
  - expr: *node
    eval_time: 4m
    exp_samples: []
  - expr: *node
    eval_time: 5m
    exp_samples:
    - {labels: '{alertname="TimClusterStalled", k8s_namespace_name="n", tim_cluster_name="chat"}', value: 1}
    - {labels: '{alertname="TimClusterOnFallback", k8s_namespace_name="n", tim_cluster_name="chat"}', value: 1}
  - expr: *node
    eval_time: 19m
    exp_samples:
    - {labels: '{alertname="TimClusterStalled", k8s_namespace_name="n", tim_cluster_name="chat"}', value: 1}
    - {labels: '{alertname="TimClusterOnFallback", k8s_namespace_name="n", tim_cluster_name="chat"}', value: 1}
  - expr: *node
    eval_time: 20m
    exp_samples: []

- name: a token is removed from a variable, and the pods restart after 10 minutes
  interval: 1m
  input_series:
  - series: 'tim_operator_cluster_condition{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat", tim_condition_type="RevocationPending", tim_condition_status="True", tim_condition_reason="RevocationPending"}'
    values: 1x9 stale
  promql_expr_test:
  - expr: *node
    eval_time: 4m
    exp_samples: []
  - expr: *node
    eval_time: 5m
    exp_samples:
    - {labels: '{alertname="TimRevocationPending", k8s_namespace_name="n", tim_cluster_name="chat"}', value: 1}
  - expr: *node
    eval_time: 10m
    exp_samples: []

- name: no pod can be scheduled, beside a stopped cluster
  interval: 1m
  input_series:
  - series: 'tim_operator_cluster_node_desired{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat"}'
    values: 3x20
  - series: 'tim_operator_cluster_node_ready{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat"}'
    values: 0x20
  - series: 'tim_operator_cluster_condition{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat", tim_condition_type="Degraded", tim_condition_status="True", tim_condition_reason="Unschedulable"}'
    values: 1x20
  - series: 'tim_operator_cluster_node_desired{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="ok"}'
    values: 0x20
  - series: 'tim_operator_cluster_node_ready{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="ok"}'
    values: 0x20
  promql_expr_test:
  - expr: *node
    eval_time: 9m
    exp_samples: []
  - expr: *node
    eval_time: 10m
    exp_samples:
    - {labels: '{alertname="TimClusterNoReadyNodes", k8s_namespace_name="n", tim_cluster_name="chat"}', value: 1}
  - expr: *node
    eval_time: 15m
    exp_samples:
    - {labels: '{alertname="TimClusterNoReadyNodes", k8s_namespace_name="n", tim_cluster_name="chat"}', value: 1}
    - {labels: '{alertname="TimClusterDegraded", k8s_namespace_name="n", tim_cluster_name="chat"}', value: 1}

- name: a node refuses a new password
  interval: 1m
  input_series:
  - series: 'tim_input_problems{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_input_setting="storage.databases", tim_input_state="refused"}'
    values: 1x9 stale
  - series: 'tim_input_problems{job="tim-node", namespace="n", timcluster="ok", pod="ok-0", tim_input_setting="storage.databases", tim_input_state="refused"}'
    values: 1x4 stale
  promql_expr_test:
  - expr: *node
    eval_time: 4m
    exp_samples: []
  - expr: *node
    eval_time: 5m
    exp_samples:
    - {labels: '{alertname="TimSettingRefused", namespace="n", timcluster="chat", tim_input_setting="storage.databases"}', value: 1}
  - expr: *node
    eval_time: 10m
    exp_samples: []

# Minutes 5 to 12: chat-1 drains for five minutes and restarts. Minutes 14 to 21: chat-0 does, and the leaders change.
# Minutes 25 to 29: chat-1 is scaled in. Minutes 30 to 62: a split.
- name: nothing fires during a rolling update, a scale-in and a split
  interval: 1m
  input_series:
  - series: 'up{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 1x18 0 0 1x48
  - series: 'up{job="tim-node", namespace="n", timcluster="chat", pod="chat-1"}'
    values: 1x9 0 0 1x17 stale
  - series: 'tim_member_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_member_state="serving"}'
    values: 2x4 1x7 2 1x4 stale _ 2x3 1x44
  - series: 'tim_member_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_member_state="draining"}'
    values: 0x4 1x4 0x3 1x4 stale _ 0x3 1x4 0x39
  - series: 'tim_member_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-1", tim_member_state="serving"}'
    values: 2x4 1x4 stale _ 1 2 1x6 2x3 1x4 stale
  - series: 'tim_member_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-1", tim_member_state="draining"}'
    values: 0x4 1x4 stale _ 0 0 1x4 0x5 1x4 stale
  - series: 'process_uptime_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 900+60x18 stale _ 5+60x48
  - series: 'tim_drain_session_remaining{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0x13 50-10x4 stale _ 0x48
  - series: 'tim_session_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 50x13 50-10x4 stale _ 0 10x7 70x39
  - series: 'tim_session_limit{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 100x18 stale _ 100x48
  - series: 'tim_session_unregistered_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0x4 20 0x12 stale _ 0x48
  - series: 'tim_login_duration_seconds_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_login_outcome="accepted"}'
    values: 0+100x18 stale _ 0+100x48
  - series: 'tim_login_duration_seconds_count{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_login_outcome="busy"}'
    values: _x14 20+20x4 stale
  - series: 'tim_message_accepted_total{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", messaging_destination_template="direct"}'
    values: 0+1000x18 stale _ 0+1000x48
  - series: 'tim_message_rejected_total{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", error_type="fence_refused"}'
    values: _x56 1 30x12
  - series: 'tim_database_reachable_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_database_name="d0"}'
    values: 1x18 stale _ 0 1x47
  - series: 'tim_control_leader_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 1x13 0x4 stale _ 0x4 1x43
  - series: 'tim_control_leader_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-1"}'
    values: 0x9 stale _ 0x2 1x9 0x4 stale
  - series: 'tim_repartition_phase_ratio{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0x18 stale _ 0x8 1 2x19 3 4x4 5 6x4 0x6
  - series: 'tim_repartition_rows_copied{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0x18 stale _ 0x9 10+10x19 200x11 0x6
  - series: 'tim_repartition_verify_mismatches{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0x69
  - series: 'tim_webhook_lag_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0"}'
    values: 0x18 stale _ 120 0x47
  - series: 'tim_certificate_not_after_seconds{job="tim-node", namespace="n", timcluster="chat", pod="chat-0", tim_certificate_purpose="peer"}'
    values: 2592000x69
  - series: 'tim_operator_leader_ratio{job="tim-operator", namespace="ops", pod="a"}'
    values: 1x13 stale
  - series: 'tim_operator_leader_ratio{job="tim-operator", namespace="ops", pod="b"}'
    values: 0x14 1x54
  - series: 'tim_operator_backoff_object_count{job="tim-operator", namespace="ops", pod="b"}'
    values: _x15 1 1 0x52
  - series: 'tim_operator_cluster_node_desired{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat"}'
    values: 2x24 1x44
  - series: 'tim_operator_cluster_node_ready{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat"}'
    values: 2x4 1x7 2 1x6 2x3 1x44
  - series: 'tim_operator_cluster_condition{job="tim-operator", namespace="ops", k8s_namespace_name="n", tim_cluster_name="chat", tim_condition_type="Degraded", tim_condition_status="True", tim_condition_reason="NodeUnreachable"}'
    values: _x11 1 stale
  promql_expr_test:
  - expr: &ever count_over_time(ALERTS{alertstate="firing"}[2h])
    eval_time: 69m
    exp_samples: []
