//! Why an operation failed, and why a message cannot be read.

use serde::{Deserialize, Serialize};

use crate::{HostError, Status};

/// A failed operation. Repeating any operation is safe; [`Error::is_transient`] tells whether it can help.
///
/// A `String` in a variant is the ID of the account concerned.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The host could not send a request or save the state.
    #[error("{0}")]
    Host(HostError),
    /// The server refused a request.
    #[error("{info} ({code})")]
    Server {
        /// The four-digit wire code.
        code: i32,
        /// The TimCluster code, cause and remedy.
        info: String,
    },
    /// A response is not valid JSON, or lacks a required field.
    #[error("the server sent an invalid response; check that it supports end-to-end encryption")]
    InvalidResponse,
    /// The keys or the key epoch changed during every attempt.
    #[error("the encryption keys are changing too often; retry later")]
    Contended,
    /// This device cannot use the account's keys.
    #[error("{}", .0.remedy())]
    NotReady(Status),
    /// The account has an identity with another recovery key.
    #[error("this account already has an encryption identity; enter its recovery key, or reset it")]
    AlreadySetUp,
    /// The text is not a recovery key.
    #[error("the recovery key is incomplete or mistyped; it has 9 groups of 8 hexadecimal digits")]
    MalformedRecoveryKey,
    /// The recovery key is valid, but belongs to another identity.
    #[error("the recovery key belongs to another account or an earlier identity; enter the current one")]
    WrongRecoveryKey,
    /// The saved state cannot be parsed.
    #[error("the device's encryption state is damaged; delete it and enter the recovery key")]
    DamagedState,
    /// The saved state belongs to another account.
    #[error("the device's encryption state belongs to another account; use separate state for each account")]
    ForeignState,
    /// The vault does not decrypt.
    #[error("the key vault on the server is damaged; reset the identity on a device that has read it before")]
    DamagedVault,
    /// The vault exceeds the server's limit.
    #[error("the key vault exceeds 1 MiB; reset the identity on a new device to start an empty one")]
    VaultFull,
    /// The exported identity cannot be parsed or decrypted.
    #[error("the exported identity is damaged; export it again")]
    DamagedExport,
    /// No device has this ID.
    #[error("this account has no such encryption device; list the devices to see their IDs")]
    UnknownDevice,
    /// A device cannot remove itself.
    #[error("a device cannot remove itself; remove it from another device")]
    CurrentDevice,
    /// The account has no record.
    #[error("account {0} has not set up encryption; retry after it has")]
    PeerNotSetUp(String),
    /// The server could not fetch the record of an address, and has no copy.
    #[error("the hosts of {0} do not respond, so its keys are unavailable; retry later")]
    KeysUnavailable(String),
    /// The account's master key differs from the pinned one.
    #[error(
        "the identity of account {0} has changed; compare fingerprints, and accept the new one to continue"
    )]
    IdentityChanged(String),
    /// The account's fingerprint differs from the given one.
    #[error(
        "the fingerprint does not match the keys of account {0}; compare it again before you send anything"
    )]
    FingerprintMismatch(String),
    /// The account's record is malformed or wrongly signed.
    #[error("the key record of account {0} is invalid; the server altered it, or its owner must reset it")]
    InvalidRecord(String),
    /// The server's record is older than one that was seen or named before.
    #[error(
        "the server returned an outdated key record for account {0}; retry after that account has been online"
    )]
    OutdatedRecord(String),
    /// The account's record undoes a device's removal, after a merge between data centres or a rewind.
    #[error(
        "a concurrent change or data loss has restored a removed device of account {0}; its owner must enter the recovery key"
    )]
    RemovalLost(String),
    /// The conversation is plain.
    #[error("this conversation is not encrypted; enable encryption first")]
    NotEncrypted,
    /// The server reports a conversation as plain that was encrypted.
    #[error(
        "the server reports this encrypted conversation as plain; retry later, or enable encryption again"
    )]
    Downgrade,
    /// Only the founder can do this.
    #[error("only the founder can admit members to an encrypted room")]
    NotFounder,
    /// This account's identity is not on the member list.
    #[error("your identity is not on this room's signed member list; ask the founder to admit you")]
    NotAdmitted,
    /// The member list is missing, or no current device of the founder has signed it.
    #[error(
        "no current device of the founder has signed this room's member list; ask the founder to admit the members again"
    )]
    InvalidMemberList,
    /// The server's member list is older than one that the account signed or named.
    #[error(
        "the server's member list is older than one that account {0} has used; retry after the founder has been online"
    )]
    OutdatedMemberList(String),
    /// The content's kind and target do not fit together.
    #[error("an edit or reaction needs a target, and other messages must have none")]
    InvalidContent,
    /// A downloaded file fails its integrity check.
    #[error("the file is incomplete or was altered; download it again")]
    DamagedFile,
    /// A private name breaks a rule.
    #[error("a name has at most 64 characters and no control characters, and is not an address")]
    InvalidName,
    /// Another account has this private name.
    #[error("you have given this name to account {0}; choose another one")]
    NameTaken(String),
    /// The vault has no room for another private name.
    #[error("you have named 1,000 contacts; remove a name first")]
    TooManyNames,
    /// The text is neither an address nor an invitation.
    #[error("{}", tim_address::Error::Malformed)]
    MalformedAddress,
    /// A checksummed address has a typo.
    #[error("{}", tim_address::Error::Mistyped)]
    MistypedAddress,
    /// The address has not signed the host record that the server returned.
    #[error("the server returned an invalid host record for {0}; report this to its administrator")]
    InvalidHostRecord(String),
    /// The account owns another address than the recovery key's.
    #[error("this account already has the address {0}; use its recovery key, or another account")]
    OtherAddress(String),
    /// The account has no address on this cluster.
    #[error("this account has no address on this cluster; join the network first")]
    NotJoined,
    /// The address has a host, but the lookup found none.
    #[error(
        "this cluster cannot find your address's hosts; retry later or with your invitation, or make it the only host"
    )]
    HostsNotFound,
    /// The address already has two other hosts.
    #[error(
        "your address already has two hosts; replace or leave one of them, or make this cluster the only host"
    )]
    TooManyHosts,
    /// The address has no other host.
    #[error("this cluster is your address's only host; join another cluster first")]
    LastHost,
    /// The export is of a local account.
    #[error("the export holds a local account; use an export of the address")]
    LocalExport,
    /// A private invitation cannot be parsed, or its signature is wrong.
    #[error("the invitation is incomplete or was altered; copy all of it again, starting with tim-private:")]
    DamagedInvitation,
    /// A private invitation was not accepted in time.
    #[error("the invitation has expired; ask for a new one")]
    ExpiredInvitation,
    /// A private invitation has been accepted before.
    #[error("the invitation has already been used, and works only once; ask for a new one")]
    UsedInvitation,
    /// The inviter has deleted the invitation's mailbox.
    #[error("the invitation was withdrawn; ask for a new one")]
    WithdrawnInvitation,
    /// This identity has created the invitation.
    #[error("this is your own invitation; pass it to the person that you want to chat with")]
    OwnInvitation,
    /// The own cluster's URL cannot be put in an invitation.
    #[error(
        "the cluster's URL cannot be used for private contacts; use a ws:// or wss:// URL of at most 200 characters, without credentials or a query"
    )]
    InvalidUrl,
    /// No private contact has this ID.
    #[error("there is no such private contact; list the contacts to see their IDs")]
    UnknownContact,
    /// The private contact's invitation is still open, the contact has ended, or its keys are unusable.
    #[error(
        "this private contact cannot receive messages; wait until the invitation is accepted, or send a new one"
    )]
    InactiveContact,
    /// The message is not in the history, is revoked, or is not the user's to change.
    #[error("the message is unknown, revoked, or not yours to change; choose another one from the history")]
    UnknownMessage,
    /// A private message does not fit in the largest entry.
    #[error("a private message has at most 12,000 bytes; split it")]
    MessageTooLong,
    /// Too many messages to a private contact are undelivered.
    #[error("100 messages to this contact are waiting for delivery; retry after they have been delivered")]
    QueueFull,
    /// The vault has no room for another private contact.
    #[error("you have 300 private contacts and invitations; block one or withdraw an invitation first")]
    TooManyContacts,
    /// The chosen standby is not on offer.
    #[error("this cluster has no such partner, or it accepts no further address; choose one of its partners")]
    UnknownPartner,
    /// The host to replace cannot be identified.
    #[error(
        "the named cluster is not a host of your address, or not exactly one of two hosts is down; name the lost host"
    )]
    NoLostHost,
}

