//! Detects problems that block or degrade a cluster, and reports them with catalogue codes.

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use tim_catalogue::{Report, Severity, configuration, kubernetes, node, storage};

use super::{
    facts,
    replacement::lost::{self, Fate},
    startup::{self, PROGRESS_DEADLINE},
    volumes,
};
use crate::{
    action::{Action, SecretKind},
    databases::{DatabaseCause, Usage},
    exposure, fields,
    intent::Intent,
    managed, names, node_config,
    observed::{Dsn, FailedAction, ListenerCertificate, Node, NodePhase, Observed, PodStart},
    quantity, short_forms,
};

/// Changed fields that one message names.
const CHANGES_NAMED_MAX: usize = 3;
/// Failed attempts after which an action counts as a problem. Earlier failures show only in `Reconciled`.
const ATTEMPTS_UNTIL_STALLED: u32 = 3;
/// Condition that is false while a pod is missing. Its transition time starts the progress deadline.
pub(super) const NODES_CREATED: &str = "NodesCreated";

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Problem {
    pub(super) report: Report,
    pub(super) area: Area,
    /// Whether no node may get the spec's revision while it lasts.
    pub(super) blocks: bool,
    /// Whether part of the spec is unlikely to be reached without an administrator.
    pub(super) stalls: bool,
}

/// Selects the condition that reports a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Area {
    Spec,
    Databases,
    Certificates,
    Objects,
    Nodes,
}

impl Problem {
    pub(super) fn blocking(area: Area, report: Report) -> Self {
        Self {
            stalls: report.cause().severity == Severity::Stays,
            report,
            area,
            blocks: true,
        }
    }

    pub(super) fn noted(area: Area, report: Report) -> Self {
        Self {
            report,
            area,
            blocks: false,
            stalls: false,
        }
    }

    pub(super) fn stalling(area: Area, report: Report) -> Self {
        Self {
            stalls: true,
            ..Self::noted(area, report)
        }
    }

    /// Returns whether the problem blocks all progress until an administrator acts.
    pub(super) fn stays(&self) -> bool {
        self.blocks && self.stalls
    }
}

/// Returns all problems, the most severe first.
pub(super) fn find(observed: &Observed, intent: &Intent) -> Vec<Problem> {
    let mut problems = Vec::new();
    if intent.deleting {
        return problems;
    }
    if let Some(report) = crate::adoption::other_cluster_id(observed) {
        return vec![Problem::blocking(Area::Objects, report)];
    }
    spec(observed, intent, &mut problems);
    secrets(observed, intent, &mut problems);
    problems.extend(unencrypted(observed, intent));
    databases(observed, &mut problems);
    problems.extend(super::lost::problems(observed));
    listener_certificates(observed, &mut problems);
    names_taken(observed, intent, &mut problems);
    let faults = observed
        .kubernetes
        .fallback
        .iter()
        .flat_map(|fallback| &fallback.faults);
    problems.extend(faults.map(|fault| Problem {
        blocks: fault.is_storage_key,
        ..Problem::stalling(Area::Spec, fault.report.clone())
    }));
    problems.extend(uncreated(observed, intent));
    problems.extend(
        super::backup::slow_restore(observed).map(|(report, stalls)| Problem {
            stalls,
            ..Problem::noted(Area::Nodes, report)
        }),
    );
    stuck_pods(observed, intent, &mut problems);
    nodes(observed, intent, &mut problems);
    let failed = observed.kubernetes.failed.iter();
    let failures = failed
        .filter(|failed| failed.attempts >= ATTEMPTS_UNTIL_STALLED)
        .filter_map(|failed| of_action(observed, failed))
        .chain(volumes::failed_expansion(observed));
    problems.extend(failures.map(|report| Problem::stalling(Area::Objects, report)));
    problems.extend(observed.nodes.iter().find_map(failing_requests));
    problems
}

fn failing_requests(node: &Node) -> Option<Problem> {
    let details = node.report.as_ref()?.failing_requests.as_ref()?;
    let report = Report::new(&node::REQUESTS_FAILING, format!("{}: {details}", node.name));
    Some(Problem::noted(Area::Nodes, report))
}

