//! Reads everything that belongs to one cluster from the API server.

use super::{ManagedDatabases, pods, present, references, selector, short_forms};
use crate::context::Context;
use crate::failure::Failure;
use crate::secrets::ClusterSecrets;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod};
use kube::ResourceExt as _;
use kube::api::{Api, DynamicObject, ListParams};
use std::collections::BTreeMap;
use tim_crds::cluster::ListenerName;
use tim_crds::{TimBackup, TimCluster, TimRepartition};
use tim_plan::action::ObjectId;
use tim_plan::objects::DatabaseSecrets;
use tim_plan::observed::{ListenerCertificate, Warning};
use tim_plan::ownership::Ownership;
use tim_plan::{common_metadata, names};

/// Pending pods whose Events are read. The status shows only the first problem.
const EXPLAINED_PODS_MAX: usize = 3;
/// Events read per object.
const EVENTS_MAX: u32 = 100;

/// The Kubernetes objects of a cluster at one time.
#[derive(Clone, Default)]
pub(crate) struct Snapshot {
    pub(crate) secrets: ClusterSecrets,
    /// See [`short_forms::recorded_id`].
    pub(super) recorded_id: Option<String>,
    pub(super) databases: DatabaseSecrets,
    pub(crate) managed: ManagedDatabases,
    pub(super) mounted: tim_plan::last_working::Sources,
    pub(super) config_secrets: BTreeMap<String, Option<String>>,
    pub(super) listener_certificates: BTreeMap<ListenerName, ListenerCertificate>,
    pub(super) objects: BTreeMap<ObjectId, DynamicObject>,
    pub(super) stateful_set: Option<StatefulSet>,
    /// Pods by name.
    pub(crate) pods: BTreeMap<String, Pod>,
    /// Volume claims by the name of their node.
    pub(crate) claims: BTreeMap<String, PersistentVolumeClaim>,
    pub(super) repartitions: Vec<TimRepartition>,
    pub(super) backups: Vec<TimBackup>,
    /// The TimClusters that `federation.bootstrap` names.
    pub(super) neighbours: Vec<TimCluster>,
    /// The latest warning about each pending pod and its unbound claim, and about the StatefulSet if a pod is
    /// missing, by UID.
    pub(super) warnings: BTreeMap<String, Warning>,
    /// Whether the snapshot depends on Events or on the objects of a database template, which are not
    /// watched.
    pub(super) has_waiting_objects: bool,
    /// Whether it depends on another controller's object, which is not watched either.
    pub(super) has_name_conflict: bool,
}

