//! The node's status, served as JSON at `/status` and to the operator over gRPC.

mod capacity;
mod inputs;
mod rewind;
mod security;

pub(crate) use rewind::Rewind;

use crate::layers::Layers;
use crate::{data_centers, repartition, storage_key};
use serde::Serialize;
use std::sync::atomic::Ordering;
use tim_cluster::membership::MemberState;
use tim_core::drain;
use tim_node_runtime::health::{Effect, HealthRegistry};
use tim_store::repartition::Standbys;
use tokio::time::Instant;

/// Raised when a field is removed or changes its meaning, but not when one is added.
pub(crate) const SCHEMA_VERSION: u32 = 1;

/// The body of `/status`.
#[derive(Debug, Clone, Serialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Status {
    /// See [`SCHEMA_VERSION`].
    pub(crate) schema_version: u32,
    pub(crate) node: String,
    pub(crate) cluster_id: String,
    pub(crate) version: String,
    /// `joining`, `serving`, `draining`, `left`.
    pub(crate) state: &'static str,
    /// Whether the node accepts clients.
    pub(crate) ready: bool,
    /// Current health problems.
    pub(crate) causes: Vec<Cause>,
    /// Those that concern a setting.
    pub(crate) inputs: Vec<inputs::Input>,
    /// Distinguishes this run of the node from earlier ones.
    pub(crate) boot_generation: u64,
    /// Failure zone.
    pub(crate) zone: String,
    pub(crate) uptime_seconds: u64,
    /// Resident memory; 0 if the system does not report it.
    pub(crate) resident_bytes: u64,
    /// SHA-256 of the effective configuration, hexadecimal.
    pub(crate) config_hash: String,
    /// Logged-in sessions.
    pub(crate) sessions: u64,
    /// Connections, logged in or not.
    pub(crate) connections: u64,
    /// The limits that have refused clients, or are lower than configured. They do not affect health.
    pub(crate) capacity: Vec<capacity::Notice>,
    /// Acknowledged messages per second, over the last ten seconds.
    pub(crate) messages_per_second: f64,
    /// Their p99 acknowledgement latency; null if there were none.
    pub(crate) ack_p99_milliseconds: Option<f64>,
    /// Messages stored since the start.
    pub(crate) messages_stored: u64,
    /// Messages that failed with a server error since the start.
    pub(crate) messages_failed: u64,
    /// Logins since the start.
    pub(crate) logins: u64,
    /// Those that failed with a server error.
    pub(crate) logins_failed: u64,
    /// Other requests of clients and administrators since the start.
    pub(crate) requests: u64,
    /// Those that failed with a server error.
    pub(crate) requests_failed: u64,
    /// Loaded conversations whose home is this node.
    pub(crate) homes: u64,
    /// The formats that the cluster and this node use.
    pub(crate) feature_level: FeatureLevels,
    /// The generations of the storage key.
    pub(crate) storage_key: storage_key::Status,
    pub(crate) addresses: Addresses,
    /// The other nodes as this one sees them.
    pub(crate) view: View,
    /// Which database holds which slots.
    pub(crate) partitions: Partitions,
    /// The control group, which agrees on the partition map.
    pub(crate) control: Control,
    pub(crate) databases: Vec<Database>,
    /// The latest restore, or failover that may have lost commits; null if there has been none.
    pub(crate) rewind: Option<Rewind>,
    pub(crate) certificates: Vec<Certificate>,
    /// The settings that are unsafe on the internet.
    pub(crate) security: security::Security,
    /// The background jobs that have a problem, or have run for ten seconds.
    pub(crate) jobs: Vec<tim_node_runtime::jobs::Status>,
    /// The periodic tasks that have failed for at least a minute.
    pub(crate) failing_tasks: Vec<tim_node_runtime::health::tasks::FailingTask>,
    /// The drain in progress, if any.
    pub(crate) drain: Option<Drain>,
    /// Null unless this node coordinates session rebalancing.
    pub(crate) rebalance: Option<crate::rebalance::Progress>,
    /// The oldest running repartition, if there is one.
    pub(crate) repartition: Option<repartition::Status>,
    /// Those that run beside it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) concurrent_repartitions: Vec<repartition::Status>,
    /// Null unless the cluster is one of several data centres.
    pub(crate) data_center: Option<data_centers::Status>,
    /// Null unless the cluster is part of a network.
    pub(crate) federation: Option<tim_node_network::Status>,
}

