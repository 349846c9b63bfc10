//! The identity on whose behalf a command runs.

use std::borrow::Cow;
use std::sync::Arc;
use tim_core::conversation::{Operation, RoomOperation};
use tim_core::id::{AccountId, DeviceClass, SessionId};
use tim_node_runtime::session::Sender;
use tim_wire::Tid;

/// An authenticated sender.
#[derive(Debug, Clone)]
pub struct Principal {
    pub account: AccountId,
    /// The sender's address as recipients see it.
    pub(crate) address: Arc<Tid>,
    pub(crate) class: DeviceClass,
    pub(crate) session: Option<SessionId>,
    /// An administrator acts for the account, which may therefore not exist.
    pub(crate) is_administered: bool,
}

impl Principal {
    /// A logged-in user.
    pub fn user(account: AccountId, sender: &Sender, class: DeviceClass) -> Self {
        Self {
            account,
            address: Arc::clone(&sender.tid),
            class,
            session: None,
            is_administered: false,
        }
    }

    /// Names the session through which the user acts.
    #[must_use]
    pub fn in_session(self, session: SessionId) -> Self {
        let session = Some(session);
        Self { session, ..self }
    }

    /// An account that an administrator acts for.
    pub fn administered(account: AccountId, domain: Option<String>) -> Self {
        let sender = Sender::new(Tid {
            domain,
            ..Tid::of(account.as_str())
        });
        Self {
            is_administered: true,
            ..Self::user(account, &sender, DeviceClass(0))
        }
    }

    /// The sender's address in an entry. A reaction names only the account, because its body is copied into the message's
    /// annotations. An erasure omits the device's free text, because an account that may not send can still erase.
    pub(crate) fn address_for(&self, operation: Operation) -> Cow<'_, Tid> {
        match operation {
            Operation::React(_) | Operation::Room(RoomOperation::React(_)) => {
                Cow::Owned(Tid::of(self.account.as_str()))
            }
            _ if operation.erases().is_some() => Cow::Owned(Tid {
                resource: None,
                extend: None,
                ..Tid::clone(&self.address)
            }),
            _ => Cow::Borrowed(&self.address),
        }
    }

    /// The sender of system messages.
    pub fn system() -> Self {
        Self::user(AccountId::system(), &Sender::new(Tid::default()), DeviceClass(0))
    }
}