/// Returns why an action has failed, with the field behind it.
pub(super) fn of_action(observed: &Observed, failed: &FailedAction) -> Option<Report> {
    let report = failed.report.clone()?;
    Some(match &failed.action {
        Action::ApplyWorkload { .. } => with_changes(observed, report),
        Action::ApplyObject(id) => with_note(report, fields::of_object(id)),
        Action::GrowVolume { .. } => with_note(report, Some("spec.storage.size")),
        Action::Database(managed::Action::GrowVolume(name)) => {
            super::managed::with_capacity_advice(observed, name, &report)
        }
        Action::SetCommonMetadata(_) => with_note(report, Some("spec.commonMetadata")),
        _ => report,
    })
}

/// Adds the fields that have changed since the last working revision.
pub(super) fn with_changes(observed: &Observed, report: Report) -> Report {
    let changed = observed
        .kubernetes
        .fallback
        .iter()
        .flat_map(|fallback| &fallback.changed);
    let named: Vec<&str> = changed
        .clone()
        .take(CHANGES_NAMED_MAX)
        .map(String::as_str)
        .collect();
    let more = if changed.count() > named.len() {
        " and more"
    } else {
        ""
    };
    let note = (!named.is_empty()).then(|| format!("changed: {}{more}", named.join(", ")));
    with_note(report, note.as_deref())
}

fn with_note(report: Report, note: Option<&str>) -> Report {
    match note {
        Some(note) => Report::new(report.cause(), format!("{} ({note})", report.observed())),
        None => report,
    }
}

/// Reports a pod that Kubernetes refuses, or has not created in time.
fn uncreated(observed: &Observed, intent: &Intent) -> Option<Problem> {
    let name = facts::uncreated(observed, intent).into_iter().next()?;
    let mut conditions = observed
        .cluster
        .status
        .iter()
        .flat_map(|status| &status.conditions);
    let since = conditions
        .find(|condition| condition.type_ == NODES_CREATED && condition.status == "False")
        .map_or(observed.now, |condition| condition.last_transition_time.0);
    let report = match startup::refusal(observed.kubernetes.refusal.as_ref(), since) {
        Some(report) => report,
        // A local cluster has no pods, and its supervisor reports a process that does not start.
        _ if !observed.shared_disk && observed.now.duration_since(since) >= PROGRESS_DEADLINE => Report::new(
            &kubernetes::PROGRESS_DEADLINE,
            format!("the StatefulSet has not created {name}"),
        ),
        _ => return None,
    };
    Some(Problem::stalling(Area::Nodes, with_changes(observed, report)))
}

fn spec(observed: &Observed, intent: &Intent, problems: &mut Vec<Problem>) {
    if let Some(report) = &observed.config_problem {
        problems.push(Problem::blocking(Area::Spec, report.clone()));
    }
    if intent.image.is_empty() {
        let report = Report::new(
            &configuration::MISSING_FIELD,
            "spec.image is missing and the operator has no default image",
        );
        problems.push(Problem::blocking(Area::Spec, report));
    }
    // `512m` is a valid quantity of half a byte.
    if let Some(IntOrString::String(limit)) = observed.cluster.spec.pod.resources.limits.get("memory")
        && quantity::less("0", limit)
        && quantity::less(limit, "1Ki")
        && !observed.shared_disk
    {
        let detail = format!(
            "spec.pod.resources.limits.memory: {limit} is less than 1Ki; the suffix for mebibytes is Mi, and m means thousandths of a byte"
        );
        problems.push(Problem::blocking(
            Area::Spec,
            Report::new(&configuration::INVALID_VALUE, detail),
        ));
    }
    for (reference, content) in &observed.config_secrets {
        if content.is_none() {
            let report = Report::new(
                &kubernetes::CONFIG_SECRET_MISSING,
                format!("spec.config.secretRefs: Secret {reference} does not exist or has no such key"),
            );
            problems.push(Problem::blocking(Area::Spec, report));
        }
    }
}

/// Reports the objects that [`exposure::holds_back`]. A local cluster has none of them.
fn unencrypted(observed: &Observed, intent: &Intent) -> Vec<Problem> {
    if observed.shared_disk {
        return Vec::new();
    }
    // A Service that stays would expose nodes whose new revision turns TLS off.
    let nodes = &observed.nodes;
    let is_new = nodes.is_empty() || nodes.iter().any(|node| node.revision != intent.revision);
    let problem = |entry: exposure::Entry| {
        Some(Problem {
            blocks: is_new && entry.id.kind == "Service",
            ..Problem::stalling(Area::Spec, entry.refusal()?)
        })
    };
    exposure::entries(&observed.cluster)
        .into_iter()
        .filter_map(problem)
        .collect()
}