/// A current health problem.
#[derive(Debug, Clone, Serialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Cause {
    /// The error code, `TIM-…`.
    pub(crate) code: String,
    /// The affected component.
    pub(crate) place: String,
    /// The observation and its remedy.
    pub(crate) message: String,
    /// The observation alone. Callers of the control API add the code and remedy themselves.
    #[serde(skip)]
    pub(crate) observed: String,
    pub(crate) blocks_readiness: bool,
}

/// The cluster's feature level and this node's limits on it.
#[derive(Debug, Clone, Serialize, PartialEq)]
pub(crate) struct FeatureLevels {
    pub(crate) active: u32,
    pub(crate) supported: u32,
    pub(crate) hold: Option<u32>,
}

/// Listening sockets.
#[derive(Debug, Clone, Serialize, PartialEq)]
pub(crate) struct Addresses {
    pub(crate) client: String,
    pub(crate) admin: String,
    pub(crate) peer: String,
}

/// The set of serving nodes, and all live members.
#[derive(Debug, Clone, Serialize, PartialEq)]
pub(crate) struct View {
    pub(crate) hash: String,
    pub(crate) members: Vec<Member>,
}

/// A live node.
#[derive(Debug, Clone, Serialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) zone: String,
    pub(crate) state: &'static str,
    pub(crate) boot_generation: u64,
    pub(crate) peer_address: String,
}

#[derive(Debug, Clone, Serialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Partitions {
    pub(crate) version: u64,
    pub(crate) ranges: Vec<Range>,
    /// The first slots of the ranges of which no database holds all slots.
    pub(crate) missing_from: Vec<u32>,
}

/// A slot range, which ends where the next one begins.
#[derive(Debug, Clone, Serialize, PartialEq)]
pub(crate) struct Range {
    pub(crate) from: u32,
    pub(crate) database: String,
    pub(crate) epoch: u64,
}

/// The control group.
#[derive(Debug, Clone, Serialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Control {
    pub(crate) raft_id: String,
    pub(crate) leader: Option<String>,
    pub(crate) leader_raft_id: u64,
    pub(crate) is_leader: bool,
    pub(crate) is_voter: bool,
    pub(crate) term: u64,
    pub(crate) applied_index: u64,
    /// Last entry of the log on this node, applied or not.
    pub(crate) last_log_index: u64,
    pub(crate) voters: Vec<String>,
    pub(crate) learners: Vec<String>,
    #[serde(skip)]
    pub(crate) raft_id_number: u64,
}

#[derive(Debug, Clone, Serialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Database {
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) reachable: bool,
    pub(crate) cause: Option<Cause>,
    pub(crate) ranges_from: Vec<u32>,
    /// Queried once a minute; null if the database did not report it.
    pub(crate) size_bytes: Option<u64>,
    /// p99 latency of this node's group commits over the last ten seconds; null if there were none.
    pub(crate) commit_p99_milliseconds: Option<f64>,
    /// The schema version.
    pub(crate) schema: Option<u64>,
    /// Messages it held when this node opened it; null where counting would take long.
    pub(crate) messages: Option<u64>,
    /// Whether it may have standbys whose position the node cannot see. Queried once a minute.
    pub(crate) standbys_unknown: bool,
    /// The other databases on its server or file system. Queried once a minute.
    pub(crate) shares_disk_with: Vec<String>,
}

#[derive(Debug, Clone, Serialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Certificate {
    pub(crate) purpose: String,
    pub(crate) not_after_unix_seconds: i64,
    pub(crate) subject_uri: String,
}

#[derive(Debug, Clone, Serialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Drain {
    pub(crate) drain_id: String,
    pub(crate) phase: &'static str,
    pub(crate) sessions_remaining: u64,
    pub(crate) homes_remaining: u64,
    pub(crate) control_leadership_handed_over: bool,
    pub(crate) control_membership_left: bool,
    pub(crate) done: bool,
    pub(crate) deadline_unix_ms: i64,
}

/// Returns the name of a member's state.
pub(crate) fn state_word(state: MemberState) -> &'static str {
    match state {
        MemberState::Joining => "joining",
        MemberState::Serving => "serving",
        MemberState::Draining => "draining",
    }
}

