//! A model of the StatefulSet controller and the nodes. It executes the planned actions, and asserts that
//! none removes a serving node.

#![allow(dead_code, reason = "each test file uses its part of the model")]
#![allow(
    clippy::expect_used,
    clippy::panic,
    reason = "tests may stop at the first surprise"
)]

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::{
    Report,
    kubernetes::{IMAGE_UNAVAILABLE, REFUSED},
};
use tim_crds::{TimCluster, TimClusterSpec, cluster::ListenerName, labels};
use tim_plan::{
    Action, Observed, Plan, SecretKind,
    action::{DeleteReason, ObjectId},
    intent::{Intent, hash},
    observed::{
        Certificate, Dsn, FailedAction, ListenerCertificate, Node, NodePhase, NodeReport, Present,
        RepartitionSummary, ReportedDrain, ReportedRange, ReportedState, Secrets, StartFailure, Termination,
        Volume, Workload,
    },
    plan,
    replace_request::ReplaceRequest,
    steps,
};

/// An image that never starts.
pub(crate) const BAD_IMAGE: &str = "tim:bad";
/// Number of sessions on a serving node.
const SESSIONS: u64 = 100;
/// Sessions that a draining node closes per tick.
const DRAINED_PER_TICK: u64 = 40;

#[derive(Debug, Clone)]
pub(crate) struct ModelNode {
    pub(crate) ordinal: u32,
    pub(crate) uid: String,
    pub(crate) revision: String,
    pub(crate) image: String,
    pub(crate) created: Timestamp,
    pub(crate) terminating: bool,
    /// Ticks until it serves.
    pub(crate) starting: u32,
    pub(crate) sessions: u64,
    pub(crate) draining: bool,
    pub(crate) asked: bool,
    /// Never finishes a drain.
    pub(crate) stuck: bool,
    /// Since when the process has been frozen and unresponsive.
    pub(crate) stopped: Option<Timestamp>,
    /// Its machine is dead, so its pod stays Terminating.
    pub(crate) lost: bool,
    pub(crate) restarts: u64,
    /// Messages that were stored, and that failed.
    pub(crate) messages: (u64, u64),
    /// The number of its 100 logins, and of its 100 requests, that failed.
    pub(crate) failed: (u64, u64),
    /// The code of a problem that does not keep it from serving.
    pub(crate) cause: Option<&'static str>,
}

#[derive(Debug, Clone)]
pub(crate) struct Model {
    pub(crate) now: Timestamp,
    pub(crate) cluster: TimCluster,
    pub(crate) workload: Option<Workload>,
    pub(crate) template: (String, String),
    pub(crate) nodes: Vec<ModelNode>,
    pub(crate) secrets: Secrets,
    pub(crate) objects: BTreeMap<ObjectId, Present>,
    pub(crate) voters: BTreeSet<String>,
    pub(crate) missing_dsn: bool,
    pub(crate) listener_certificates: BTreeMap<ListenerName, ListenerCertificate>,
    pub(crate) storage_keys_made: u32,
    pub(crate) lives: u32,
    pub(crate) versions: u32,
    pub(crate) deleted: bool,
    /// Whether clients send no messages.
    pub(crate) idle: bool,
    pub(crate) repartitions: Vec<RepartitionSummary>,
    /// The volume claims, if the test models them.
    pub(crate) volumes: Option<BTreeMap<String, Volume>>,
    /// All executed actions, for assertion messages.
    pub(crate) log: Vec<String>,
}

impl Model {
    pub(crate) fn new(spec: serde_json::Value) -> Self {
        let spec: TimClusterSpec = serde_json::from_value(spec).expect("a spec");
        let mut cluster = TimCluster::new("chat", spec);
        cluster.metadata.namespace = Some("eu".into());
        cluster.metadata.generation = Some(1);
        Self {
            now: "2026-11-20T12:00:00Z".parse().expect("a time"),
            cluster,
            workload: None,
            template: Default::default(),
            nodes: Vec::new(),
            secrets: Secrets::default(),
            objects: BTreeMap::new(),
            voters: BTreeSet::new(),
            missing_dsn: false,
            listener_certificates: BTreeMap::new(),
            storage_keys_made: 0,
            lives: 0,
            versions: 0,
            deleted: false,
            idle: false,
            repartitions: Vec::new(),
            volumes: None,
            log: Vec::new(),
        }
    }

