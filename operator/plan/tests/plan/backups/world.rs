//! A model of the API server, a bucket, and nodes that follow `node.proto`.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use tim_crds::{
    TimBackup, TimCluster, Time,
    backup::BackupPhase,
    labels::{ANNOTATION_BACKUP_NAME, ANNOTATION_VERIFY, LABEL_SCHEDULED_BY},
};
use tim_plan::{
    backup::{self, Action, Call, Observed, ReadyNode, Request, schedule},
    condition::merge,
};
use tim_proto::control::v1::{
    Backup, BackupLoss, BackupPhase as NodePhase, BackupReply, BackupVerification, Cause,
};

pub(super) const NODES: usize = 2;

/// A fault injected into the reconciliation of a TimBackup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kill {
    Never,
    AfterCall,
    AfterStatus,
    LostReply,
    /// It sees the object as the previous reconciliation did.
    StaleCache,
}

/// Indices count from the newest unsettled TimBackup, except in `DeleteObject`.
#[derive(Debug, Clone, Copy)]
pub(super) enum Event {
    Wait(i64),
    /// Reconciles the cluster. The operator is killed after this many writes.
    Schedule(usize),
    Reconcile(usize, Kill),
    /// Every running backup or deletion ends.
    NodesWork,
    RestartNode(usize),
    /// An unready node keeps working.
    ToggleReady(usize),
    ToggleBucket,
    /// From now on, the cluster lacks this many attachments.
    Lose(u64),
    /// Damages the newest backup in the bucket.
    Damage,
    BackUp,
    DeleteObject(usize),
}

struct Object {
    stored: TimBackup,
    cached: TimBackup,
}

#[derive(Default)]
struct Node {
    is_unready: bool,
    /// Phase and start time, by the backup's name.
    jobs: BTreeMap<String, (NodePhase, Timestamp)>,
    /// By the backup's name and the ID.
    verifications: BTreeMap<(String, String), BackupVerification>,
}

pub(super) struct World {
    now: Timestamp,
    pub(super) cluster: TimCluster,
    objects: Vec<Object>,
    nodes: [Node; NODES],
    /// The point in time of each complete backup.
    bucket: BTreeMap<String, Timestamp>,
    is_bucket_down: bool,
    /// The attachments that the cluster lacks now, and that each complete backup lacks.
    loss: u64,
    losses: BTreeMap<String, u64>,
    /// The names of the backups whose TimBackup was recreated.
    recreated: BTreeSet<String>,
    /// Backups that were reported as completed and have not expired.
    promised: BTreeSet<String>,
    created: usize,
    pub(super) damaged: BTreeSet<String>,
    /// Whether the nodes report no verification.
    pub(super) omits_verifications: bool,
    /// The keys that the nodes report for a backup.
    pub(super) storage_key: &'static str,
    pub(super) recovery_key: &'static str,
    /// The verifications that nodes have run.
    pub(super) verifications: usize,
    /// Calls to nodes and writes to the API server.
    pub(super) requests: usize,
}

impl World {
    pub(super) fn new(mut policy: Value) -> Self {
        let now = "2026-12-28T00:10:00Z".parse().unwrap();
        policy["s3"] = json!({"bucket": "b"});
        let spec = serde_json::from_value(json!({"backup": policy})).unwrap();
        let mut cluster = TimCluster::new("chat", spec);
        cluster.metadata.uid = Some("cluster".into());
        cluster.metadata.creation_timestamp = Some(Time(now));
        Self {
            now,
            cluster,
            objects: Vec::new(),
            nodes: Default::default(),
            bucket: BTreeMap::new(),
            is_bucket_down: false,
            loss: 0,
            losses: BTreeMap::new(),
            recreated: BTreeSet::new(),
            promised: BTreeSet::new(),
            created: 0,
            damaged: BTreeSet::new(),
            omits_verifications: false,
            storage_key: "1-abc",
            recovery_key: "fingerprint",
            verifications: 0,
            requests: 0,
        }
    }

    pub(super) fn backups(&self) -> Vec<TimBackup> {
        self.objects.iter().map(|object| object.stored.clone()).collect()
    }

