//! Metrics of the Kubernetes operator.

metrics! {
    list: OPERATOR_METRICS;

    OPERATOR_RECONCILE_DURATION: Histogram = "tim.operator.reconcile.duration" {
        unit: "s",
        description: "duration of a reconciliation",
        attributes: [RECONCILE_OUTCOME],
    }

    OPERATOR_API_WRITES: Counter = "tim.operator.api_writes" {
        unit: "{write}",
        description: "writes to the API server",
    }

    OPERATOR_BACKOFF_OBJECT_COUNT: Gauge = "tim.operator.backoff.object.count" {
        unit: "{object}",
        description: "objects in backoff after a failed reconciliation",
    }

    OPERATOR_BACKUP_HEALTHY: Gauge = "tim.operator.backup.healthy" {
        unit: "1",
        description: "0 if the cluster's latest backup failed, lacks data or did not pass its verification, or a scheduled one is overdue, otherwise 1",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME],
    }

    OPERATOR_BACKUP_LAST_SUCCESS: Gauge = "tim.operator.backup.last_success" {
        unit: "s",
        description: "Unix time of the data in the cluster's latest completed backup that lacks no data",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME],
    }

    OPERATOR_DATABASE_STATE: Gauge = "tim.operator.database.state" {
        unit: "{state}",
        description: "1 for the current state of each managed database, as in `status.databases`",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, DATABASE_NAME, DATABASE_STATE],
    }

    OPERATOR_BALANCE_STATE: Gauge = "tim.operator.balance.state" {
        unit: "{state}",
        description: "1 for the cluster's current `status.balance.state`; only in Balanced mode",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, BALANCE_STATE],
    }

    OPERATOR_BALANCE_PROGRESS: Gauge = "tim.operator.balance.progress" {
        unit: "%",
        description: "progress of the balancer's plan, 0 until it has begun; absent without a plan",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME],
    }

    OPERATOR_CLUSTER_CONDITION: Gauge = "tim.operator.cluster.condition" {
        unit: "{condition}",
        description: "1 for the current status and reason of a cluster's condition",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, CONDITION_TYPE, CONDITION_STATUS, CONDITION_REASON],
    }

    OPERATOR_CLUSTER_NODE_DESIRED: Gauge = "tim.operator.cluster.node.desired" {
        unit: "{node}",
        description: "the cluster's `spec.replicas`",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME],
    }

    OPERATOR_CLUSTER_NODE_READY: Gauge = "tim.operator.cluster.node.ready" {
        unit: "{node}",
        description: "the cluster's `status.readyReplicas`",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME],
    }

    OPERATOR_CLUSTER_NODE_FALLBACK: Gauge = "tim.operator.cluster.node.fallback" {
        unit: "{node}",
        description: "nodes that use the last working revision or value because the current one does not work",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME],
    }

    OPERATOR_DATABASE_UNTIL_FULL: Gauge = "tim.operator.database.until_full" {
        unit: "s",
        description: "estimated time until a growing database reaches its `capacity`, in whole days",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, DATABASE_NAME],
    }

    OPERATOR_DATABASE_SPLIT_TIME: Gauge = "tim.operator.database.split_time" {
        unit: "s",
        description: "estimated time to move half of a database's data; only in Balanced mode",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, DATABASE_NAME],
    }

    OPERATOR_LEADER: Gauge = "tim.operator.leader" {
        unit: "1",
        description: "1 if this operator replica is the leader",
    }
}