    /// Three nodes on two databases.
    pub(crate) fn chat() -> Self {
        Self::new(serde_json::json!({
            "replicas": 3,
            "databases": [{"name": "d0", "dsnSecretRef": {"name": "s0"}}, {"name": "d1", "dsnSecretRef": {"name": "s1"}}],
            "drain": {"timeoutSeconds": 20},
        }))
    }

    pub(crate) fn edit(&mut self, change: impl FnOnce(&mut TimClusterSpec)) {
        change(&mut self.cluster.spec);
        *self.cluster.metadata.generation.get_or_insert(0) += 1;
    }

    pub(crate) fn annotate(&mut self, key: &str, value: String) {
        self.cluster
            .metadata
            .annotations
            .get_or_insert_default()
            .insert(key.into(), value);
    }

    /// Does what `kubectl delete` and the garbage collector do.
    pub(crate) fn delete(&mut self) {
        self.cluster.metadata.deletion_timestamp = Some(tim_crds::Time(self.now));
        if self.cluster.metadata.finalizers.is_none() {
            self.deleted = true;
            self.carry_out(&Action::DeleteWorkload { uid: String::new() });
        }
    }

    pub(crate) fn run(&mut self, seconds: u32) {
        (0..seconds).for_each(|_| drop(self.tick(usize::MAX)));
    }

    /// Returns the UID of a node's volume claim.
    pub(crate) fn claim(&self, ordinal: u32) -> Option<String> {
        Some(self.volumes.as_ref()?.get(&name(ordinal))?.uid.clone())
    }

    /// Does what `tim replace` does.
    pub(crate) fn request_replacement(&mut self, ordinal: u32, force: bool) {
        if let Some(claim_uid) = self.claim(ordinal) {
            let request = ReplaceRequest {
                node: name(ordinal),
                claim_uid,
                force,
            };
            self.annotate(labels::ANNOTATION_REPLACE, request.to_string());
        }
    }

    pub(crate) fn observed(&self) -> Observed {
        let mut observed = Observed {
            now: self.now,
            cluster: self.cluster.clone(),
            default_image: "tim:1".into(),
            shared_disk: false,
            config_problem: None,
            secrets: self.secrets.clone(),
            databases: self
                .cluster
                .spec
                .databases
                .iter()
                .map(|database| (database.name.clone(), self.dsn()))
                .collect(),
            managed: Default::default(),
            listener_certificates: self.listener_certificates.clone(),
            config_secrets: BTreeMap::new(),
            desired: BTreeMap::from([
                (ObjectId::new("Service", "chat-nodes"), "a".into()),
                (
                    ObjectId::new("Secret", "chat-config-1"),
                    hash(&self.cluster.spec.drain),
                ),
            ]),
            desired_workload: String::new(),
            present: self.objects.clone(),
            workload: self.workload.clone(),
            volumes: self.volumes.clone().unwrap_or_default(),
            nodes: self.nodes.iter().map(|node| self.observe(node)).collect(),
            repartitions: self.repartitions.clone(),
            layout_steps: Vec::new(),
            federation: Default::default(),
            access: Default::default(),
            kubernetes: Default::default(),
        };
        for node in self.nodes.iter().filter(|node| node.terminating) {
            let termination = Termination {
                deadline: node.stopped.unwrap_or(self.now),
                machine: format!("machine-{}", node.ordinal),
            };
            observed
                .kubernetes
                .terminating
                .insert(name(node.ordinal), termination);
        }
        observed.desired_workload = Intent::of(&observed).revision;
        observed
    }

    fn dsn(&self) -> Dsn {
        if self.missing_dsn {
            Dsn::SecretMissing
        } else {
            Dsn::Found {
                scheme: "postgres".into(),
            }
        }
    }

