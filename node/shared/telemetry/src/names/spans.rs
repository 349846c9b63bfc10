//! Spans.

use super::attributes::*;
use super::{SpanName, Stability};

/// `tim.frame message`
pub static FRAME_MESSAGE: SpanName = SpanName {
    name: "tim.frame message",
    kind: "SERVER",
    description: "message handling, from the sender's frame to the acknowledgement; root span",
    attributes: &[
        &NETWORK_PROTOCOL_NAME,
        &FRAME_TYPE,
        &MESSAGING_SYSTEM,
        &MESSAGING_DESTINATION_TEMPLATE,
        &MESSAGING_BODY_SIZE,
        &ERROR_TYPE,
    ],
    stability: Stability::Development,
};

/// `tim.frame request`
pub static FRAME_REQUEST: SpanName = SpanName {
    name: "tim.frame request",
    kind: "SERVER",
    description: "a command 98 request, from its frame to the response; root span",
    attributes: &[&REQUEST_OP, &ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.home append`
pub static HOME_APPEND: SpanName = SpanName {
    name: "tim.home append",
    kind: "INTERNAL",
    description: "round trip from the sender's node to the conversation's home (owner node); child of the frame span",
    attributes: &[&HOME_REMOTE, &ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.home commit`
pub static HOME_COMMIT: SpanName = SpanName {
    name: "tim.home commit",
    kind: "INTERNAL",
    description: "one group commit; linked to and from each message in the batch",
    attributes: &[
        &MESSAGING_BATCH_MESSAGE_COUNT,
        &PARTITION_EPOCH,
        &DATABASE_NAME,
        &ERROR_TYPE,
    ],
    stability: Stability::Development,
};

/// `tim.push check`
pub static PUSH_CHECK: SpanName = SpanName {
    name: "tim.push check",
    kind: "INTERNAL",
    description: "search for the devices that have missed a batch of messages; root span",
    attributes: &[&MESSAGING_BATCH_MESSAGE_COUNT, &DATABASE_NAME],
    stability: Stability::Development,
};

/// `INSERT tim_message`
pub static INSERT_MESSAGE: SpanName = SpanName {
    name: "INSERT tim_message",
    kind: "CLIENT",
    description: "database transaction of a group commit; child of the commit span",
    attributes: &[
        &DB_SYSTEM_NAME,
        &DB_OPERATION_BATCH_SIZE,
        &DB_QUERY_SUMMARY,
        &ERROR_TYPE,
    ],
    stability: Stability::Development,
};

/// `tim.presence lookup`
pub static PRESENCE_LOOKUP: SpanName = SpanName {
    name: "tim.presence lookup",
    kind: "INTERNAL",
    description: "lookup of the recipients' sessions; child of the append span",
    attributes: &[&PRESENCE_FOUND],
    stability: Stability::Development,
};

/// `tim.presence redis`
pub static PRESENCE_REDIS: SpanName = SpanName {
    name: "tim.presence redis",
    kind: "CLIENT",
    description: "a Redis transaction with a batch of presence requests; root span",
    attributes: &[&DB_SYSTEM_NAME, &DB_OPERATION_BATCH_SIZE, &ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.deliver`
pub static DELIVER: SpanName = SpanName {
    name: "tim.deliver",
    kind: "INTERNAL",
    description: "delivery on the recipient's node, from arrival to confirmation or timeout; context is propagated in the peer call",
    attributes: &[&DELIVER_OUTCOME],
    stability: Stability::Development,
};

/// `tim.repartition STEP`
pub static REPARTITION: SpanName = SpanName {
    name: "tim.repartition STEP",
    kind: "INTERNAL",
    description: "one repartition step: `prepare`, `mark`, `copy`, `catch-up`, `verify`, `cutover` or `clean`",
    attributes: &[
        &REPARTITION_ID,
        &SLOT_FROM,
        &SLOT_TO,
        &DATABASE_SOURCE,
        &DATABASE_TARGET,
    ],
    stability: Stability::Development,
};

/// `tim.reconcile TimCluster`
pub static RECONCILE: SpanName = SpanName {
    name: "tim.reconcile TimCluster",
    kind: "INTERNAL",
    description: "one reconciliation by the operator; root span",
    attributes: &[
        &K8S_NAMESPACE_NAME,
        &CLUSTER_NAME,
        &RECONCILE_OUTCOME,
        &RECONCILE_ACTION_COUNT,
        &ERROR_TYPE,
    ],
    stability: Stability::Development,
};

/// `tim.password lookup`
pub static PASSWORD_LOOKUP: SpanName = SpanName {
    name: "tim.password lookup",
    kind: "INTERNAL",
    description: "credential lookup on other nodes after a local cache miss; the source is `hash` if they also miss; root span",
    attributes: &[&PASSWORD_SOURCE],
    stability: Stability::Development,
};

/// `tim.room align`
pub static ROOM_ALIGN: SpanName = SpanName {
    name: "tim.room align",
    kind: "INTERNAL",
    description: "synchronisation of a room's members with the external user database; root span",
    attributes: &[
        &ROOM_MEMBERS_WANTED,
        &ROOM_MEMBERS_ADMITTED,
        &ROOM_MEMBERS_DISMISSED,
        &ERROR_TYPE,
    ],
    stability: Stability::Development,
};

/// `tim.admin call`
pub static ADMIN_CALL: SpanName = SpanName {
    name: "tim.admin call",
    kind: "SERVER",
    description: "an admin request on any interface, until completion; root span",
    attributes: &[&ADMIN_INTERFACE, &ADMIN_OPERATION, &ADMIN_OUTCOME, &ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.border ship`
pub static BORDER_SHIP: SpanName = SpanName {
    name: "tim.border ship",
    kind: "CLIENT",
    description: "a message on its way to another data centre, until that answers; child of the frame span, or of the receive span if it is relayed",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.directory find`
pub static DIRECTORY_FIND: SpanName = SpanName {
    name: "tim.directory find",
    kind: "CLIENT",
    description: "lookup of a host record or cluster record in the federation's directory; root span",
    attributes: &[&ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.federation receive`
pub static FEDERATION_RECEIVE: SpanName = SpanName {
    name: "tim.federation receive",
    kind: "SERVER",
    description: "verifying and storing a batch of events from another cluster; root span, and parent of append spans",
    attributes: &[],
    stability: Stability::Development,
};

/// `tim.border receive`
pub static BORDER_RECEIVE: SpanName = SpanName {
    name: "tim.border receive",
    kind: "SERVER",
    description: "storing a message from another data centre; child of the ship span and parent of an append span",
    attributes: &[&BORDER_PEER],
    stability: Stability::Development,
};

/// `tim.attachment upload`
pub static ATTACHMENT_UPLOAD: SpanName = SpanName {
    name: "tim.attachment upload",
    kind: "SERVER",
    description: "receiving and storing the content of an attachment; root span",
    attributes: &[&ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.attachment download`
pub static ATTACHMENT_DOWNLOAD: SpanName = SpanName {
    name: "tim.attachment download",
    kind: "SERVER",
    description: "authorising and opening a download, up to the response headers; root span",
    attributes: &[&ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.attachment copy`
pub static ATTACHMENT_COPY: SpanName = SpanName {
    name: "tim.attachment copy",
    kind: "INTERNAL",
    description: "copying or verifying a part of an attachment from another data centre or host; root span",
    attributes: &[&ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.push send`
pub static PUSH_SEND: SpanName = SpanName {
    name: "tim.push send",
    kind: "CLIENT",
    description: "one attempt to hand a notification to a push provider; root span",
    attributes: &[&ERROR_TYPE],
    stability: Stability::Development,
};

/// `tim.send_hook call`
pub static SEND_HOOK_CALL: SpanName = SpanName {
    name: "tim.send_hook call",
    kind: "CLIENT",
    description: "one request to the send hook; root span, linked to the frame span of each message in the batch",
    attributes: &[&MESSAGING_BATCH_MESSAGE_COUNT, &ERROR_TYPE],
    stability: Stability::Development,
};

/// All spans.
pub static SPANS: &[&SpanName] = &[
    &FRAME_MESSAGE,
    &FRAME_REQUEST,
    &HOME_APPEND,
    &HOME_COMMIT,
    &PUSH_CHECK,
    &INSERT_MESSAGE,
    &PRESENCE_LOOKUP,
    &PRESENCE_REDIS,
    &DELIVER,
    &REPARTITION,
    &super::BACKUP_CREATE,
    &super::BACKUP_RESTORE,
    &RECONCILE,
    &PASSWORD_LOOKUP,
    &ROOM_ALIGN,
    &ADMIN_CALL,
    &BORDER_SHIP,
    &BORDER_RECEIVE,
    &DIRECTORY_FIND,
    &FEDERATION_RECEIVE,
    &ATTACHMENT_UPLOAD,
    &ATTACHMENT_DOWNLOAD,
    &ATTACHMENT_COPY,
    &PUSH_SEND,
    &SEND_HOOK_CALL,
];