    /// The scheduled backups that are reported as completed and are in the bucket, oldest first.
    pub(super) fn good_scheduled(&self) -> Vec<TimBackup> {
        let mut backups = self.backups();
        backups.retain(|backup| {
            is_scheduled(backup)
                && backup.phase() == BackupPhase::Completed
                && !backup.spec.delete_data
                && self.bucket.contains_key(&backup::backup_name(backup))
        });
        backups
    }

    pub(super) fn health(&self) -> String {
        let condition = &self.cluster.status.as_ref().unwrap().conditions[0];
        format!("{} {}", condition.status, condition.reason)
    }

    pub(super) fn repair(&mut self) {
        self.is_bucket_down = false;
        self.loss = 0;
        self.nodes.iter_mut().for_each(|node| node.is_unready = false);
    }

    pub(super) fn reconcile_all(&mut self) {
        (0..self.objects.len())
            .rev()
            .for_each(|index| self.reconcile(index, Kill::Never));
    }

    /// Runs without disturbance until a round makes no request.
    pub(super) fn settle(&mut self) {
        for _ in 0..50 {
            let requests = self.requests;
            self.apply(Event::Schedule(usize::MAX));
            self.reconcile_all();
            self.apply(Event::NodesWork);
            if self.requests == requests {
                return;
            }
        }
        unreachable!("never settles: {:#?}", self.backups());
    }

    pub(super) fn apply(&mut self, event: Event) {
        match event {
            Event::Wait(seconds) => self.now += SignedDuration::from_secs(seconds),
            Event::Schedule(writes) => self.schedule(writes),
            Event::Reconcile(index, kill) => {
                let all = (0..self.objects.len()).rev();
                let open: Vec<_> = all
                    .filter(|index| !backup::is_settled(&self.objects[*index].stored))
                    .collect();
                if !open.is_empty() {
                    self.reconcile(open[index % open.len()], kill);
                }
            }
            Event::NodesWork => self.work(),
            Event::RestartNode(node) => {
                self.nodes[node].jobs.clear();
                self.nodes[node].verifications.clear();
            }
            Event::Damage => {
                let newest = self.bucket.iter().max_by_key(|(_, point)| **point);
                self.damaged.extend(newest.map(|(name, _)| name.clone()));
            }
            Event::ToggleReady(node) => self.nodes[node].is_unready ^= true,
            Event::ToggleBucket => self.is_bucket_down ^= true,
            Event::Lose(count) => self.loss = count,
            Event::BackUp => self.create(TimBackup::of_cluster("manual", "chat")),
            Event::DeleteObject(index) if index < self.objects.len() => drop(self.objects.remove(index)),
            Event::DeleteObject(_) => {}
        }
        let lost = self.promised.iter().find(|name| !self.bucket.contains_key(*name));
        assert_eq!(
            lost, None,
            "a completed backup is not in the bucket after {event:?}"
        );
    }

    fn create(&mut self, mut backup: TimBackup) {
        self.created += 1;
        backup.metadata.uid = Some(format!("{:08}", self.created));
        backup.metadata.creation_timestamp = Some(Time(self.now));
        self.objects.push(Object {
            cached: backup.clone(),
            stored: backup,
        });
    }

    /// Replaces a TimBackup as a namespace restore does: with its labels and annotations, but without its
    /// status.
    pub(super) fn recreate(&mut self, index: usize, change: impl FnOnce(&mut TimBackup)) {
        let mut backup = self.objects.remove(index).stored;
        self.recreated.insert(backup::backup_name(&backup));
        backup.status = None;
        change(&mut backup);
        self.create(backup);
        self.objects[index..].rotate_right(1);
    }

    fn schedule(&mut self, writes: usize) {
        let backups = self.backups();
        let plan = schedule::plan(schedule::Observed {
            now: self.now,
            cluster: &self.cluster,
            backups: &backups,
            has_node: self.nodes.iter().any(|node| !node.is_unready),
        });
        for action in plan.actions.iter().take(writes) {
            self.requests += 1;
            match action {
                schedule::Action::Create(backup) => {
                    for other in backups.iter().filter(|other| is_scheduled(other)) {
                        assert_ne!(other.metadata.name, backup.metadata.name);
                        let has_ended = matches!(other.phase(), BackupPhase::Completed | BackupPhase::Failed);
                        assert!(has_ended || other.spec.delete_data, "overlap");
                    }
                    self.create(TimBackup::clone(backup));
                }
                schedule::Action::Expire { uid, .. } => self.expire(uid),
                schedule::Action::Verify { uid, request, .. } => self.request_verification(uid, request),
            }
        }
        if writes > plan.actions.len() {
            let status = self.cluster.status.get_or_insert_default();
            let before = status.clone();
            status.backup = plan.summary;
            status.conditions = merge(
                &before.conditions,
                plan.health.into_iter().collect(),
                None,
                self.now,
            );
            self.requests += usize::from(*status != before);
        }
    }

