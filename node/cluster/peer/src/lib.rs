//! Conversions between the state machines' types and the protobuf messages that nodes exchange. A decoder
//! returns `None` for a malformed message.
//!
//! This is a separate crate so that the decoders can be fuzzed without building the node. Trace contexts pass
//! through unchanged, because only telemetry interprets them.

#![allow(missing_docs, reason = "internal crate")]

mod audiences;
pub mod coordinates;
pub mod deliveries;
pub mod envelope;
pub mod federation;
pub mod invitation;
pub mod lanes;
pub mod online;
pub mod passwords;
pub mod presence;
pub mod relays;
pub mod shipments;
pub mod streams;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use tim_core::conversation::{EntryKind, Refusal};
use tim_core::id::{AccountId, ConversationId, DeviceClass};
use tim_proto::peer::v1 as peer;

fn bytes16(bytes: &Bytes) -> Option<[u8; 16]> {
    bytes.as_ref().try_into().ok()
}

fn to_bytes(bytes: [u8; 16]) -> Bytes {
    Bytes::copy_from_slice(&bytes)
}

fn conversation(bytes: &Bytes) -> Option<ConversationId> {
    bytes16(bytes).map(ConversationId)
}

fn class(number: i32) -> Option<DeviceClass> {
    i8::try_from(number).ok().map(DeviceClass)
}

/// Decodes the number of a data centre.
#[must_use]
pub fn data_center(number: u32) -> Option<tim_core::id::DataCenterNumber> {
    let number = u8::try_from(number).ok().filter(|number| *number > 0);
    number.map(tim_core::id::DataCenterNumber)
}

fn to_audience(audience: &[AccountId]) -> Vec<String> {
    audience
        .iter()
        .map(|account| account.as_str().to_owned())
        .collect()
}

fn audience(audience: &[String]) -> Option<Vec<AccountId>> {
    audience
        .iter()
        .map(|account| AccountId::new(account).ok())
        .collect()
}

fn to_kind(kind: EntryKind) -> peer::EntryKind {
    match kind {
        EntryKind::Message => peer::EntryKind::Message,
        EntryKind::FriendRequest => peer::EntryKind::FriendRequest,
        EntryKind::FriendAccepted => peer::EntryKind::FriendAccepted,
        EntryKind::Tombstone => peer::EntryKind::Tombstone,
        EntryKind::Application => peer::EntryKind::Application,
        EntryKind::FriendRemoved => peer::EntryKind::FriendRemoved,
        EntryKind::AccountBlocked => peer::EntryKind::AccountBlocked,
        EntryKind::Unannounced => peer::EntryKind::Unannounced,
        EntryKind::Revoke => peer::EntryKind::Revoke,
        EntryKind::Burn => peer::EntryKind::Burn,
        EntryKind::RoomMessage => peer::EntryKind::RoomMessage,
        EntryKind::RoomRevoke => peer::EntryKind::RoomRevoke,
        EntryKind::RoomApplied => peer::EntryKind::RoomApplied,
        EntryKind::RoomPassed => peer::EntryKind::RoomPassed,
        EntryKind::RoomRefused => peer::EntryKind::RoomRefused,
        EntryKind::RoomPulled => peer::EntryKind::RoomPulled,
        EntryKind::RoomKicked => peer::EntryKind::RoomKicked,
        EntryKind::FriendRepeated => peer::EntryKind::FriendRepeated,
        EntryKind::System => peer::EntryKind::System,
        EntryKind::Edit => peer::EntryKind::Edit,
        EntryKind::Reaction => peer::EntryKind::Reaction,
        EntryKind::RoomEdit => peer::EntryKind::RoomEdit,
        EntryKind::RoomReaction => peer::EntryKind::RoomReaction,
        EntryKind::RoomApplication => peer::EntryKind::RoomApplication,
    }
}