fn drain_word(phase: drain::Phase) -> &'static str {
    match phase {
        drain::Phase::Serving => "serving",
        drain::Phase::LeavingView => "leavingView",
        drain::Phase::HandingOver => "handingOver",
        drain::Phase::ClosingSessions => "closingSessions",
        drain::Phase::Drained => "drained",
    }
}

/// Resident memory of this process.
pub(crate) fn resident_bytes() -> u64 {
    // Second field of statm: resident pages.
    const PAGE_BYTES: u64 = 4_096;
    std::fs::read_to_string("/proc/self/statm")
        .ok()
        .and_then(|text| text.split_whitespace().nth(1)?.parse::<u64>().ok())
        .map_or(0, |pages| pages * PAGE_BYTES)
}

/// Returns the current health problems.
pub(crate) fn causes(health: &HealthRegistry) -> Vec<Cause> {
    let without_parts = health.is_without_parts();
    health
        .reports()
        .into_iter()
        .map(|(place, effect, report)| Cause {
            code: report.cause().code.to_owned(),
            place: place.to_string(),
            message: report.to_string(),
            observed: report.observed().to_owned(),
            blocks_readiness: effect == Effect::NotReady || (effect == Effect::Partial && without_parts),
        })
        .collect()
}

impl Status {
    /// Collects the node's current status.
    pub(crate) fn of(node: &Layers) -> Self {
        let members = node.members.borrow().clone();
        let own = members.get(&node.name);
        let recent = node.metrics.recent.figures(Instant::now());
        let mut repartitions = repartition::Status::running(&node.control, &node.repartitions).into_iter();
        Self {
            schema_version: SCHEMA_VERSION,
            node: node.name.as_str().to_owned(),
            cluster_id: node.config.node.cluster_id.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            state: if node.drain.progress().is_done() {
                "left"
            } else {
                state_word(node.state())
            },
            ready: node.health.is_ready(),
            causes: causes(&node.health),
            inputs: node.health.input_problems().into_iter().map(Into::into).collect(),
            boot_generation: own.map_or(0, |own| own.generation.0),
            zone: node.config.node.zone.clone(),
            uptime_seconds: node.started.elapsed().as_secs(),
            resident_bytes: resident_bytes(),
            config_hash: node.config_hash.clone(),
            sessions: node.sessions.count() as u64,
            connections: node.edge.admission.taken() as u64,
            capacity: capacity::notices(node),
            messages_per_second: recent.per_second,
            ack_p99_milliseconds: recent.p99_milliseconds,
            messages_stored: node.metrics.stored.load(Ordering::Relaxed),
            messages_failed: node.metrics.failed.load(Ordering::Relaxed),
            logins: node.metrics.logins.total(),
            logins_failed: node.metrics.logins.failed(),
            requests: node.metrics.requests.total(),
            requests_failed: node.metrics.requests.failed(),
            homes: node.engine.figures.homes.load(Ordering::Relaxed),
            feature_level: feature_levels(node),
            storage_key: node.rotation.status(&node.databases),
            addresses: Addresses {
                client: node.addresses.client.to_string(),
                admin: node.addresses.admin.to_string(),
                peer: node.addresses.peer.to_string(),
            },
            view: View {
                hash: format!("{:016x}", members.view().hash().0),
                members: members
                    .nodes()
                    .iter()
                    .map(|(name, member)| Member {
                        name: name.as_str().to_owned(),
                        zone: member.zone.clone(),
                        state: state_word(member.state),
                        boot_generation: member.generation.0,
                        peer_address: member.address.to_string(),
                    })
                    .collect(),
            },
            partitions: partitions(node),
            control: control_status(node),
            databases: databases(node),
            rewind: Rewind::of(&node.runtime),
            certificates: certificates(node),
            security: security::Security::of(&node.config),
            jobs: node.jobs.status(),
            failing_tasks: node.health.tasks.failing(),
            drain: drain_status(node),
            rebalance: node.rebalancing.progress(),
            repartition: repartitions.next(),
            concurrent_repartitions: repartitions.collect(),
            data_center: node.data_centers.as_deref().map(data_centers::status),
            federation: node.service.network.as_ref().map(|network| network.status()),
        }
    }
}