impl Error {
    /// Returns the variant's name in camel case. It is stable.
    #[must_use]
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Host(_) => "host",
            Self::Server { .. } => "server",
            Self::InvalidResponse => "invalidResponse",
            Self::Contended => "contended",
            Self::NotReady(_) => "notReady",
            Self::AlreadySetUp => "alreadySetUp",
            Self::MalformedRecoveryKey => "malformedRecoveryKey",
            Self::WrongRecoveryKey => "wrongRecoveryKey",
            Self::DamagedState => "damagedState",
            Self::ForeignState => "foreignState",
            Self::DamagedVault => "damagedVault",
            Self::VaultFull => "vaultFull",
            Self::DamagedExport => "damagedExport",
            Self::UnknownDevice => "unknownDevice",
            Self::CurrentDevice => "currentDevice",
            Self::PeerNotSetUp(_) => "peerNotSetUp",
            Self::KeysUnavailable(_) => "keysUnavailable",
            Self::IdentityChanged(_) => "identityChanged",
            Self::FingerprintMismatch(_) => "fingerprintMismatch",
            Self::InvalidRecord(_) => "invalidRecord",
            Self::OutdatedRecord(_) => "outdatedRecord",
            Self::RemovalLost(_) => "removalLost",
            Self::NotEncrypted => "notEncrypted",
            Self::Downgrade => "downgrade",
            Self::NotFounder => "notFounder",
            Self::NotAdmitted => "notAdmitted",
            Self::InvalidMemberList => "invalidMemberList",
            Self::OutdatedMemberList(_) => "outdatedMemberList",
            Self::InvalidContent => "invalidContent",
            Self::DamagedFile => "damagedFile",
            Self::InvalidName => "invalidName",
            Self::NameTaken(_) => "nameTaken",
            Self::TooManyNames => "tooManyNames",
            Self::MalformedAddress => "malformedAddress",
            Self::MistypedAddress => "mistypedAddress",
            Self::InvalidHostRecord(_) => "invalidHostRecord",
            Self::OtherAddress(_) => "otherAddress",
            Self::NotJoined => "notJoined",
            Self::HostsNotFound => "hostsNotFound",
            Self::TooManyHosts => "tooManyHosts",
            Self::UnknownPartner => "unknownPartner",
            Self::NoLostHost => "noLostHost",
            Self::LastHost => "lastHost",
            Self::LocalExport => "localExport",
            Self::DamagedInvitation => "damagedInvitation",
            Self::ExpiredInvitation => "expiredInvitation",
            Self::UsedInvitation => "usedInvitation",
            Self::WithdrawnInvitation => "withdrawnInvitation",
            Self::OwnInvitation => "ownInvitation",
            Self::InvalidUrl => "invalidUrl",
            Self::UnknownContact => "unknownContact",
            Self::InactiveContact => "inactiveContact",
            Self::UnknownMessage => "unknownMessage",
            Self::MessageTooLong => "messageTooLong",
            Self::QueueFull => "queueFull",
            Self::TooManyContacts => "tooManyContacts",
        }
    }

    /// Returns the ID of the account that the error concerns.
    #[must_use]
    pub fn account(&self) -> Option<&str> {
        match self {
            Self::PeerNotSetUp(account)
            | Self::KeysUnavailable(account)
            | Self::IdentityChanged(account)
            | Self::FingerprintMismatch(account)
            | Self::InvalidRecord(account)
            | Self::OutdatedRecord(account)
            | Self::RemovalLost(account)
            | Self::NameTaken(account)
            | Self::InvalidHostRecord(account)
            | Self::OtherAddress(account)
            | Self::OutdatedMemberList(account) => Some(account),
            _ => None,
        }
    }

    /// Whether a later retry can succeed without any user's action.
    #[must_use]
    pub const fn is_transient(&self) -> bool {
        match self {
            Self::Host(_)
            | Self::Contended
            | Self::KeysUnavailable(_)
            | Self::OutdatedRecord(_)
            | Self::OutdatedMemberList(_) => true,
            Self::Server { code, .. } => *code >= 5000,
            _ => false,
        }
    }

    /// Whether a lookup has succeeded and found nothing.
    pub(crate) const fn is_unknown_address(&self) -> bool {
        matches!(self, Self::Server { code: 4109, .. })
    }

    /// Whether the key epoch or the account's keys changed after they were read.
    pub(crate) fn is_conflict(&self) -> bool {
        self.has_cause("TIM-P118") || self.has_cause("TIM-P119")
    }

    /// Whether the server refused a request with this TimCluster code.
    pub(crate) fn has_cause(&self, code: &str) -> bool {
        matches!(self, Self::Server { info, .. } if info.starts_with(code))
    }
}

