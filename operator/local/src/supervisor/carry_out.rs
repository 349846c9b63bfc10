//! Executes a plan with processes and files.

use super::Supervisor;
use super::liveness::{Finding, SAMPLE_INTERVAL};
use crate::control::ControlError;
use crate::data_centers;
use crate::event::Event;
use crate::file::FileError;
use crate::objects::ObjectError;
use crate::trust::TrustFileError;
use crate::workload::WorkloadRecord;
use jiff::Timestamp;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tim_control::Call;
use tim_crds::{TimCluster, TimRepartition};
use tim_plan::action::DeleteReason;
use tim_plan::{Action, SecretKind};

/// An action failed. The next plan retries it if it is still needed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ActionError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Objects(#[from] ObjectError),
    #[error(transparent)]
    Trust(#[from] TrustFileError),
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error("cannot query nodes until the supervisor has a certificate")]
    NoControls,
    #[error("{0} is not running")]
    NotRunning(String),
}

impl Supervisor {
    pub(super) async fn carry_out(&mut self, action: &Action) -> Result<(), ActionError> {
        match action {
            Action::AddFinalizer => self.set_finalizer(true),
            Action::RemoveFinalizer => self.set_finalizer(false),
            Action::CreateSecret(SecretKind::Storage) if self.cluster.spec.data_center.is_some() => {
                self.write_shared_storage_key()
            }
            Action::CreateSecret(kind) => {
                self.change_trust(|supervisor| supervisor.trust.create(*kind, Timestamp::now()))
            }
            Action::DeleteSecret(kind) => self.change_trust(|supervisor| supervisor.trust.delete(*kind)),
            Action::AppendStorageKeys { generation } => {
                self.change_trust(|supervisor| supervisor.trust.append_storage_keys(*generation))
            }
            Action::RenewAuthority => {
                self.change_trust(|supervisor| supervisor.trust.renew_authority(Timestamp::now()))
            }
            Action::IssueCertificates { nodes, operator } => self.issue(nodes, *operator),
            Action::ApplyWorkload {
                replicas,
                resource_version,
            } => {
                let hash = "processes";
                WorkloadRecord::apply(&self.directory, *replicas, hash, resource_version.as_deref())?;
                Ok(())
            }
            Action::OrphanWorkload { .. } => Ok(WorkloadRecord::delete(&self.directory)?),
            Action::DeleteWorkload { .. } => {
                WorkloadRecord::delete(&self.directory)?;
                self.runner.terminate_all(self.grace());
                Ok(())
            }
            Action::Drain {
                node,
                uid,
                deadline,
                leave_control_group,
            } => {
                let call = Call::Drain {
                    uid: uid.clone(),
                    deadline: *deadline,
                    leave_control_group: *leave_control_group,
                };
                self.request(node, self.address_of(node, uid)?, call).await
            }
            Action::Undrain { node, uid } => {
                self.request(node, self.address_of(node, uid)?, Call::Undrain)
                    .await
            }
            Action::DeleteNode { node, uid, reason } => {
                self.runner
                    .terminate(node, uid, self.grace(), stop_cause(*reason));
                Ok(())
            }
            Action::AcknowledgeRewind { epoch, via } => {
                let call = Call::AcknowledgeRewind { epoch: *epoch };
                self.request(via, self.running_address(via)?, call).await
            }
            Action::RemoveVoter { voter, via } => {
                let call = Call::RemoveVoter { voter: voter.clone() };
                self.request(via, self.running_address(via)?, call).await
            }
            Action::Database(action) => Ok(crate::managed::carry_out(&self.directory, action)?),
            Action::CreateRepartition(step) => self.create_repartition(step),
            Action::CancelRepartition { name } => self.cancel_repartition(name),
            Action::FinishRepartition { name } => self.finish_repartition(name),
            Action::DeleteRepartition { name } => Ok(self.store.delete::<TimRepartition>(name)?),
            // These actions apply only to Kubernetes objects and volumes, and never occur in a local plan.
            Action::ApplyObject(_)
            | Action::RemoveObject(_)
            | Action::GrowVolume { .. }
            | Action::Backup(_)
            | Action::DeleteVolume { .. }
            | Action::RecordHeldData
            | Action::AdoptSecret(_)
            | Action::ProtectFromPruning(_)
            | Action::SetCommonMetadata(_)
            | Action::SetZone { .. } => Ok(()),
        }
    }

    fn write_shared_storage_key(&mut self) -> Result<(), ActionError> {
        self.trust_looked = None;
        Ok(data_centers::write_storage_key(
            &self.settings.directory,
            &self.cluster,
        )?)
    }

