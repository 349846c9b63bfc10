//! Derives the verdict of `tim status` and the console. Checks run in order of their impact on users.

mod cutoffs;
mod operator;
pub mod room;

use crate::snapshot::{Controller, NodeObservation, Snapshot};
use serde::Serialize;
use std::time::Duration;
use tim_catalogue::{Cause, command_line, kubernetes_host, kubernetes_rollout, node, repartition, storage};
use tim_proto::control::v1::{NodeState, Range, StatusReply};
use tim_proto::rewind;

/// A node that takes longer to join affects the verdict.
const JOIN_SECONDS_MAX: u64 = 60;

/// A new process that takes longer to respond affects the verdict.
const FIRST_ANSWER_MAX: Duration = Duration::from_secs(5);

/// The detail of `TIM-N111` when a node has no leader although the quorum is not lost.
const NO_ELECTION: &str = "no leader is known to this node";

/// Causes that a restored node reports while it starts or stops, although they never keep it from serving.
const NOT_BLOCKING: [&str; 6] = [
    storage::ATTACHMENT_BUCKET_NOT_LISTABLE.code,
    storage::ATTACHMENT_STORE_FOREIGN.code,
    storage::ATTACHMENT_STORE_LOST.code,
    storage::COMMITS_NOT_FLUSHED.code,
    storage::REWOUND.code,
    storage::WITHDRAWALS_INCOMPLETE.code,
];

/// Overall cluster health.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "UPPERCASE")]
pub enum Verdict {
    /// The cluster matches its spec.
    Healthy,
    /// The cluster is converging on its spec without errors.
    Progressing,
    /// Messaging is available, but there is a fault.
    Degraded,
    /// Messaging is unavailable.
    Unavailable,
    /// The cluster is paused or scaled to zero.
    Paused,
    /// No status information is available.
    Unknown,
}

impl Verdict {
    /// Returns the name shown to users.
    pub fn word(self) -> &'static str {
        match self {
            Self::Healthy => "HEALTHY",
            Self::Progressing => "PROGRESSING",
            Self::Degraded => "DEGRADED",
            Self::Unavailable => "UNAVAILABLE",
            Self::Paused => "PAUSED",
            Self::Unknown => "UNKNOWN",
        }
    }
}

/// A verdict with its explanation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assessment {
    pub verdict: Verdict,
    pub reason: String,
    /// The effect on users.
    pub meaning: String,
    /// Error code of the cause.
    pub code: Option<String>,
}

impl Assessment {
    fn new(verdict: Verdict, reason: impl Into<String>, meaning: impl Into<String>) -> Self {
        Self {
            verdict,
            reason: reason.into(),
            meaning: meaning.into(),
            code: None,
        }
    }

    fn because(mut self, cause: &Cause) -> Self {
        self.code = Some(cause.code.to_owned());
        self
    }
}

impl NodeObservation {
    fn has_just_started(&self) -> bool {
        self.present && self.runs_for.is_some_and(|age| age <= FIRST_ANSWER_MAX)
    }

    fn is_starting(&self) -> bool {
        let Some(reply) = &self.reply else {
            return self.has_just_started() && self.start_failure.is_none();
        };
        matches!(reply.state(), NodeState::Joining | NodeState::Unspecified)
            && reply.uptime_seconds <= JOIN_SECONDS_MAX
            && first_cause(reply).is_none()
    }
}

/// Returns the code and message of the first cause that keeps a node from serving. Skips "starting", which
/// the other causes explain.
fn first_cause(reply: &StatusReply) -> Option<(String, String)> {
    let told = reply
        .causes
        .iter()
        .filter(|cause| !NOT_BLOCKING.contains(&cause.code.as_str()))
        // It stops a restore, but no running node.
        .filter(|cause| cause.code != storage::ATTACHMENT_STORE.code)
        .map(|cause| (cause.code.clone(), cause.detail.clone()));
    let of_databases = reply.databases.iter().filter_map(|database| {
        let cause = database.cause.as_ref().filter(|_| !database.reachable)?;
        Some((cause.code.clone(), cause.detail.clone()))
    });
    told.chain(of_databases)
        .find(|(code, _)| *code != node::STARTING.code)
}

/// Returns the verdict for a snapshot.
pub fn judge(observed: &Snapshot) -> Assessment {
    let nodes = of_nodes(observed);
    operator::overrule(observed, &nodes).unwrap_or(nodes)
}

