//! TimRepartitions of the cluster, driven through the nodes' control API by the same planner as on
//! Kubernetes.

use super::carry_out::ActionError;
use super::{Supervisor, SupervisorError};
use crate::control::Controls;
use crate::event::{Event, Milestone};
use crate::objects::ObjectError;
use jiff::Timestamp;
use kube::ResourceExt;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};
use tim_control::{Call, Response};
use tim_crds::{TimRepartition, labels};
use tim_plan::observed::{Observed, RepartitionSummary};
use tim_plan::repartition::{self as planner, Action, OperationLookup};

/// State kept between two polls.
#[derive(Debug, Default)]
pub(super) struct RepartitionTracker {
    /// The milestone that was reported last, by name.
    said: BTreeMap<String, Milestone>,
    due: Option<Instant>,
    /// Fingerprint of the objects at the last poll. A changed object is handled at once.
    fingerprint: Vec<(PathBuf, SystemTime, u64)>,
}

impl Supervisor {
    /// Returns this cluster's repartitions, oldest first.
    pub(super) fn own_repartitions(&self) -> Result<Vec<TimRepartition>, SupervisorError> {
        let mut own: Vec<TimRepartition> = self.store.list()?;
        own.retain(|repartition| repartition.spec.cluster_ref.name == self.settings.cluster);
        own.sort_by_key(|repartition| repartition.creation_timestamp().map(|time| time.0));
        Ok(own)
    }

    /// Returns the unfinished repartitions, for the cluster planner.
    pub(super) fn repartition_summaries(&self) -> Result<Vec<RepartitionSummary>, SupervisorError> {
        let own = self.own_repartitions()?;
        Ok(own.iter().filter_map(RepartitionSummary::of).collect())
    }

    /// Returns the repartitions that were created for a declarative layout, including finished ones.
    pub(super) fn layout_steps(&self) -> Result<Vec<TimRepartition>, SupervisorError> {
        let mut own = self.own_repartitions()?;
        own.retain(|repartition| tim_plan::layout::step_number(repartition).is_some());
        Ok(own)
    }

    /// Creates a step of the layout. An existing object is never overwritten.
    pub(super) fn create_repartition(&self, step: &TimRepartition) -> Result<(), ActionError> {
        if self.store.get::<TimRepartition>(&step.name_any())?.is_none() {
            self.store.add(step.clone())?;
        }
        Ok(())
    }

    pub(super) fn cancel_repartition(&self, name: &str) -> Result<(), ActionError> {
        let patch = serde_json::json!({"spec": {"cancel": true}});
        self.store.patch::<TimRepartition>(name, &patch)?;
        Ok(())
    }

    pub(super) fn finish_repartition(&self, name: &str) -> Result<(), ActionError> {
        let patch = serde_json::json!({"spec": {"rollback": {"windowSeconds": 0}}});
        self.store.patch::<TimRepartition>(name, &patch)?;
        Ok(())
    }

    /// Reconciles each repartition once. Returns whether one is in progress.
    pub(super) async fn drive_repartitions(&mut self, observed: &Observed) -> Result<bool, SupervisorError> {
        let unchanged = self.repartitions.fingerprint == self.seen.repartitions;
        if unchanged && self.repartitions.due.is_some_and(|due| Instant::now() < due) {
            return Ok(self.repartitions.said.values().any(|said| !said.phase.is_final()));
        }
        self.repartitions.fingerprint.clone_from(&self.seen.repartitions);
        let own = self.own_repartitions()?;
        let exists = |name: &String| own.iter().any(|repartition| repartition.name_any() == *name);
        self.repartitions.said.retain(|name, _| exists(name));
        let mut busy = false;
        for repartition in own {
            let unfinished = !is_over(&repartition);
            // A finished repartition is reconciled only until its finalizer is removed.
            if unfinished || has_finalizer(&repartition) {
                Box::pin(self.drive(repartition, observed)).await?;
            }
            busy |= unfinished;
        }
        let pause = if busy {
            Duration::from_millis(250)
        } else {
            Duration::from_secs(1)
        };
        self.repartitions.due = Some(Instant::now() + pause);
        Ok(busy)
    }