    fn running_address(&self, name: &str) -> Result<SocketAddr, ActionError> {
        let address = self.runner.node(name).map(|node| node.record.peer_address());
        address.ok_or_else(|| ActionError::NotRunning(name.to_owned()))
    }

    fn grace(&self) -> Duration {
        Duration::from_secs(
            u64::try_from(self.cluster.spec.pod.termination_grace_period_seconds).unwrap_or(0),
        )
    }

    fn set_finalizer(&mut self, there: bool) -> Result<(), ActionError> {
        let name = self.settings.cluster.clone();
        self.cluster = self.store.edit::<TimCluster, ObjectError>(&name, |cluster| {
            let finalizers = cluster.metadata.finalizers.get_or_insert_default();
            finalizers.retain(|finalizer| finalizer != tim_crds::labels::FINALIZER);
            if there {
                finalizers.push(tim_crds::labels::FINALIZER.to_owned());
            }
            Ok(())
        })?;
        Ok(())
    }

    fn change_trust(
        &mut self,
        change: impl FnOnce(&Self) -> Result<(), TrustFileError>,
    ) -> Result<(), ActionError> {
        self.trust_looked = None;
        Ok(change(self)?)
    }

    fn issue(&mut self, nodes: &[String], operator: bool) -> Result<(), ActionError> {
        self.trust_looked = None;
        self.trust.create(SecretKind::NodeTls, Timestamp::now())?;
        self.trust.issue(nodes, operator, Timestamp::now())?;
        if operator {
            self.load_controls();
        }
        Ok(())
    }

    /// Sends a request whose refusal fails the action.
    async fn request(&self, node: &str, address: SocketAddr, call: Call) -> Result<(), ActionError> {
        let response = self.asking()?.send(node, address, call).await?;
        match response.refusal_text() {
            Some(reason) => Err(ControlError {
                node: node.to_owned(),
                reason,
            }
            .into()),
            None => Ok(()),
        }
    }

    pub(super) fn asking(&self) -> Result<Arc<crate::control::Controls>, ActionError> {
        self.controls.clone().ok_or(ActionError::NoControls)
    }

    /// Returns the address of the node instance with this UID.
    fn address_of(&self, node: &str, uid: &str) -> Result<SocketAddr, ActionError> {
        let managed = self
            .runner
            .node(node)
            .filter(|managed| managed.life().is_some_and(|life| life.uid() == uid));
        managed
            .map(|managed| managed.record.peer_address())
            .ok_or_else(|| ActionError::NotRunning(node.to_owned()))
    }

    /// Reports slow nodes and kills hung ones, which the runner then restarts.
    pub(super) fn check_liveness(&mut self, now: Instant) {
        let Some(poller) = &self.poller else {
            return;
        };
        if now.duration_since(self.liveness_sampled) < SAMPLE_INTERVAL {
            return;
        }
        self.liveness_sampled = now;
        let mut before = std::mem::take(&mut self.liveness);
        let mut findings = Vec::new();
        let running = self.runner.nodes().filter(|node| !node.is_terminating());
        for (node, life) in running.filter_map(|node| Some((node, node.life()?))) {
            let uid = life.uid();
            let mut liveness = before.remove(&uid).unwrap_or_default();
            let answered = poller.answer(&uid).map(|answer| answer.at);
            let finding = life
                .process
                .usage()
                .and_then(|usage| liveness.sample(answered, usage, now));
            findings.extend(finding.map(|finding| (node.name.clone(), finding)));
            self.liveness.insert(uid, liveness);
        }
        for (node, finding) in findings {
            match finding {
                Finding::Slow(silent) => {
                    tracing::warn!(node, silent_seconds = silent.as_secs(), "node is slow");
                    self.say(Event::Slow { node, silent });
                }
                Finding::Responding => {
                    tracing::info!(node, "node is responding again");
                    self.say(Event::Responding { node });
                }
                Finding::Hung(reason) => self.runner.kill(&node, format!("was killed ({reason})")),
            }
        }
    }
}

fn stop_cause(reason: DeleteReason) -> &'static str {
    match reason {
        DeleteReason::Replaced => "drained and stopped to apply changes",
        DeleteReason::Broken => "was not serving and was stopped to apply changes",
        DeleteReason::DrainTimeout => "exceeded its drain timeout and was stopped to apply changes",
        DeleteReason::NewVolume | DeleteReason::Lost => "was stopped to be replaced",
    }
}
