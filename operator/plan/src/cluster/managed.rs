//! Plans the managed databases. [`crate::managed`] has the rule that this keeps, and the ledger.
//!
//! `lifecycle` computes the next ledger. Objects are changed only for entries on which the stored and the
//! next ledger agree, so a killed operator and its successor decide alike.

mod deletion;
mod growth;
mod lifecycle;
mod servers;
mod updates;

use std::borrow::Cow;

use tim_catalogue::{
    Report,
    configuration::SQLITE_ONE_REPLICA,
    kubernetes::NAME_TAKEN,
    kubernetes_databases::{DATABASE_MISSING, TEMPLATE_UNUSABLE},
    kubernetes_readiness::DATABASE_NOT_READY,
    repartition::DATABASE_FULL,
};
use tim_crds::{
    cluster::{BalanceState, BalanceStatus, DatabaseState, ManagedDatabaseStatus, ManagedDatabases},
    labels,
};

use super::{
    balance, facts, layout, lost,
    problems::{self, Area, Problem},
    waits::{self, Wait},
};
use crate::{
    backup::unfinished_restore,
    databases::{Usage, unopened},
    intent::Intent,
    managed::{self, Action, Found, Inventory, Presence, Readiness, objects},
    observed::{Dsn, Observed},
};
pub(super) use servers::with_capacity_advice;

type Entry = ManagedDatabaseStatus;

#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) actions: Vec<Action>,
    /// The value of `status.databases`.
    pub(super) status: Vec<Entry>,
    problems: Vec<Problem>,
    pub(super) waits: Vec<Wait>,
    /// Whether a new cluster waits for its first databases. Nodes that started now would found it on SQLite.
    pub(super) is_founding: bool,
    /// The database that is unready because it applies an update, as a clause.
    pub(super) updating: Option<String>,
    /// Why the shares are about to change.
    pending: Option<String>,
    /// Whether a database may be added as soon as the stored plan is gone.
    may_grow: bool,
}

/// Queries on the observation of a cluster that has `spec.managedDatabases`.
struct Facts<'a> {
    observed: &'a Observed,
    intent: &'a Intent,
    spec: &'a ManagedDatabases,
    inventory: &'a Inventory,
    usage: Usage<'a>,
}

pub(super) fn plan(observed: &Observed, intent: &Intent) -> Outcome {
    let Some(spec) = &observed.cluster.spec.managed_databases else {
        return Outcome::default();
    };
    let facts = Facts {
        observed,
        intent,
        spec,
        inventory: &observed.managed,
        usage: usage(observed),
    };
    let ledger = &facts.inventory.ledger;
    let mut outcome = Outcome {
        problems: facts.problems(),
        is_founding: facts.is_new() && spec.count > 0,
        ..Outcome::default()
    };
    let mut next = lifecycle::next(&facts);
    next.without_volume = servers::without_volume(&facts);
    outcome.may_grow = next.wanted < growth::limit(&facts) && growth::awaits_plan(&facts);
    let mut updates = updates::plan(&facts);
    outcome.waits.extend(updates.wait.take());
    for database in &ledger.databases {
        let message = facts.message(database, &updates);
        if database.state == DatabaseState::Provisioning && outcome.pending.is_none() {
            outcome.pending = Some(format!("{}: {message}", database.name));
            // Nodes that are stopped, fail to start or await a restore open no database.
            if database.weight.is_none() || observed.nodes.iter().any(|node| node.report.is_some()) {
                outcome.waits.push(Wait::long(
                    format!("database {} is still being provisioned", database.name),
                    "see status.databases, and the Events and pods of its object",
                ));
            }
        }
        if facts.is_updating(database) {
            outcome.updating = Some(format!(
                "database {} is applying its changed template",
                database.name
            ));
        }
        if facts.unready(database).is_some() {
            outcome.waits.push(Wait::long(
                format!("database {} is not ready", database.name),
                "check its pods, correct spec.managedDatabases or its class, and then delete any pod that still fails to start",
            ));
        }
        let found = facts.found(database);
        let entry = Entry {
            message,
            ready: found.and_then(|found| found.readiness.shown()),
            volume_size: found.and_then(|found| found.volume.clone()),
            ..database.clone()
        };
        outcome.status.push(lost::shown(observed, entry));
        let stored = facts.inventory.stored.as_ref();
        let stored = stored.and_then(|stored| stored.get(&database.name));
        let is_recorded =
            next.without_volume.contains(&database.name) == ledger.without_volume.contains(&database.name);
        if stored == Some(database) && next.get(&database.name) == Some(database) && is_recorded {
            outcome.actions.extend(facts.action(database, &updates));
            outcome.actions.extend(servers::expansion(&facts, database));
        }
    }
    if facts.inventory.stored.as_ref() != Some(&next) {
        let reason = "the list of managed databases is changing";
        outcome.pending.get_or_insert_with(|| reason.to_owned());
        outcome.actions.push(Action::WriteLedger(next));
    }
    if facts.inventory.problem.is_some() {
        outcome.actions.clear();
    }
    if intent.deleting {
        outcome.problems.clear();
    }
    outcome
}