fn of_nodes(observed: &Snapshot) -> Assessment {
    stopped_on_purpose(observed)
        .or_else(|| not_queried(observed).filter(|_| observed.serving().next().is_none()))
        .or_else(|| silent_processes(observed))
        .or_else(|| unavailable(observed))
        .or_else(|| missing_range(observed))
        .or_else(|| silent_nodes(observed))
        .or_else(|| databases(observed))
        .or_else(|| data_center_not_active(observed))
        .or_else(|| failing_nodes(observed))
        .or_else(|| cutoffs::assess(observed))
        .or_else(|| split_view(observed))
        .or_else(|| control_group(observed))
        .or_else(|| pending_repair(observed))
        .or_else(|| not_queried(observed))
        .or_else(|| controller(observed))
        .or_else(|| under_way(observed))
        .or_else(|| other_problems(observed))
        .or_else(|| paused(observed))
        .unwrap_or_else(|| {
            let serving = observed.serving().count();
            let reason = match serving {
                1 => "the node is serving".to_owned(),
                2 => "both nodes are serving".to_owned(),
                _ => format!("all {serving} nodes are serving"),
            };
            Assessment::new(Verdict::Healthy, reason, "Messages are stored and delivered.")
        })
}

/// Returns whether a majority of the control group's voters is serving.
fn has_quorum(observed: &Snapshot) -> bool {
    voters(observed).is_some_and(|(serving, all)| serving > all / 2)
}

/// Returns the number of serving voters, and of all voters.
fn voters(observed: &Snapshot) -> Option<(usize, usize)> {
    let voters = &observed.control_group()?.voters;
    let serves = |voter: &&String| observed.can_vote(voter);
    Some((voters.iter().filter(serves).count(), voters.len()))
}

fn stopped_on_purpose(observed: &Snapshot) -> Option<Assessment> {
    (observed.replicas == 0 && observed.nodes.iter().all(|node| !node.present)).then(|| {
        Assessment::new(
            Verdict::Paused,
            "replicas is 0",
            "Clients cannot connect. Data is preserved.",
        )
    })
}

/// A data centre that joins or catches up has serving nodes, but may not accept clients yet.
fn data_center_not_active(observed: &Snapshot) -> Option<Assessment> {
    let cause = &node::DATA_CENTER_NOT_ACTIVE;
    let mut causes = observed.replies().flat_map(|reply| &reply.causes);
    let reported = causes.find(|reported| reported.code == cause.code)?;
    Some(Assessment::new(Verdict::Progressing, reported.detail.clone(), cause.meaning).because(cause))
}

/// A ready pod passes its own health check, so a missing reply means that the API server's proxy failed.
fn not_queried(observed: &Snapshot) -> Option<Assessment> {
    let names = observed.names(|node| node.pod_ready && node.reply.is_none());
    if names.is_empty() {
        return None;
    }
    let reason = format!("{} could not be queried through the API server", names.join(", "));
    let ready = observed.names(|node| node.pod_ready).len();
    let meaning = format!(
        "{ready} of {} pods are ready, so clients can probably connect. If this persists, a NetworkPolicy may \
         block the API server: add its addresses to spec.networkPolicy.adminFrom.",
        observed.nodes.len()
    );
    Some(Assessment::new(Verdict::Unknown, reason, meaning).because(&command_line::NODES_NOT_QUERIED))
}

/// A process that does not respond in time may still serve its clients.
fn silent_processes(observed: &Snapshot) -> Option<Assessment> {
    if observed.serving().next().is_some() || observed.nodes.iter().any(NodeObservation::is_starting) {
        return None;
    }
    let names = observed.names(|node| {
        node.present && node.pid.is_some() && node.reply.is_none() && node.start_failure.is_none()
    });
    let reason = format!("running but not responding: {}", names.join(", "));
    let meaning = "Clients may still be served. The machine is overloaded, or the nodes hang.";
    (!names.is_empty())
        .then(|| Assessment::new(Verdict::Unknown, reason, meaning).because(&node::NODE_UNREACHABLE))
}