    pub(super) fn request_verification(&mut self, uid: &str, request: &str) {
        let mut all = self.objects.iter_mut().map(|object| &mut object.stored.metadata);
        let metadata = all.find(|metadata| metadata.uid.as_deref() == Some(uid)).unwrap();
        metadata
            .annotations
            .get_or_insert_default()
            .insert(ANNOTATION_VERIFY.to_owned(), request.to_owned());
    }

    fn expire(&mut self, uid: &str) {
        let is_it = |backup: &TimBackup| backup.metadata.uid.as_deref() == Some(uid);
        let newer = self.good_scheduled().iter().rev().position(is_it);
        let loss =
            |backup: &TimBackup| self.losses[&backup::backup_name(backup)] + u64::from(backup.is_damaged());
        let losses: Vec<u64> = self.good_scheduled().iter().rev().map(loss).collect();
        if let Some(newer) = newer {
            assert!(
                losses[newer] > 0 || losses[..newer].contains(&0),
                "the last whole backup"
            );
        }
        let object = self.objects.iter_mut().find(|object| is_it(&object.stored));
        let backup = &mut object.unwrap().stored;
        assert!(is_scheduled(backup) && backup::is_settled(backup));
        if backup.phase() == BackupPhase::Completed {
            let retention = self.cluster.spec.backup.as_ref().unwrap().retention.unwrap();
            assert!(newer.unwrap() >= retention.keep_last as usize, "too few are left");
            let age = self
                .now
                .duration_since(backup.metadata.creation_timestamp.as_ref().unwrap().0);
            assert!(age.as_hours() >= 24 * i64::from(retention.keep_days.unwrap_or(0)));
        }
        backup.spec.delete_data = true;
        self.promised.remove(&backup::backup_name(backup));
    }

    fn reconcile(&mut self, index: usize, kill: Kill) {
        let object = &mut self.objects[index];
        let annotation = backup::missing_annotation(&object.stored);
        if let Some(name) = &annotation {
            let annotations = object.stored.metadata.annotations.get_or_insert_default();
            annotations.insert(ANNOTATION_BACKUP_NAME.to_owned(), name.clone());
        }
        if kill != Kill::StaleCache || annotation.is_some() {
            object.cached = object.stored.clone();
        }
        let ready = (0..NODES).filter(|node| !self.nodes[*node].is_unready);
        let observed = Observed {
            now: self.now,
            backup: object.cached.clone(),
            cluster: Some(self.cluster.clone()),
            nodes: ready
                .map(|node| ReadyNode {
                    name: format!("chat-{node}"),
                    revision: "r".into(),
                })
                .collect(),
        };
        let exchange = backup::request(&observed).map(|request| {
            let reply = Some(self.call(&request, &observed.backup)).filter(|_| kill != Kill::LostReply);
            (request, reply.ok_or_else(|| "no response".to_owned()))
        });
        let plan = backup::plan(&observed, exchange);
        let stored = &mut self.objects[index].stored;
        let is_changed = observed.backup.status.as_ref() != Some(&plan.status);
        if kill == Kill::AfterCall || is_changed && *stored != observed.backup {
            return;
        }
        if is_changed {
            assert!(!backup::is_settled(stored) && plan.status.attempts <= 3);
            self.requests += 1;
            stored.status = Some(plan.status);
            assert_eq!(plan.requeue.is_none(), backup::is_settled(stored));
            if stored.phase() == BackupPhase::Completed {
                let name = backup::backup_name(stored);
                let is_new = self.bucket[&name] >= stored.metadata.creation_timestamp.as_ref().unwrap().0;
                assert!(is_new || self.recreated.contains(&name), "an older backup");
                assert!(
                    !stored.is_damaged() || observed.backup.is_damaged() || self.damaged.contains(&name),
                    "a false alarm"
                );
                self.promised.insert(name);
            }
        }
        match plan.then.filter(|_| kill != Kill::AfterStatus) {
            Some(Action::Abort(request)) => {
                assert_eq!(request.call, Call::Abort, "a failed backup keeps its progress");
                self.call(&request, &observed.backup);
            }
            Some(Action::DeleteObject) => {
                let deleted = self.objects.remove(index).stored;
                assert!(
                    deleted.spec.delete_data && !self.bucket.contains_key(&backup::backup_name(&deleted))
                );
            }
            None => {}
        }
    }