/// Returns whether nodes may have stored data. If so, a missing storage key is lost and must not be
/// generated.
pub(super) fn has_been_made(observed: &Observed) -> bool {
    let status = observed.cluster.status.as_ref();
    observed.workload.is_some()
        || !observed.nodes.is_empty()
        || status.is_some_and(|status| status.current_revision.is_some() || status.partitions.is_some())
}

fn secrets(observed: &Observed, intent: &Intent, problems: &mut Vec<Problem>) {
    if let Some(report) = &observed.secrets.data_center_problem {
        problems.push(Problem::blocking(Area::Spec, report.clone()));
    }
    let federation_key = super::federation::key_problem(observed);
    problems.extend(federation_key.map(|report| Problem::blocking(Area::Spec, report)));
    problems.extend(super::backup::old_volume(observed).map(|report| Problem::blocking(Area::Spec, report)));
    let refusal = super::storage_key::refusal(observed);
    problems.extend(refusal.map(|report| Problem::stalling(Area::Objects, report)));
    let storage_key = SecretKind::Storage;
    let unusable = observed.secrets.provided_key_problem.clone();
    if unusable.is_some() || observed.cluster.spec.storage_key_secret_ref.is_some() {
        problems.extend(unusable.map(|report| Problem::blocking(Area::Databases, report)));
    } else if let Some(report) = super::backup::missing_key(observed, storage_key) {
        problems.push(Problem::blocking(Area::Databases, report));
    } else if !observed.secrets.present.contains(&storage_key) && has_been_made(observed) {
        let name = names::secret(&intent.name, storage_key);
        let rescue = match &observed.kubernetes.fallback {
            _ if observed.shared_disk => String::new(),
            Some(fallback) if fallback.has_storage_key => {
                format!(
                    "; recreate it from the copy in Secret {}",
                    names::last_working_secret(&intent.name)
                )
            }
            _ => "; restart no pod, because running pods may hold the last copy".to_owned(),
        };
        let report = Report::new(
            &kubernetes::STORAGE_KEY_MISSING,
            format!("storage key Secret {name} is missing{rescue}"),
        );
        problems.push(Problem::blocking(Area::Databases, report));
    }
}

fn databases(observed: &Observed, problems: &mut Vec<Problem>) {
    for (index, database) in observed.cluster.spec.databases.iter().enumerate() {
        let reference = &database.dsn_secret_ref;
        let entry = match observed.managed.ledger.get(&database.name) {
            Some(_) => "managed database".to_owned(),
            None => format!("databases[{index}]"),
        };
        let place = format!(
            "{entry} \"{}\": Secret {}, key {}",
            database.name, reference.name, reference.key
        );
        let report = match observed.databases.get(&database.name) {
            None | Some(Dsn::SecretMissing) => Report::new(
                &storage::SECRET_MISSING,
                format!("{place}: there is no such Secret"),
            ),
            Some(Dsn::KeyMissing) => Report::new(
                &storage::SECRET_MISSING,
                format!("{place}: the Secret has no such key"),
            ),
            Some(dsn) if !dsn.is_supported() => Report::new(
                &storage::UNKNOWN_SCHEME,
                format!("{place}: unknown scheme. Known: sqlite, postgres, mysql"),
            ),
            Some(Dsn::Found { .. }) => continue,
        };
        problems.push(Problem::blocking(Area::Databases, report));
    }
    let refusal = super::sqlite::refusal(observed);
    problems.extend(refusal.map(|report| Problem::blocking(Area::Databases, report)));
    removed_databases(observed, problems);
}