impl Snapshot {
    #[tim_macros::boxed]
    pub(super) async fn read(context: &Context, cluster: &TimCluster) -> Result<Self, Failure> {
        let name = cluster.name_any();
        let namespace = cluster.namespace().unwrap_or_default();
        let client = || context.client.clone();
        let stateful_set = Api::<StatefulSet>::namespaced(client(), &namespace)
            .get_opt(&names::workload(&name))
            .await
            .map_err(Failure::api(format!("read StatefulSet {name}")))?;
        let recorded_id = short_forms::recorded_id(context, cluster).await?;
        // First, because an unfinished restore sets the managed databases aside.
        let cluster = &short_forms::expanded(context, cluster, stateful_set.as_ref(), recorded_id.as_deref());
        let managed = ManagedDatabases::read(context, cluster).await?;
        let cluster = &*managed.inventory.merge(cluster);
        let pods = Api::<Pod>::namespaced(client(), &namespace)
            .list(&selector(&name))
            .await
            .map_err(Failure::api("list pods"))?;
        let claims = Api::<PersistentVolumeClaim>::namespaced(client(), &namespace)
            .list(&selector(&name))
            .await
            .map_err(Failure::api("list volume claims"))?;
        // Copies, such as those of `kubectl debug` or a cloned claim, have the same labels.
        let is_node = |node: &str| names::ordinal(&name, node).is_some();
        let pods = pods.into_iter().map(|pod| (pod.name_any(), pod));
        let claims = claims
            .into_iter()
            .filter_map(|claim| Some((names::node_of_claim(&claim.name_any())?.to_owned(), claim)));
        let pods = pods.filter(|(node, _)| is_node(node)).collect();
        let claims = claims.filter(|(node, _)| is_node(node)).collect();
        let mut snapshot = Self {
            secrets: ClusterSecrets::read(context, cluster).await?,
            databases: references::databases(context, cluster).await?,
            mounted: references::mounted(context, cluster).await?,
            config_secrets: references::config_secrets(context, cluster).await?,
            listener_certificates: references::listener_certificates(context, cluster).await?,
            objects: present::read(context, cluster).await?,
            repartitions: references::repartitions(context, cluster).await?,
            backups: references::backups(context, cluster).await?,
            neighbours: references::neighbours(context, cluster).await?,
            recorded_id,
            managed,
            stateful_set,
            pods,
            claims,
            warnings: BTreeMap::new(),
            has_waiting_objects: false,
            has_name_conflict: false,
        };
        snapshot.databases.has_held_data = snapshot.secrets.has_held_data == Some(true);
        snapshot.managed.add_authorities(&mut snapshot.databases);
        let set = snapshot.stateful_set.as_ref();
        if let Some(previous) = set.and_then(|set| tim_plan::provided_key::previous_location(cluster, set)) {
            snapshot.secrets.check_move(context, cluster, &previous).await?;
        }
        let mut waiting = snapshot.waiting();
        waiting.extend(short_forms::service_without_address(cluster, &snapshot));
        snapshot.has_waiting_objects = !waiting.is_empty() || snapshot.managed.is_polled();
        // A Certificate is not watched, and its status explains a missing Secret.
        let client_certificate = snapshot.listener_certificates.get(&ListenerName::Client);
        snapshot.has_waiting_objects |=
            cluster.spec.host.is_some() && client_certificate == Some(&ListenerCertificate::SecretMissing);
        snapshot.has_name_conflict = snapshot.has_name_conflict(cluster);
        snapshot.drop_managed_fields();
        for uid in waiting {
            if let Some(warning) = latest_warning(context, &namespace, &uid).await {
                snapshot.warnings.insert(uid, warning);
            }
        }
        Ok(snapshot)
    }

    /// Drops managed fields. They are often larger than the rest of an object, and snapshots are cached.
    fn drop_managed_fields(&mut self) {
        let objects = self.objects.values_mut().map(|object| &mut object.metadata);
        objects
            .chain(self.stateful_set.iter_mut().map(|set| &mut set.metadata))
            .chain(self.pods.values_mut().map(|pod| &mut pod.metadata))
            .chain(self.claims.values_mut().map(|claim| &mut claim.metadata))
            .chain(self.repartitions.iter_mut().map(|step| &mut step.metadata))
            .chain(self.neighbours.iter_mut().map(|cluster| &mut cluster.metadata))
            .for_each(|metadata| metadata.managed_fields = None);
    }

    /// Returns the host name or IP address of each Service's load balancer, by the Service's name.
    pub(super) fn load_balancers(&self) -> BTreeMap<String, String> {
        let services = self.objects.iter().filter(|(id, _)| id.kind == "Service");
        let hosts = services.filter_map(|(id, object)| {
            let ingress = object.data.pointer("/status/loadBalancer/ingress/0")?;
            let host = ingress.get("ip").or_else(|| ingress.get("hostname"))?;
            Some((id.name.clone(), host.as_str()?.to_owned()))
        });
        hosts.collect()
    }

