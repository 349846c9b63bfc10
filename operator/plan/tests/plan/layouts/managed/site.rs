//! A model of a cluster with managed databases. It asserts that no action loses data.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use tim_catalogue::{
    Report,
    kubernetes_databases::TEMPLATE_UNUSABLE,
    storage::{BACKUP_NOT_FOUND, DATABASE_EMPTY, RESTORE_DOES_NOT_FIT, UNREACHABLE},
};
use tim_crds::{
    TimCluster, TimClusterSpec, TimClusterStatus,
    cluster::{BalanceState, DatabaseState, ObjectKind},
    labels::ANNOTATION_RECREATE,
};
use tim_plan::{
    Action, Observed, Plan,
    databases::{DatabaseCause, Usage},
    events,
    intent::{Intent, hash},
    layout,
    managed::{self, Found, Inventory, Ledger, Readiness},
    observed::{Dsn, RepartitionSummary, StartFailure},
    plan,
};

use crate::layouts::World;

/// The object of a database.
#[derive(Debug, Clone, Default)]
pub(super) struct Object {
    pub(super) found: Found,
    /// Hash of the template that it was written from.
    pub(super) template: String,
    /// Ticks until its Secret exists.
    pub(super) secret_in: u32,
    /// Ticks until it accepts connections.
    pub(super) ready_in: u32,
}

pub(super) struct Site {
    /// Plays the nodes. Its cluster is replaced before each reconciliation.
    pub(super) world: World,
    /// The TimCluster as the user has written it, with its status.
    pub(super) cluster: TimCluster,
    pub(super) ledger: Option<Ledger>,
    pub(super) objects: BTreeMap<String, Object>,
    /// The delays of the next object's Secret and server.
    pub(super) delays: (u32, u32),
    /// What the controller reports about the next object that is created or updated.
    pub(super) readiness: Readiness,
    pub(super) are_templates_allowed: bool,
    /// Whether the workload exists.
    pub(super) is_running: bool,
    pub(super) is_founded: bool,
    /// How many databases the backup of `spec.restore` needs. `None` if it cannot be read.
    pub(super) backup_needs: Option<usize>,
    /// Whether the pods wait for their init container.
    is_restoring: bool,
    /// The databases with the data from before a restore. Only an administrator may delete them.
    pub(super) replaced: BTreeSet<String>,
    /// The missing databases that `tim refill` has asked for.
    requested: BTreeSet<String>,
    /// The databases that were created again, and that the nodes refuse until their refill.
    pub(super) emptied: BTreeSet<String>,
    /// The databases that the nodes are given.
    list: Vec<String>,
    /// When each database last held a slot or took part in a move.
    used: BTreeMap<String, Timestamp>,
    pub(super) created: BTreeSet<String>,
    /// The changes of objects, and the reasons of Events.
    pub(super) log: Vec<String>,
}

pub(super) fn template(kind: &str, size: u32) -> Value {
    json!({"apiVersion": "example.test/v1", "kind": kind, "spec": {"size": size}})
}

impl Site {
    /// Returns a cluster that has just been applied. Its nodes will report 256 GiB of data.
    pub(super) fn new(managed: Value) -> Self {
        let mut world = World::balanced(1, Value::Null);
        world.set_databases(2);
        let mut cluster = world.observed.cluster.clone();
        cluster.status = None;
        cluster.spec.databases.clear();
        cluster.spec.partitioning = Default::default();
        cluster.spec.managed_databases = serde_json::from_value(managed).unwrap();
        Self {
            world,
            cluster,
            ledger: None,
            objects: BTreeMap::new(),
            delays: (1, 2),
            readiness: Readiness::Unreported,
            are_templates_allowed: true,
            is_running: false,
            is_founded: false,
            backup_needs: Some(1),
            is_restoring: false,
            replaced: BTreeSet::new(),
            requested: BTreeSet::new(),
            emptied: BTreeSet::new(),
            list: Vec::new(),
            used: BTreeMap::new(),
            created: BTreeSet::new(),
            log: Vec::new(),
        }
    }

    pub(super) fn settled(managed: Value) -> Self {
        let mut site = Self::new(managed);
        site.settle();
        site.log.clear();
        site
    }

    pub(super) fn edit(&mut self, field: &str, value: Value) {
        let mut managed = json!(self.cluster.spec.managed_databases);
        managed[field] = value;
        self.cluster.spec.managed_databases = serde_json::from_value(managed).unwrap();
    }