fn unavailable(observed: &Snapshot) -> Option<Assessment> {
    if observed.serving().next().is_some() {
        return None;
    }
    if observed.nodes.iter().any(NodeObservation::is_starting) {
        return Some(Assessment::new(
            Verdict::Progressing,
            "the nodes are forming a cluster",
            "Clients cannot connect yet.",
        ));
    }
    let nobody = "Clients cannot connect. Acknowledged messages are preserved.";
    let start_failure = observed.nodes.iter().find_map(|node| {
        node.reply
            .as_ref()
            .and_then(first_cause)
            .or_else(|| node.start_failure.clone())
    });
    if let Some((code, sentence)) = start_failure {
        return Some(Assessment {
            code: Some(code),
            ..Assessment::new(
                Verdict::Unavailable,
                format!("no node is serving: {sentence}"),
                nobody,
            )
        });
    }
    let has_process = |node: &NodeObservation| node.runs_for.is_some() || node.reply.is_some();
    let awaits_containers = is_first_start(observed) && !observed.nodes.iter().any(has_process);
    if observed.nodes.iter().any(|node| node.present) && !awaits_containers {
        let silent = observed.nodes.iter().all(|node| node.reply.is_none());
        let reason = if silent {
            "no node is responding"
        } else {
            "no node is serving"
        };
        return Some(Assessment::new(Verdict::Unavailable, reason, nobody).because(&node::NODE_UNREACHABLE));
    }
    if observed.nodes.is_empty() && observed.controller != Controller::Absent {
        return Some(Assessment::new(
            Verdict::Unknown,
            "no nodes found yet",
            "Availability is unknown.",
        ));
    }
    if observed.controller == Controller::Absent {
        let reason = "not running; start it with tim up";
        return Some(Assessment::new(Verdict::Unavailable, reason, nobody));
    }
    Some(match cause_of_conditions(observed) {
        Some((code, sentence)) => Assessment {
            code: Some(code),
            ..Assessment::new(
                Verdict::Unavailable,
                format!("no node is running: {sentence}"),
                nobody,
            )
        },
        None if is_first_start(observed) => Assessment::new(
            Verdict::Progressing,
            first_start_step(observed),
            "Clients cannot connect yet.",
        ),
        None => Assessment::new(Verdict::Unavailable, "no node is running", nobody),
    })
}

/// A new cluster's nodes are created once its managed databases are ready.
fn first_start_step(observed: &Snapshot) -> String {
    let awaited = &observed.awaited_databases;
    if awaited.is_empty() || observed.nodes.iter().any(|node| node.present) {
        return "the nodes are starting".to_owned();
    }
    format!("no node is running yet: waiting for {}", awaited.join(", "))
}

/// Returns whether the cluster is being reconciled and no node has ever run.
fn is_first_start(observed: &Snapshot) -> bool {
    let works = observed
        .conditions
        .iter()
        .any(|condition| condition.kind == "Progressing" && condition.status == "True");
    (works || observed.controller == Controller::Behind) && observed.newest_map().is_none()
}

/// Returns the code and message of a problem in the conditions, the only source if no node is running.
fn cause_of_conditions(observed: &Snapshot) -> Option<(String, String)> {
    observed.conditions.iter().find_map(|condition| {
        let (code, sentence) = condition.message.split_once(' ')?;
        // These stop no node.
        let harmless = [
            kubernetes_host::NO_ADDRESS.code,
            kubernetes_rollout::CANARY_UNTESTED.code,
            repartition::DATABASE_UNUSED.code,
        ];
        let cause = tim_catalogue::find(code)
            .filter(|cause| !harmless.contains(&cause.code) && !NOT_BLOCKING.contains(&cause.code))?;
        Some((cause.code.to_owned(), sentence.to_owned()))
    })
}

fn silent_nodes(observed: &Snapshot) -> Option<Assessment> {
    let silent = observed.names(|node| {
        node.wanted && node.present && node.reply.is_none() && !node.pod_ready && !node.is_starting()
    });
    let gone = observed.names(|node| node.wanted && !node.present);
    let (names, verb) = match (silent.is_empty(), gone.is_empty()) {
        (false, _) => (silent, "not responding"),
        (true, false) if observed.controller == Controller::Absent => (gone, "not running"),
        _ => return None,
    };
    let total = observed.nodes.iter().filter(|node| node.wanted).count();
    let count = names.len();
    let are = if count == 1 { "is" } else { "are" };
    let reason = format!("{count} of {total} nodes {are} {verb}: {}", names.join(", "));
    let meaning = if room::to_lose_a_node(observed) {
        "Messaging continues; no message is at risk.".to_owned()
    } else if has_quorum(observed) {
        "Messaging continues; no message is at risk; losing one more node would block partition map changes."
            .to_owned()
    } else {
        format!(
            "Messaging continues; no message is at risk; partition map changes are blocked until quorum returns.{}",
            recovery_advice(observed)
        )
    };
    Some(Assessment::new(Verdict::Degraded, reason, meaning).because(&node::NODE_UNREACHABLE))
}

