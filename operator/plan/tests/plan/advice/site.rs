//! The model with the real list of databases, the real checks of the spec, and moves that take a second.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use serde_json::{Value, json};
use tim_crds::{
    TimRepartition, TimRepartitionStatus, Time, cluster::Range, repartition::RepartitionPhase as Phase,
};
use tim_plan::{
    Action, Observed,
    condition::is_true,
    data_centers,
    databases::Usage,
    names,
    objects::{self, DatabaseSecrets, Desired},
    observed::{RepartitionSummary, ReportedRange},
    plan, provided_key,
    repartition::{Kind, describe},
};
use tim_proto::control::v1::{BalanceReply, RewindStatus, SlotUsage};

use super::Subject;
use crate::model::Model;

pub(super) const GIB: u64 = 1 << 30;
const BUCKETS: usize = 256;

pub(super) struct Site {
    pub(super) model: Model,
    /// The Secrets of `spec.databases`, by the database's name.
    pub(super) dsns: DatabaseSecrets,
    /// The Secrets of `spec.config.secretRefs`.
    pub(super) config: BTreeMap<String, Option<String>>,
    /// The Secret of `spec.dataCenter` or `spec.storageKeySecretRef`, and the cluster's own storage key.
    pub(super) keys: (Option<Secret>, Option<&'static str>),
    pub(super) map: Vec<Range>,
    pub(super) steps: Vec<TimRepartition>,
    /// How the steps end.
    pub(super) outcome: Phase,
    pub(super) usage: SlotUsage,
    pub(super) rewind: Option<RewindStatus>,
    /// Changes every observation, for a fault outside the spec.
    pub(super) fault: fn(&mut Observed),
    /// The spec's objects, with the inputs that they were built from.
    built: Option<(String, Desired)>,
}

pub(super) fn ranges(map: &[(u32, &str)]) -> Vec<Range> {
    let range = |(from, database): &(u32, &str)| Range {
        from: *from,
        database: (*database).into(),
    };
    map.iter().map(range).collect()
}

impl Site {
    /// A cluster that has yet to be created.
    pub(super) fn new(model: Model, map: &[(u32, &str)]) -> Self {
        let mut site = Self {
            model,
            dsns: DatabaseSecrets::default(),
            config: BTreeMap::new(),
            keys: (None, None),
            map: ranges(map),
            steps: Vec::new(),
            outcome: Phase::Completed,
            usage: SlotUsage {
                bytes: vec![GIB; BUCKETS],
                rows: vec![1; BUCKETS],
                written_bytes_per_day: vec![0; BUCKETS],
                ..SlotUsage::default()
            },
            rewind: None,
            fault: |_| {},
            built: None,
        };
        for name in ["d0", "d1", "d2"] {
            site.set_dsn(name, "postgres://server");
        }
        site
    }

    pub(super) fn run(&mut self, seconds: usize) {
        (0..seconds).for_each(|_| drop(self.step()));
    }

    /// Replaces the spec's fields by these.
    pub(super) fn edit(&mut self, fields: Value) {
        let mut edited = json!(self.model.cluster.spec);
        for (name, value) in fields.as_object().unwrap() {
            edited[name] = value.clone();
        }
        self.model
            .edit(|spec| *spec = serde_json::from_value(edited).unwrap());
    }

    pub(super) fn declare(&mut self, names: &[&str]) {
        let entry = |name: &&str| json!({"name": name, "dsnSecretRef": {"name": name}});
        self.edit(json!({"databases": names.iter().map(entry).collect::<Value>()}));
    }

    pub(super) fn set_dsn(&mut self, name: &str, dsn: &str) {
        let secret = [("dsn".to_owned(), dsn.as_bytes().to_vec())];
        self.dsns.referenced.insert(name.to_owned(), secret.into());
    }

    pub(super) fn end_fault(&mut self) {
        self.fault = |_| {};
    }

    fn reported_ranges(&self) -> Vec<ReportedRange> {
        let reported = |range: &Range| ReportedRange {
            from: range.from,
            database: range.database.clone(),
            epoch: 1,
        };
        self.map.iter().map(reported).collect()
    }