    /// Deletes the TimCluster with all that it owns, and applies it again.
    pub(super) fn recreate(&mut self) {
        self.cluster.status = None;
        self.cluster.spec.restore = None;
        self.cluster.metadata.uid = Some(hash(&self.world.observed.now.to_string()));
        self.is_running = false;
        self.is_restoring = false;
        self.list.clear();
        self.world.observed.layout_steps.clear();
    }

    /// Does the same with `spec.restore`.
    pub(super) fn restore(&mut self) {
        self.recreate();
        let s3 = json!({"bucket": "backups", "credentialsSecretRef": {"name": "s3"}});
        self.cluster.spec.restore =
            serde_json::from_value(json!({"backupName": "monday", "s3": s3})).unwrap();
        self.is_restoring = true;
    }

    /// Does what `tim refill` does first if the database's object is missing.
    pub(super) fn request_recreation(&mut self, name: &str) {
        let request = managed::recreation::request(name, &self.world.observed.now.to_string());
        let annotations = self.cluster.metadata.annotations.get_or_insert_default();
        annotations.insert(ANNOTATION_RECREATE.to_owned(), request);
        self.requested.insert(name.to_owned());
    }

    /// Plays the init container. Returns its error, or `None` if it is running or has succeeded.
    fn run_restore(&mut self, spec: &TimClusterSpec) -> Option<StartFailure> {
        let Some(needed) = self.backup_needs else {
            return Some(StartFailure {
                cause: &BACKUP_NOT_FOUND,
                observed: "no such backup".into(),
            });
        };
        let ranges = layout::initial(spec);
        if let Some(further @ 1..) = needed.checked_sub(ranges.len()) {
            return Some(StartFailure {
                cause: &RESTORE_DOES_NOT_FIT,
                observed: format!(
                    "the backup has about 1Ti of rows, and needs {further} more of the databases"
                ),
            });
        }
        for range in &ranges {
            let name = &range.database;
            assert!(!self.used.contains_key(name), "{name} is not empty");
        }
        if ranges.iter().all(|range| self.is_up(&range.database)) {
            self.replaced.extend(self.holders());
            let map = Vec::from_iter(ranges.iter().map(|range| (range.from, &*range.database)));
            self.world.publish(&map);
            self.is_founded = true;
            self.is_restoring = false;
        }
        None
    }

    pub(super) fn pass(&mut self, hours: i64) {
        self.world.observed.now += SignedDuration::from_hours(hours);
    }

    pub(super) fn status(&self) -> &TimClusterStatus {
        self.cluster.status.as_ref().unwrap()
    }

    pub(super) fn states(&self) -> String {
        let databases = self.status().databases.iter();
        let states: Vec<_> = databases
            .map(|entry| format!("{} {:?}", entry.name, entry.state))
            .collect();
        states.join(", ")
    }

    pub(super) fn message(&self, name: &str) -> &str {
        &self
            .status()
            .databases
            .iter()
            .find(|entry| entry.name == name)
            .unwrap()
            .message
    }

    pub(super) fn condition(&self, type_: &str) -> String {
        let condition = self
            .status()
            .conditions
            .iter()
            .find(|condition| condition.type_ == type_)
            .unwrap();
        format!("{} {}", condition.status, condition.message)
    }

    /// Returns the databases that hold slots.
    pub(super) fn holders(&self) -> BTreeSet<String> {
        let ranges = &self.world.observed.nodes[0].report.as_ref().unwrap().ranges;
        let holders = ranges.iter().map(|range| range.database.clone());
        holders.filter(|_| self.is_founded).collect()
    }

    fn template_hash(&self) -> String {
        hash(&self.cluster.spec.managed_databases.as_ref().unwrap().template)
    }

    fn is_up(&self, name: &str) -> bool {
        self.responds(name) && !self.emptied.contains(name)
    }

    fn responds(&self, name: &str) -> bool {
        managed::number(name).is_none() || self.objects.get(name).is_some_and(|object| object.ready_in == 0)
    }