fn databases(observed: &Snapshot) -> Option<Assessment> {
    let map = observed.newest_map()?;
    let mut down: Vec<&str> = map
        .ranges
        .iter()
        .map(|range| range.database.as_str())
        .filter(|database| observed.is_unreachable(database))
        .collect();
    down.sort_unstable();
    down.dedup();
    if down.is_empty() {
        return None;
    }
    let all = map
        .ranges
        .iter()
        .all(|range| down.contains(&range.database.as_str()));
    let told = observed
        .told_of(down[0])
        .find(|database| !database.reachable)
        .and_then(|database| database.cause.as_ref());
    let reason = told.map_or_else(
        || format!("database {} is not responding", down.join(", ")),
        |cause| format!("database {}: {}", down.join(", "), cause.detail),
    );
    let (verdict, meaning) = if all {
        (
            Verdict::Unavailable,
            "Messages are rejected as busy and stay queued at their senders; none is lost.",
        )
    } else {
        (
            Verdict::Degraded,
            "Messages for its slots are rejected as busy and stay queued at their senders; others are unaffected.",
        )
    };
    let meaning = if observed.is_lost(down[0]) {
        "Its data is lost unless the DSN is wrong. Requests for its slots fail until tim refill has run."
    } else {
        meaning
    };
    let code = told.map_or_else(
        || storage::UNREACHABLE.code.to_owned(),
        |cause| cause.code.clone(),
    );
    Some(Assessment {
        code: Some(code),
        ..Assessment::new(verdict, reason, meaning)
    })
}

fn missing_range(observed: &Snapshot) -> Option<Assessment> {
    let cause = &storage::RANGE_MISSING;
    let mut causes = observed.replies().flat_map(|reply| &reply.causes);
    let reported = causes.find(|reported| reported.code == cause.code)?;
    let mut ranges = observed.newest_map()?.ranges.iter();
    let (verdict, meaning) = if ranges.all(|range| observed.is_missing(range.from)) {
        (
            Verdict::Unavailable,
            "Requests for these slots fail, and every partition is affected.",
        )
    } else {
        (Verdict::Degraded, cause.meaning)
    };
    Some(Assessment::new(verdict, reported.detail.clone(), meaning).because(cause))
}

/// Returns the effect of a cause, followed by its remedy.
fn with_remedy(cause: &Cause) -> String {
    format!("{} Try: {}.", cause.meaning, cause.remedy)
}

fn pending_repair(observed: &Snapshot) -> Option<Assessment> {
    let latest = observed.rewind()?;
    if let Some(obstacle) = observed.replay_obstacle().filter(|_| latest.awaits_replay) {
        let cause = &storage::WITHDRAWALS_INCOMPLETE;
        let is_rewound = |range: &Range| {
            let mut databases = latest.databases.iter();
            databases.any(|database| database.name == range.database && database.epoch == latest.epoch)
        };
        let mut ranges = observed.newest_map().into_iter().flat_map(|map| &map.ranges);
        let verdict = if ranges.all(is_rewound) {
            Verdict::Unavailable
        } else {
            Verdict::Degraded
        };
        // A node names only the first database that waits.
        let reason = format!("{}; {obstacle}", rewind::events(latest));
        return Some(Assessment::new(verdict, reason, with_remedy(cause)).because(cause));
    }
    let has_loss = rewind::is_unconfirmed(latest) && (latest.diverged || latest.n_lost_accounts != Some(0));
    let cause = if latest.repaired && !latest.awaits_replay {
        has_loss.then_some(&storage::REWIND_UNCONFIRMED)?
    } else {
        &storage::REWOUND
    };
    let reason = format!("{}; {}", rewind::events(latest), rewind::outcome(latest));
    Some(Assessment::new(Verdict::Degraded, reason, cause.meaning).because(cause))
}

fn failing_nodes(observed: &Snapshot) -> Option<Assessment> {
    let (name, code, sentence) = observed.nodes.iter().filter(|node| node.wanted).find_map(|one| {
        let told = one
            .reply
            .as_ref()
            .filter(|reply| !matches!(reply.state(), NodeState::Serving | NodeState::Draining))
            .and_then(first_cause)
            // A node that has left on request has not failed.
            .filter(|(code, _)| code != node::DRAINING.code);
        let (code, sentence) = told.or_else(|| one.start_failure.clone().filter(|_| one.reply.is_none()))?;
        Some((one.name.as_str(), code, sentence))
    })?;
    Some(Assessment {
        code: Some(code),
        ..Assessment::new(
            Verdict::Degraded,
            format!("{name} is not serving: {sentence}"),
            "Messaging continues on the other nodes.",
        )
    })
}

