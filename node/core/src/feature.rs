//! The cluster's feature level: the formats that every node can read, and that may therefore be written.
//!
//! Code that writes a new format checks [`FeatureGate::enables`] first. [`upgrade`] decides when the level
//! rises. `docs/contributing/recipes.md#add-a-format` explains how to add a feature.

pub mod upgrade;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

/// A format or behaviour that nodes below some level do not understand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Feature {
    /// Encrypted rows record the level at which they were written.
    VersionedRows,
    /// Moves, merges, rollback windows and the settings of a repartition. A plain split needs no feature.
    RepartitionControl,
    /// Replication between data centres.
    DataCenters,
    /// Command 98, edits, reactions, moderation, named devices and attachments.
    Messenger,
    /// End-to-end encryption, push notifications and storage key rotation.
    Privacy,
    /// Addresses, and conversations with other clusters.
    Federation,
    /// A home's response that a request changed nothing and was not stored.
    UnchangedRequests,
    /// Separate registers for a room's founder and managers, read positions per origin, the sweep of
    /// registers, and key epochs that ignore outsiders.
    Convergence,
    /// Queued webhook events refer to their message instead of holding a copy of it.
    WebhookReferences,
    /// A home refuses submissions that a full disk rejects, instead of retrying them.
    DiskFullRefusal,
    /// The homes of a database server's conversations are on few nodes.
    GroupedHomes,
    /// Room invitations and links, announcement rooms, pinned messages and the removal of reactions.
    Invitations,
    /// Hidden conversations, cleared history and mentions.
    PersonalViews,
    /// Messages that grow piece by piece.
    StreamedMessages,
    /// Credentials of named devices and bots, and copies of attachments.
    Credentials,
    /// Mailboxes without accounts, which carry private contacts' messages.
    Mailboxes,
    /// Attachments are copied to other data centres and hosts.
    ReplicatedAttachments,
    /// Uploads in several requests.
    ResumableUploads,
    /// Disk quotas and retention for conversations between addresses.
    FederatedStorage,
    /// Rotation of the cluster key, and a directory on any node.
    ClusterKeyRotation,
    /// Every node writes the change journal, so caches and the repair of lost deliveries can rely on it.
    Journal,
    /// A room's entries and events go to nodes, which find their own sessions.
    NodeFanOut,
    /// A node can hold a fraction of a database's homes.
    WeightedHomes,
    /// Every rewind has a record, so it ends only the repartitions of the databases that it involves.
    /// The ID of a lost account is reserved without a tombstone.
    RewindRecords,
    /// Reports of abuse, and their webhook events.
    Reports,
    /// Invitation codes that admit to one tenant.
    TenantCodes,
    /// Every node maintains the account index.
    AccountIndex,
    /// Every node lists itself in each database and keeps receipts, which prove that another server has its
    /// commits.
    Continuity,
    /// Sync tokens with appended patches.
    TokenSuffixes,
    /// Each bot's webhook and each invitation code has a row of its own.
    ListRows,
    /// Credentials from a sign-on at an OpenID Connect provider, and the links of its identities to accounts.
    SignOn,
    /// Data centres vote on new accounts, and block an ID that was created for two names.
    NameVotes,
    /// The name index of the people directory, and unlisted people.
    NameIndex,
    /// Reports keep names, edits and a copy of the reported file.
    ReportEvidence,
    /// An import stores a member's mute and the time of a message's edit.
    ImportedViews,
    /// Password hashes with the flag that their user should replace them.
    TemporaryPasswords,
    /// Background jobs store their positions, and rooms have an index of the accounts that their entries
    /// name.
    Jobs,
    /// A range can be divided within its database.
    DividedRanges,
    /// A repartition can be held while it keeps copying recent changes.
    RepartitionHolds,
    /// Repartitions between different databases can run concurrently.
    ConcurrentRepartitions,
    /// A presence heartbeat is a digest, and lists only the sessions that differ.
    PresenceDigests,
    /// Addresses that are hosted for a partner cluster, without a local account.
    Partners,
    /// An address's devices record the owner's login that they derive from, and guests their home's last
    /// confirmation.
    DerivedAccess,
    /// Rooms without a founder that a backend declares, changes and cancels, and that carry their tenant.
    DeclaredRooms,
    /// Rows are deleted while their range is being copied, and the repartition deletes their copies.
    CopiedDeletions,
    /// A repartition's hold can begin at a set time.
    TimedHolds,
    /// Old entries are packed into blocks.
    PackedHistory,
    /// Every node indexes mentions, and a conversation can be marked as unread.
    Reminders,
}