fn usage(observed: &Observed) -> Usage<'_> {
    Usage {
        cluster: &observed.cluster,
        nodes: &observed.nodes,
        repartitions: &observed.repartitions,
    }
}

/// Returns the observation without the nodes' errors about databases that nothing relies on. One that is
/// still starting, or is already retired, does not degrade the cluster.
pub(super) fn without_expected_errors(observed: &Observed) -> Cow<'_, Observed> {
    let usage = usage(observed);
    let is_expected = |name: &str| {
        let entry = observed.managed.ledger.get(name);
        entry.is_some_and(|entry| entry.weight != Some(1)) && !usage.needed().contains(&name)
    };
    let reports = observed.nodes.iter().filter_map(|node| node.report.as_ref());
    let mut errors = reports.flat_map(|report| &report.database_causes);
    if !errors.any(|error| is_expected(&error.database)) {
        return Cow::Borrowed(observed);
    }
    let mut cleaned = observed.clone();
    for report in cleaned.nodes.iter_mut().filter_map(|node| node.report.as_mut()) {
        for error in report
            .database_causes
            .extract_if(.., |error| is_expected(&error.database))
        {
            let is_same =
                |(code, details): &(String, String)| *code == error.code && *details == error.details;
            report.causes.retain(|cause| !is_same(cause));
        }
    }
    Cow::Owned(cleaned)
}

impl Outcome {
    /// Returns its own problems, followed by the `others`, which they may have caused.
    pub(super) fn take_problems(&mut self, mut others: Vec<Problem>) -> Vec<Problem> {
        // The effective spec of a new cluster has no database yet, which would mean SQLite.
        others.retain(|problem| !self.is_founding || *problem.report.cause() != SQLITE_ONE_REPLICA);
        self.problems.drain(..).chain(others).collect()
    }

    /// Plans the layout. The balancer waits while no database has a weight. While a database is on its way,
    /// it neither claims to be done nor asks for room.
    pub(super) fn layout(&self, observed: &Observed, intent: &Intent) -> layout::Outcome {
        let spec = &observed.cluster.spec;
        let mut databases = spec.databases.iter();
        let has_target = databases.any(|database| database.weight != Some(0) && !database.spare);
        if spec.managed_databases.is_some() && !has_target {
            let reason = self
                .pending
                .as_deref()
                .unwrap_or("waiting for a managed database");
            return layout::Outcome {
                status: layout::stored(observed).cloned(),
                state: layout::State::Converging(reason.to_owned()),
                balance: Some(BalanceStatus {
                    state: BalanceState::Waiting,
                    message: reason.to_owned(),
                    hold: Some(reason.to_owned()),
                    ..balance::stored(observed).cloned().unwrap_or_default()
                }),
                ..layout::Outcome::default()
            };
        }
        let mut outcome = layout::plan(observed, intent);
        let lacks_room =
            matches!(&outcome.state, layout::State::Halted(report) if *report.cause() == DATABASE_FULL);
        if lacks_room && (self.pending.is_some() || self.may_grow) {
            let reason = self
                .pending
                .as_deref()
                .unwrap_or("checking whether to add a database");
            outcome.state = layout::State::Converging(reason.to_owned());
            outcome.growth = Some(reason.to_owned());
            if let Some(balance) = &mut outcome.balance {
                balance.state = BalanceState::Waiting;
                reason.clone_into(&mut balance.message);
            }
        }
        if let (Some(balance), Some(reason)) = (&mut outcome.balance, lost::obstacle(observed)) {
            balance.state = BalanceState::Halted;
            balance.message = reason;
        }
        if let (Some(balance), Some(reason)) = (&mut outcome.balance, &self.pending)
            && matches!(balance.state, BalanceState::Balanced | BalanceState::Uneven)
        {
            balance.state = BalanceState::Waiting;
            balance.message.clone_from(reason);
        }
        outcome
    }
}

