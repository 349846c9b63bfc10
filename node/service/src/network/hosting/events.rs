//! The events that a host signs for an address without a request from its user.

use crate::draft::Draft;
use crate::error::Error;
use crate::network::Addresses;
use crate::principal::Principal;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use tim_catalogue::storage::DISK_FULL;
use tim_core::conversation::{Operation, Refusal, RoomOperation, SentMessages, Submission};
use tim_core::id::{ContentHash, Mid};
use tim_core::submit::Outcome;
use tim_federation::{Address, Restate, Scope, restatement};
use tim_node_runtime::random;
use tim_store::Host;

/// Submissions in flight: enough for a group commit.
const SUBMISSIONS_AT_ONCE: usize = 32;
/// Messages per page of the search for a deleted user's messages.
const PAGE_MESSAGES: u32 = 200;

impl Addresses {
    /// Adds the address's newest record to a conversation's log, unless the log has it or is empty.
    #[crate::boxed]
    pub async fn log_record(&self, host: &Host, scope: Scope) -> Result<(), Error> {
        self.submit_all(vec![restated(host, scope, Restate::Record)])
            .await
    }

    /// Writes the registers that the address owns again. A room's founder also owns those of `members`.
    #[crate::boxed]
    pub async fn restate(&self, host: &Host, scope: Scope, members: &[Address]) -> Result<(), Error> {
        let mut submissions = vec![restated(host, scope, Restate::Own)];
        if matches!(scope, Scope::Room(name) if name.founder == host.record.address) {
            let others = members.iter().filter(|member| **member != host.record.address);
            submissions.extend(others.map(|member| restated(host, scope, Restate::Member(*member))));
        }
        self.submit_all(submissions).await
    }

    /// Begins a new key epoch in a conversation.
    #[crate::boxed]
    pub async fn begin_key_epoch(&self, host: &Host, scope: Scope) -> Result<(), Error> {
        let rekey = notice(host, scope, (Operation::Rekey, RoomOperation::Rekey))?;
        self.submit_all(vec![rekey]).await
    }

    /// Ends a deleted user's part in a conversation: revokes its messages if `sent` says so, then ends the
    /// friendship or leaves the room. A founder cannot leave.
    #[crate::boxed]
    pub async fn withdraw(&self, host: &Host, scope: Scope, sent: SentMessages) -> Result<(), Error> {
        if sent == SentMessages::Erased {
            self.revoke_all(host, scope).await?;
        }
        if let Scope::Direct(peer) = scope {
            // A block has ended the friendship already, and the removal would be stored again at every
            // attempt.
            let account = host.record.address.account();
            let databases = &self.runtime.databases;
            if !databases
                .blockers_of(&account, &[peer.account()])
                .await?
                .is_empty()
            {
                return Ok(());
            }
        }
        let departure = notice(host, scope, (Operation::RemoveFriend, RoomOperation::Leave))?;
        self.submit_all(vec![departure]).await
    }

    async fn revoke_all(&self, host: &Host, scope: Scope) -> Result<(), Error> {
        let address = host.record.address;
        let databases = &self.runtime.databases;
        let account = address.account();
        let conversation = scope.conversation(address).id();
        let mut up_to = None;
        loop {
            let page = databases
                .history(&conversation, up_to, None, PAGE_MESSAGES)
                .await?;
            let Some(oldest) = page.last() else {
                return Ok(());
            };
            up_to = Some(Mid(oldest.mid().0.saturating_sub(1)));
            let own = page.iter().filter(|entry| entry.sender == account);
            let revoke = |mid| (Operation::Revoke(mid), RoomOperation::Revoke(mid));
            let revocations = own.map(|entry| notice(host, scope, revoke(entry.mid())));
            let revocations: Vec<Submission> = revocations.collect::<Result<_, _>>()?;
            self.submit_all(revocations).await?;
        }
    }

    /// A refusal means that there is nothing to do, or that the address may no longer do it.
    async fn submit_all(&self, submissions: Vec<Submission>) -> Result<(), Error> {
        let submit = |submission| async move {
            match self.runtime.engine.tell(submission).await {
                Some(Outcome::Stored { .. }) => Ok(()),
                Some(Outcome::Refused(Refusal::DiskFull)) => Err(Error::Database(&DISK_FULL)),
                Some(Outcome::Refused(refusal)) => {
                    tracing::debug!(%refusal, "skipped an event of a hosted address");
                    Ok(())
                }
                Some(Outcome::Busy) | None => Err(Error::overloaded("too many pending operations")),
            }
        };
        let submissions = futures::stream::iter(submissions).map(Ok);
        submissions
            .try_for_each_concurrent(SUBMISSIONS_AT_ONCE, submit)
            .await
    }
}

fn restated(host: &Host, scope: Scope, what: Restate) -> Submission {
    let conversation = scope.conversation(host.record.address);
    restatement(random::message_key(), &host.record, conversation, what)
}

/// Returns an operation without content.
fn notice(
    host: &Host,
    scope: Scope,
    (direct, in_room): (Operation, RoomOperation),
) -> Result<Submission, Error> {
    let address = host.record.address;
    let empty = (Bytes::new(), ContentHash::default());
    let from = Principal::administered(address.account(), None);
    let (mut draft, room) = match scope {
        Scope::Direct(peer) => {
            let target = (scope.conversation(address).id(), peer.account());
            (Draft::new(&from, target, direct, empty), None)
        }
        Scope::Room(name) => {
            let target = (name.id(), address.account());
            (Draft::in_room(&from, target, in_room, empty), Some(name))
        }
    };
    tim_peer::federation::originate(&mut draft.submission, &host.record, room)?;
    Ok(draft.submission)
}