/// Decodes an entry kind. As in the store, a kind from a newer version becomes a silent entry that keeps its
/// `seq`.
fn kind(code: i32) -> Option<EntryKind> {
    let kind = peer::EntryKind::try_from(code).unwrap_or(peer::EntryKind::Unannounced);
    Some(match kind {
        peer::EntryKind::Unspecified => return None,
        peer::EntryKind::Message => EntryKind::Message,
        peer::EntryKind::FriendRequest => EntryKind::FriendRequest,
        peer::EntryKind::FriendAccepted => EntryKind::FriendAccepted,
        peer::EntryKind::Tombstone => EntryKind::Tombstone,
        peer::EntryKind::Application => EntryKind::Application,
        peer::EntryKind::FriendRemoved => EntryKind::FriendRemoved,
        peer::EntryKind::AccountBlocked => EntryKind::AccountBlocked,
        peer::EntryKind::Unannounced => EntryKind::Unannounced,
        peer::EntryKind::Revoke => EntryKind::Revoke,
        peer::EntryKind::Burn => EntryKind::Burn,
        peer::EntryKind::RoomMessage => EntryKind::RoomMessage,
        peer::EntryKind::RoomRevoke => EntryKind::RoomRevoke,
        peer::EntryKind::RoomApplied => EntryKind::RoomApplied,
        peer::EntryKind::RoomPassed => EntryKind::RoomPassed,
        peer::EntryKind::RoomRefused => EntryKind::RoomRefused,
        peer::EntryKind::RoomPulled => EntryKind::RoomPulled,
        peer::EntryKind::RoomKicked => EntryKind::RoomKicked,
        peer::EntryKind::FriendRepeated => EntryKind::FriendRepeated,
        peer::EntryKind::System => EntryKind::System,
        peer::EntryKind::Edit => EntryKind::Edit,
        peer::EntryKind::Reaction => EntryKind::Reaction,
        peer::EntryKind::RoomEdit => EntryKind::RoomEdit,
        peer::EntryKind::RoomReaction => EntryKind::RoomReaction,
        peer::EntryKind::RoomApplication => EntryKind::RoomApplication,
    })
}

fn to_refusal(refusal: Option<Refusal>) -> peer::Refusal {
    match refusal {
        // Slow mode has an answer of its own, which holds the time.
        None | Some(Refusal::SlowMode { .. }) => peer::Refusal::Unspecified,
        Some(Refusal::NotFriends) => peer::Refusal::NotFriends,
        Some(Refusal::Blocked) => peer::Refusal::Blocked,
        Some(Refusal::OwnAccount) => peer::Refusal::OwnAccount,
        Some(Refusal::AlreadyFriends) => peer::Refusal::AlreadyFriends,
        Some(Refusal::NotRelated) => peer::Refusal::NotRelated,
        Some(Refusal::NoSuchMessage) => peer::Refusal::NoSuchMessage,
        Some(Refusal::NotTheirs) => peer::Refusal::NotTheirs,
        Some(Refusal::NotAMember) => peer::Refusal::NotAMember,
        Some(Refusal::NotAllowed) => peer::Refusal::NotAllowed,
        Some(Refusal::AlreadyMember) => peer::Refusal::AlreadyMember,
        Some(Refusal::Cancelled) => peer::Refusal::Cancelled,
        Some(Refusal::NoSuchRoom) => peer::Refusal::NoSuchRoom,
        Some(Refusal::NothingPending) => peer::Refusal::NothingPending,
        Some(Refusal::OtherwiseRelated) => peer::Refusal::OtherwiseRelated,
        Some(Refusal::RoomFull) => peer::Refusal::RoomFull,
        Some(Refusal::BannedFromPrivate) => peer::Refusal::BannedFromPrivate,
        Some(Refusal::Malformed) => peer::Refusal::Malformed,
        Some(Refusal::AlreadyApplied) => peer::Refusal::AlreadyApplied,
        Some(Refusal::MissingDependency) => peer::Refusal::MissingDependency,
        Some(Refusal::AlreadyReplicated) => peer::Refusal::AlreadyReplicated,
        Some(Refusal::Muted) => peer::Refusal::Muted,
        Some(Refusal::RoomClosed) => peer::Refusal::RoomClosed,
        Some(Refusal::TooManyAnnotations) => peer::Refusal::TooManyAnnotations,
        Some(Refusal::EncryptionRequired) => peer::Refusal::EncryptionRequired,
        Some(Refusal::StaleKeyEpoch) => peer::Refusal::StaleKeyEpoch,
        Some(Refusal::AlreadyEncrypted) => peer::Refusal::AlreadyEncrypted,
        Some(Refusal::NotEncrypted) => peer::Refusal::NotEncrypted,
        Some(Refusal::NotEncryptable) => peer::Refusal::NotEncryptable,
        Some(Refusal::FounderOnly) => peer::Refusal::FounderOnly,
        Some(Refusal::InvalidKeys) => peer::Refusal::InvalidKeys,
        Some(Refusal::NotFederated) => peer::Refusal::NotFederated,
        Some(Refusal::NotHost) => peer::Refusal::NotHost,
        Some(Refusal::Deferred) => peer::Refusal::Deferred,
        Some(Refusal::TooManyRequests) => peer::Refusal::TooManyRequests,
        Some(Refusal::EventTooLarge) => peer::Refusal::EventTooLarge,
        Some(Refusal::Unchanged) => peer::Refusal::Unchanged,
        Some(Refusal::DiskFull) => peer::Refusal::DiskFull,
        Some(Refusal::InvitationInvalid) => peer::Refusal::InvitationInvalid,
        Some(Refusal::AnnouncementOnly) => peer::Refusal::AnnouncementOnly,
        Some(Refusal::TooManyPins) => peer::Refusal::TooManyPins,
        Some(Refusal::Superseded) => peer::Refusal::Superseded,
    }
}