    async fn drive(
        &mut self,
        repartition: TimRepartition,
        cluster: &Observed,
    ) -> Result<(), SupervisorError> {
        let name = repartition.name_any();
        let mut observed = self.observe_repartition(repartition, cluster).await;
        let mut plan = planner::plan(&observed);
        match self.carry_out_repartition(&name, &plan.actions).await {
            Ok(None) => {}
            Ok(refusal) => {
                observed.refusal = refusal;
                plan = planner::plan(&observed);
            }
            Err(error) => tracing::warn!(repartition = name, %error, "repartition step failed; retrying"),
        }
        self.store.write_status::<TimRepartition>(&name, &plan.status)?;
        let now = Milestone::of(&plan.status);
        if self.repartitions.said.get(&name) != Some(&now) {
            let reason = plan.status.phase_reason;
            self.say(Event::Repartition {
                name: name.clone(),
                phase: now.phase.as_str().into(),
                reason,
            });
            self.repartitions.said.insert(name, now);
        }
        Ok(())
    }

    async fn observe_repartition(
        &self,
        repartition: TimRepartition,
        cluster: &Observed,
    ) -> planner::Observed {
        let reports = cluster.nodes.iter().filter_map(|node| node.report.as_ref());
        let newest = reports.max_by_key(|report| report.map_recency());
        let name = repartition.name_any();
        let operation_id = planner::operation_id(&repartition);
        planner::Observed {
            now: Timestamp::now(),
            cluster: Some(cluster.cluster.clone()),
            ranges: newest.map(|report| report.ranges.clone()).unwrap_or_default(),
            others: cluster
                .repartitions
                .iter()
                .filter(|other| other.name != name)
                .cloned()
                .collect(),
            known: self.known(&operation_id).await,
            refusal: None,
            nodes: cluster
                .nodes
                .iter()
                .filter_map(|node| Some((node.name.clone(), node.report.clone()?)))
                .collect(),
            repartition,
        }
    }

    /// Queries the nodes in turn, and returns the first report of the operation.
    async fn known(&self, operation_id: &str) -> OperationLookup {
        let mut known = OperationLookup::Silence;
        let Ok(controls) = self.asking() else {
            return known;
        };
        for (node, address) in self.answering() {
            let call = Call::RepartitionStatus {
                operation_id: operation_id.to_owned(),
            };
            match controls.send(&node, address, call).await.map(Response::lookup) {
                Ok(report @ OperationLookup::Report(_)) => return report,
                Ok(nothing) => known = nothing,
                Err(error) => tracing::debug!(%error, "request to a node failed"),
            }
        }
        known
    }

    /// Returns the responding nodes. The control group's leader is first, because it runs the operation.
    fn answering(&self) -> Vec<(String, SocketAddr)> {
        let mut replies = self.fresh_replies();
        replies.sort_by_key(|(_, reply)| !reply.control_group.as_ref().is_some_and(|group| group.leader));
        replies
            .into_iter()
            .filter_map(|(name, _)| {
                let address = self.runner.node(&name)?.record.peer_address();
                Some((name, address))
            })
            .collect()
    }

    /// Executes the actions. Returns the error code and details if the nodes refuse one.
    async fn carry_out_repartition(
        &self,
        name: &str,
        actions: &[Action],
    ) -> Result<Option<(String, String)>, ActionError> {
        for action in actions {
            let Some(call) = Call::of_repartition(action) else {
                self.set_repartition_finalizer(name, matches!(action, Action::AddFinalizer))?;
                continue;
            };
            let (controls, node, address) = self.driver()?;
            if let Some(cause) = controls.send(&node, address, call).await?.refusal {
                return Ok(Some((cause.code, cause.detail)));
            }
        }
        Ok(None)
    }

    fn driver(&self) -> Result<(std::sync::Arc<Controls>, String, SocketAddr), ActionError> {
        let controls = self.asking()?;
        let first = self.answering().into_iter().next();
        let (node, address) = first.ok_or_else(|| ActionError::NotRunning(String::from("no node")))?;
        Ok((controls, node, address))
    }

    fn set_repartition_finalizer(&self, name: &str, there: bool) -> Result<(), ActionError> {
        self.store
            .edit::<TimRepartition, ObjectError>(name, |repartition| {
                let finalizers = repartition.finalizers_mut();
                finalizers.retain(|finalizer| finalizer != labels::FINALIZER);
                if there {
                    finalizers.push(labels::FINALIZER.to_owned());
                }
                Ok(())
            })?;
        Ok(())
    }
}

fn is_over(repartition: &TimRepartition) -> bool {
    repartition
        .status
        .as_ref()
        .is_some_and(|status| status.phase.is_final())
}

fn has_finalizer(repartition: &TimRepartition) -> bool {
    repartition
        .finalizers()
        .iter()
        .any(|finalizer| finalizer == labels::FINALIZER)
}
