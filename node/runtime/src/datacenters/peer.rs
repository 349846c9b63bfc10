//! The state of replication with one other data centre.

use super::topology::{DeploymentId, Member, Phase};
use crate::clock;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::feature::FeatureLevel;
use tim_core::id::{DataCenterNumber, DatabaseName};
use tonic::transport::Channel;

/// A peer is behind when its oldest unreplicated change is older than this.
const BEHIND_AFTER: Duration = Duration::from_secs(10);
/// A larger difference between the clocks is reported.
const CLOCK_OFFSET_MAX: Duration = Duration::from_secs(5);

/// The changes that one database has yet to replicate to one peer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Rows that are not replicated yet.
    pub owed: u64,
    /// Age of the oldest one.
    pub oldest: Duration,
}

/// The outgoing connection to a peer.
#[derive(Debug, Clone, Default)]
pub enum Link {
    /// The first attempt has not finished.
    #[default]
    Connecting,
    /// The last attempt or heartbeat failed or was refused.
    Down(Report),
    Up(Connection),
}

/// The result of the last heartbeat.
#[derive(Debug, Clone)]
pub struct Connection {
    /// The peer's phase.
    pub phase: Phase,
    pub deployment: Option<DeploymentId>,
    /// Whether this data centre may copy from the peer.
    pub serves_join: bool,
    /// The highest feature level that the peer agrees to.
    pub feature_level: FeatureLevel,
    /// The peer's clock minus this node's, accurate to half of `round_trip`.
    pub clock_offset_ms: i64,
    pub round_trip: Duration,
    /// Present if the peer accepts calls other than heartbeats.
    pub channel: Option<Channel>,
}

/// Ordered by precedence: a cluster's state for a peer is the highest that any of its nodes reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerState {
    InSync,
    Behind,
    /// Connected, but one of the two data centres is not active.
    Joining,
    Unreachable,
    Retired,
}

impl PeerState {
    pub const ALL: [Self; 5] = [
        Self::InSync,
        Self::Behind,
        Self::Joining,
        Self::Unreachable,
        Self::Retired,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::InSync => "InSync",
            Self::Behind => "Behind",
            Self::Joining => "Joining",
            Self::Unreachable => "Unreachable",
            Self::Retired => "Retired",
        }
    }
}

/// The stages before a configured retirement is recorded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Retirement {
    #[default]
    NotRequested,
    /// The peer may have attachments that this data centre lacks.
    Waiting,
    /// Its attachments are here, or cannot be reached.
    Ready,
}

/// A peer as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerStatus {
    pub name: String,
    pub number: DataCenterNumber,
    pub state: PeerState,
    pub since_unix_ms: i64,
    /// Covers only the databases for which this node is the gateway.
    pub backlog: Backlog,
    /// Its attachments that this data centre lacks. Only one node counts them.
    pub files_missing: u64,
    pub clock_offset_ms: Option<i64>,
    pub cause: Option<Report>,
}

#[derive(Debug)]
pub(super) struct Peer {
    member: Member,
    own_phase: Phase,
    pub(super) link: Link,
    pub(super) backlogs: BTreeMap<DatabaseName, Backlog>,
    pub(super) errors: BTreeMap<&'static str, Report>,
    pub(super) files_missing: u64,
    pub(super) files_cause: Option<Report>,
    pub(super) retirement: Retirement,
    state: PeerState,
    since_unix_ms: i64,
    /// The code that was logged last.
    logged: Option<&'static str>,
}

impl Peer {
    pub(super) fn new(member: &Member) -> Self {
        Self {
            member: member.clone(),
            own_phase: Phase::Inactive,
            link: Link::Connecting,
            backlogs: BTreeMap::new(),
            errors: BTreeMap::new(),
            files_missing: 0,
            files_cause: None,
            retirement: Retirement::NotRequested,
            state: PeerState::Unreachable,
            since_unix_ms: clock::wall_ms(),
            logged: None,
        }
    }

    pub(super) fn reconfigure(&mut self, member: &Member, own_phase: Phase) {
        self.member = member.clone();
        self.own_phase = own_phase;
        if member.retired {
            self.link = Link::Connecting;
            self.backlogs.clear();
            self.errors.clear();
            self.files_missing = 0;
            self.files_cause = None;
        }
        self.refresh();
    }

    pub(super) fn is_retired(&self) -> bool {
        self.member.retired
    }

    pub(super) fn channel(&self) -> Option<&Channel> {
        self.connection()?.channel.as_ref()
    }