fn feature_levels(node: &Layers) -> FeatureLevels {
    let support = crate::feature_level::support(&node.config);
    FeatureLevels {
        active: node.databases.store().features().level().into(),
        supported: support.supported.into(),
        hold: support.hold.map(u32::from),
    }
}

fn partitions(node: &Layers) -> Partitions {
    let map = node.databases.map();
    let missing = node.databases.missing_ranges();
    Partitions {
        version: map.version(),
        missing_from: missing.into_iter().map(|slot| slot.0).collect(),
        ranges: map
            .ranges()
            .iter()
            .map(|range| Range {
                from: range.from.0,
                database: range.database.as_str().to_owned(),
                epoch: range.epoch.0,
            })
            .collect(),
    }
}

fn control_status(node: &Layers) -> Control {
    let status = node.control.status();
    let status = status.borrow();
    let names = |names: &[tim_core::id::NodeName]| names.iter().map(ToString::to_string).collect();
    Control {
        raft_id: status.raft_id.to_string(),
        raft_id_number: status.raft_id,
        leader: status.leader.as_ref().map(|(_, name)| name.as_str().to_owned()),
        leader_raft_id: status.leader.as_ref().map_or(0, |(id, _)| *id),
        is_leader: status.is_leader,
        is_voter: status.is_voter,
        term: status.term.0,
        applied_index: status.applied_index,
        last_log_index: status.last_log_index,
        voters: names(&status.voters),
        learners: names(&status.learners),
    }
}

fn databases(node: &Layers) -> Vec<Database> {
    let map = node.databases.map();
    let opened = node.databases.opened();
    let is_open = |name: &tim_core::id::DatabaseName| opened.borrow().contains(name);
    let shown = causes(&node.health);
    let reports = node.health.reports();
    let now = Instant::now();
    node.databases
        .declared()
        .into_iter()
        .map(|name| {
            let place = tim_node_runtime::health::Component::Database(name.as_str().to_owned());
            let words = place.to_string();
            let cause = shown.iter().find(|cause| cause.place == words).cloned();
            let problem = reports.iter().find(|(where_, ..)| *where_ == place);
            let answers = problem.is_none_or(|(_, effect, _)| *effect == Effect::Told);
            let opened = node.databases.store().database(&name).ok();
            let figures = node.databases.figures(&name);
            let sharing = node.databases.sharing_disk_with(&name);
            Database {
                kind: opened
                    .as_ref()
                    .map_or_else(String::new, |database| database.engine().system_name().to_owned()),
                reachable: is_open(&name) && answers,
                cause,
                ranges_from: map.ranges_of(&name).map(|range| range.from.0).collect(),
                size_bytes: figures.size_bytes,
                commit_p99_milliseconds: node.metrics.commits(&name, now).p99_milliseconds,
                schema: figures.schema,
                messages: figures.messages,
                standbys_unknown: figures.standbys == Some(Standbys::Unknown),
                shares_disk_with: sharing.iter().map(ToString::to_string).collect(),
                name: name.as_str().to_owned(),
            }
        })
        .collect()
}

fn certificates(node: &Layers) -> Vec<Certificate> {
    let status = node.trust.status();
    let own = |purpose: &str| Certificate {
        purpose: purpose.to_owned(),
        not_after_unix_seconds: status.not_after,
        subject_uri: status.identity.to_string(),
    };
    let listeners = node.tls.all().map(|listener| match listener.issued() {
        None => own(listener.section),
        Some((name, not_after)) => Certificate {
            purpose: listener.section.to_owned(),
            not_after_unix_seconds: not_after,
            subject_uri: format!("dns:{name}"),
        },
    });
    std::iter::once(own("peer")).chain(listeners).collect()
}

fn drain_status(node: &Layers) -> Option<Drain> {
    let progress = node.drain.progress();
    if !progress.is_active() {
        return None;
    }
    Some(Drain {
        drain_id: progress.drain_id.clone(),
        phase: drain_word(progress.phase?),
        sessions_remaining: progress.sessions_remaining as u64,
        homes_remaining: progress.homes_remaining,
        control_leadership_handed_over: progress.leadership_handed_over,
        control_membership_left: progress.membership_left,
        done: progress.is_done(),
        deadline_unix_ms: progress.deadline_ms,
    })
}