    fn inventory(&self) -> Inventory {
        let mut inventory = Inventory {
            stored: self.ledger.clone(),
            ..Inventory::default()
        };
        let kinds = inventory.kinds(&self.cluster);
        let is_read = |kind: &ObjectKind| self.are_templates_allowed && kinds.contains(kind);
        for kind in kinds.iter().filter(|kind| !is_read(kind)) {
            inventory
                .unusable_kinds
                .insert(kind.clone(), Report::new(&TEMPLATE_UNUSABLE, "not allowed"));
        }
        for (name, object) in &self.objects {
            if object.found.template.as_ref().is_none_or(is_read) {
                inventory.objects.push(Found {
                    is_outdated: object.template != self.template_hash(),
                    ..object.found.clone()
                });
            }
            if object.secret_in == 0 {
                inventory.dsns.insert(name.clone(), postgres());
            }
        }
        inventory.adopt(&self.cluster, self.world.observed.now);
        inventory
    }

    /// Observes as a driver does.
    pub(super) fn observed(&mut self) -> Observed {
        let steps = self.world.observed.layout_steps.iter();
        self.world.observed.repartitions = steps.filter_map(RepartitionSummary::of).collect();
        let mut observed = self.world.observed.clone();
        observed.managed = self.inventory();
        observed.cluster = observed.managed.merge(&self.cluster).into_owned();
        if !self.is_running {
            observed.workload = None;
            observed.nodes.clear();
        }
        if self.is_running && self.cluster.spec.restore.is_some() {
            let revision = Intent::of(&observed).revision;
            for node in &mut observed.nodes {
                node.revision.clone_from(&revision);
            }
        }
        if self.is_running && self.is_restoring {
            let failure = self.run_restore(&observed.cluster.spec);
            for node in &mut observed.nodes {
                node.report = None;
                node.ready = false;
                node.start_failure.clone_from(&failure);
            }
        }
        let (open, down): (Vec<&String>, Vec<&String>) = self.list.iter().partition(|name| self.is_up(name));
        for report in observed.nodes.iter_mut().flat_map(|node| &mut node.report) {
            report.open_databases = open.iter().copied().cloned().collect();
            let cause = |name: &&String| {
                let (code, state) = if self.responds(name) {
                    (DATABASE_EMPTY.code, "empty")
                } else {
                    (UNREACHABLE.code, "down")
                };
                DatabaseCause {
                    database: (*name).clone(),
                    code: code.into(),
                    details: format!("database {name} is {state}"),
                }
            };
            report.database_causes = down.iter().map(cause).collect();
        }
        let usage = Usage {
            cluster: &observed.cluster,
            nodes: &observed.nodes,
            repartitions: &observed.repartitions,
        };
        self.list = usage.list(&self.list);
        let dsn = |name: &String| match observed.managed.dsns.get(name) {
            _ if name == "sqlite" => Dsn::Found { scheme: name.clone() },
            None if managed::number(name).is_some() => Dsn::SecretMissing,
            _ => postgres(),
        };
        observed.databases = self.list.iter().map(|name| (name.clone(), dsn(name))).collect();
        observed
    }

    /// Reconciles once, and advances the objects and the steps. The operator is killed after `limit` writes.
    pub(super) fn tick(&mut self, limit: usize) -> Plan {
        let observed = self.observed();
        let moving = observed.repartitions.iter().filter(|step| step.started);
        for name in self
            .holders()
            .into_iter()
            .chain(moving.flat_map(|step| step.targets.clone()))
        {
            self.used.insert(name, observed.now);
        }
        let plan = plan(&observed);
        for action in plan.actions.iter().take(limit) {
            match action {
                Action::Database(action) => self.carry_out(action),
                Action::ApplyWorkload { .. } => self.start(&observed),
                other => drop(self.world.carry_out(other.clone())),
            }
        }
        if limit > plan.actions.len() {
            let before = self
                .cluster
                .status
                .replace(plan.status.clone())
                .unwrap_or_default();
            let events = events::of_cluster(&before, &plan.status).into_iter();
            self.log.extend(
                events
                    .filter(|event| event.action == "ManageDatabase")
                    .map(|event| event.reason),
            );
        }
        for index in 0..self.world.observed.layout_steps.len() {
            let step = &self.world.observed.layout_steps[index];
            let databases = RepartitionSummary::of(step)
                .map(|step| step.targets)
                .unwrap_or_default();
            let is_possible = databases
                .iter()
                .all(|name| self.list.contains(name) && self.is_up(name));
            if self.is_running && (is_possible || step.spec.cancel) {
                self.world.advance(index);
            }
        }
        for object in self.objects.values_mut() {
            object.secret_in = object.secret_in.saturating_sub(1);
            object.ready_in = object.ready_in.saturating_sub(1);
        }
        self.world.observed.now += SignedDuration::from_secs(5);
        plan
    }