    /// Derives the state, and logs changes.
    pub(super) fn refresh(&mut self) {
        let state = match self.connection() {
            _ if self.member.retired => PeerState::Retired,
            None => PeerState::Unreachable,
            Some(peer) if peer.phase != Phase::Active || self.own_phase != Phase::Active => {
                PeerState::Joining
            }
            Some(_) if self.backlog().oldest > BEHIND_AFTER || !self.errors.is_empty() => PeerState::Behind,
            Some(_) => PeerState::InSync,
        };
        let data_center = self.member.name.as_str();
        if state != self.state {
            self.state = state;
            self.since_unix_ms = clock::wall_ms();
            tracing::info!(data_center, state = state.name(), "data centre changed state");
        }
        let cause = self.cause();
        let code = cause.as_ref().map(|report| report.cause().code);
        if let Some(report) = cause.filter(|_| code != self.logged) {
            tracing::warn!(code, error.type = report.cause().name, data_center, "{report}");
        }
        self.logged = code;
    }

    pub(super) fn status(&self) -> PeerStatus {
        PeerStatus {
            name: self.member.name.clone(),
            number: self.member.number,
            state: self.state,
            since_unix_ms: self.since_unix_ms,
            backlog: self.backlog(),
            files_missing: self.files_missing,
            clock_offset_ms: self.connection().map(|connection| connection.clock_offset_ms),
            cause: self.cause(),
        }
    }

    fn connection(&self) -> Option<&Connection> {
        match &self.link {
            Link::Up(connection) => Some(connection),
            Link::Connecting | Link::Down(_) => None,
        }
    }

    fn backlog(&self) -> Backlog {
        self.backlogs
            .values()
            .fold(Backlog::default(), |sum, backlog| Backlog {
                owed: sum.owed + backlog.owed,
                oldest: sum.oldest.max(backlog.oldest),
            })
    }

    fn cause(&self) -> Option<Report> {
        match self.retirement {
            Retirement::NotRequested => self.link_cause().or_else(|| self.files_cause.clone()),
            Retirement::Waiting | Retirement::Ready => self.files_cause.clone().or_else(|| self.link_cause()),
        }
    }

    fn link_cause(&self) -> Option<Report> {
        if let Link::Down(report) = &self.link {
            return Some(report.clone());
        }
        self.errors.values().next().cloned().or_else(|| {
            let connection = self.connection()?;
            let offset = Duration::from_millis(connection.clock_offset_ms.unsigned_abs());
            (offset > CLOCK_OFFSET_MAX + connection.round_trip / 2).then(|| {
                let direction = if connection.clock_offset_ms > 0 {
                    "ahead of"
                } else {
                    "behind"
                };
                let name = &self.member.name;
                let seconds = CLOCK_OFFSET_MAX.as_secs();
                let observed =
                    format!("the clock of {name} is more than {seconds} s {direction} this node's");
                Report::new(&causes::DATA_CENTER_CLOCK_OFFSET, observed)
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connected(clock_offset_ms: i64, round_trip_ms: u64) -> Peer {
        let member = Member::from(&tim_config::DataCenterMember::default());
        let mut peer = Peer::new(&member);
        peer.link = Link::Up(Connection {
            phase: Phase::Active,
            deployment: None,
            serves_join: true,
            feature_level: FeatureLevel::SUPPORTED,
            clock_offset_ms,
            round_trip: Duration::from_millis(round_trip_ms),
            channel: None,
        });
        peer.reconfigure(&member, Phase::Active);
        peer
    }

    #[test]
    fn peer_is_behind_by_age_not_by_count() {
        let mut peer = connected(0, 0);
        for (database, seconds, state) in [("d0", 10, PeerState::InSync), ("d1", 11, PeerState::Behind)] {
            let oldest = Duration::from_secs(seconds);
            let backlog = Backlog { owed: 1_000, oldest };
            peer.backlogs
                .insert(DatabaseName::new(database).unwrap(), backlog);
            peer.refresh();
            assert_eq!(
                (peer.status().state, peer.status().backlog.oldest),
                (state, oldest)
            );
        }
        assert_eq!(peer.status().backlog.owed, 2_000);
    }

    #[test]
    fn slow_heartbeat_is_not_a_wrong_clock() {
        let is_reported = |offset, round_trip| connected(offset, round_trip).cause().is_some();
        assert!(is_reported(5_100, 100) && is_reported(-5_100, 100));
        assert!(!is_reported(5_000, 0) && !is_reported(5_100, 400));
    }
}
