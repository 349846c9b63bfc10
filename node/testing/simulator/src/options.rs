//! The options of a run, and the planted bugs.

use tim_core::mutation::Mutations;
use tim_core::presence::DeviceLimits;

/// One second in the simulator's unit, microseconds.
pub const SECOND: u64 = 1_000_000;

/// One millisecond in the simulator's unit.
pub const MILLISECOND: u64 = 1_000;

/// A planted bug. The checker must find each one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mutation {
    /// The home acknowledges a submission before the commit.
    AcknowledgeBeforeCommit,
    /// The home retries a conflict by itself.
    RetryInHome,
    /// A refusal of a later attempt does not raise the version.
    RefuseWithoutVersion,
    /// Presence lookups go to the secondary replica.
    OtherReplica,
    /// A lookup that found no session is cached.
    NobodyCached,
    /// No lookup follows a delivery to cached sessions.
    LocationsTrusted,
    /// A journal's reader does not ask again for the IDs that it has skipped.
    IgnoredGaps,
    /// A commit's journal row lacks its last delivery record.
    MissingHead,
    /// A node passes a large room's entries to a removed member.
    IgnoredRemovals,
    /// A session's position begins at the message instead of the cursor.
    CursorWithoutBase,
    /// Live messages overtake the backlog.
    LiveBeforeBacklog,
    /// A writer reads a range's fence, but does not lock it until its commit.
    FenceWithoutLock,
    /// A change record is removed even if its row has changed again since the copy.
    ChangesAsLog,
    /// A copier of an older term keeps writing.
    StaleCopier,
    /// A subscriber's node forwards every frame of a stream, including duplicates.
    HearAnyNumber,
    /// A pusher's node keeps using a relay that does not respond.
    KeepToRelay,
    /// A home keeps delivering to the room members that it first loaded.
    KeepMembers,
    /// A session does not record that its client waits for the echo of a stored submission.
    ForgetEchoes,
    /// Device classes are not recorded, so wherever a class has no cursor it starts at the position of the
    /// account's other devices.
    ForgetClasses,
    /// Any client frame counts as confirming the copies of messages sent from the account's other devices.
    BelieveAnyFrame,
    /// A node keeps the sessions that exceed the device limits.
    IgnoreEvictions,
    /// A node does not mark pre-authorised messages.
    NeverVouch,
    /// A node marks every message as pre-authorised.
    AlwaysVouch,
    /// The target of a reversible repartition is opened first and marked for the reverse copy later.
    LateReverseMark,
    /// A data centre stores foreign events without their dependencies.
    IgnoreDependencies,
    /// A data centre acknowledges foreign events before it commits them.
    AcknowledgeEventsEarly,
    /// A data centre does not pass on foreign events.
    NoRelaying,
    /// Event IDs come from a counter in the database.
    CountersAsIds,
    /// Cursors travel between data centres as sequence numbers.
    CursorsAsNumbers,
    /// The latest friendship operation replaces both sides' state.
    FriendshipAsOneRegister,
    /// An encrypted conversation accepts any key epoch.
    SkipEpochCheck,
    /// A data centre accepts a claim to a name although it has promised a higher ballot.
    BrokenPromise,
    /// A proposer ignores the claims that voters have accepted.
    IgnoredClaims,
    /// A restart loses the votes on names.
    VotesInMemory,
    /// A handover ends while accounts are still owed.
    HandoverWithoutBacklog,
    /// A new electorate replaces the old one at once.
    NoJointQuorum,
    /// A node that is cut off from a database keeps its homes.
    IgnoredCutoffs,
    /// Any peer counts as a witness, also in an outage.
    WitnessWithoutProbe,
    /// A presence registration is repeated after every timeout, and its late response is ignored.
    EagerRetry,
}

/// The simulations that a seed can run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// Clients that chat on one cluster.
    Chat,
    /// A live stream ([`crate::streaming`]).
    Streaming,
    /// Replication ([`crate::datacenters`]).
    DataCenters,
    /// Votes on new accounts ([`crate::registration`]).
    Registration,
    /// Presence on busy nodes ([`crate::overload`]).
    Overload,
}

