//! Builds the planner's observation of a local cluster.

use super::{Supervisor, SupervisorError};
use crate::certificates;
use crate::node_record::Ports;
use crate::poller::StatusResponse;
use crate::runner::Managed;
use crate::workload::WorkloadRecord;
use crate::{data_centers, databases, federation, reservations};
use jiff::Timestamp;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_crds::TimCluster;
use tim_crds::cluster::{Listener, ListenerName};
use tim_plan::control_api;
use tim_plan::databases::Usage;
use tim_plan::federation::{Resolved, directory_node};
use tim_plan::observed::{
    Node, NodePhase, NodeReport, Observed, ReportedState, SILENCE, Secrets, StartFailure,
};

/// An older status response is too stale to show as progress.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(3);

impl Supervisor {
    pub(super) fn observe(&mut self) -> Result<Observed, SupervisorError> {
        let (mut cluster, managed) = crate::managed::read(&self.directory, &self.cluster)?;
        // Local nodes run a binary, not an image.
        cluster.spec.image = None;
        let further = databases::write_config_secrets(&self.store, &self.directory, &cluster)?;
        let settings = cluster.spec.federation.iter();
        let settings = settings.map(|_| self.directory.federation_settings());
        self.runner
            .use_further_configuration(settings.chain(further.files.clone()).collect());
        crate::secret_files::write(&self.store, &self.directory, &cluster)?;
        let issued = certificates::write(&self.store, &self.directory, &cluster)?;
        issued.leave_out_missing(&mut cluster);
        self.runner.use_certificates(issued.folders);
        let federation = self.follow_other_clusters(&mut cluster)?;
        let provided_key_problem = crate::provided_key::write(&self.store, &self.directory, &cluster)?;
        data_centers::supply_secret(&self.settings.directory, &cluster)?;
        let data_center_problem = data_centers::write_link_key(&self.settings.directory, &cluster)?;
        let nodes: Vec<Node> = self
            .runner
            .nodes()
            .filter_map(|node| self.observe_node(node))
            .collect();
        let usage = Usage {
            cluster: &cluster,
            nodes: &nodes,
            repartitions: &self.repartition_summaries()?,
        };
        self.places = databases::write(&self.store, &self.directory, &usage)?;
        let workload = WorkloadRecord::load(&self.directory)?;
        let mut observed = Observed {
            now: Timestamp::now(),
            default_image: self.image.clone(),
            shared_disk: true,
            config_problem: crate::launch::configuration_problem(&cluster),
            secrets: Secrets {
                data_center_problem,
                provided_key_problem,
                ..self.secrets.clone()
            },
            databases: databases::as_observed(&self.places),
            managed,
            listener_certificates: issued.observed,
            config_secrets: further.hashes,
            desired: BTreeMap::new(),
            // The workload holds only a replica count. Processes read their files at startup, and the
            // revision triggers restarts.
            desired_workload: String::from("processes"),
            present: BTreeMap::new(),
            workload: workload.as_ref().map(WorkloadRecord::observed),
            volumes: BTreeMap::new(),
            nodes,
            repartitions: self.repartition_summaries()?,
            layout_steps: self.layout_steps()?,
            federation,
            kubernetes: Default::default(),
            access: Default::default(),
            cluster,
        };
        crate::access::write(&self.directory, &mut observed, &further.files)?;
        Ok(observed)
    }