impl Feature {
    /// Returns the level that enables the feature. A released level never gains or loses features.
    #[must_use]
    pub const fn level(self) -> FeatureLevel {
        match self {
            Self::VersionedRows
            | Self::RepartitionControl
            | Self::DataCenters
            | Self::Messenger
            | Self::Privacy
            | Self::Federation => FeatureLevel(2),
            Self::UnchangedRequests
            | Self::Convergence
            | Self::WebhookReferences
            | Self::DiskFullRefusal
            | Self::GroupedHomes
            | Self::Invitations
            | Self::PersonalViews
            | Self::StreamedMessages
            | Self::Credentials
            | Self::Mailboxes
            | Self::ReplicatedAttachments
            | Self::ResumableUploads
            | Self::FederatedStorage
            | Self::ClusterKeyRotation => FeatureLevel(3),
            Self::Journal
            | Self::NodeFanOut
            | Self::WeightedHomes
            | Self::RewindRecords
            | Self::Reports
            | Self::TenantCodes
            | Self::AccountIndex => FeatureLevel(4),
            Self::Continuity
            | Self::ReportEvidence
            | Self::TemporaryPasswords
            | Self::TokenSuffixes
            | Self::ListRows
            | Self::NameVotes
            | Self::NameIndex
            | Self::ImportedViews
            | Self::SignOn
            | Self::Jobs => FeatureLevel(5),
            Self::DividedRanges
            | Self::RepartitionHolds
            | Self::ConcurrentRepartitions
            | Self::PresenceDigests
            | Self::Partners => FeatureLevel(6),
            Self::TimedHolds
            | Self::DerivedAccess
            | Self::DeclaredRooms
            | Self::CopiedDeletions
            | Self::PackedHistory
            | Self::Reminders => FeatureLevel(7),
        }
    }
}

/// A set of formats. Each level includes all lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeatureLevel(pub u8);

impl FeatureLevel {
    /// The level of a database, a row or a node that records none.
    pub const BASE: Self = Self(1);
    /// The lowest level at which this build runs: the last release's. Data of lower levels is still read.
    pub const FLOOR: Self = Self(7);
    /// The highest level that this build can read.
    pub const SUPPORTED: Self = Self(7);

    /// Converts a stored or received number, clamping it to the valid range.
    #[must_use]
    pub fn clamped(number: impl Into<i64>) -> Self {
        Self(u8::try_from(number.into().max(1)).unwrap_or(u8::MAX))
    }

    /// Returns whether the feature may be used at this level.
    #[must_use]
    pub fn enables(self, feature: Feature) -> bool {
        self >= feature.level()
    }
}

impl From<FeatureLevel> for u32 {
    fn from(level: FeatureLevel) -> Self {
        level.0.into()
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// The cluster's active level as far as this node knows. It starts at the floor and only rises, and
/// clones share it.
#[derive(Debug, Clone, Default)]
pub struct FeatureGate(Arc<AtomicU8>);

impl FeatureGate {
    /// Returns the active level.
    #[must_use]
    pub fn level(&self) -> FeatureLevel {
        FeatureLevel(self.0.load(Ordering::Relaxed)).max(FeatureLevel::FLOOR)
    }

    /// Returns whether every node can read what the feature writes.
    #[must_use]
    pub fn enables(&self, feature: Feature) -> bool {
        self.level().enables(feature)
    }

    /// Records a level that a database holds as active. Returns whether the level rose.
    pub fn raise(&self, level: FeatureLevel) -> bool {
        self.0
            .fetch_max(level.0, Ordering::Relaxed)
            .max(FeatureLevel::FLOOR.0)
            < level.0
    }
}