/// Reports problems of nodes that still serve, such as failing logins or webhooks.
fn other_problems(observed: &Snapshot) -> Option<Assessment> {
    let (name, told) = observed.serving().find_map(|node| {
        // An administrator may have chosen not to flush commits, so that is only a note.
        let mut causes = node.reply.as_ref()?.causes.iter();
        let told = causes.find(|cause| cause.code != storage::COMMITS_NOT_FLUSHED.code)?;
        Some((node.name.as_str(), told))
    })?;
    let cause = tim_catalogue::find(&told.code);
    let meaning = cause.map_or_else(|| "Messaging continues.".to_owned(), with_remedy);
    Some(Assessment {
        code: Some(told.code.clone()),
        ..Assessment::new(Verdict::Degraded, format!("{name}: {}", told.detail), meaning)
    })
}

/// Every serving node must see every other: a split view means two homes for one conversation and slow
/// delivery.
fn split_view(observed: &Snapshot) -> Option<Assessment> {
    let serving: Vec<&NodeObservation> = observed.serving().collect();
    let blind = serving.iter().find_map(|node| {
        let view = node.reply.as_ref()?.view.as_ref()?;
        let missing = serving
            .iter()
            .find(|other| !view.members.iter().any(|member| member.name == other.name))?;
        Some((node.name.as_str(), missing.name.as_str()))
    });
    blind.map(|(node, missing)| {
        Assessment::new(
            Verdict::Progressing,
            format!("{node} has not discovered {missing} yet"),
            "Messages are stored; some are delayed until membership converges.",
        )
    })
}

/// Returns a sentence to append if a node reports a lost quorum. Only nodes can distinguish that from a slow
/// start.
fn recovery_advice(observed: &Snapshot) -> String {
    if observed
        .leader_diagnosis()
        .is_none_or(|detail| detail == NO_ELECTION)
    {
        return String::new();
    }
    format!(
        " If nodes or their volumes are lost, run tim recover {} (on Kubernetes: kubectl tim recover).",
        observed.cluster
    )
}

fn control_group(observed: &Snapshot) -> Option<Assessment> {
    if observed.control_leader().is_some() {
        return None;
    }
    let advice = match observed.leader_diagnosis() {
        Some(NO_ELECTION) => {
            " Check the nodes' CPU and disk load, their databases and the network between them.".to_owned()
        }
        _ => recovery_advice(observed),
    };
    let meaning = format!("Messaging continues; partition map changes are blocked.{advice}");
    Some(match observed.leader_diagnosis() {
        None => Assessment::new(
            Verdict::Progressing,
            "the control group is electing a leader",
            meaning,
        ),
        Some(_) => {
            Assessment::new(Verdict::Degraded, observed.no_leader_reason(), meaning).because(&node::NO_LEADER)
        }
    })
}

fn controller(observed: &Snapshot) -> Option<Assessment> {
    match observed.controller {
        Controller::Current | Controller::Missing => None,
        Controller::Behind => Some(Assessment::new(
            Verdict::Progressing,
            "the latest spec change has not been reconciled yet",
            "Messaging continues. If this lasts, check that the operator or tim up runs.",
        )),
        Controller::Absent => Some(
            Assessment::new(
                Verdict::Degraded,
                "tim up is not running, so failed nodes are not restarted",
                "Messaging continues; changes are applied by the next tim up, which adopts the nodes.",
            )
            .because(&command_line::SUPERVISOR_GONE),
        ),
    }
}

fn under_way(observed: &Snapshot) -> Option<Assessment> {
    let draining = observed.names(|node| node.is(NodeState::Draining) || node.is(NodeState::Left));
    if !draining.is_empty() {
        return Some(
            Assessment::new(
                Verdict::Progressing,
                format!("draining {}", draining.join(", ")),
                "Clients are moved to other nodes.",
            )
            .because(&node::DRAINING),
        );
    }
    let surplus = observed.names(|node| !node.wanted && node.present);
    if !surplus.is_empty() {
        return Some(Assessment::new(
            Verdict::Progressing,
            format!("stopping {}", surplus.join(", ")),
            "Messaging continues.",
        ));
    }
    let serving = observed.serving().count();
    let wanted = usize::try_from(observed.replicas).unwrap_or(usize::MAX);
    (serving < wanted).then(|| {
        Assessment::new(
            Verdict::Progressing,
            format!("{serving} of {wanted} nodes serving"),
            "Messaging continues.",
        )
    })
}

fn paused(observed: &Snapshot) -> Option<Assessment> {
    observed.paused.then(|| {
        Assessment::new(
            Verdict::Paused,
            "reconciliation is paused by the timcluster.io/pause annotation",
            "Messaging continues; spec changes are deferred.",
        )
    })
}