impl<'a> Facts<'a> {
    /// Returns a database's object, if it exists and is ours.
    fn found(&self, database: &Entry) -> Option<&'a Found> {
        match self.inventory.presence(database) {
            Presence::Ours(found) => Some(found),
            _ => None,
        }
    }

    /// Returns whether a database may be given data, as far as its controller is concerned.
    fn is_ready(&self, database: &Entry) -> bool {
        !self.inventory.awaits_readiness(&database.name, self.observed.now)
    }

    /// Returns why the controller of a database does not consider it ready.
    fn unready_reason(&self, database: &Entry) -> Option<String> {
        match &self.found(database)?.readiness {
            Readiness::Unready(reason) => Some(format!("{} {reason}", self.object(database))),
            _ => None,
        }
    }

    /// Reports that reason for a database that may hold data. A new one is expected to be unready.
    fn unready(&self, database: &Entry) -> Option<Problem> {
        let is_new = database.state == DatabaseState::Provisioning && database.weight != Some(1);
        if is_new || managed::is_unused(database) {
            return None;
        }
        let mut reason = self.unready_reason(database)?;
        if let Some(time) = self.found(database)?.updated {
            let source = match &self.spec.class {
                Some(class) => format!("class {class}"),
                None => "its template".to_owned(),
            };
            let time = time.strftime("%F %R UTC");
            reason = format!(
                "{reason} (last updated from {source} at {time}; after a correction, delete any of its pods \
                 that still fails to start)"
            );
        }
        let report = Report::new(&DATABASE_NOT_READY, reason);
        Some(Problem::noted(Area::Databases, report))
    }

    /// Returns what a database's own pod or object reports as wrong.
    fn fault(&self, database: &Entry) -> Option<Problem> {
        servers::obstacle(self, database).or_else(|| self.unready(database))
    }

    /// Returns whether a database in use is unready as expected, because it has just been updated.
    fn is_updating(&self, database: &Entry) -> bool {
        let updated = self.found(database).and_then(|found| found.updated);
        let is_recent = updated.is_some_and(|time| self.observed.now.duration_since(time) < waits::LONG);
        is_recent && self.unready(database).is_some()
    }

    /// Returns the fault of a database, unless its update explains it.
    fn unexpected_fault(&self, database: &Entry) -> Option<Problem> {
        self.fault(database).filter(|_| !self.is_updating(database))
    }

    /// Returns whether no node can have used any database.
    fn is_new(&self) -> bool {
        let mut databases = self.inventory.ledger.databases.iter();
        (self.is_restoring() || !problems::has_been_made(self.observed))
            && databases.all(|database| database.weight.is_none())
    }

    /// Returns whether the nodes still wait for a restore, and so open no database.
    fn is_restoring(&self) -> bool {
        let mut nodes = self.observed.nodes.iter();
        unfinished_restore(&self.observed.cluster).is_some() && nodes.all(|node| node.report.is_none())
    }

    /// Returns whether a database has the kind that the spec asks for.
    fn is_current(&self, database: &Entry) -> bool {
        managed::is_same_kind(
            database.template.as_ref(),
            managed::template_kind(&self.observed.cluster),
        )
    }

    /// Returns whether a database exists, and has a DSN that all nodes can use.
    fn is_published(&self, database: &Entry) -> bool {
        let is_usable = |dsn: &Dsn| {
            let is_sqlite = matches!(dsn, Dsn::Found { scheme } if scheme == "sqlite");
            dsn.is_supported() && (self.observed.shared_disk || !is_sqlite)
        };
        matches!(self.inventory.presence(database), Presence::Ours(_))
            && self.inventory.dsns.get(&database.name).is_some_and(is_usable)
    }

    /// Returns why a database is not known to be open on every node that responds.
    fn unopened(&self, database: &Entry) -> Option<String> {
        let nodes = self.observed.nodes.iter();
        if !nodes.clone().any(facts::is_healthy) {
            return Some("waiting for a node to serve".to_owned());
        }
        let reports = nodes.filter_map(|node| Some((node.name.as_str(), node.report.as_ref()?)));
        unopened(&database.name, reports).map(|report| report.observed().to_owned())
    }

    /// Returns whether a database holds slots, or a started repartition uses it.
    fn is_needed(&self, database: &Entry) -> bool {
        self.usage.needed().contains(&database.name.as_str())
    }

    /// Returns why no database of the spec's kind may be added, and none may be drained for its sake.
    fn template_problem(&self) -> Option<Report> {
        let kind = managed::template_kind(&self.observed.cluster);
        if kind.is_some() {
            return self.inventory.kind_problem(kind).cloned();
        }
        // An unusable class leaves the template unset, which must not mean evaluation databases.
        if self.spec.class.is_some() && self.inventory.problem.is_some() {
            return self.inventory.problem.clone();
        }
        // Following this edit would move production data to evaluation databases.
        let mut databases = self.inventory.ledger.databases.iter();
        let in_use = databases.find(|database| {
            self.spec.count > 0 && database.template.is_some() && database.weight == Some(1)
        })?;
        let observed = format!(
            "managedDatabases.template is missing, but {} was created from one; add the template back",
            in_use.name
        );
        Some(Report::new(&TEMPLATE_UNUSABLE, observed))
    }

    fn object(&self, database: &Entry) -> String {
        let name = managed::object_name(&self.observed.cluster, &database.name);
        match &database.template {
            Some(template) => format!("{} {name}", template.kind),
            None if self.observed.shared_disk => format!("file {}.db", database.name),
            None => format!("StatefulSet {name}"),
        }
    }

    fn problem_of(&self, database: &Entry) -> Option<Report> {
        let object = self.object(database);
        let id = objects::cluster_label(&self.observed.cluster);
        let label = format!("the label {}={id}", labels::LABEL_CLUSTER_ID);
        match self.inventory.presence(database) {
            Presence::Ours(_) => None,
            Presence::Unknown => self.inventory.kind_problem(database.template.as_ref()).cloned(),
            Presence::Foreign => Some(Report::new(
                &NAME_TAKEN,
                format!(
                    "{object}, or a part of it, lacks {label}; add that only if it is this cluster's database"
                ),
            )),
            Presence::Missing if database.weight.is_none() || self.usage.is_unused(&database.name) => None,
            Presence::Missing if servers::never_had_volume(self, database) => None,
            Presence::Missing if self.observed.shared_disk => {
                let refill = lost::refill_command(self.observed, &database.name);
                let observed =
                    format!("{object} is missing, and may have held data; put it back, or run {refill}");
                Some(Report::new(&DATABASE_MISSING, observed))
            }
            Presence::Missing if self.inventory.terminating_claims.contains(&database.name) => {
                let cluster = &self.observed.cluster;
                let observed = format!(
                    "volume claim {} is being deleted, and may have held data; delete pod {}-0 if it still runs, then run {}",
                    objects::claim_name(cluster, &database.name),
                    managed::object_name(cluster, &database.name),
                    lost::refill_command(self.observed, &database.name)
                );
                Some(Report::new(&DATABASE_MISSING, observed))
            }
            Presence::Missing => {
                let mut observed =
                    format!("{object} is missing, and may have held data; restore it with {label}");
                // An earlier kind has no template any more.
                if self.is_current(database) {
                    let cluster = &self.intent.name;
                    observed += &format!(", or run kubectl tim refill {cluster} {}", database.name);
                }
                Some(Report::new(&DATABASE_MISSING, observed))
            }
        }
    }

    fn problems(&self) -> Vec<Problem> {
        let databases = self.inventory.ledger.databases.iter();
        let used = databases.filter(|database| !managed::is_unused(database));
        let mut reports: Vec<Report> = self.inventory.problem.iter().cloned().collect();
        reports.extend(self.template_problem());
        reports.extend(used.filter_map(|database| self.problem_of(database)));
        reports.extend(self.inventory.faults.iter().cloned());
        reports.dedup();
        let stalling = |report| Problem::stalling(Area::Databases, report);
        let mut problems: Vec<Problem> = reports.into_iter().map(stalling).collect();
        for database in &self.inventory.ledger.databases {
            problems.extend(self.unexpected_fault(database));
            problems.extend(servers::expansion_failure(self, database));
        }
        problems
    }

    /// Returns the next change of a database's object.
    fn action(&self, database: &Entry, updates: &updates::Updates) -> Option<Action> {
        let name = database.name.clone();
        let is_retired = managed::is_unused(database);
        match self.inventory.presence(database) {
            // An entry that nodes have been given is created empty only for a refill, or if it was empty.
            Presence::Missing => {
                let is_requested = match database.weight {
                    None => !database.created && !is_retired,
                    Some(_) => {
                        let ledger = &self.inventory.ledger;
                        ledger.open_recreation(&self.observed.cluster, &name).is_some()
                            || servers::never_had_volume(self, database)
                    }
                };
                (is_requested && self.is_current(database)).then_some(Action::Create(name))
            }
            Presence::Ours(found) if found.is_retired != is_retired => {
                Some(Action::Label { name, is_retired })
            }
            Presence::Ours(_) if database.state == DatabaseState::Replaced => None,
            Presence::Ours(_) if is_retired => deletion::obstacle(self, database)
                .is_none()
                .then_some(Action::Delete(name)),
            Presence::Ours(_) if self.inventory.outdated_companions.contains(&name) => {
                Some(Action::UpdateCompanions(name))
            }
            Presence::Ours(found) => {
                let is_due = found.is_incomplete || updates.due.contains(&name);
                servers::correction(self, database).or(is_due.then_some(Action::Update(name)))
            }
            Presence::Foreign | Presence::Unknown => None,
        }
    }

    /// Returns what a database waits for.
    fn message(&self, database: &Entry, updates: &updates::Updates) -> String {
        if let Some(report) = self.problem_of(database) {
            return report.condition_message();
        }
        let problem = self
            .unexpected_fault(database)
            .or_else(|| servers::expansion_failure(self, database));
        if let Some(problem) = problem {
            return problem.report.condition_message();
        }
        if self.is_updating(database)
            && let Some(reason) = self.unready_reason(database)
        {
            return Report::shorten(format!("updating: {reason}"));
        }
        let secret = &database.dsn_secret_ref;
        match database.state {
            DatabaseState::Provisioning if !database.created => format!("creating {}", self.object(database)),
            DatabaseState::Provisioning if !self.is_ready(database) => match self.unready_reason(database) {
                Some(reason) => Report::shorten(reason),
                None => format!("waiting for the controller of {}", self.object(database)),
            },
            DatabaseState::Provisioning if !self.is_published(database) => format!(
                "waiting for a PostgreSQL or MySQL DSN in Secret {}, key {}",
                secret.name, secret.key
            ),
            DatabaseState::Provisioning => {
                let reason = database.weight.and_then(|_| self.unopened(database));
                reason.unwrap_or_else(|| "waiting for the other new databases".to_owned())
            }
            DatabaseState::Serving => match &updates.hold {
                Some(hold) if updates::is_outdated(self, database) => format!("its update waits {hold}"),
                _ if database.template.is_none() && !self.observed.shared_disk => {
                    "for evaluation only: one PostgreSQL pod, without replication".to_owned()
                }
                _ => String::new(),
            },
            // Only the status has this state.
            DatabaseState::Lost => String::new(),
            DatabaseState::Draining => "waiting until its data has moved; see status.balance".to_owned(),
            DatabaseState::Retired => {
                deletion::obstacle(self, database).unwrap_or_else(|| "being deleted".to_owned())
            }
            DatabaseState::Replaced => format!(
                "keeps its data from before the restore; once you no longer need that, delete {}",
                deletion::parts(self, database)
            ),
        }
    }
}
