//! Routes the operations of command 98 that depend on their connection.

use tim_wire::extension::op;

/// Where an operation runs. It is known before any other field is validated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// In [`Service::extension`](crate::Service::extension), which rejects an unknown name.
    Service,
    /// In the adapter, which must respond before the account's sessions are closed.
    DeleteAccount,
    /// On the connection that owns the streamed message.
    Stream(StreamStep),
    /// On a connection without a login, which it dedicates to mailboxes.
    MailboxInfo,
    /// On a mailbox connection.
    Mailbox(MailboxOp),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamStep {
    Start,
    Append,
    Finish,
    Abort,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MailboxOp {
    Create,
    Put,
    Fetch,
    Trim,
    Delete,
}

/// How an operation is ordered with the other frames of its connection. Responses always keep the order of their requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ordering {
    /// It waits for the earlier requests, and all later frames wait for it.
    Exclusive,
    /// It waits for the earlier requests. Later messages and confirmations do not wait, because it cannot affect them.
    Background,
    /// It does not wait for background requests, because a later message must not overtake it.
    Immediate,
}

impl Ordering {
    pub fn of(op: &str) -> Self {
        match op {
            op::CONVERSATIONS | op::HISTORY | op::SEARCH | op::RECEIPTS | op::READ | op::STOP_MESSAGE => {
                Self::Background
            }
            op::TYPING => Self::Immediate,
            _ => Self::Exclusive,
        }
    }
}

impl Route {
    pub fn of(op: &str) -> Self {
        match op {
            op::DELETE_ACCOUNT => Self::DeleteAccount,
            op::START_MESSAGE => Self::Stream(StreamStep::Start),
            op::APPEND_MESSAGE => Self::Stream(StreamStep::Append),
            op::FINISH_MESSAGE => Self::Stream(StreamStep::Finish),
            op::ABORT_MESSAGE => Self::Stream(StreamStep::Abort),
            op::MAILBOX_INFO => Self::MailboxInfo,
            op::CREATE_MAILBOX => Self::Mailbox(MailboxOp::Create),
            op::PUT => Self::Mailbox(MailboxOp::Put),
            op::FETCH => Self::Mailbox(MailboxOp::Fetch),
            op::TRIM => Self::Mailbox(MailboxOp::Trim),
            op::DELETE_MAILBOX => Self::Mailbox(MailboxOp::Delete),
            _ => Self::Service,
        }
    }
}
