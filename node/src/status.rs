//! The node's status, served as JSON at `/status` and to the operator over gRPC.

mod capacity;
mod inputs;
pub(crate) mod rewind;
mod security;
mod slow_requests;

use crate::layers::Layers;
use crate::{data_centers, repartition};
use std::sync::atomic::Ordering;
use tim_cluster::membership::MemberState;
use tim_core::drain;
use tim_node_runtime::health::{Effect, HealthRegistry};
use tim_status::{
    Addresses, Cause, Certificate, Control, Database, Drain, FeatureLevels, Member, Partitions, Range,
    SCHEMA_VERSION, Status, View,
};
use tim_store::repartition::Standbys;
use tokio::time::Instant;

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

/// Collects the node's current status.
pub(crate) fn collect(node: &Layers) -> Status {
    let members = node.members.borrow().clone();
    let own = members.get(&node.name);
    let recent = node.metrics.recent.figures(Instant::now());
    let mut repartitions = repartition::running_statuses(&node.control, &node.repartitions).into_iter();
    Status {
        schema_version: SCHEMA_VERSION,
        node: node.name.as_str().to_owned(),
        cluster_id: node.config.node.cluster_id.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        state: state(node).to_owned(),
        ready: node.health.is_ready(),
        causes: causes(&node.health),
        inputs: inputs::problems(&node.health),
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
        storage_key: Some(node.rotation.status(&node.databases)),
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
                    state: state_word(member.state).to_owned(),
                    boot_generation: member.generation.0,
                    peer_address: member.address.to_string(),
                })
                .collect(),
        },
        partitions: partitions(node),
        control: control_status(node),
        databases: databases(node),
        rewind: rewind::latest(&node.runtime),
        certificates: certificates(node),
        security: Some(security::advice(node)),
        jobs: node.jobs.status(),
        failing_tasks: node.health.tasks.failing(),
        slow_requests: slow_requests::recent(),
        drain: drain_status(node),
        rebalance: node.rebalancing.progress().map(Into::into),
        repartition: repartitions.next(),
        concurrent_repartitions: repartitions.collect(),
        data_center: node.data_centers.as_deref().map(data_centers::status),
        federation: node.service.network.as_ref().map(|network| network.status()),
    }
}

/// Returns the name of this node's state.
pub(crate) fn state(node: &Layers) -> &'static str {
    if node.drain.progress().is_done() {
        "left"
    } else {
        state_word(node.state())
    }
}

fn feature_levels(node: &Layers) -> FeatureLevels {
    let support = crate::feature_level::support(&node.config);
    FeatureLevels {
        active: node.databases.reported_level().into(),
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
            let mut cause = shown.iter().find(|cause| cause.place == words).cloned();
            let loss = node.databases.store().loss_of(&name).map(|error| error.report());
            // Requests may still fail with the error of its previous server.
            if let (Some(cause), Some(loss)) = (&mut cause, &loss) {
                loss.cause().code.clone_into(&mut cause.code);
                cause.message = loss.to_string();
                loss.observed().clone_into(&mut cause.observed);
            }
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
                lost: loss.is_some(),
                cause,
                ranges_from: map.ranges_of(&name).map(|range| range.from.0).collect(),
                size_bytes: figures.size_bytes,
                commit_p99_milliseconds: node.metrics.commits(&name, now).p99_milliseconds,
                schema: figures.schema,
                messages: figures.messages,
                standbys_unknown: figures.standbys == Some(Standbys::Unknown),
                history: node.packing.status(&node.runtime, &name),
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
        phase: drain_word(progress.phase?).to_owned(),
        sessions_remaining: progress.sessions_remaining as u64,
        homes_remaining: progress.homes_remaining,
        control_leadership_handed_over: progress.leadership_handed_over,
        control_membership_left: progress.membership_left,
        done: progress.is_done(),
        deadline_unix_ms: progress.deadline_ms,
    })
}