/// Reports missing or unusable listener certificates. They block disruptions, because a starting node would
/// wait for them.
fn listener_certificates(observed: &Observed, problems: &mut Vec<Problem>) {
    for (listener, secret) in observed.cluster.spec.certificate_secrets() {
        if let Some(report) = super::host::missing_certificate(observed, listener) {
            problems.push(Problem::blocking(Area::Certificates, report));
            continue;
        }
        let (cause, reason) = match observed.listener_certificates.get(&listener) {
            None | Some(ListenerCertificate::SecretMissing) => (
                &node::LISTENER_CERTIFICATE_UNUSABLE,
                "there is no such Secret".to_owned(),
            ),
            Some(ListenerCertificate::Unusable(reason)) => {
                (&node::LISTENER_CERTIFICATE_UNUSABLE, reason.clone())
            }
            Some(ListenerCertificate::Found(certificate)) if certificate.not_after <= observed.now => (
                &node::LISTENER_CERTIFICATE_EXPIRED,
                format!("the certificate expired on {}", certificate.not_after),
            ),
            Some(ListenerCertificate::Found(certificate)) if certificate.not_before > observed.now => (
                &node::LISTENER_CERTIFICATE_UNUSABLE,
                format!("the certificate is not valid before {}", certificate.not_before),
            ),
            Some(ListenerCertificate::Found(_)) => continue,
        };
        let observed = format!("listeners \"{}\": Secret {secret}: {reason}", listener.as_str());
        problems.push(Problem::blocking(
            Area::Certificates,
            Report::new(cause, observed),
        ));
    }
}

/// Reports the databases that have left the spec and are still in use.
fn removed_databases(observed: &Observed, problems: &mut Vec<Problem>) {
    let declared = node_config::databases(&observed.cluster);
    let is_removed = |name: &str| !declared.iter().any(|declared| declared == name);
    let usage = Usage {
        cluster: &observed.cluster,
        nodes: &observed.nodes,
        repartitions: &observed.repartitions,
    };
    let mut needed = usage.needed().into_iter();
    // Its DSN is gone, so a restarted node could not open it.
    if let Some(database) = needed.find(|name| is_removed(name) && !observed.databases.contains_key(*name)) {
        let report = Report::new(
            &storage::UNKNOWN_DATABASE,
            format!("databases: \"{database}\" still holds slots but is not in spec.databases"),
        )
        .with_remedy("add the database back to spec.databases, or move its slots before removing it");
        problems.push(Problem::blocking(Area::Databases, report));
    }
    let is_moving = !observed.repartitions.is_empty() || !observed.cluster.spec.partitioning.mode.is_manual();
    let being_left = super::sqlite::being_left(observed);
    let retained = observed
        .databases
        .keys()
        .filter(|name| is_removed(name) && !being_left.contains(&name.as_str()));
    problems.extend(
        retained
            .filter_map(|name| usage.refusal(name))
            .map(|report| Problem {
                stalls: !is_moving,
                ..Problem::noted(Area::Databases, report)
            }),
    );
}

fn names_taken(observed: &Observed, intent: &Intent, problems: &mut Vec<Problem>) {
    let taken = observed
        .present
        .iter()
        .filter(|(id, present)| !present.owned && observed.desired.contains_key(id))
        .map(|(id, _)| id.to_string());
    let secrets = observed
        .secrets
        .foreign
        .iter()
        .map(|kind| format!("Secret/{}", names::secret(&intent.name, *kind)));
    let workload = observed
        .workload
        .iter()
        .filter(|workload| !workload.owned)
        .map(|_| format!("StatefulSet/{}", names::workload(&intent.name)));
    for name in taken.chain(secrets).chain(workload) {
        let report = Report::new(
            &kubernetes::NAME_TAKEN,
            format!("{name} exists and is not controlled by this TimCluster"),
        );
        problems.push(Problem::blocking(Area::Objects, report));
    }
}

fn stuck_pods(observed: &Observed, intent: &Intent, problems: &mut Vec<Problem>) {
    for (name, pod) in facts::stuck_pods(observed) {
        let is_wanted = names::ordinal(&intent.name, name).is_some_and(|ordinal| ordinal < intent.replicas);
        let command = if is_wanted && !volumes::hold_data(observed) {
            "tim replace"
        } else {
            "delete pod"
        };
        let report = |rest: String| {
            let message = format!("{name} is stuck Terminating on {}; {rest}", pod.machine);
            Report::new(&kubernetes::POD_STUCK, message)
        };
        let advice = format!("if that machine is down for good, run kubectl {command} {name} --force");
        problems.push(match lost::fate(observed, intent, name) {
            Fate::Manual => Problem::stalling(Area::Nodes, report(advice)),
            Fate::Spared(reason) => {
                let rest = format!("the operator does not replace it, because {reason}; {advice}");
                Problem::stalling(Area::Nodes, report(rest))
            }
            Fate::Replaced(at) => {
                let rest = format!("the operator replaces it and its volume at {at}");
                Problem::noted(Area::Nodes, report(rest))
            }
        });
    }
}

