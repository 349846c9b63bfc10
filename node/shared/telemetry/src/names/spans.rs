//! Spans, in the order of the reference page.

use super::attributes::*;
use super::{SpanName, Stability};

/// Declares one [`SpanName`] static per entry, and [`SPANS`]. All have the stability `Development`.
macro_rules! spans {
    ($(
        $constant:ident = $name:literal {
            kind: $kind:literal,
            description: $description:literal,
            $(attributes: [$($attribute:ident),+ $(,)?],)?
        }
    )+) => {
        $(
            #[doc = concat!("`", $name, "`: ", $description)]
            pub static $constant: SpanName = SpanName {
                name: $name,
                kind: $kind,
                description: $description,
                attributes: &[$($(&$attribute),+)?],
                stability: Stability::Development,
            };
        )+

        /// All spans.
        pub static SPANS: &[&SpanName] = &[$(&$constant),+];
    };
}

spans! {
    FRAME_MESSAGE = "tim.frame message" {
        kind: "SERVER",
        description: "message handling, from the sender's frame to the acknowledgement; root span",
        attributes: [
            NETWORK_PROTOCOL_NAME,
            FRAME_TYPE,
            MESSAGING_SYSTEM,
            MESSAGING_DESTINATION_TEMPLATE,
            MESSAGING_BODY_SIZE,
            MESSAGING_MESSAGE_ID,
            SLOW_OPERATION,
            ERROR_TYPE,
        ],
    }

    FRAME_REQUEST = "tim.frame request" {
        kind: "SERVER",
        description: "a command 98 request, from its frame to the response; root span",
        attributes: [REQUEST_OP, SLOW_OPERATION, ERROR_TYPE],
    }

    FRAME_LOGIN = "tim.frame login" {
        kind: "SERVER",
        description: "a login, from its frame to the response; root span",
        attributes: [LOGIN_OUTCOME, SLOW_OPERATION, ERROR_TYPE],
    }

    WAIT = "tim.wait CAUSE" {
        kind: "INTERNAL",
        description: "a wait of a slow or failed request or delivery; child of its span. CAUSE is `database`, `pool`, `unreachable`, `queue`, `cutover`, `send_hook`, `peer`, `presence`, `client` or `pacing`",
        attributes: [WAIT_PLACE],
    }

    HOME_APPEND = "tim.home append" {
        kind: "INTERNAL",
        description: "round trip from the sender's node to the conversation's home (owner node); child of the frame span or of an admin call",
        attributes: [HOME_REMOTE, ERROR_TYPE],
    }

    HOME_COMMIT = "tim.home commit" {
        kind: "INTERNAL",
        description: "one attempt at a group commit; child of the append span of each sampled message. The first in a batch has the `INSERT` span, and links to and from the others",
        attributes: [MESSAGING_BATCH_MESSAGE_COUNT, PARTITION_EPOCH, DATABASE_NAME, ERROR_TYPE],
    }

    IMPORT_TRANSACTION = "tim.import transaction" {
        kind: "INTERNAL",
        description: "the changes of a bulk import's batch to the conversations in one database",
        attributes: [MESSAGING_BATCH_MESSAGE_COUNT, DATABASE_NAME],
    }

    PUSH_CHECK = "tim.push check" {
        kind: "INTERNAL",
        description: "search for the devices that have missed a batch of messages; root span",
        attributes: [MESSAGING_BATCH_MESSAGE_COUNT, DATABASE_NAME],
    }

    INSERT_MESSAGE = "INSERT tim_message" {
        kind: "CLIENT",
        description: "database transaction of a group commit; child of the commit span",
        attributes: [DB_SYSTEM_NAME, DB_OPERATION_NAME, DB_OPERATION_BATCH_SIZE, DB_QUERY_SUMMARY, ERROR_TYPE],
    }

    PRESENCE_LOOKUP = "tim.presence lookup" {
        kind: "INTERNAL",
        description: "lookup of the recipients' sessions; child of the append span",
        attributes: [PRESENCE_FOUND],
    }

    PRESENCE_REDIS = "tim.presence redis" {
        kind: "CLIENT",
        description: "a Redis transaction with a batch of presence requests; root span",
        attributes: [DB_SYSTEM_NAME, DB_OPERATION_BATCH_SIZE, ERROR_TYPE],
    }

    DELIVER = "tim.deliver" {
        kind: "INTERNAL",
        description: "delivery on the recipient's node, from arrival to confirmation or timeout; context is propagated in the peer call. A slow or failed lookup or transit has such a span too",
        attributes: [DELIVER_OUTCOME, MESSAGING_MESSAGE_ID, SLOW_OPERATION, ERROR_TYPE],
    }

    REPARTITION = "tim.repartition STEP" {
        kind: "INTERNAL",
        description: "one repartition step: `prepare`, `mark`, `copy`, `catch-up`, `verify`, `cutover`, `clean` or `wait`; child of `tim.operator.repartition`. Of a repeated step, the first 16 with each result in a phase are traced, and then ever fewer",
        attributes: [
            REPARTITION_ID,
            SLOT_FROM,
            SLOT_TO,
            DATABASE_SOURCE,
            DATABASE_TARGET,
            REPARTITION_WAIT,
            ERROR_TYPE,
        ],
    }

    BALANCE_SAMPLE = "tim.balance.sample" {
        kind: "INTERNAL",
        description: "the leader's sampling of all databases for a balanced layout; root span",
        attributes: [ERROR_TYPE],
    }

    HISTORY_PACK = "tim.history.pack" {
        kind: "INTERNAL",
        description: "packing the old entries of up to 200 conversations, with the pauses; root span",
        attributes: [DATABASE_NAME],
    }

    MIGRATION = "tim.migration" {
        kind: "INTERNAL",
        description: "running or awaiting one online schema migration; root span",
        attributes: [DATABASE_NAME, MIGRATION_NAME],
    }

    BACKUP_CREATE = "tim.backup" {
        kind: "INTERNAL",
        description: "one attempt at a backup, from the snapshot to the manifest; root span",
        attributes: [ERROR_TYPE],
    }

    BACKUP_VERIFY = "tim.backup.verify" {
        kind: "INTERNAL",
        description: "one verification of a backup; root span",
        attributes: [ERROR_TYPE],
    }

    BACKUP_RESTORE = "tim.restore" {
        kind: "INTERNAL",
        description: "one run of `tim-node restore`; root span",
        attributes: [ERROR_TYPE],
    }

    BACKUP_REFILL = "tim.refill" {
        kind: "INTERNAL",
        description: "one attempt at refilling a lost database; root span",
        attributes: [ERROR_TYPE],
    }

    WITHDRAWAL_REPLAY = "tim.withdrawal.replay" {
        kind: "INTERNAL",
        description: "one node's replay of the withdrawal log, from a rewind until the databases open; root span",
        attributes: [ERROR_TYPE],
    }

    RECONCILE = "tim.reconcile TimCluster" {
        kind: "INTERNAL",
        description: "one reconciliation by the operator; root span",
        attributes: [
            K8S_NAMESPACE_NAME,
            CLUSTER_NAME,
            RECONCILE_OUTCOME,
            RECONCILE_ACTION_COUNT,
            ERROR_TYPE,
        ],
    }

    OPERATOR_UPDATE = "tim.operator.update" {
        kind: "INTERNAL",
        description: "a rolling update, emitted when it has ended; root span",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, OPERATION_SUBJECT, OPERATION_OUTCOME],
    }

    OPERATOR_SCALING = "tim.operator.scaling" {
        kind: "INTERNAL",
        description: "a change of the number of nodes, emitted when it has ended; root span",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, OPERATION_SUBJECT, OPERATION_OUTCOME],
    }

    OPERATOR_PLAN = "tim.operator.plan" {
        kind: "INTERNAL",
        description: "a balanced plan, or the steps towards a layout, emitted when it has ended; root span, linked to the traces of its steps",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, OPERATION_SUBJECT, OPERATION_OUTCOME],
    }

    OPERATOR_DATABASE = "tim.operator.database" {
        kind: "INTERNAL",
        description: "the creation of a managed database, emitted when it has ended; root span",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, OPERATION_SUBJECT, OPERATION_OUTCOME],
    }

    OPERATOR_BACKUP = "tim.operator.backup" {
        kind: "INTERNAL",
        description: "a backup, emitted when it has ended; root span",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, OPERATION_SUBJECT, OPERATION_OUTCOME, ERROR_TYPE],
    }

    OPERATOR_RESTORE = "tim.operator.restore" {
        kind: "INTERNAL",
        description: "a restore, emitted when it is complete or has failed; root span",
        attributes: [K8S_NAMESPACE_NAME, CLUSTER_NAME, OPERATION_SUBJECT, OPERATION_OUTCOME, ERROR_TYPE],
    }

    OPERATOR_WAIT = "tim.operator.wait" {
        kind: "INTERNAL",
        description: "a period in which an operation of the operator waits for one thing, or is stalled by one error; child of the operation",
        attributes: [OPERATOR_REASON, OPERATOR_MESSAGE, ERROR_TYPE],
    }

    OPERATOR_ACTION = "tim.operator.action" {
        kind: "CLIENT",
        description: "one change by the operator; child of its operation, or else of the reconciliation",
        attributes: [OPERATOR_REASON, OPERATOR_MESSAGE, ERROR_TYPE],
    }

    OPERATOR_REPARTITION = "tim.operator.repartition" {
        kind: "INTERNAL",
        description: "a whole repartition, emitted when it has ended; root span. The trace ID is `status.operationId` without its hyphens",
        attributes: [
            K8S_NAMESPACE_NAME,
            CLUSTER_NAME,
            REPARTITION_NAME,
            REPARTITION_ID,
            REPARTITION_OUTCOME,
            ERROR_TYPE,
        ],
    }

    OPERATOR_REPARTITION_CALL = "tim.operator.repartition call" {
        kind: "CLIENT",
        description: "the operator's request to start, update or cancel a repartition; child of `tim.operator.repartition`",
        attributes: [REPARTITION_CALL, REPARTITION_ID, ERROR_TYPE],
    }

    SIGN_ON = "tim.sign_on step" {
        kind: "INTERNAL",
        description: "one step of single sign-on, with its requests to the provider; root span",
        attributes: [SIGN_ON_STEP, ERROR_TYPE],
    }

    PASSWORD_LOOKUP = "tim.password lookup" {
        kind: "INTERNAL",
        description: "credential lookup on other nodes after a local cache miss; the source is `hash` if they also miss; root span",
        attributes: [PASSWORD_SOURCE],
    }

    ROOM_ALIGN = "tim.room align" {
        kind: "INTERNAL",
        description: "synchronisation of a room's members with the external user database; root span",
        attributes: [ROOM_MEMBERS_WANTED, ROOM_MEMBERS_ADMITTED, ROOM_MEMBERS_DISMISSED, ERROR_TYPE],
    }

    ADMIN_CALL = "tim.admin call" {
        kind: "SERVER",
        description: "an admin request on any interface, until completion; root span",
        attributes: [ADMIN_INTERFACE, ADMIN_OPERATION, ADMIN_OUTCOME, SLOW_OPERATION, MESSAGING_MESSAGE_ID, ERROR_TYPE],
    }

    BORDER_SHIP = "tim.border ship" {
        kind: "CLIENT",
        description: "a message on its way to another data centre, until that answers; child of the frame span, or of the receive span if it is relayed",
        attributes: [BORDER_PEER],
    }

    BORDER_RECEIVE = "tim.border receive" {
        kind: "SERVER",
        description: "storing a message from another data centre; child of the ship span and parent of an append span",
        attributes: [BORDER_PEER],
    }

    BORDER_JOIN = "tim.border join" {
        kind: "INTERNAL",
        description: "one attempt to copy another data centre's data; root span",
    }

    TASK_RETRY = "tim.task retry" {
        kind: "INTERNAL",
        description: "step of a periodic task after 1, 2, 4, 8 and so on consecutive failures; root span",
        attributes: [TASK_NAME, ERROR_TYPE],
    }

    DIRECTORY_FIND = "tim.directory find" {
        kind: "CLIENT",
        description: "lookup of a host record or cluster record in the federation's directory; root span",
        attributes: [ERROR_TYPE],
    }

    FEDERATION_RECEIVE = "tim.federation receive" {
        kind: "SERVER",
        description: "verifying and storing a batch of events from another cluster; root span, and parent of append spans",
    }

    ATTACHMENT_UPLOAD = "tim.attachment upload" {
        kind: "SERVER",
        description: "receiving and storing the content of an attachment; root span",
        attributes: [ERROR_TYPE],
    }

    ATTACHMENT_DOWNLOAD = "tim.attachment download" {
        kind: "SERVER",
        description: "authorising and opening a download, up to the response headers; root span",
        attributes: [ERROR_TYPE],
    }

    ATTACHMENT_COPY = "tim.attachment copy" {
        kind: "INTERNAL",
        description: "copying or verifying a part of an attachment from another data centre or host; root span",
        attributes: [ERROR_TYPE],
    }

    PUSH_SEND = "tim.push send" {
        kind: "CLIENT",
        description: "one attempt to hand a notification to a push provider; root span",
        attributes: [ERROR_TYPE],
    }

    SEND_HOOK_CALL = "tim.send_hook call" {
        kind: "CLIENT",
        description: "one request to the send hook; child of the first traced message or admin call in the batch, and linked to the others",
        attributes: [MESSAGING_BATCH_MESSAGE_COUNT, ERROR_TYPE],
    }

    WEBHOOK_POST = "tim.webhook post" {
        kind: "CLIENT",
        description: "one batch of events to the cluster's or a tenant's webhook; child of the first traced message or admin call in the batch, and linked to the others",
        attributes: [MESSAGING_BATCH_MESSAGE_COUNT, ERROR_TYPE],
    }
}