impl Mutation {
    pub const ALL: [Self; 39] = [
        Self::AcknowledgeBeforeCommit,
        Self::RetryInHome,
        Self::RefuseWithoutVersion,
        Self::OtherReplica,
        Self::NobodyCached,
        Self::LocationsTrusted,
        Self::IgnoredGaps,
        Self::MissingHead,
        Self::IgnoredRemovals,
        Self::CursorWithoutBase,
        Self::LiveBeforeBacklog,
        Self::FenceWithoutLock,
        Self::ChangesAsLog,
        Self::StaleCopier,
        Self::HearAnyNumber,
        Self::KeepToRelay,
        Self::KeepMembers,
        Self::ForgetEchoes,
        Self::ForgetClasses,
        Self::BelieveAnyFrame,
        Self::IgnoreEvictions,
        Self::NeverVouch,
        Self::AlwaysVouch,
        Self::LateReverseMark,
        Self::IgnoreDependencies,
        Self::AcknowledgeEventsEarly,
        Self::NoRelaying,
        Self::CountersAsIds,
        Self::CursorsAsNumbers,
        Self::FriendshipAsOneRegister,
        Self::SkipEpochCheck,
        Self::BrokenPromise,
        Self::IgnoredClaims,
        Self::VotesInMemory,
        Self::HandoverWithoutBacklog,
        Self::NoJointQuorum,
        Self::IgnoredCutoffs,
        Self::WitnessWithoutProbe,
        Self::EagerRetry,
    ];

    /// Returns its name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::AcknowledgeBeforeCommit => "acknowledge-before-commit",
            Self::RetryInHome => "retry-in-home",
            Self::RefuseWithoutVersion => "refuse-without-version",
            Self::OtherReplica => "other-replica",
            Self::NobodyCached => "nobody-cached",
            Self::LocationsTrusted => "locations-trusted",
            Self::IgnoredGaps => "ignored-gaps",
            Self::MissingHead => "missing-head",
            Self::IgnoredRemovals => "ignored-removals",
            Self::CursorWithoutBase => "cursor-without-base",
            Self::LiveBeforeBacklog => "live-before-backlog",
            Self::FenceWithoutLock => "fence-without-lock",
            Self::ChangesAsLog => "changes-as-log",
            Self::StaleCopier => "stale-copier",
            Self::HearAnyNumber => "hear-any-number",
            Self::KeepToRelay => "keep-to-relay",
            Self::KeepMembers => "keep-members",
            Self::ForgetEchoes => "forget-echoes",
            Self::ForgetClasses => "forget-classes",
            Self::BelieveAnyFrame => "believe-any-frame",
            Self::IgnoreEvictions => "ignore-evictions",
            Self::NeverVouch => "never-vouch",
            Self::AlwaysVouch => "always-vouch",
            Self::LateReverseMark => "late-reverse-mark",
            Self::IgnoreDependencies => "ignore-dependencies",
            Self::AcknowledgeEventsEarly => "acknowledge-events-early",
            Self::NoRelaying => "no-relaying",
            Self::CountersAsIds => "counters-as-ids",
            Self::CursorsAsNumbers => "cursors-as-numbers",
            Self::FriendshipAsOneRegister => "friendship-as-one-register",
            Self::SkipEpochCheck => "skip-epoch-check",
            Self::BrokenPromise => "broken-promise",
            Self::IgnoredClaims => "ignored-claims",
            Self::VotesInMemory => "votes-in-memory",
            Self::HandoverWithoutBacklog => "handover-without-backlog",
            Self::NoJointQuorum => "no-joint-quorum",
            Self::IgnoredCutoffs => "ignored-cutoffs",
            Self::WitnessWithoutProbe => "witness-without-probe",
            Self::EagerRetry => "eager-retry",
        }
    }

    /// Returns the simulation that contains this bug.
    #[must_use]
    pub fn part(self) -> Part {
        match self {
            Self::HearAnyNumber | Self::KeepToRelay => Part::Streaming,
            Self::IgnoreDependencies
            | Self::AcknowledgeEventsEarly
            | Self::NoRelaying
            | Self::CountersAsIds
            | Self::CursorsAsNumbers
            | Self::SkipEpochCheck
            | Self::FriendshipAsOneRegister => Part::DataCenters,
            Self::BrokenPromise
            | Self::IgnoredClaims
            | Self::VotesInMemory
            | Self::HandoverWithoutBacklog
            | Self::NoJointQuorum => Part::Registration,
            Self::EagerRetry => Part::Overload,
            _ => Part::Chat,
        }
    }

    /// Parses a command-line name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mutation| mutation.name() == name)
    }
}