    fn observe(&self, node: &ModelNode) -> Node {
        let bad = node.image == BAD_IMAGE;
        let serving = node.starting == 0 && !bad && !node.draining && node.stopped.is_none();
        let state = match (node.starting, node.draining, node.sessions) {
            (1.., _, _) => ReportedState::Joining,
            (0, true, 0) => ReportedState::Left,
            (0, true, _) => ReportedState::Draining,
            (0, false, _) => ReportedState::Serving,
        };
        let drain = node.draining.then(|| ReportedDrain {
            id: node.uid.clone(),
            sessions_remaining: node.sessions,
            done: node.sessions == 0,
        });
        let report = NodeReport {
            state,
            version: node.image.clone(),
            sessions: node.sessions,
            drain,
            ranges: vec![
                ReportedRange {
                    from: 0,
                    database: "d0".into(),
                    epoch: 1,
                },
                ReportedRange {
                    from: 524_288,
                    database: "d1".into(),
                    epoch: 1,
                },
            ],
            map_version: 1,
            open_databases: vec!["d0".into(), "d1".into()],
            voters: self.voters.iter().cloned().collect(),
            applied_index: 1,
            knows_leader: true,
            boot_generation: node.restarts,
            messages_stored: node.messages.0,
            messages_failed: node.messages.1,
            logins: 100,
            logins_failed: node.failed.0,
            requests: 100,
            requests_failed: node.failed.1,
            causes: Vec::from_iter(node.cause.map(|code| (code.to_owned(), String::new()))),
            ..NodeReport::default()
        };
        Node {
            name: name(node.ordinal),
            ordinal: node.ordinal,
            uid: node.uid.clone(),
            revision: node.revision.clone(),
            phase: match (node.terminating, bad) {
                (true, _) => NodePhase::Terminating,
                (false, true) => NodePhase::Pending,
                (false, false) => NodePhase::Running,
            },
            ready: serving && !node.terminating,
            created: node.created,
            start_failure: bad.then(|| StartFailure {
                cause: &IMAGE_UNAVAILABLE,
                observed: "the image cannot be pulled".into(),
            }),
            report: (!bad && node.stopped.is_none()).then_some(report),
            silent_since: node.stopped,
        }
    }

    /// Reconciles once and advances the model. Only the first `limit` actions run, as if the operator crashed
    /// then.
    pub(crate) fn tick(&mut self, limit: usize) -> Plan {
        let plan = plan(&self.observed());
        for action in &plan.actions {
            if let Action::RemoveVoter { voter, .. } = action {
                self.check_quorum_without(voter);
            }
        }
        for action in plan.actions.iter().take(limit) {
            self.log.push(format!("{} {action:?}", self.now));
            self.carry_out(action);
        }
        if limit >= plan.actions.len() {
            self.cluster.status = Some(plan.status.clone());
        }
        self.live();
        plan
    }

    /// Ticks until the cluster matches its spec and no action is planned.
    pub(crate) fn settle(&mut self) {
        for _ in 0..400 {
            let plan = self.tick(usize::MAX);
            if plan.actions.is_empty() && self.is_settled() {
                // The status describes the previous observation, so reconcile once more.
                self.tick(usize::MAX);
                return;
            }
        }
        panic!(
            "never settles: {:#?}\n{:#?}\n{}",
            self.cluster.status,
            self.nodes,
            self.log.join("\n")
        );
    }

    pub(crate) fn is_settled(&self) -> bool {
        let revision = Intent::of(&self.observed()).revision;
        let wanted = usize::try_from(self.cluster.spec.replicas).unwrap_or(0);
        self.nodes.len() == wanted
            && self.nodes.iter().all(|node| {
                node.revision == revision
                    && node.starting == 0
                    && !node.draining
                    && !node.terminating
                    && node.stopped.is_none()
            })
    }

    pub(crate) fn carry_out(&mut self, action: &Action) {
        match action {
            Action::AddFinalizer => self.cluster.metadata.finalizers = Some(vec![labels::FINALIZER.into()]),
            Action::CreateSecret(kind) => self.create_secret(*kind),
            Action::AppendStorageKeys { generation } => {
                if let Some(ring) = &mut self.secrets.storage_keys {
                    ring.keys = ring.keys.max(*generation);
                }
            }
            Action::RecordHeldData => self.secrets.has_held_data = Some(true),
            Action::RenewAuthority => self.secrets.authority_not_after = Some(self.later(3650 * 24)),
            Action::IssueCertificates { nodes, operator } => self.issue(nodes, *operator),
            Action::ApplyObject(id) => {
                let hash = self.observed().desired[id].clone();
                self.objects.insert(
                    id.clone(),
                    Present {
                        hash: Some(hash),
                        owned: true,
                        drifted: false,
                    },
                );
            }
            Action::RemoveObject(id) => drop(self.objects.remove(id)),
            Action::ApplyWorkload {
                replicas,
                resource_version,
            } => self.apply_workload(*replicas, resource_version.as_deref()),
            Action::Drain {
                uid,
                leave_control_group,
                ..
            } => self.drain(uid, *leave_control_group),
            Action::Undrain { uid, .. } => {
                if let Some(node) = self.node(uid) {
                    node.draining = false;
                    node.asked = false;
                    node.sessions = SESSIONS;
                }
            }
            Action::DeleteNode { uid, reason, .. } => self.delete_node(uid, *reason),
            Action::DeleteVolume { node, uid } => self.delete_volume(node, uid),
            Action::RemoveVoter { voter, .. } => drop(self.voters.remove(voter)),
            Action::DeleteWorkload { .. } => {
                self.workload = None;
                self.nodes.iter_mut().for_each(|node| node.terminating = true);
            }
            Action::OrphanWorkload { .. } => self.workload = None,
            Action::AcknowledgeRewind { .. }
            | Action::Database(_)
            | Action::CreateRepartition(_)
            | Action::CancelRepartition { .. }
            | Action::FinishRepartition { .. }
            | Action::DeleteRepartition { .. } => {
                panic!("{action:?} in Manual mode")
            }
            Action::GrowVolume { .. }
            | Action::Backup(_)
            | Action::AdoptSecret(_)
            | Action::ProtectFromPruning(_)
            | Action::SetCommonMetadata(_)
            | Action::SetZone { .. } => {}
            Action::DeleteSecret(kind) => drop(self.secrets.present.remove(kind)),
            Action::RemoveFinalizer => {
                self.cluster.metadata.finalizers = None;
                self.deleted = self.cluster.metadata.deletion_timestamp.is_some();
            }
        }
    }