    fn call(&mut self, request: &Request, object: &TimBackup) -> BackupReply {
        self.requests += 1;
        let cause = |code: &str| Cause {
            code: code.into(),
            detail: "detail".into(),
        };
        let refusal = |code: &str| BackupReply {
            backup: None,
            cause: Some(cause(code)),
        };
        if self.is_bucket_down {
            return refusal("TIM-S152");
        }
        let ordinal: usize = request.node.strip_prefix("chat-").unwrap().parse().unwrap();
        let jobs = &mut self.nodes[ordinal].jobs;
        let name = &request.backup_name;
        let job = jobs.get(name).map(|(phase, _)| *phase);
        match request.call {
            Call::Start if self.bucket.contains_key(name) || job == Some(NodePhase::Running) => {}
            Call::Start if jobs.values().any(|(phase, _)| *phase == NodePhase::Running) => {
                return refusal("TIM-S153");
            }
            Call::Start => drop(jobs.insert(name.clone(), (NodePhase::Running, self.now))),
            Call::Delete | Call::Abort if self.bucket.remove(name).is_some() || job.is_some() => {
                jobs.insert(name.clone(), (NodePhase::Deleting, self.now));
            }
            Call::Delete | Call::Abort | Call::Status | Call::Verify => {}
        }
        let point = self.bucket.get(name);
        let phase = jobs.get(name).map_or(NodePhase::Absent, |(phase, _)| *phase);
        let phase = point.map_or(phase, |_| NodePhase::Complete);
        let verification = (request.call == Call::Verify && !self.omits_verifications).then(|| {
            let key = (name.clone(), backup::verification_id(object).unwrap());
            self.nodes[ordinal].verifications.entry(key).or_default().clone()
        });
        let backup = Backup {
            verification,
            phase: phase.into(),
            cause: (phase == NodePhase::Failed).then(|| cause("TIM-S152")),
            key_id: self.storage_key.into(),
            recovery_fingerprint: self.recovery_key.into(),
            point_unix_ms: point.map_or(0, |point| point.as_millisecond()),
            loss: point.map(|_| BackupLoss {
                n_lost_attachments: self.losses[name],
                ..BackupLoss::default()
            }),
            ..Backup::default()
        };
        BackupReply {
            backup: Some(backup),
            cause: None,
        }
    }

    fn work(&mut self) {
        for node in &mut self.nodes {
            for ((name, _), running) in node
                .verifications
                .iter_mut()
                .filter(|(_, known)| !known.is_finished)
            {
                let damage = self.damaged.contains(name).then_some("TIM-S154");
                let code = self.is_bucket_down.then_some("TIM-S152").or(damage);
                running.is_finished = true;
                running.cause = code.map(|code| Cause {
                    code: code.into(),
                    detail: "detail".into(),
                });
                self.verifications += 1;
            }
            node.jobs.retain(|name, (phase, started)| match *phase {
                NodePhase::Running if self.is_bucket_down => {
                    *phase = NodePhase::Failed;
                    true
                }
                NodePhase::Running => {
                    self.bucket.entry(name.clone()).or_insert(*started);
                    self.losses.entry(name.clone()).or_insert(self.loss);
                    false
                }
                other => other == NodePhase::Failed,
            });
        }
    }
}

fn is_scheduled(backup: &TimBackup) -> bool {
    backup
        .metadata
        .labels
        .iter()
        .any(|labels| labels.contains_key(LABEL_SCHEDULED_BY))
}