    fn observe(&mut self) -> Observed {
        let mut observed = self.model.observed();
        observed.layout_steps.clone_from(&self.steps);
        observed
            .repartitions
            .extend(self.steps.iter().filter_map(RepartitionSummary::of));
        let reports = observed.nodes.iter_mut().filter_map(|node| node.report.as_mut());
        for (index, report) in reports.enumerate() {
            report.ranges = self.reported_ranges();
            report.open_databases = self.dsns.current.keys().cloned().collect();
            report.leader = index == 0;
            report.rewind.clone_from(&self.rewind);
            report.directory_peers = Some(1);
            report.balance = Some(BalanceReply {
                usage: Some(self.usage.clone()),
                cause: None,
            });
        }
        observed.federation.directory = Some("chat.example:5085".into());

        let cluster = &self.model.cluster;
        let inputs = format!("{:?} {:?}", cluster.metadata.generation, self.config);
        self.built.take_if(|built| built.0 != inputs);
        let build = || (inputs, objects::desired(cluster, "tim:1", &self.config));
        let desired = &mut self.built.get_or_insert_with(build).1;
        let usage = Usage {
            cluster,
            nodes: &observed.nodes,
            repartitions: &observed.repartitions,
        };
        observed.databases = desired.add_databases(&usage, &self.dsns);
        self.dsns.current = desired.secret_data(&names::databases_secret("chat")).unwrap();
        observed.config_problem = desired.problem().cloned();
        observed.config_secrets.clone_from(&self.config);
        observed.config_secrets.retain(|_, content| content.is_none());

        let secret = self.keys.0.as_ref();
        let own_key = self.keys.1.map(str::as_bytes);
        observed.secrets.data_center_problem = data_centers::check_secret(cluster, secret, own_key).err();
        if let Some(reference) = &cluster.spec.storage_key_secret_ref {
            observed.secrets.provided_key_problem = provided_key::read(reference, secret).err();
        }
        (self.fault)(&mut observed);
        observed
    }

    fn run_step(&mut self, mut step: TimRepartition) {
        let movement = describe(&step.spec.operation, &self.reported_ranges()).unwrap();
        if self.outcome == Phase::Completed {
            self.map.retain(|range| range.from != movement.from);
            if movement.kind != Kind::Merge {
                self.map.extend(ranges(&[(movement.from, &movement.target)]));
            }
            self.map.sort_by_key(|range| range.from);
        }
        step.status = Some(TimRepartitionStatus {
            phase: self.outcome,
            completion_time: Some(Time(self.model.now)),
            ..TimRepartitionStatus::default()
        });
        self.steps.push(step);
    }
}

impl Subject for Site {
    fn healthy() -> Self {
        let mut model = Model::chat();
        model.settle();
        let mut site = Self::new(model, &[(0, "d0"), (524_288, "d1")]);
        site.run(1);
        site
    }

    fn step(&mut self) -> String {
        let planned = plan(&self.observe());
        for action in planned.actions {
            match action {
                Action::CreateRepartition(step) => self.run_step(*step),
                Action::DeleteRepartition { name } => {
                    self.steps
                        .retain(|step| step.metadata.name.as_ref() != Some(&name));
                }
                Action::AcknowledgeRewind { .. } => {
                    let rewind = self.rewind.as_mut().unwrap();
                    rewind.acknowledged = true;
                    rewind.state = "confirmed".into();
                }
                other => self.model.carry_out(&other),
            }
        }
        let conditions = planned.status.conditions.iter();
        let mut told: Vec<String> = conditions.map(|condition| condition.message.clone()).collect();
        told.extend(planned.problems.iter().map(|report| report.condition_message()));
        told.dedup();
        self.model.cluster.status = Some(planned.status);
        self.model.live();
        let has_sqlite = self.map.iter().any(|range| {
            self.dsns
                .current
                .get(&range.database)
                .is_some_and(|dsn| dsn.starts_with(b"sqlite"))
        });
        assert!(
            !has_sqlite || self.model.nodes.len() <= 1,
            "several pods on SQLite"
        );
        told.join(" | ")
    }

    fn has_result(&self) -> bool {
        let status = self.model.cluster.status.as_ref().unwrap();
        let holds = |type_| is_true(&status.conditions, type_);
        holds("Ready")
            && holds("Reconciled")
            && !holds("Stalled")
            && !holds("LayoutDiffers")
            && status.ready_replicas == self.model.cluster.spec.replicas
    }
}