    fn create_secret(&mut self, kind: SecretKind) {
        self.secrets.present.insert(kind);
        if kind == SecretKind::Storage {
            self.storage_keys_made += 1;
        }
        if kind == SecretKind::Authority {
            self.secrets.authority_not_after = Some(self.later(3650 * 24));
        }
    }

    fn later(&self, hours: i64) -> Timestamp {
        self.now + SignedDuration::from_hours(hours)
    }

    fn issue(&mut self, nodes: &[String], operator: bool) {
        assert!(
            self.secrets.present.contains(&SecretKind::Authority),
            "issued without an authority"
        );
        self.secrets.present.insert(SecretKind::NodeTls);
        let certificate = Certificate {
            not_before: self.now,
            not_after: self.later(90 * 24),
        };
        for node in nodes {
            self.secrets.certificates.insert(node.clone(), certificate);
        }
        if operator {
            self.secrets.operator_certificate = Some(certificate);
        }
    }

    fn apply_workload(&mut self, replicas: u32, resource_version: Option<&str>) {
        let present = self
            .workload
            .as_ref()
            .map(|workload| workload.resource_version.as_str());
        assert_eq!(
            present, resource_version,
            "written over a state that was not observed"
        );
        for ordinal in 0..replicas {
            assert!(
                self.secrets.certificates.contains_key(&name(ordinal)),
                "ordinal {ordinal} before its certificate"
            );
        }
        assert!(
            self.secrets.present.contains(&SecretKind::Storage)
                && self.secrets.present.contains(&SecretKind::Cluster)
        );
        if let Some(workload) = &self.workload
            && replicas < workload.replicas
        {
            assert_eq!(
                replicas + 1,
                workload.replicas,
                "more than one ordinal at a time\n{}",
                self.log.join("\n")
            );
            self.check_scale_in(replicas);
        }
        let intent = Intent::of(&self.observed());
        self.versions += 1;
        self.template = (intent.revision.clone(), intent.image.clone());
        let previous = self.workload.take();
        self.workload = Some(Workload {
            uid: previous.map_or_else(|| format!("w{}", self.versions), |workload| workload.uid),
            resource_version: self.versions.to_string(),
            replicas,
            hash: Some(intent.revision),
            owned: true,
            drifted: false,
            default_image: Some("tim:1".into()),
            volume_size: None,
            claim_template_differs: false,
            deleting: false,
        });
    }

    fn check_scale_in(&self, ordinal: u32) {
        let Some(node) = self.nodes.iter().find(|node| node.ordinal == ordinal) else {
            return;
        };
        assert!(
            !serves(node),
            "{} goes though it serves\n{}",
            name(ordinal),
            self.log.join("\n")
        );
        assert!(
            !self.voters.contains(&name(ordinal)) || self.cluster.spec.replicas == 0,
            "{} goes though the group counts on it",
            name(ordinal)
        );
        // A lost node is not a voluntary disruption, so its ordinal may be removed while another node is
        // drained.
        if !(node.lost && node.terminating) {
            self.check_nobody_else_is_away(&node.uid);
        }
    }

