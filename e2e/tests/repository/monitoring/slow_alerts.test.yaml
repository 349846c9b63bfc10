# Unit tests of the alerts that take days to fire. They are evaluated hourly, which keeps them fast.
rule_files: [../../../../charts/tim-operator/files/monitoring/alerts.yaml]
evaluation_interval: 1h
tests:
- name: one plan waits for nine days, and another runs in its weekly window
  interval: 1h
  input_series:
  - series: 'tim_operator_balance_state{job="tim-operator", k8s_namespace_name="n", tim_cluster_name="chat", tim_operator_balance_state="Waiting"}'
    values: 1x216
  - series: 'tim_operator_balance_state{job="tim-operator", k8s_namespace_name="n", tim_cluster_name="ok", tim_operator_balance_state="Waiting"}'
    values: 1x166 stale 1x48
  promql_expr_test:
  - expr: &waiting sum without (alertstate, severity) (ALERTS{alertstate="firing", k8s_namespace_name="n"})
    eval_time: 191h
    exp_samples: []
  - expr: *waiting
    eval_time: 200h
    exp_samples:
    - {labels: '{alertname="TimBalanceWaiting", k8s_namespace_name="n", tim_cluster_name="chat"}', value: 1}
- name: one retired database stays, and another is deleted after a day
  interval: 1h
  input_series:
  - series: 'tim_operator_database_state{job="tim-operator", k8s_namespace_name="n", tim_cluster_name="chat", tim_database_name="db-3", tim_operator_database_state="Retired"}'
    values: 1x180
  - series: 'tim_operator_database_state{job="tim-operator", k8s_namespace_name="n", tim_cluster_name="chat", tim_database_name="db-2", tim_operator_database_state="Retired"}'
    values: 1x24 stale
  - series: 'tim_operator_database_state{job="tim-operator", k8s_namespace_name="n", tim_cluster_name="chat", tim_database_name="db-1", tim_operator_database_state="Serving"}'
    values: 1x180
  promql_expr_test:
  - expr: *waiting
    eval_time: 167h
    exp_samples: []
  - expr: *waiting
    eval_time: 170h
    exp_samples:
    - {labels: '{alertname="TimDatabaseRetired", k8s_namespace_name="n", tim_cluster_name="chat", tim_database_name="db-3"}', value: 1}