    /// Reserves ports and writes the federation settings. Fills addresses and ports into the spec, so that
    /// the revision changes when nodes must restart to use them.
    fn follow_other_clusters(&mut self, cluster: &mut TimCluster) -> Result<Resolved, SupervisorError> {
        let directory = &self.settings.directory;
        if !cluster.spec.has_listener(ListenerName::Border)
            && !reservations::exists(directory, &self.settings.cluster)
        {
            return Ok(Resolved::default());
        }
        let claimed = self.runner.claimed_first_ports();
        let placement =
            reservations::reserve_claimed(directory, cluster, self.settings.client_port, claimed)?;
        cluster.spec.data_center.clone_from(&placement.data_center);
        let ports = placement.own.filter(|_| cluster.spec.federation.is_some());
        self.runner.use_placement(placement);
        let Some(ports) = ports else {
            return Ok(Resolved::default());
        };
        for name in ListenerName::BETWEEN_CLUSTERS {
            // A declared listener comes first and has the same port.
            let required = reservations::required_port(cluster, name).map(|port| Listener {
                port,
                ..Listener::default_of(name)
            });
            cluster.spec.listeners.extend(required);
        }
        // There is no load balancer, so other clusters connect directly to the node that runs the directory.
        let nodes = Vec::from_iter(self.runner.nodes().filter_map(|node| self.observe_node(node)));
        let standby = directory_node(&nodes).filter(|node| node.ordinal != 0);
        let ports = match standby.and_then(|node| self.runner.node(&node.name)) {
            Some(node) => Ports {
                client: ports.client,
                ..node.record.ports
            },
            None => ports,
        };
        Ok(federation::write_settings(directory, cluster, ports)?)
    }

    fn observe_node(&self, node: &Managed) -> Option<Node> {
        let start_failure = node.start_failure().map(|report| StartFailure {
            cause: report.cause(),
            observed: report.observed().to_owned(),
        });
        let Some(life) = node.life() else {
            // A node between two processes is omitted, unless it fails to start.
            return start_failure.map(|start_failure| Node {
                name: node.name.clone(),
                ordinal: node.ordinal,
                uid: String::from("none"),
                revision: self.revision.clone(),
                phase: NodePhase::Failed,
                ready: false,
                created: Timestamp::now(),
                start_failure: Some(start_failure),
                report: None,
                silent_since: None,
            });
        };
        // A slow node keeps its last status. A process that has ended has no instance, and so no status.
        let answer = self.poller.as_ref().and_then(|poller| poller.answer(&life.uid()));
        let answer = answer.filter(|answer| answer.at.elapsed() < SILENCE.unsigned_abs());
        let report = answer.as_ref().map(|answer| NodeReport {
            balance: answer.balance.clone(),
            ..control_api::node_report(answer.reply.clone())
        });
        let ready = report
            .as_ref()
            .is_some_and(|report| report.state == ReportedState::Serving);
        let phase = if node.is_terminating() {
            NodePhase::Terminating
        } else {
            NodePhase::Running
        };
        Some(Node {
            name: node.name.clone(),
            ordinal: node.ordinal,
            uid: life.uid(),
            revision: life.revision.clone(),
            phase,
            ready,
            created: life.started,
            start_failure: start_failure.filter(|_| report.is_none()),
            silent_since: report.is_none().then(|| self.silent_since(&life.uid())).flatten(),
            report,
        })
    }

    /// Returns the instance's status response, unless it is stale.
    pub(super) fn fresh_answer(&self, uid: &str) -> Option<StatusResponse> {
        self.poller
            .as_ref()?
            .answer(uid)
            .filter(|answer| answer.at.elapsed() <= ANSWER_AGE_MAX)
    }

    fn silent_since(&self, uid: &str) -> Option<Timestamp> {
        let answer = self.poller.as_ref()?.answer(uid)?;
        Timestamp::now()
            .checked_sub(jiff::SignedDuration::try_from(answer.at.elapsed()).ok()?)
            .ok()
    }

    /// Returns the workload's replica count.
    pub(super) fn wanted_processes(&self) -> u32 {
        match WorkloadRecord::load(&self.directory) {
            Ok(record) => record.map_or(0, |record| record.replicas),
            Err(error) => {
                let code = tim_catalogue::configuration::UNREADABLE_FILE.code;
                tracing::error!(code, %error, "cannot read the workload record; running nodes are unaffected");
                self.runner
                    .nodes()
                    .map(|node| node.ordinal + 1)
                    .max()
                    .unwrap_or(0)
            }
        }
    }
}