    fn drain(&mut self, uid: &str, leave: bool) {
        self.check_nobody_else_is_away(uid);
        let Some(node) = self.node(uid) else { return };
        node.draining = true;
        node.asked = true;
        let name = name(node.ordinal);
        let stuck = node.stuck;
        if leave && !stuck && self.voters.len() > 1 {
            self.voters.remove(&name);
        }
    }

    fn delete_node(&mut self, uid: &str, reason: DeleteReason) {
        let Some(node) = self.nodes.iter().find(|node| node.uid == uid) else {
            return;
        };
        match reason {
            DeleteReason::Broken => assert!(
                !serves(node),
                "a serving node deleted as broken\n{}",
                self.log.join("\n")
            ),
            DeleteReason::Replaced => {
                assert!(
                    node.draining && node.sessions == 0,
                    "deleted before it was empty\n{}",
                    self.log.join("\n")
                );
                self.check_nobody_else_is_away(uid);
            }
            DeleteReason::DrainTimeout => assert!(node.draining, "timed out without a drain"),
            DeleteReason::NewVolume => {}
            DeleteReason::Lost => assert!(
                !self
                    .observed()
                    .nodes
                    .iter()
                    .any(|node| node.uid == uid && node.report.is_some())
            ),
        }
        for node in self.nodes.iter_mut().filter(|node| node.uid == uid) {
            node.terminating = true;
            node.lost &= reason != DeleteReason::Lost;
        }
    }

    /// Returns the administrator's request to replace the node's present volume.
    fn request_for(&self, node: &str) -> Option<ReplaceRequest> {
        let request = ReplaceRequest::of(&self.cluster)?.ok()?;
        let volume = self.volumes.as_ref()?.get(node)?;
        (request.node == node && request.claim_uid == volume.uid).then_some(request)
    }

    /// Returns whether the node's machine has been lost for longer than the spec tolerates.
    fn is_given_up(&self, node: &str) -> bool {
        let delay = self.cluster.spec.disruption.replace_lost_pod_after_seconds;
        let pod = self
            .nodes
            .iter()
            .find(|pod| name(pod.ordinal) == node && pod.terminating);
        let since = pod.and_then(|pod| pod.stopped);
        since
            .zip(delay)
            .is_some_and(|(since, delay)| self.now.duration_since(since).as_secs() >= delay.into())
    }

    /// Asserts that the operator gives up a voter by itself only while the others are a quorum. A scale-in
    /// may ask regardless, because the control group decides, and no volume depends on it.
    fn check_quorum_without(&self, voter: &str) {
        let wanted = self.cluster.spec.replicas.cast_unsigned();
        let scales_in = self.workload.iter().any(|workload| workload.replicas > wanted)
            || self.nodes.iter().any(|pod| pod.ordinal >= wanted);
        if scales_in || !self.is_given_up(voter) || self.request_for(voter).is_some() {
            return;
        }
        let serving = self
            .nodes
            .iter()
            .filter(|pod| serves(pod) && self.voters.contains(&name(pod.ordinal)));
        assert!(
            2 * serving.count() > self.voters.len(),
            "{voter} is given up without a quorum\n{}",
            self.log.join("\n")
        );
    }

    fn delete_volume(&mut self, node: &str, uid: &str) {
        let request = self.request_for(node);
        assert!(
            request.is_some() || self.is_given_up(node),
            "nobody has asked to replace {node}"
        );
        let log = self.log.join("\n");
        let mut pods = self.nodes.iter().filter(|pod| name(pod.ordinal) == node);
        assert!(
            !pods.any(serves),
            "{node} loses its volume while it serves\n{log}"
        );
        assert!(
            request.is_some_and(|request| request.force) || !self.voters.contains(node),
            "{node} loses its volume as a voter\n{log}"
        );
        let volume = self.volumes.as_mut().and_then(|volumes| volumes.get_mut(node));
        let volume = volume.expect("the volume");
        assert_eq!(volume.uid, uid);
        volume.deleting = true;
    }

    /// Removes the claims that are deleted and unused, and creates the missing ones.
    fn provision(&mut self) {
        let Some(volumes) = &mut self.volumes else { return };
        let in_use = |claim: &str| self.nodes.iter().any(|node| name(node.ordinal) == claim);
        volumes.retain(|claim, volume| !volume.deleting || in_use(claim));
        for ordinal in 0..self.workload.as_ref().map_or(0, |workload| workload.replicas) {
            volumes.entry(name(ordinal)).or_insert_with(|| Volume {
                uid: format!("v{ordinal}-{}", self.now.as_second()),
                requested_size: "1Gi".into(),
                capacity: Some("1Gi".into()),
                ..Volume::default()
            });
        }
    }