    /// Returns a patch for each pod, volume claim and generated key whose `spec.commonMetadata` is out of
    /// date.
    pub(crate) fn metadata_patches(&self, cluster: &TimCluster) -> BTreeMap<ObjectId, serde_json::Value> {
        let common = &common_metadata::of_retained(cluster);
        let of_pods = common_metadata::of_pods(cluster);
        let pods = self.pods.values().map(|pod| ("Pod", &of_pods, &pod.metadata));
        let claims = self
            .claims
            .values()
            .map(|claim| ("PersistentVolumeClaim", common, &claim.metadata));
        let secrets = self
            .secrets
            .generated(cluster)
            .into_iter()
            .map(|metadata| ("Secret", common, metadata));
        let all = pods.chain(claims).chain(secrets);
        all.filter(|(_, _, live)| live.deletion_timestamp.is_none())
            .filter_map(|(kind, common, live)| {
                Some((
                    ObjectId::new(kind, live.name.clone()?),
                    common_metadata::patch(common, live)?,
                ))
            })
            .collect()
    }

    /// Returns the UIDs of the objects whose Events may explain a delay.
    fn waiting(&self) -> Vec<String> {
        let incomplete = self.stateful_set.iter().filter(|set| {
            let mut ordinals = 0..present::replicas(set);
            ordinals.any(|ordinal| !self.pods.contains_key(&names::node(&set.name_any(), ordinal)))
        });
        let pending = self.pods.values().filter(|pod| pods::is_pending(pod));
        let pending = pending.take(EXPLAINED_PODS_MAX);
        let claims = pending.clone().filter_map(|pod| self.claims.get(&pod.name_any()));
        let unbound = claims.filter(|claim| claim.spec.iter().all(|spec| spec.volume_name.is_none()));
        incomplete
            .filter_map(|set| set.uid())
            .chain(pending.filter_map(|pod| pod.uid()))
            .chain(unbound.filter_map(|claim| claim.uid()))
            .collect()
    }

    fn has_name_conflict(&self, cluster: &TimCluster) -> bool {
        let name = cluster.name_any();
        // Some names are needed only if the spec asks for the object.
        let is_needed = |id: &ObjectId| match id.kind.as_str() {
            "Ingress" => cluster.spec.ingress.is_some(),
            "HTTPRoute" => cluster.spec.http_route.is_some(),
            "Certificate" => cluster.spec.host.is_some(),
            "NetworkPolicy" => cluster.spec.network_policy.enabled,
            "Service" if id.name == names::border_service(&name) => {
                cluster.spec.has_listener(ListenerName::Border)
            }
            "Service" if id.name == names::directory_service(&name) => cluster.spec.federation.is_some(),
            "Secret" if id.name == names::federation_settings_secret(&name) => {
                cluster.spec.federation.is_some()
            }
            _ => true,
        };
        let needed = self.objects.iter().filter(|(id, _)| is_needed(id));
        needed
            .map(|(_, object)| &object.metadata)
            .chain(self.stateful_set.iter().map(|set| &set.metadata))
            .any(|metadata| !Ownership::of(metadata, cluster).is_ours())
    }
}

/// Events only explain a delay, so a failure to read them does not fail the reconciliation.
pub(super) async fn latest_warning(context: &Context, namespace: &str, uid: &str) -> Option<Warning> {
    let fields = format!("involvedObject.uid={uid},type=Warning,reason!=FailedScheduling");
    let events = Api::<Event>::namespaced(context.client.clone(), namespace)
        .list(&ListParams::default().fields(&fields).limit(EVENTS_MAX))
        .await
        .inspect_err(|error| {
            tracing::info!(
                error = tim_catalogue::chain(error),
                k8s.namespace.name = namespace,
                "failed to list Events"
            )
        })
        .ok()?;
    let warnings = events.into_iter().filter_map(|event| {
        let message = event.message?;
        // "create Pod chat-0 in StatefulSet chat failed error: REASON" would not fit into a condition.
        let reason = message
            .split_once(" failed error: ")
            .map_or(message.as_str(), |(_, reason)| reason);
        Some(Warning {
            at: event.last_timestamp.or(event.metadata.creation_timestamp)?.0,
            message: reason.to_owned(),
        })
    });
    warnings.max_by_key(|warning| warning.at)
}
