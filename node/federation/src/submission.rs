//! The contents of [`Submission::federated`]: the data that a commit needs from outside the conversation's
//! slot.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tim_core::conversation::{EntryKind, Operation, Refusal, RoomOperation, Submission};
use tim_core::id::{AccountId, ContentHash, DeviceClass, MessageKey};

use crate::event::content_hash;
use crate::signature::{decode, encode};
use crate::{
    Address, Body, ClusterId, Conversation, Erasure, Event, Header, HostRecord, MessageGroup, Restate, Scope,
    Signed,
};

/// The circumstances in which an event was received. See [`Context`](crate::Context).
#[derive(Debug, Clone)]
pub struct Arrival {
    /// The authenticated cluster that sent it.
    pub peer: ClusterId,
    /// The newest records that show that the peer and this cluster each host a participant.
    pub records: Vec<Signed<HostRecord>>,
    /// The addresses that count as participants of a room without being members.
    pub invitees: Vec<Address>,
    /// The unanswered friend requests of the local participants.
    pub open_requests: Vec<(Address, usize)>,
}

/// The decoded [`Submission::federated`]. It is sent between the nodes of one cluster, so variants are only
/// added at the end. Records are in their stored form.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Federated {
    Local {
        scope: Scope,
        record: Bytes,
        restate: Option<Restate>,
    },
    Received(Received),
    /// See [`mark_hosted`].
    Hosted(Received),
    /// See [`mark_charged`].
    Charged {
        scope: Scope,
        record: Bytes,
        payer: ClusterId,
    },
}

/// A verified event without its body, which is the submission's. A tombstone without a proof is a
/// [`Body::Expired`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Received {
    pub(crate) header: Bytes,
    pub(crate) erasure: Option<Erasure>,
    pub(crate) peer: ClusterId,
    records: Vec<Bytes>,
    pub(crate) invitees: Vec<Address>,
    pub(crate) open_requests: Vec<(Address, usize)>,
}

impl Federated {
    pub(crate) fn of(submission: &Submission) -> Option<Self> {
        decode(submission.federated.as_ref()?).ok()
    }

    fn local(scope: Scope, record: &Signed<HostRecord>, restate: Option<Restate>) -> Bytes {
        let record = record.to_stored().into();
        encode(&Self::Local {
            scope,
            record,
            restate,
        })
        .into()
    }
}

impl Received {
    pub(crate) fn records(&self) -> Vec<Signed<HostRecord>> {
        let records = self.records.iter();
        records
            .filter_map(|record| Signed::from_stored(record).ok())
            .collect()
    }
}

/// Returns the accounts whose rows in the room a submission needs, beside
/// [`tim_core::conversation::concerned`].
#[must_use]
pub fn presented_accounts(submission: &Submission) -> Vec<AccountId> {
    let Some(Federated::Received(received) | Federated::Hosted(received)) = Federated::of(submission) else {
        return Vec::new();
    };
    let records = received.records();
    records.iter().map(|record| record.address.account()).collect()
}

/// Returns the group of a received message that can have twins.
#[must_use]
pub fn twin_group(submission: &Submission) -> Option<MessageGroup> {
    submission.client_id?;
    let (Federated::Received(received) | Federated::Hosted(received)) = Federated::of(submission)? else {
        return None;
    };
    let header = Header::from_stored(&received.header).ok()?;
    header.can_have_twins().then(|| header.group(submission.key))
}

/// Makes a local submission one that the commit signs. `record` is the sender's newest. The body must be
/// final.
///
/// # Errors
/// If the record is not the sender's, or `scope` is not the submission's conversation.
pub fn mark_local(
    submission: &mut Submission,
    scope: Scope,
    record: &Signed<HostRecord>,
) -> Result<(), Refusal> {
    if scope == Scope::Direct(record.address) {
        return Err(Refusal::OwnAccount);
    }
    if submission.sender != record.address.account()
        || submission.conversation != scope.conversation(record.address).id()
    {
        return Err(Refusal::NotFederated);
    }
    if submission.operation.needs_key_epoch() {
        // Receivers derive the same hash, and so recognise a message that the client sent to both of its
        // hosts.
        submission.content_hash = content_hash(&Header::hash_body(&submission.body), submission.operation);
    }
    submission.vouched = false;
    submission.federated = Some(Federated::local(scope, record, None));
    Ok(())
}

/// Marks a received event as sent by a user of this cluster, so that no other cluster pays for it.
pub fn mark_hosted(submission: &mut Submission) {
    if let Some(Federated::Received(received)) = Federated::of(submission) {
        submission.federated = Some(encode(&Federated::Hosted(received)).into());
    }
}

/// Charges the result of [`mark_local`] to the disk quota of another cluster.
pub fn mark_charged(submission: &mut Submission, payer: ClusterId) {
    if let Some(Federated::Local { scope, record, .. }) = Federated::of(submission) {
        submission.federated = Some(encode(&Federated::Charged { scope, record, payer }).into());
    }
}

/// Returns the submission of a silent event that logs `record` and writes registers of its address again. The
/// commit responds with [`Refusal::AlreadyReplicated`] if there is nothing to log or write.
#[must_use]
pub fn restatement(
    key: MessageKey,
    record: &Signed<HostRecord>,
    conversation: Conversation,
    what: Restate,
) -> Submission {
    let sender = record.address;
    let scope = conversation.scope(record.address);
    let in_room = Operation::Room(RoomOperation::Restate);
    let (operation, peer) = match (scope, what) {
        (Scope::Direct(peer), _) => (Operation::AddFriend, peer),
        (Scope::Room(_), Restate::Member(member)) => (in_room, member),
        (Scope::Room(_), Restate::Record | Restate::Own) => (in_room, sender),
    };
    Submission {
        key,
        conversation: conversation.id(),
        sender: sender.account(),
        peer: peer.account(),
        sender_class: DeviceClass(0),
        operation,
        client_id: None,
        content_hash: ContentHash::default(),
        attempt: 1,
        vouched: false,
        body: Bytes::new(),
        replicated: None,
        key_epoch: None,
        federated: Some(Federated::local(scope, record, Some(what))),
        claim: None,
    }
}

impl Event {
    /// Returns the submission that admits and merges the event. If the event has no body of its own, the
    /// caller may set the one that local clients receive.
    #[must_use]
    pub fn submission(&self, arrival: Arrival) -> Submission {
        let (kind, body, erasure) = match &self.transfer.body {
            Body::Present(body) => (self.header.kind, body.clone(), None),
            Body::Erased(erasure) => (EntryKind::Tombstone, Bytes::new(), Some(erasure.clone())),
            Body::Expired(target) => (EntryKind::Tombstone, target.clone().unwrap_or_default(), None),
        };
        let records = arrival.records.iter();
        let received = Received {
            header: self.transfer.header.clone(),
            erasure,
            peer: arrival.peer,
            records: records.map(|record| record.to_stored().into()).collect(),
            invitees: arrival.invitees,
            open_requests: arrival.open_requests,
        };
        Submission {
            federated: Some(encode(&Federated::Received(received)).into()),
            ..self.header.submission(self.id.id, kind, body)
        }
    }
}