    /// Asserts that no other node is voluntarily disrupted. Failed nodes do not count.
    fn check_nobody_else_is_away(&self, uid: &str) {
        let others: Vec<_> = self
            .nodes
            .iter()
            .filter(|node| {
                node.uid != uid && node.asked && node.stopped.is_none() && (node.draining || node.terminating)
            })
            .collect();
        assert!(
            others.is_empty(),
            "{uid} and {others:?} at once\n{}",
            self.log.join("\n")
        );
    }

    fn node(&mut self, uid: &str) -> Option<&mut ModelNode> {
        self.nodes
            .iter_mut()
            .find(|node| node.uid == uid && !node.terminating)
    }

    /// Advances the StatefulSet controller and the nodes by one tick.
    pub(crate) fn live(&mut self) {
        self.now += SignedDuration::from_secs(1);
        self.nodes.retain(|node| !node.terminating || node.lost);
        self.provision();
        let kept = self
            .workload
            .as_ref()
            .map_or(u32::MAX, |workload| workload.replicas);
        for node in &mut self.nodes {
            node.starting = node.starting.saturating_sub(u32::from(node.image != BAD_IMAGE));
            if node.starting == 0 && !node.draining && node.stopped.is_none() && node.image != BAD_IMAGE {
                node.sessions = SESSIONS;
                node.messages.0 += if self.idle { 0 } else { SESSIONS };
                self.voters.insert(name(node.ordinal));
            }
            if node.draining && node.stopped.is_none() && !node.stuck {
                node.sessions = node.sessions.saturating_sub(DRAINED_PER_TICK);
            }
            if node.ordinal >= kept {
                node.terminating = true;
            }
            // A frozen process is eventually killed.
            if node
                .stopped
                .is_some_and(|since| self.now.duration_since(since).as_secs() > 15)
            {
                node.terminating = true;
            }
        }
        if let Some(workload) = &self.workload {
            for ordinal in 0..workload.replicas {
                if !self.nodes.iter().any(|node| node.ordinal == ordinal) {
                    self.lives += 1;
                    self.nodes.push(ModelNode {
                        ordinal,
                        uid: format!("u{}", self.lives),
                        revision: self.template.0.clone(),
                        image: self.template.1.clone(),
                        created: self.now,
                        terminating: false,
                        starting: 2,
                        sessions: 0,
                        draining: false,
                        asked: false,
                        stuck: false,
                        stopped: None,
                        lost: false,
                        restarts: 0,
                        messages: (0, 0),
                        failed: (0, 0),
                        cause: None,
                    });
                }
            }
        }
        self.nodes.sort_by_key(|node| node.ordinal);
    }
}

pub(crate) fn serves(node: &ModelNode) -> bool {
    node.starting == 0
        && !node.draining
        && !node.terminating
        && node.stopped.is_none()
        && node.image != BAD_IMAGE
}

pub(crate) fn name(ordinal: u32) -> String {
    format!("chat-{ordinal}")
}

/// Returns the observation of three serving nodes.
pub(crate) fn running() -> Observed {
    let mut model = Model::chat();
    model.settle();
    model.observed()
}

/// Returns the status and message of a planned condition, separated by a space.
pub(crate) fn planned_condition(observed: &Observed, type_: &str) -> String {
    let conditions = plan(observed).status.conditions;
    let found = conditions
        .iter()
        .find(|condition| condition.type_ == type_)
        .expect(type_);
    format!("{} {}", found.status, found.message)
}

/// Makes the planned actions that match fail repeatedly, and returns the actions that can still be carried
/// out.
pub(crate) fn refuse(observed: &mut Observed, refused: impl Fn(&Action) -> bool) -> Vec<Action> {
    let failed = plan(observed)
        .actions
        .into_iter()
        .filter(refused)
        .map(|action| FailedAction {
            action,
            report: Some(Report::new(&REFUSED, "denied by policy")),
            attempts: 3,
        });
    observed.kubernetes.failed = failed.collect();
    assert!(
        !observed.kubernetes.failed.is_empty(),
        "no such action is planned"
    );
    let actions = plan(observed).actions;
    let feasible = (0..actions.len()).filter(|index| !steps::is_stuck(observed, &actions, *index));
    feasible.map(|index| actions[index].clone()).collect()
}
