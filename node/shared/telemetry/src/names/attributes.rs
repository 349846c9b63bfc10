//! Attributes, in the order of the reference page.

use super::{Attribute, Stability};

/// Expands to the given stability, or to `Development` if there is none.
macro_rules! stability {
    () => {
        Stability::Development
    };
    ($given:ident) => {
        Stability::$given
    };
}

/// Declares one [`Attribute`] static per entry, and [`ATTRIBUTES`].
macro_rules! attributes {
    ($(
        $constant:ident = $name:literal {
            description: $description:literal,
            $(stability: $stability:ident,)?
        }
    )+) => {
        $(
            #[doc = concat!("`", $name, "`: ", $description)]
            pub static $constant: Attribute = Attribute {
                name: $name,
                description: $description,
                stability: stability!($($stability)?),
            };
        )+

        /// All attributes.
        pub static ATTRIBUTES: &[&Attribute] = &[$(&$constant),+];
    };
}

attributes! {
    ERROR_TYPE = "error.type" {
        description: "snake_case error name, usually from the error catalogue; absent on success",
        stability: Stable,
    }

    NETWORK_PROTOCOL_NAME = "network.protocol.name" {
        description: "`websocket`",
        stability: Stable,
    }

    DB_SYSTEM_NAME = "db.system.name" {
        description: "`sqlite`, `postgresql`, `mysql` (also MariaDB), `redis`",
        stability: Stable,
    }

    DB_OPERATION_BATCH_SIZE = "db.operation.batch.size" {
        description: "messages in one transaction",
        stability: Stable,
    }

    DB_QUERY_SUMMARY = "db.query.summary" {
        description: "operation and table, without values",
        stability: Stable,
    }

    DB_OPERATION_NAME = "db.operation.name" {
        description: "`INSERT`",
        stability: Stable,
    }

    MESSAGING_SYSTEM = "messaging.system" {
        description: "`tim`",
    }

    MESSAGING_DESTINATION_TEMPLATE = "messaging.destination.template" {
        description: "`direct`, `room`, `notice`, `stream`, `system`",
    }

    MESSAGING_MESSAGE_ID = "messaging.message.id" {
        description: "the message's `id` in the protocol",
    }

    SLOW_OPERATION = "tim.slow.operation" {
        description: "set on the span of a slow or failed request: its kind or operation, such as `message`, `login` or `history`. Of a delivery, the stage: `lookup`, `transit` or `confirmation`",
    }

    SLOW_OUTCOME = "tim.slow.outcome" {
        description: "`recorded`, or `dropped` by the rate limit",
    }

    WAIT_PLACE = "tim.wait.place" {
        description: "name of the database or node that a request has waited for",
    }

    MESSAGING_BATCH_MESSAGE_COUNT = "messaging.batch.message_count" {
        description: "messages in the batch",
    }

    MESSAGING_BODY_SIZE = "messaging.message.body.size" {
        description: "frame size in bytes",
    }

    K8S_NAMESPACE_NAME = "k8s.namespace.name" {
        description: "namespace of the object",
        stability: Stable,
    }

    FRAME_TYPE = "tim.frame.type" {
        description: "command byte of the client's frame",
    }

    HOME_REMOTE = "tim.home.remote" {
        description: "whether the conversation's home (owner node) is remote",
    }

    PARTITION_EPOCH = "tim.partition.epoch" {
        description: "epoch of the range",
    }

    PARTITION_FROM = "tim.partition.from" {
        description: "lower bound of the range",
    }

    DATABASE_NAME = "tim.database.name" {
        description: "database name in the partition map",
    }

    JOB_NAME = "tim.job.name" {
        description: "kind of background job, as in `tim status`",
    }

    TASK_NAME = "tim.task.name" {
        description: "periodic background task, as in `tim status`",
    }

    PRESENCE_FOUND = "tim.presence.found" {
        description: "sessions found",
    }

    DELIVER_OUTCOME = "tim.deliver.outcome" {
        description: "`confirmed`, `timed_out` or `gone`",
    }

    MEMBER_STATE = "tim.member.state" {
        description: "`joining`, `serving`, `draining`",
    }

    DEPENDENCY_KIND = "tim.dependency.kind" {
        description: "`database`, `attachment_store`, `webhook`, `bot_webhook`, `push_service`, `data_center`, `federated_cluster`, `peer`",
    }

    QUEUE_NAME = "tim.queue.name" {
        description: "name of the bounded queue",
    }

    DATABASE_PRIORITY = "tim.database.priority" {
        description: "`commit`, `cursor`, `interactive`, `login`, `repair`",
    }

    CONNECTION_STATE = "db.client.connection.state" {
        description: "`used`, `idle`",
    }

    IMPORT_MODE = "tim.import.mode" {
        description: "`apply`, `validate`, `compare`",
    }

    IMPORT_OUTCOME = "tim.import.outcome" {
        description: "outcome of a line: `created`, `unchanged`, `refused`, …",
    }

    LOGIN_OUTCOME = "tim.login.outcome" {
        description: "`accepted`, `resumed` (with a used token), `refused`, `busy`, `failed`",
    }

    REQUEST_OP = "tim.request.op" {
        description: "the `op` of a command 98 request, or `unknown`",
    }

    REQUEST_KIND = "tim.request.kind" {
        description: "a kind of request, such as `login`, `commit`, an `op` of command 98, or `admin.` and an admin operation",
    }

    LIMIT_NAME = "tim.limit.name" {
        description: "configuration key that sets the limit, or `open_files`, `memory`, `admin_sockets`",
    }

    STORAGE_CEILING = "tim.storage.ceiling" {
        description: "`attachments`, `mailboxes`",
    }

    SIGN_ON_STEP = "tim.sign_on.step" {
        description: "`begin`, `finish`, `recheck`, `inquiry`, `end`, `back_channel_logout`, `console_begin`, `console_finish`",
    }

    PASSWORD_SOURCE = "tim.password.source" {
        description: "`node` (local cache), `owners` (cache on a presence owner of the account), `hash` (computed)",
    }

    ROOM_MEMBERS_WANTED = "tim.room.members.wanted" {
        description: "members returned by accounts.database.room_members",
    }

    ROOM_MEMBERS_ADMITTED = "tim.room.members.admitted" {
        description: "members added to the room",
    }

    ROOM_MEMBERS_DISMISSED = "tim.room.members.dismissed" {
        description: "members removed from the room",
    }

    ADMIN_OPERATION = "tim.admin.operation" {
        description: "admin operation: `register_account`, `block_account`, …",
    }

    ADMIN_INTERFACE = "tim.admin.interface" {
        description: "`api_v1`, `tim_2_0`, `server_api`, `websocket`",
    }

    ADMIN_OUTCOME = "tim.admin.outcome" {
        description: "`done`, `refused`",
    }

    PEER_ITEM_KIND = "tim.peer.item.kind" {
        description: "`submission`, `acknowledgement`, `delivery`, `lookup`, `presence`, `transient`, `hint` (`typing` or `read`) or `password`",
    }

    EVENT_KIND = "tim.event.kind" {
        description: "`changed`, `read`, `typing`, `piece`, `discarded`, `pins` or `profile`",
    }

    EVENT_OUTCOME = "tim.event.outcome" {
        description: "`sent`, `dropped` (the queue was full), `failed` (the recipients could not be determined)",
    }

    SYNC_SCOPE = "tim.sync.scope" {
        description: "what the node read from the databases: `none`, the `changed` conversations, or `all`",
    }

    READ_CAUSE = "tim.read.cause" {
        description: "`sync` (the conversation has changed), `full_sync` (the node cannot tell), or the `login`, `backlog`, `gap`, `repair` or periodic `check` of a session",
    }

    JOURNAL_OUTCOME = "tim.journal.outcome" {
        description: "`unchanged`, `changed`, `reset` (anything may have changed) or `failed`",
    }

    WEBHOOK_OUTCOME =  "tim.webhook.outcome" {
        description: "`accepted`, `failed` (the request is retried), `dropped` (the event is discarded), `content_omitted` (accepted without its content; also counted as `accepted`)",
    }

    SEND_HOOK_OUTCOME = "tim.send_hook.outcome" {
        description: "`allowed`, `refused`, `replaced`, or `failed` (`send_hook.on_failure` applies)",
    }

    STREAMED_OUTCOME = "tim.streamed.outcome" {
        description: "`complete`, `incomplete`, `stopped` (by a reader), `discarded` (nothing was stored)",
    }

    PUSH_PROVIDER = "tim.push.provider" {
        description: "`web`, `apns` or `fcm`",
    }

    PUSH_OUTCOME = "tim.push.outcome" {
        description: "`sent`, `retry`, `gone` (the registration is deleted), `rejected` (not retried), `cancelled` (no longer needed), `abandoned` (older than 24 h)",
    }

    INPUT_SETTING = "tim.input.setting" {
        description: "configuration key or section",
    }

    INPUT_STATE = "tim.input.state" {
        description: "`refused` if the previous value still serves, otherwise `failing`",
    }

    CERTIFICATE_PURPOSE = "tim.certificate.purpose" {
        description: "`peer`, or `client`, `admin`, `server_api` for externally issued certificates",
    }

    SESSION_ID = "tim.session.id" {
        description: "random session ID",
    }

    CLUSTER_NAME = "tim.cluster.name" {
        description: "cluster name",
    }

    CONDITION_TYPE = "tim.condition.type" {
        description: "`Ready`, `Available`, `Degraded`, `Stalled`, `Reconciled`, `Paused`, `RevocationPending`",
    }

    CONDITION_STATUS = "tim.condition.status" {
        description: "`True`, `False`, `Unknown`",
    }

    CONDITION_REASON = "tim.condition.reason" {
        description: "reason of the condition, as in the object's status",
    }

    BALANCE_STATE = "tim.operator.balance.state" {
        description: "`Measuring`, `Balanced`, `Uneven`, `AwaitingApproval`, `Waiting`, `Moving`, `Halted`",
    }

    DATABASE_STATE = "tim.operator.database.state" {
        description: "`Provisioning`, `Serving`, `Draining`, `Retired`, `Replaced`",
    }

    RECONCILE_OUTCOME = "tim.reconcile.outcome" {
        description: "`unchanged`, `changed`, `failed`",
    }

    RECONCILE_ACTION_COUNT = "tim.reconcile.action.count" {
        description: "actions taken in one reconciliation",
    }

    MIGRATION_NAME = "tim.migration.name" {
        description: "name of the online schema migration",
    }

    REPARTITION_ID = "tim.repartition.id" {
        description: "repartition ID",
    }

    REPARTITION_WAIT = "tim.repartition.wait" {
        description: "why a repartition waits: `paused`, `held`, `approval`, `rollback_window`",
    }

    K8S_OBJECT_KIND = "k8s.object.kind" {
        description: "`TimCluster`, `TimRepartition`, `TimBackup`",
    }

    K8S_OBJECT_NAME = "k8s.object.name" {
        description: "name of the object",
    }

    OPERATION_SUBJECT = "tim.operator.subject" {
        description: "an operation's revision, number of nodes, plan ID, layout hash, backup name or database name",
    }

    OPERATION_OUTCOME = "tim.operator.outcome" {
        description: "`Completed`, `Failed`, or `Abandoned` for an operation that was replaced or withdrawn",
    }

    OPERATOR_REASON = "tim.operator.reason" {
        description: "name of an action, such as `DrainNode`, or the phase, state or reason in the object's status",
    }

    OPERATOR_MESSAGE = "tim.operator.message" {
        description: "the action or the wait in words, as in the operator's log",
    }

    REPARTITION_NAME = "tim.operator.repartition.name" {
        description: "name of the TimRepartition",
    }

    REPARTITION_OUTCOME = "tim.operator.repartition.outcome" {
        description: "`Completed`, `Canceled`, `Failed`, `RolledBack`",
    }

    REPARTITION_CALL = "tim.operator.repartition.call" {
        description: "`start`, `update`, `cancel`",
    }

    SLOT_FROM = "tim.slot.from" {
        description: "start of the moved slot range (inclusive)",
    }

    SLOT_TO = "tim.slot.to" {
        description: "end of the moved slot range (exclusive)",
    }

    DATABASE_SOURCE = "tim.database.source" {
        description: "source database",
    }

    DATABASE_TARGET = "tim.database.target" {
        description: "target database",
    }

    BORDER_PEER = "tim.border.peer" {
        description: "name of the other data centre",
    }

    FEDERATION_OUTCOME = "tim.federation.outcome" {
        description: "`stored`, `void` (stored without effect, or already erased), `duplicate`, `retry`, `refused`",
    }

    FEDERATION_QUOTA = "tim.federation.quota" {
        description: "`account`, `peer`, `total`",
    }

    HOSTING_OUTCOME = "tim.hosting.outcome" {
        description: "`done`, `retried`, `expired` (dropped after 30 days)",
    }

    REPORT_EVENT = "tim.report.event" {
        description: "`created`, `actioned`, `dismissed`, or `file_not_kept` if the reported file could not be copied",
    }

    IO_DIRECTION = "network.io.direction" {
        description: "`receive` for uploads, `transmit` for downloads",
    }

    SERVICE_NAME = "service.name" {
        description: "`tim-node` or `tim-operator` (resource attribute)",
        stability: Stable,
    }

    SERVICE_NAMESPACE = "service.namespace" {
        description: "namespace or group of the cluster (resource attribute)",
        stability: Stable,
    }

    SERVICE_VERSION = "service.version" {
        description: "binary version (resource attribute)",
        stability: Stable,
    }

    SERVICE_INSTANCE_ID = "service.instance.id" {
        description: "process identity, such as the node name (resource attribute)",
        stability: Stable,
    }

    TELEMETRY_SDK_NAME = "telemetry.sdk.name" {
        description: "SDK name (resource attribute)",
        stability: Stable,
    }

    TELEMETRY_SDK_LANGUAGE = "telemetry.sdk.language" {
        description: "`rust` (resource attribute)",
        stability: Stable,
    }

    TELEMETRY_SDK_VERSION = "telemetry.sdk.version" {
        description: "SDK version (resource attribute)",
        stability: Stable,
    }

    K8S_POD_NAME = "k8s.pod.name" {
        description: "Kubernetes pod name (resource attribute)",
        stability: Stable,
    }

    K8S_POD_UID = "k8s.pod.uid" {
        description: "Kubernetes pod UID (resource attribute)",
        stability: Stable,
    }

    K8S_NODE_NAME = "k8s.node.name" {
        description: "Kubernetes node that runs the pod (resource attribute)",
        stability: Stable,
    }
}