fn refusal(refusal: peer::Refusal) -> Option<Refusal> {
    Some(match refusal {
        peer::Refusal::Unspecified => return None,
        peer::Refusal::NotFriends => Refusal::NotFriends,
        peer::Refusal::Blocked => Refusal::Blocked,
        peer::Refusal::OwnAccount => Refusal::OwnAccount,
        peer::Refusal::AlreadyFriends => Refusal::AlreadyFriends,
        peer::Refusal::NotRelated => Refusal::NotRelated,
        peer::Refusal::NoSuchMessage => Refusal::NoSuchMessage,
        peer::Refusal::NotTheirs => Refusal::NotTheirs,
        peer::Refusal::NotAMember => Refusal::NotAMember,
        peer::Refusal::NotAllowed => Refusal::NotAllowed,
        peer::Refusal::AlreadyMember => Refusal::AlreadyMember,
        peer::Refusal::Cancelled => Refusal::Cancelled,
        peer::Refusal::NoSuchRoom => Refusal::NoSuchRoom,
        peer::Refusal::NothingPending => Refusal::NothingPending,
        peer::Refusal::OtherwiseRelated => Refusal::OtherwiseRelated,
        peer::Refusal::RoomFull => Refusal::RoomFull,
        peer::Refusal::BannedFromPrivate => Refusal::BannedFromPrivate,
        peer::Refusal::Malformed => Refusal::Malformed,
        peer::Refusal::AlreadyApplied => Refusal::AlreadyApplied,
        peer::Refusal::MissingDependency => Refusal::MissingDependency,
        peer::Refusal::AlreadyReplicated => Refusal::AlreadyReplicated,
        peer::Refusal::Muted => Refusal::Muted,
        peer::Refusal::RoomClosed => Refusal::RoomClosed,
        peer::Refusal::TooManyAnnotations => Refusal::TooManyAnnotations,
        peer::Refusal::EncryptionRequired => Refusal::EncryptionRequired,
        peer::Refusal::StaleKeyEpoch => Refusal::StaleKeyEpoch,
        peer::Refusal::AlreadyEncrypted => Refusal::AlreadyEncrypted,
        peer::Refusal::NotEncrypted => Refusal::NotEncrypted,
        peer::Refusal::NotEncryptable => Refusal::NotEncryptable,
        peer::Refusal::FounderOnly => Refusal::FounderOnly,
        peer::Refusal::InvalidKeys => Refusal::InvalidKeys,
        peer::Refusal::NotFederated => Refusal::NotFederated,
        peer::Refusal::NotHost => Refusal::NotHost,
        peer::Refusal::Deferred => Refusal::Deferred,
        peer::Refusal::TooManyRequests => Refusal::TooManyRequests,
        peer::Refusal::EventTooLarge => Refusal::EventTooLarge,
        peer::Refusal::Unchanged => Refusal::Unchanged,
        peer::Refusal::DiskFull => Refusal::DiskFull,
        peer::Refusal::InvitationInvalid => Refusal::InvitationInvalid,
        peer::Refusal::AnnouncementOnly => Refusal::AnnouncementOnly,
        peer::Refusal::TooManyPins => Refusal::TooManyPins,
        peer::Refusal::Superseded => Refusal::Superseded,
    })
}