fn nodes(observed: &Observed, intent: &Intent, problems: &mut Vec<Problem>) {
    let mut wanted: Vec<&Node> = observed
        .nodes
        .iter()
        .filter(|node| facts::is_wanted(intent, node))
        .collect();
    // The cause comes before its effects on the other nodes.
    wanted.sort_by_key(|node| (node.start_failure.is_none(), node.revision != intent.revision));
    for node in wanted {
        let Some(mut problem) = of_node(observed, node) else {
            continue;
        };
        let mut inputs = node.report.iter().flat_map(|report| &report.inputs);
        let input =
            inputs.find(|input| !observed.shared_disk && input.cause.0 == problem.report.cause().code);
        let field = input.map(|input| fields::of_setting(&input.setting).unwrap_or(input.setting.as_str()));
        let field = field.map(|field| short_forms::written_field(&observed.cluster, field));
        problem.report = with_note(problem.report, field);
        if node.revision == intent.revision {
            problem.report = with_changes(observed, problem.report);
        }
        problems.push(problem);
    }
}

fn of_node(observed: &Observed, node: &Node) -> Option<Problem> {
    let name = &node.name;
    let pod = PodStart {
        created: node.created,
        failure: node.start_failure.clone(),
        pending: observed.kubernetes.pending.get(name).cloned(),
    };
    let volume = observed.volumes.get(name);
    if let Some(report) = startup::obstacle(name, &pod, volume, "spec.storage.size", observed.now) {
        let own = pod
            .failure
            .filter(|failure| failure.cause.code == report.cause().code);
        let lasting = own.and_then(|_| super::backup::lasting_failure(&observed.cluster, &report));
        return Some(match lasting {
            Some(lasting) => Problem::stalling(Area::Nodes, lasting),
            None => Problem::noted(Area::Nodes, report),
        });
    }
    let Some(report) = &node.report else {
        let lost = node.phase == NodePhase::Running && facts::is_broken(observed, node);
        return lost.then(|| {
            Problem::noted(
                Area::Nodes,
                Report::new(&node::NODE_UNREACHABLE, format!("{} is unreachable", node.name)),
            )
        });
    };
    if let Some(DatabaseCause { code, details, .. }) = report.database_causes.first() {
        // A timeout's remedy concerns the server, which is not at fault if another node reaches it.
        let cutoff = report
            .causes
            .iter()
            .find(|(other, _)| other == node::CUT_OFF.code && code == storage::TIMEOUT.code);
        let cause = match cutoff {
            Some((code, details)) => relayed(code, &format!("{} is {details}", node.name)),
            None => relayed(code, details),
        };
        return Some(Problem::noted(Area::Databases, cause));
    }
    let is_missing = |(code, _): &&(String, String)| code == storage::RANGE_MISSING.code;
    if let Some((code, details)) = report.causes.iter().find(is_missing) {
        return Some(Problem::noted(Area::Databases, relayed(code, details)));
    }
    if let Some(details) = facts::replay_obstacle(node) {
        let cluster = observed.cluster.metadata.name.as_deref().unwrap_or_default();
        let prefix = if observed.shared_disk { "" } else { "kubectl " };
        let details = format!(
            "{}: {details}; to accept that, run {prefix}tim acknowledge {cluster}",
            node.name
        );
        let report = relayed(storage::WITHDRAWALS_INCOMPLETE.code, &details);
        return Some(Problem::stalling(Area::Nodes, report));
    }
    // A rewind shows only in `DataIntact`.
    let ignored = [
        node::DRAINING.code,
        storage::REWOUND.code,
        // An administrator may have chosen this, so it is only a warning.
        storage::COMMITS_NOT_FLUSHED.code,
    ];
    let is_expected = |code: &str| {
        super::federation::EXTERNAL_CAUSES.contains(&code)
            || (code == node::STARTING.code && facts::is_starting(observed, node))
    };
    let (code, details) = report
        .causes
        .iter()
        .find(|(code, _)| !ignored.contains(&code.as_str()) && !is_expected(code))?;
    Some(Problem::noted(
        Area::Nodes,
        relayed(code, &format!("{}: {details}", node.name)),
    ))
}

/// Converts a node's error code and details to a report. Nodes use the same catalogue.
fn relayed(code: &str, details: &str) -> Report {
    Report::new(
        tim_catalogue::find(code).unwrap_or(&node::NODE_UNREACHABLE),
        details,
    )
}