    pub(super) fn run(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.tick(usize::MAX);
        }
    }

    /// Ticks until the data is balanced and nothing is written.
    #[track_caller]
    pub(super) fn settle(&mut self) {
        for _ in 0..600 {
            let before = self.cluster.status.clone();
            let plan = self.tick(usize::MAX);
            let is_balanced = plan
                .status
                .balance
                .iter()
                .any(|balance| balance.state == BalanceState::Balanced);
            let is_at_rest = |state| {
                matches!(
                    state,
                    DatabaseState::Serving | DatabaseState::Retired | DatabaseState::Replaced
                )
            };
            let are_at_rest = plan.status.databases.iter().all(|entry| is_at_rest(entry.state));
            if is_balanced && are_at_rest && plan.actions.is_empty() && before == Some(plan.status) {
                return;
            }
        }
        panic!(
            "never settles: {:#?}\n{:#?}\n{:?}",
            self.status(),
            self.objects,
            self.log
        );
    }

    fn start(&mut self, observed: &Observed) {
        self.is_running = true;
        if !self.is_founded && !self.is_restoring {
            let ranges = layout::initial(&observed.cluster.spec);
            let map: Vec<(u32, &str)> = ranges
                .iter()
                .map(|range| (range.from, &*range.database))
                .collect();
            assert!(!map.is_empty(), "the nodes were started without a database");
            self.world.publish(&map);
            self.is_founded = true;
        }
    }

    fn carry_out(&mut self, action: &managed::Action) {
        let now = self.world.observed.now;
        let template = self.template_hash();
        match action {
            managed::Action::WriteLedger(ledger) => {
                self.ledger = Some(ledger.clone());
                return;
            }
            managed::Action::Create(name) => {
                if self.requested.remove(name) {
                    self.emptied.insert(name.clone());
                } else {
                    assert!(
                        !self.holders().contains(name),
                        "{name} was replaced with an empty one"
                    );
                    assert!(self.created.insert(name.clone()), "{name} was created twice");
                }
                let found = Found {
                    name: name.clone(),
                    template: managed::template_kind(&self.cluster).cloned(),
                    readiness: self.readiness.clone(),
                    ..Found::default()
                };
                let (secret_in, ready_in) = self.delays;
                self.objects.insert(
                    name.clone(),
                    Object {
                        found,
                        template,
                        secret_in,
                        ready_in,
                    },
                );
            }
            managed::Action::Update(name) => {
                let object = self.objects.get_mut(name).unwrap();
                object.template = template;
                object.found.updated = Some(now);
                object.found.readiness = self.readiness.clone();
                object.ready_in = self.delays.1;
            }
            // The model has no volumes, so these are only logged.
            managed::Action::ReplaceWorkload(_)
            | managed::Action::ReplaceClaim(_)
            | managed::Action::GrowVolume(_) => {}
            managed::Action::UpdateCompanions(name) => panic!("{name} has no companions"),
            managed::Action::Label { name, is_retired } => {
                self.objects.get_mut(name).unwrap().found.is_retired = *is_retired;
            }
            managed::Action::Delete(name) => {
                let is_recent = |used: &Timestamp| now.duration_since(*used) < SignedDuration::from_hours(24);
                assert!(
                    !self.used.get(name).is_some_and(is_recent),
                    "{name} was deleted too early"
                );
                assert!(
                    !self.list.contains(name),
                    "{name} was deleted while the nodes have it"
                );
                assert!(
                    !self.replaced.contains(name),
                    "{name} had data from before a restore"
                );
                self.objects.remove(name).unwrap();
            }
        }
        self.log.push(format!("{action:?}"));
    }

    /// Returns the logged changes of one type.
    pub(super) fn changes(&self, type_: &str) -> Vec<&str> {
        let changes = self.log.iter().filter_map(|line| line.strip_prefix(type_));
        changes.map(|rest| rest.trim_matches(['(', ')', '"'])).collect()
    }
}

fn postgres() -> Dsn {
    Dsn::Found {
        scheme: "postgres".into(),
    }
}
