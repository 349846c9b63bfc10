//! The envelopes of conversations between addresses.
//!
//! Content crosses clusters in a canonical envelope that names only the signed sender, conversation and
//! target. A notice has no signed body, so each cluster builds its envelope from the header.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use tim_core::conversation::{Operation, Refusal, RoomOperation, Submission};
use tim_federation::{Address, Arrival, Event, Header, HostRecord, RoomName, Scope, Signed, mark_local};
use tim_wire::extension::message::{
    ATTACHMENT, ATTACHMENT_NAME, ATTACHMENT_SIZE, ATTACHMENT_TYPE, CONTENT_WITHHELD, EDIT,
    ENCRYPTED_PLACEHOLDER, KEY_EPOCH, REACTION, REPLY_TO,
};
use tim_wire::structs::operation::{APPLICATION_FIRST, BURN, BUSINESS, NORMAL, REVOKE};
use tim_wire::{Tid, TimMessage};

use crate::envelope::Envelope;

/// The maximum size of an encrypted reaction's ciphertext in bytes. All reactions to a message share one row.
pub const REACTION_DATA_BYTES_MAX: usize = 1 << 10;
/// The maximum size of a value in `extend`.
const EXTEND_VALUE_BYTES_MAX: usize = 1 << 10;

/// Prepares a submission of a local address for signing. `record` is the sender's newest, and `room` is set
/// for a room operation.
///
/// # Errors
/// If the peer is not an address, or content is not end-to-end encrypted.
pub fn originate(
    submission: &mut Submission,
    record: &Signed<HostRecord>,
    room: Option<RoomName>,
) -> Result<(), Refusal> {
    let scope = match submission.operation {
        Operation::Room(_) => room.map(Scope::Room),
        _ => Address::of(&submission.peer).map(Scope::Direct),
    };
    let scope = scope.ok_or(Refusal::NotFederated)?;
    let operation = submission.operation;
    if operation.needs_key_epoch() && operation.on_keys().is_none() {
        let body = canonical(record.address, scope, operation, &submission.body);
        submission.body = body.ok_or(Refusal::EncryptionRequired)?;
    } else if let Some(notice) = notice(submission, record.address, scope) {
        submission.body = notice;
    }
    mark_local(submission, scope, record)
}

/// Returns the submission that admits and merges a verified event.
#[must_use]
pub fn receive(event: &Event, arrival: Arrival) -> Submission {
    let mut submission = event.submission(arrival);
    if let Some(notice) = notice(&submission, event.header().sender, event.header().scope) {
        submission.body = notice;
    }
    submission
}

/// Returns whether a body is the canonical envelope of encrypted content for this header.
#[must_use]
pub fn is_ciphertext(header: &Header, body: &Bytes) -> bool {
    canonical(header.sender, header.scope, header.operation, body).is_some_and(|expected| expected == *body)
}

/// Encodes content again with only the addresses of `scope`. Returns `None` unless it has the form of an
/// encrypted message.
fn canonical(sender: Address, scope: Scope, operation: Operation, body: &Bytes) -> Option<Bytes> {
    let message = Envelope::open(body).and_then(Envelope::message).ok()?;
    // Names every field, so that a new one needs a decision. The addresses and numbers come from the header.
    let TimMessage {
        ms_type: _,
        od_type,
        id: _,
        mid: _,
        bn_type: None,
        from_tid: _,
        to_tid: _,
        room_tid: _,
        data_binary: Some(data),
        data_string: Some(text),
        is_offline: _,
        timestamp: _,
        udtype: None,
        udshow: None,
        extend: Some(extend),
        extra: None,
        to_list: _,
    } = message
    else {
        return None;
    };
    let fits_operation = match operation {
        Operation::Message | Operation::Room(RoomOperation::Message) => od_type == NORMAL,
        Operation::Edit(_) | Operation::Room(RoomOperation::Edit(_)) => od_type == EDIT,
        Operation::React(_) | Operation::Room(RoomOperation::React(_)) => {
            od_type == REACTION && data.len() <= REACTION_DATA_BYTES_MAX
        }
        _ => od_type >= APPLICATION_FIRST,
    };
    let is_encrypted = text == ENCRYPTED_PLACEHOLDER
        && !data.is_empty()
        && extend.contains_key(KEY_EPOCH)
        && extend.iter().all(|(key, value)| is_allowed(od_type, key, value));
    (fits_operation && is_encrypted).then(|| {
        let content = TimMessage {
            data_string: Some(text),
            data_binary: Some(data),
            extend: Some(extend),
            ..addressed(scope, od_type)
        };
        encode(content, sender, operation)
    })
}

fn is_allowed(od_type: i8, key: &str, value: &str) -> bool {
    value.len() <= EXTEND_VALUE_BYTES_MAX
        && match key {
            KEY_EPOCH | REPLY_TO | CONTENT_WITHHELD | ATTACHMENT_SIZE => value.parse::<u64>().is_ok(),
            ATTACHMENT | ATTACHMENT_NAME | ATTACHMENT_TYPE => od_type == NORMAL,
            _ => false,
        }
}

/// Returns the envelope that clients receive for an operation without content, if they receive one.
fn notice(submission: &Submission, sender: Address, scope: Scope) -> Option<Bytes> {
    let message = match (submission.operation, scope) {
        (Operation::AddFriend | Operation::RemoveFriend | Operation::BlockAccount, _) => {
            addressed(scope, BUSINESS)
        }
        (Operation::Revoke(_) | Operation::Room(RoomOperation::Revoke(_)), _) => addressed(scope, REVOKE),
        (Operation::Burn(_), _) => addressed(scope, BURN),
        (Operation::Room(RoomOperation::Pull | RoomOperation::Kick), Scope::Room(name)) => TimMessage {
            room_tid: Some(Tid::of(name.id().as_str())),
            ..TimMessage::direct(submission.peer.as_str(), BUSINESS)
        },
        _ => return None,
    };
    Some(encode(message, sender, submission.operation))
}

fn addressed(scope: Scope, od_type: i8) -> TimMessage {
    match scope {
        Scope::Direct(peer) => TimMessage::direct(peer.to_string(), od_type),
        Scope::Room(name) => TimMessage::to_room(name.id().as_str(), od_type),
    }
}

fn encode(mut message: TimMessage, sender: Address, operation: Operation) -> Bytes {
    let to = message.to_tid.take();
    Envelope::seal(message, &Tid::of(sender.to_string()), to, operation.target()).0
}