/// Why a message is not shown. `Display` gives a sentence for the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum Unreadable {
    /// The format is newer than this library.
    #[error("This message needs a newer client.")]
    UnsupportedVersion,
    /// The message or its grant does not parse or decrypt.
    #[error("This message or its key is damaged.")]
    Malformed,
    /// The account has no grant, or no longer has the reader.
    #[error("This message was not encrypted for you. It may predate your admission or an identity reset.")]
    NoKey,
    /// This device lacks the reader, and cannot open the vault.
    #[error("This device cannot read encrypted messages. Enter the recovery key.")]
    DeviceNotReady,
    /// The header has an invalid signature or certificate.
    #[error("This message comes from a device that its sender has not authorised.")]
    UnknownDevice,
    /// Not returned any more: such a message is readable, and marked `retired`.
    #[error("This message comes from a device that its sender has removed.")]
    RemovedDevice,
    /// The sender has a new identity. The message can be decrypted again after
    /// [`Device::accept`](crate::Device::accept).
    #[error("The sender's identity has changed. Accept the new one to read this message.")]
    IdentityChanged,
    /// The message is from neither a pinned identity nor the sender's current one.
    #[error("This message comes from an identity that is not known to be its sender's.")]
    UnknownIdentity,
    /// The room's member list cannot be verified.
    #[error("The room's member list cannot be verified. Check whether the founder's identity has changed.")]
    InvalidMemberList,
    /// The sender is not on the room's member list.
    #[error("The founder has not admitted this message's sender to the room.")]
    NotMember,
    /// The message was encrypted for another sender, conversation, epoch, kind or target.
    #[error("This message was moved from another place.")]
    Misplaced,
    /// The same ciphertext was seen at another `mid`.
    #[error("This message is a copy of another one.")]
    Replayed,
    /// The message is plain, although the conversation was encrypted by then.
    #[error("This message is not encrypted, so the server may have forged it.")]
    NotEncrypted,
}