/// The parameters of a run.
#[derive(Debug, Clone)]
pub struct Options {
    /// The source of all randomness.
    pub seed: u64,
    /// Virtual minutes. The last two have no faults, so that all deliveries can complete.
    pub minutes: u64,
    pub mutation: Option<Mutation>,
    /// Print every event.
    pub trace: bool,
}

impl Options {
    /// Returns options for ten virtual minutes without a planted bug.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            minutes: 10,
            mutation: None,
            trace: false,
        }
    }

    /// Returns the planted bugs that are implemented in `tim-core`.
    #[must_use]
    pub fn core_mutations(&self) -> Mutations {
        #[cfg(not(debug_assertions))]
        return Mutations::default();
        #[cfg(debug_assertions)]
        Mutations {
            retry_in_home: self.mutation == Some(Mutation::RetryInHome),
            ask_other_replica: self.mutation == Some(Mutation::OtherReplica),
            cache_nobody: self.mutation == Some(Mutation::NobodyCached),
            trust_locations: self.mutation == Some(Mutation::LocationsTrusted),
            ignore_gaps: self.mutation == Some(Mutation::IgnoredGaps),
            ignore_removals: self.mutation == Some(Mutation::IgnoredRemovals),
            ignore_cursor: self.mutation == Some(Mutation::CursorWithoutBase),
            live_before_backlog: self.mutation == Some(Mutation::LiveBeforeBacklog),
            hear_any_number: self.mutation == Some(Mutation::HearAnyNumber),
            keep_members: self.mutation == Some(Mutation::KeepMembers),
            keep_to_relay: self.mutation == Some(Mutation::KeepToRelay),
            forget_echoes: self.mutation == Some(Mutation::ForgetEchoes),
            no_relaying: self.mutation == Some(Mutation::NoRelaying),
            believe_any_frame: self.mutation == Some(Mutation::BelieveAnyFrame),
            retry_eagerly: self.mutation == Some(Mutation::EagerRetry),
        }
    }

    /// Returns whether clients also use rooms. Room traffic only slows the search for a bug that shows in
    /// direct conversations.
    #[must_use]
    pub(crate) fn has_rooms(&self) -> bool {
        self.mutation
            .is_none_or(|mutation| matches!(mutation, Mutation::KeepMembers | Mutation::IgnoredRemovals))
    }

    /// Returns whether some devices share a cursor. This is off with a planted bug, so that the known seeds
    /// keep finding it.
    #[must_use]
    pub(crate) fn has_shared_cursors(&self) -> bool {
        self.mutation.is_none()
    }

    /// Returns whether nodes behave as under load: they pace commits and defer cursors. Half of the seeds do.
    pub(crate) fn has_load(&self) -> bool {
        self.mutation.is_none() && self.seed % 4 >= 2
    }

    /// Returns whether homes deliver to cached sessions, as busy ones do.
    pub(crate) fn caches_locations(&self) -> bool {
        self.has_load() || self.mutation == Some(Mutation::LocationsTrusted)
    }

    /// Returns whether friendships end, accounts are blocked and a room is private. No planted bug needs
    /// this.
    #[must_use]
    pub(crate) fn has_quarrels(&self) -> bool {
        self.mutation.is_none()
    }

    /// Returns whether some devices first log in after others have read many messages. This is off with a
    /// planted bug that does not need it, so that the known seeds keep finding the bug.
    #[must_use]
    pub(crate) fn has_new_devices(&self) -> bool {
        self.mutation
            .is_none_or(|mutation| mutation == Mutation::ForgetClasses)
    }

    /// Returns whether secondary replicas sometimes lag by up to a second. This is off with a planted bug
    /// that does not need it, so that the known seeds keep finding the bug.
    #[must_use]
    pub(crate) fn has_lagging_replicas(&self) -> bool {
        self.mutation.is_none() || self.mutation == Some(Mutation::OtherReplica)
    }

    /// Returns whether the periods between storms last minutes and have little traffic. Otherwise the next
    /// message, login or fault repairs a lost delivery before the journal or a periodic check has to.
    pub(crate) fn has_idle_times(&self) -> bool {
        self.mutation.map_or(self.seed % 10 == 9, |mutation| {
            matches!(mutation, Mutation::IgnoredGaps | Mutation::MissingHead)
        })
    }

    /// Returns whether nodes lose their routes to databases. A fifth of the seeds do.
    pub(crate) fn has_cutoffs(&self) -> bool {
        self.mutation.map_or(self.seed % 5 == 2, |mutation| {
            matches!(mutation, Mutation::IgnoredCutoffs | Mutation::WitnessWithoutProbe)
        })
    }

    /// Returns whether nodes read the journals. With most planted bugs they do not, because a journal would
    /// hide a lost push. Sessions then search at every check and view change.
    pub(crate) fn reads_journals(&self) -> bool {
        self.mutation.is_none_or(|mutation| {
            matches!(
                mutation,
                Mutation::IgnoredGaps | Mutation::MissingHead | Mutation::IgnoredRemovals
            )
        })
    }

    /// Returns the share of deliveries that are lost without any other fault.
    pub(crate) fn lost_deliveries(&self) -> Option<f64> {
        if self.has_idle_times() {
            return Some(0.15);
        }
        (self.mutation.is_none() && self.seed % 2 == 1).then_some(0.01)
    }

    /// Returns whether ranges are split, moved and merged during the chat. This is off with a planted bug
    /// that does not need it.
    pub(crate) fn has_repartitions(&self) -> bool {
        self.mutation.is_none_or(|mutation| {
            matches!(
                mutation,
                Mutation::LateReverseMark
                    | Mutation::FenceWithoutLock
                    | Mutation::ChangesAsLog
                    | Mutation::StaleCopier
            )
        })
    }

    /// Returns how many repartitions may run at once. In a tenth of the seeds it is several.
    pub(crate) fn concurrent_moves(&self) -> u32 {
        if self.mutation.is_none() && self.seed % 10 == 6 {
            3
        } else {
            1
        }
    }

    /// Returns whether time passes between the transactions of a step that copies rows. In a quarter of the
    /// seeds it does not, which leaves more time for cutovers.
    pub(crate) fn has_slow_copies(&self) -> bool {
        self.mutation.map_or(!self.seed.is_multiple_of(4), |mutation| {
            matches!(mutation, Mutation::ChangesAsLog | Mutation::StaleCopier)
        })
    }

    /// An account has at most three devices, so only a connection that its client has abandoned exceeds these
    /// limits. Odd seeds reach the limit per class, even ones also that per account.
    pub(crate) fn device_limits(&self) -> DeviceLimits {
        DeviceLimits {
            per_account: 3,
            per_class: if self.seed.is_multiple_of(2) { 2 } else { 1 },
            login_interval_ms: 0,
        }
    }

    /// Returns the time at which the run ends.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.minutes * 60 * SECOND
    }

    /// Returns the start of the final phase, which has no faults and in which every client connects and stays
    /// online.
    #[must_use]
    pub fn calm(&self) -> u64 {
        self.end().saturating_sub(120 * SECOND).max(self.end() / 2)
    }
}
