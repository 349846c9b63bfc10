//! Reads the pod and the volume claim of an evaluation database, as they are read for a node.

use super::Parts;
use crate::context::Context;
use crate::failure::Failure;
use crate::observe::snapshot::latest_warning;
use crate::observe::{claims, pods, present};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::{Api, ListParams};
use std::collections::BTreeMap;
use tim_crds::TimCluster;
use tim_plan::managed::{Server, objects};
use tim_plan::observed::PodStart;

impl Parts {
    /// Returns whether its StatefulSet has no ready pod. The watch of StatefulSets reports the beginning and
    /// the end of that, but pods, claims and Events are polled meanwhile.
    pub(super) fn is_waiting(&self) -> bool {
        self.set.as_ref().is_some_and(|set| {
            let ready = set.status.as_ref().and_then(|status| status.ready_replicas);
            ready.unwrap_or(0) == 0
        })
    }

    /// Sets `server` and `pending_pod`.
    #[tim_macros::boxed]
    pub(super) async fn read_server(
        &mut self,
        context: &Context,
        cluster: &TimCluster,
        database: &str,
    ) -> Result<(), Failure> {
        let namespace = cluster.namespace().unwrap_or_default();
        let mut pod = None;
        let mut warnings = BTreeMap::new();
        if self.is_waiting() {
            let named = format!("metadata.name={}", objects::pod_name(cluster, database));
            let api = Api::<Pod>::namespaced(context.client.clone(), &namespace);
            let found = api.list(&ListParams::default().fields(&named)).await;
            pod = found
                .map_err(Failure::api("list the databases' pods"))?
                .items
                .pop();
            let pending = pod.as_ref().filter(|pod| pods::is_pending(pod));
            let pending = pending.and_then(|pod| pod.uid());
            let incomplete = self
                .set
                .as_ref()
                .filter(|_| pod.is_none() || self.claim.is_none());
            let incomplete = incomplete.and_then(|set| set.uid());
            let unbound = self.claim.as_ref().filter(|claim| !claims::may_have_data(claim));
            let unbound = unbound.and_then(|claim| claim.uid());
            for uid in pending.into_iter().chain(incomplete).chain(unbound) {
                if let Some(warning) = latest_warning(context, &namespace, &uid).await {
                    warnings.insert(uid, warning);
                }
            }
        }
        let set = self.set.as_ref();
        let warning = |uid: Option<String>| warnings.get(&uid?);
        let pending = pod.as_ref().filter(|pod| pods::is_pending(pod));
        self.pending_pod = pending.and_then(|pod| pod.uid());
        self.server = Server {
            claim: self
                .claim
                .as_ref()
                .and_then(|claim| claims::volume(claim, set, &warnings)),
            claim_template: set.and_then(present::claim_template).and_then(|claim| {
                let class = claim.spec.as_ref()?.storage_class_name.clone();
                Some((class, claims::requested_size(claim)?.to_owned()))
            }),
            pod: pod.as_ref().map(|pod| PodStart {
                created: pod
                    .creation_timestamp()
                    .map_or(Timestamp::UNIX_EPOCH, |time| time.0),
                failure: pods::start_failure(pod),
                pending: pending.map(|pod| pods::pending_reason(pod, warning(pod.uid()))),
            }),
            refusal: set.and_then(|set| warning(set.uid())).cloned(),
        };
        Ok(())
    }

    /// Returns the size that its volume has, or will be created with.
    pub(super) fn volume_size(&self) -> Option<String> {
        let claim = self.server.claim.as_ref()?;
        Some(claim.capacity.as_ref().unwrap_or(&claim.requested_size).clone())
    }

    /// Returns whether its volume has less than it has requested.
    pub(super) fn is_expanding(&self) -> bool {
        let sizes = self.volume_size().zip(self.server.claim.as_ref());
        sizes.is_some_and(|(size, claim)| tim_plan::quantity::less(&size, &claim.requested_size))
    }
}
