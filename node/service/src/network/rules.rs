//! The restrictions on addresses, and the last step of their drafts.

use super::Addresses;
use crate::access::addresses::BY_ADMINISTRATOR;
use crate::command::Command;
use crate::draft::Draft;
use crate::error::{Error, NetworkError};
use crate::principal::Principal;
use tim_core::conversation::{Operation, RoomOperation};
use tim_core::id::AccountId;
use tim_federation::{Address, MAX_EVENT_BYTES, RoomName, Scope};
use tim_node_runtime::session::Receiver;

/// Leaves room in an event for its header.
const BODY_BYTES_MAX: usize = MAX_EVENT_BYTES - (16 << 10);

impl Addresses {
    /// Refuses a command that involves an address and cannot cross clusters. It does no I/O.
    pub(crate) fn check_command(&self, principal: &Principal, command: &Command) -> Result<(), Error> {
        if self.network.is_none() {
            return Ok(());
        }
        let sender = &principal.account;
        match command {
            Command::Notify { to, .. } if self.address_of(to).is_some() => {
                return Err(NetworkError::Unsupported("a system message").into());
            }
            Command::SendDirect { to, .. }
            | Command::Roster { peer: to, .. }
            | Command::Relay {
                to: Receiver::Account(to),
                ..
            } => self.access.check_pair(sender, to)?,
            Command::Membership { room, target, .. } => {
                self.access.check_room(sender, room)?;
                self.access
                    .check_pair(sender, target.as_ref().unwrap_or(sender))?;
            }
            Command::SendToRoom { room, .. }
            | Command::UpdateRoom { room, .. }
            | Command::Relay {
                to: Receiver::Room(room),
                ..
            } => self.access.check_room(sender, room)?,
            Command::Notify { .. } | Command::CreateRoom { .. } => {}
        }
        match (self.address_of(sender), unsupported(sender, command)) {
            (Some(_), _) if principal.is_administered => Err(BY_ADMINISTRATOR.into()),
            (Some(_), Some(operation)) => Err(NetworkError::Unsupported(operation).into()),
            _ => Ok(()),
        }
    }

    /// Marks an address's draft for signing. For a local account the future is ready when it is first polled.
    pub(crate) async fn finish(&self, draft: Draft) -> Result<Draft, Error> {
        if self.network.is_none() || draft.submission.federated.is_some() {
            return Ok(draft);
        }
        let submission = &draft.submission;
        let is_deletion = matches!(
            submission.operation,
            Operation::Delete(_) | Operation::Room(RoomOperation::Delete(_))
        );
        if let Some(room) = &draft.room {
            self.access.check_room(&submission.sender, room)?;
        }
        match self.address_of(&submission.sender) {
            None => Ok(draft),
            Some(_) if is_deletion => Err(BY_ADMINISTRATOR.into()),
            Some(sender) => self.originate(sender, draft).await,
        }
    }

    #[crate::boxed]
    async fn originate(&self, sender: Address, mut draft: Draft) -> Result<Draft, Error> {
        let network = self.require_network()?;
        let room = draft.room.as_ref().and_then(RoomName::of);
        let peer = &draft.submission.peer;
        let peer = Address::of(peer).ok_or(NetworkError::Mixed)?;
        if room.is_none() && peer == sender {
            return Err(NetworkError::Unsupported(OWN_CONVERSATION).into());
        }
        let bytes = draft.submission.body.len();
        if bytes > BODY_BYTES_MAX {
            return Err(Error::Invalid(format!(
                "message: {bytes} bytes; the limit between addresses is {BODY_BYTES_MAX}"
            )));
        }
        let host = self.runtime.databases.host(&sender).await?;
        let host = host.ok_or(NetworkError::NotJoined)?;
        let scope = room.map_or(Scope::Direct(peer), Scope::Room);
        self.acts_for(&host, scope).await?;
        network.check_clock(scope.conversation(sender)).await;
        if matches!(
            draft.submission.operation,
            Operation::AddFriend | Operation::BlockAccount
        ) {
            self.copy_earlier_log(&host, peer).await?;
        }
        tim_peer::federation::originate(&mut draft.submission, &host.record, room)?;
        self.charge_guest(&host, &mut draft.submission).await?;
        Ok(draft)
    }
}

const OWN_CONVERSATION: &str = "a conversation with the own account";

/// Names a command's operation if no event can express it.
fn unsupported(sender: &AccountId, command: &Command) -> Option<&'static str> {
    use RoomOperation::{Block, Cancel, Join, Refuse};
    Some(match command {
        Command::Relay { .. } => "a stream",
        Command::SendDirect { within: Some(_), .. } => "a private message within a room",
        Command::SendDirect { to, .. } if to == sender => OWN_CONVERSATION,
        Command::CreateRoom { private: false, .. } => "an open room",
        Command::Membership { operation, .. } => match operation {
            Join | Refuse => "a join request",
            Block => "blocking a room",
            Cancel => "cancelling a room",
            _ => return None,
        },
        Command::UpdateRoom { change, .. } => {
            let hands_over = change.founder.as_ref().is_some_and(|founder| founder != sender);
            let has_managers = change
                .managers
                .as_ref()
                .is_some_and(|managers| !managers.is_empty());
            return (hands_over || has_managers).then_some("changing a room's founder or managers");
        }
        _ => return None,
    })
}
