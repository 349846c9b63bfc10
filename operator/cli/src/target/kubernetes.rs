//! The clusters of one namespace on Kubernetes.

mod backups;
mod inspect;
mod key_secrets;
mod listener;
mod node_command;
mod recreation;
mod volumes;

pub use listener::ForwardedListener;

use super::local::repartition_observations;
use super::pods::selector;
use super::{ClusterKeys, Request, Target};
use crate::arguments::{Global, StartOptions};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome, chain};
use crate::status::Observation;
use crate::status::observation::{DeclaredDatabase, NODE_ANSWER_MAX, SECOND_ANSWER_MAX};
use async_trait::async_trait;
use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{Namespace, Pod, Secret};
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams, ValidationDirective};
use kube::config::Kubeconfig;
use kube::{Client, ResourceExt};
use std::collections::BTreeMap;
use std::time::Duration;
use tim_catalogue::{command_line, kubernetes};
use tim_crds::cluster::{ListenerName, StorageKeyStatus};
use tim_crds::{TimCluster, TimRepartition, labels};
use tim_kube::Connection;
use tim_plan::platform::Platform;
use tim_plan::trust::FEDERATION_KEY_FILE;
use tim_plan::{SecretKind, names, provided_key, short_forms};
use tim_proto::control::v1::Cause;
use tim_status::snapshot::{Controller, NodeObservation};

/// Timeout of an API request without `--timeout`.
const CALL_MAX: Duration = Duration::from_secs(10);
/// A running operator writes the first status within this time.
const FIRST_STATUS_MAX: SignedDuration = SignedDuration::from_secs(15);
/// How often the result of a forwarded request is polled.
const RESULT_INTERVAL: Duration = Duration::from_millis(250);

/// The clusters of one namespace.
pub struct KubernetesTarget {
    client: Client,
    context: String,
    namespace: String,
}

impl KubernetesTarget {
    /// Opens the namespace that the options and the kubeconfig select.
    ///
    /// # Errors
    /// There is no kubeconfig or context of that name (nothing was contacted), or no such namespace.
    pub async fn open(global: &Global) -> Outcome<Self> {
        Self::connect(global, false).await
    }

    /// As [`Self::open`]. With `follows`, a response may pause for any time, as a followed log does.
    ///
    /// # Errors
    /// As for [`Self::open`].
    #[tim_macros::boxed]
    pub async fn connect(global: &Global, follows: bool) -> Outcome<Self> {
        let (mut connection, context) = configuration(global).await?;
        let config = &mut connection.config;
        let namespace = global
            .namespace
            .clone()
            .unwrap_or_else(|| config.default_namespace.clone());
        config.default_namespace.clone_from(&namespace);
        let limit = global.timeout.unwrap_or(CALL_MAX);
        config.connect_timeout = Some(limit);
        config.read_timeout = (!follows).then_some(limit);
        let client = connection.client().map_err(|error| Failure::unexpected(&error))?;
        let target = Self {
            client,
            context,
            namespace,
        };
        target.check_namespace().await?;
        Ok(target)
    }

    async fn patch_spec(&self, cluster: &str, spec: serde_json::Value, operation: &str) -> Outcome<()> {
        let patch = Patch::Merge(serde_json::json!({"spec": spec}));
        let parameters = PatchParams {
            field_manager: Some(labels::USER_MANAGER.into()),
            ..PatchParams::default()
        };
        let patched = self.clusters_api().patch(cluster, &parameters, &patch).await;
        patched.map(drop).map_err(|error| self.failure(operation, &error))
    }

    fn clusters_api(&self) -> Api<TimCluster> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    fn repartitions_api(&self) -> Api<TimRepartition> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    fn pods_api(&self) -> Api<Pod> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Checks that the namespace exists, if the user may read namespaces. A misspelt one would otherwise look
    /// empty.
    async fn check_namespace(&self) -> Outcome<()> {
        let all = Api::<Namespace>::all(self.client.clone());
        match all.get_opt(&self.namespace).await {
            Ok(Some(_)) => Ok(()),
            Err(kube::Error::Api(answer)) if answer.is_forbidden() => Ok(()),
            Err(error) => Err(self.failure("read the namespace", &error)),
            Ok(None) => {
                let known = all.list(&ListParams::default()).await;
                let known: Vec<String> = known
                    .map(|list| list.iter().map(ResourceExt::name_any).collect())
                    .unwrap_or_default();
                let observed = format!(
                    "namespace \"{}\" not found. Known: {}",
                    self.namespace,
                    known.join(", ")
                );
                Err(Failure::new(&command_line::UNKNOWN_CLUSTER, observed).exit(Exit::Usage))
            }
        }
    }

    fn failure(&self, what: &str, error: &kube::Error) -> Failure {
        match error {
            kube::Error::Api(answer) if answer.is_forbidden() => {
                Failure::new(&kubernetes::FORBIDDEN, format!("{what}: {}", answer.message))
            }
            kube::Error::Api(answer) if answer.code == 404 && answer.reason != "NotFound" => {
                Failure::new(&kubernetes::CRD_MISSING, format!("{what}: {}", answer.message))
            }
            kube::Error::Api(answer) => {
                // The CRD's validation messages already contain their error codes.
                Failure::new(&command_line::UNEXPECTED, format!("{what}: {}", answer.message))
            }
            other => Failure::new(
                &kubernetes::API_UNREACHABLE,
                format!("context {}: {}", self.context, chain(other)),
            ),
        }
    }

    /// Returns a TimCluster with its short forms expanded, except for the values of the operator's chart.
    pub(crate) async fn cluster(&self, name: &str) -> Outcome<TimCluster> {
        let stored = self.stored_cluster(name).await?;
        Ok(short_forms::expand(&stored, &Platform::default()))
    }

    pub(crate) async fn stored_cluster(&self, name: &str) -> Outcome<TimCluster> {
        let found = self
            .clusters_api()
            .get_opt(name)
            .await
            .map_err(|error| self.failure("read TimCluster", &error))?;
        found.ok_or_else(|| {
            Failure::new(
                &command_line::UNKNOWN_CLUSTER,
                format!("TimCluster \"{name}\" not found"),
            )
            .exit(Exit::Usage)
        })
    }

    async fn secret(&self, name: &str) -> Outcome<Option<Secret>> {
        let found = Api::namespaced(self.client.clone(), &self.namespace)
            .get_opt(name)
            .await;
        found.map_err(|error| self.failure(&format!("read Secret {name}"), &error))
    }

    /// Has the operator forward a request to a node. Returns the cause if that refused or failed.
    async fn request(
        &self,
        cluster: &str,
        kind: labels::NodeRequest,
        value: &str,
        limit: Duration,
    ) -> Outcome<Option<Cause>> {
        self.set_request(cluster, kind, Some(value)).await?;
        let deadline = tokio::time::Instant::now() + limit;
        while tokio::time::Instant::now() < deadline {
            tokio::time::sleep(RESULT_INTERVAL).await;
            let object = self.cluster(cluster).await?;
            if let Some(result) = object.annotations().get(kind.result) {
                let (code, detail) = result.split_once(' ').unwrap_or((result.as_str(), ""));
                return Ok((code != kind.success).then(|| Cause {
                    code: code.to_owned(),
                    detail: detail.to_owned(),
                }));
            }
        }
        // Otherwise an operator that returns later would still act on it.
        self.set_request(cluster, kind, None).await?;
        let observed = format!(
            "the operator did not handle the request within {} s",
            limit.as_secs()
        );
        Err(Failure::new(&command_line::WAIT_RAN_OUT, observed)
            .remedy(
                "check that the operator is running and is not older than tim, then run the command again",
            )
            .exit(Exit::TimedOut))
    }

    /// Sets or removes a request, and removes the result of an earlier one.
    async fn set_request(
        &self,
        cluster: &str,
        kind: labels::NodeRequest,
        value: Option<&str>,
    ) -> Outcome<()> {
        let annotations = serde_json::json!({kind.annotation: value, kind.result: null});
        self.annotate(cluster, annotations).await
    }

    async fn annotate(&self, cluster: &str, annotations: serde_json::Value) -> Outcome<()> {
        let patch = serde_json::json!({"metadata": {"annotations": annotations}});
        let parameters = PatchParams {
            field_manager: Some(labels::USER_MANAGER.into()),
            ..PatchParams::default()
        };
        let patched = self
            .clusters_api()
            .patch(cluster, &parameters, &Patch::Merge(patch))
            .await;
        patched
            .map(drop)
            .map_err(|error| self.failure("annotate the TimCluster", &error))
    }

    async fn pods(&self, cluster: &str) -> BTreeMap<String, Pod> {
        // A user who may not list pods still sees the nodes in the object's status.
        let pods = self.pods_api().list(&selector(cluster)).await;
        pods.map(|list| list.into_iter().map(|pod| (pod.name_any(), pod)).collect())
            .unwrap_or_default()
    }

    async fn with_reply(
        &self,
        cluster: &TimCluster,
        mut node: NodeObservation,
        pods: &BTreeMap<String, Pod>,
    ) -> NodeObservation {
        if pods.contains_key(&node.name) {
            let admin = cluster.spec.listener(ListenerName::Admin);
            node.reply = self
                .ask(&node.name, (admin.port, admin.tls), NODE_ANSWER_MAX)
                .await;
            if node.reply.is_none() && node.pod_ready {
                node.reply = self
                    .ask(&node.name, (admin.port, admin.tls), SECOND_ANSWER_MAX)
                    .await;
            }
        }
        node
    }

    async fn all_repartitions(&self) -> Outcome<Vec<TimRepartition>> {
        let listed = self.repartitions_api().list(&ListParams::default()).await;
        let listed = listed.map_err(|error| self.failure("list TimRepartitions", &error))?;
        Ok(listed.items)
    }

    /// Reads the node's status page through the API server, so that nothing but the API server has to be
    /// reachable.
    async fn ask(
        &self,
        pod: &str,
        (port, tls): (u16, bool),
        limit: Duration,
    ) -> Option<tim_proto::control::v1::StatusReply> {
        let scheme = if tls { "https:" } else { "" };
        let path = format!(
            "/api/v1/namespaces/{}/pods/{scheme}{pod}:{port}/proxy/status",
            self.namespace
        );
        let request = hyper::Request::get(path).body(Vec::new()).ok()?;
        let answer = tokio::time::timeout(limit, self.client.request::<tim_status::Status>(request)).await;
        answer.ok()?.ok().map(Into::into)
    }
}

fn replicas_patch(replicas: i32) -> serde_json::Value {
    serde_json::json!({"spec": {"replicas": replicas}})
}

async fn configuration(global: &Global) -> Outcome<(Connection, String)> {
    let file = match Kubeconfig::read() {
        Ok(file) => file,
        Err(error) if global.context.is_none() => {
            // Inside a pod, fall back to the in-cluster configuration.
            let inside = Connection::in_cluster().map_err(|_| no_kubeconfig(&error))?;
            return Ok((inside, "in-cluster".into()));
        }
        Err(error) => return Err(no_kubeconfig(&error)),
    };
    let context = pick_context(global, &file)?;
    match Connection::from_kubeconfig(file, Some(context.clone())).await {
        Ok(connection) => Ok((connection, context)),
        Err(error @ tim_kube::Error::Proxy(_)) => {
            Err(Failure::new(&command_line::INVALID_PROXY, error.to_string()).exit(Exit::Usage))
        }
        Err(error) => Err(no_kubeconfig(&error)),
    }
}

fn pick_context(global: &Global, file: &Kubeconfig) -> Outcome<String> {
    let context = global
        .context
        .clone()
        .or_else(|| file.current_context.clone())
        .unwrap_or_default();
    let known: Vec<String> = file.contexts.iter().map(|known| known.name.clone()).collect();
    if known.contains(&context) {
        return Ok(context);
    }
    let observed = format!("context \"{context}\" not found. Known: {}", known.join(", "));
    Err(Failure::new(&command_line::UNKNOWN_CLUSTER, observed).exit(Exit::Usage))
}

fn no_kubeconfig(error: &(dyn std::error::Error + 'static)) -> Failure {
    Failure::usage(format!("cannot load the kubeconfig: {}", chain(error)))
        .remedy("set KUBECONFIG, or omit --context and --namespace to use a local cluster")
}

#[async_trait]
impl Target for KubernetesTarget {
    fn describe(&self, cluster: &str) -> String {
        format!(
            "context {}, namespace {}, timcluster {cluster}",
            self.context, self.namespace
        )
    }

    async fn clusters(&self) -> Outcome<Vec<String>> {
        let list = self.clusters_api().list(&ListParams::default()).await;
        let list = list.map_err(|error| self.failure("list TimClusters", &error))?;
        Ok(list.iter().map(ResourceExt::name_any).collect())
    }

    async fn observe(&self, cluster: &str) -> Outcome<Observation> {
        let object = self.cluster(cluster).await?;
        let (pods, repartitions) = tokio::join!(self.pods(cluster), self.repartitions(cluster));
        let nodes = tim_plan::snapshot::pod_nodes(&object, &pods, Timestamp::now());
        let nodes = join_all(
            nodes
                .into_iter()
                .map(|node| self.with_reply(&object, node, &pods)),
        )
        .await;
        // Show the rest of the status even without permission to list them.
        let repartitions = repartitions.unwrap_or_default();
        Ok(observation(&object, nodes, &repartitions, self.describe(cluster)))
    }

    async fn object(&self, cluster: &str) -> Outcome<TimCluster> {
        self.cluster(cluster).await
    }

    async fn approve_plan(&self, cluster: &str, plan: &str) -> Outcome<()> {
        let spec = serde_json::json!({"partitioning": {"balance": {"approvedPlan": plan}}});
        self.patch_spec(cluster, spec, "approve the plan").await
    }

    async fn scale_databases(&self, cluster: &str, count: u32) -> Outcome<()> {
        let spec = serde_json::json!({"managedDatabases": {"count": count}});
        self.patch_spec(cluster, spec, "scale the databases").await
    }

    async fn keys(&self, cluster: &str) -> Outcome<ClusterKeys> {
        let object = self.cluster(cluster).await?;
        let location = provided_key::location(&object);
        let storage = self.secret(&location.name).await?;
        let shared = match &object.spec.data_center {
            Some(data_center) => self.secret(&data_center.secret_ref.name).await?,
            None => None,
        };
        Ok(ClusterKeys {
            cluster: object,
            storage_key: storage.and_then(|secret| Some(secret.data?.remove(&location.key)?.0)),
            shared,
        })
    }

    async fn storage_key(&self, cluster: &str) -> Outcome<Option<StorageKeyStatus>> {
        Ok(self
            .cluster(cluster)
            .await?
            .status
            .and_then(|status| status.storage_key))
    }

    async fn request_storage_key(&self, cluster: &str, generation: Option<u32>) -> Outcome<()> {
        let value = generation.map(|generation| generation.to_string());
        let annotations = serde_json::json!({labels::ANNOTATION_STORAGE_KEY: value});
        self.annotate(cluster, annotations).await
    }

    async fn cluster_key(&self, cluster: &str) -> Outcome<Option<Vec<u8>>> {
        let secret = self
            .secret(&names::secret(cluster, SecretKind::Federation))
            .await?;
        Ok(secret.and_then(|secret| Some(secret.data?.remove(FEDERATION_KEY_FILE)?.0)))
    }

    async fn replace_cluster_key(&self, cluster: &str, old: &[u8], new: &[u8]) -> Outcome<bool> {
        let name = names::secret(cluster, SecretKind::Federation);
        let mut secret = self.secret(&name).await?.unwrap_or_default();
        match secret
            .data
            .as_mut()
            .and_then(|data| data.get_mut(FEDERATION_KEY_FILE))
        {
            Some(file) if file.0 == old => file.0 = new.to_vec(),
            _ => return Ok(false),
        }
        let parameters = PostParams {
            field_manager: Some(labels::USER_MANAGER.into()),
            ..PostParams::default()
        };
        let secrets = Api::<Secret>::namespaced(self.client.clone(), &self.namespace);
        match secrets.replace(&name, &parameters, &secret).await {
            Ok(_) => Ok(true),
            Err(kube::Error::Api(answer)) if answer.code == 409 => Ok(false),
            Err(error) => Err(self.failure(&format!("update Secret {name}"), &error)),
        }
    }

    async fn check_changeable(&self, _cluster: &str) -> Outcome<()> {
        Ok(())
    }

    fn scale_patch(&self, cluster: &str, replicas: i32) -> Option<String> {
        let patch = replicas_patch(replicas);
        let namespace = &self.namespace;
        Some(format!(
            "kubectl -n {namespace} patch timcluster {cluster} --subresource scale --type merge -p '{patch}'"
        ))
    }

    async fn scale(&self, cluster: &str, replicas: i32) -> Outcome<()> {
        let patch = replicas_patch(replicas);
        let parameters = PatchParams {
            field_manager: Some(labels::USER_MANAGER.into()),
            ..PatchParams::default()
        };
        let scaled = self
            .clusters_api()
            .patch_scale(cluster, &parameters, &Patch::Merge(patch))
            .await;
        scaled.map(drop).map_err(|error| self.failure("scale", &error))
    }

    fn new_database(&self, _observed: &Observation) -> Option<String> {
        None
    }

    fn is_local(&self) -> bool {
        false
    }

    async fn manifest(
        &self,
        cluster: &str,
        request: &Request,
        options: &StartOptions,
    ) -> Outcome<TimRepartition> {
        let taken: Vec<String> = self
            .all_repartitions()
            .await?
            .iter()
            .map(ResourceExt::name_any)
            .collect();
        let mut object = request.object(cluster, &taken, options);
        object.metadata.namespace = Some(self.namespace.clone());
        Ok(object)
    }

    async fn start(
        &self,
        cluster: &str,
        request: &Request,
        options: &StartOptions,
    ) -> Outcome<TimRepartition> {
        let object = self.manifest(cluster, request, options).await?;
        let parameters = PostParams {
            field_manager: Some(labels::USER_MANAGER.into()),
            ..PostParams::default()
        };
        let created = self.repartitions_api().create(&parameters, &object).await;
        created.map_err(|error| self.failure("create a TimRepartition", &error))
    }

    async fn repartitions(&self, cluster: &str) -> Outcome<Vec<TimRepartition>> {
        let mut all = self.all_repartitions().await?;
        all.retain(|repartition| repartition.spec.cluster_ref.name == cluster);
        Ok(all)
    }

    async fn patch_repartition(&self, name: &str, patch: &serde_json::Value) -> Outcome<TimRepartition> {
        let parameters = PatchParams {
            field_manager: Some(labels::USER_MANAGER.into()),
            // An older CRD would otherwise drop the field silently.
            field_validation: Some(ValidationDirective::Strict),
            ..PatchParams::default()
        };
        let patched = self
            .repartitions_api()
            .patch(name, &parameters, &Patch::Merge(patch))
            .await;
        patched.map_err(|error| self.failure("change the TimRepartition", &error))
    }

    async fn delete_repartition(&self, name: &str) -> Outcome<()> {
        let deleted = self
            .repartitions_api()
            .delete(name, &DeleteParams::default())
            .await;
        deleted
            .map(drop)
            .map_err(|error| self.failure("delete the TimRepartition", &error))
    }

    async fn repartition(&self, name: &str) -> Outcome<TimRepartition> {
        let found = self.repartitions_api().get(name).await;
        found.map_err(|error| self.failure("read the TimRepartition", &error))
    }

    async fn acknowledge_rewind(&self, cluster: &str, epoch: u64) -> Outcome<()> {
        let patch = Patch::Merge(serde_json::json!({"spec": {"acknowledgedRewind": epoch}}));
        let parameters = PatchParams {
            field_manager: Some(labels::USER_MANAGER.into()),
            // An older CRD would drop the field silently.
            field_validation: Some(ValidationDirective::Strict),
            ..PatchParams::default()
        };
        let patched = self.clusters_api().patch(cluster, &parameters, &patch).await;
        patched
            .map(drop)
            .map_err(|error| self.failure("acknowledge the rewind", &error))
    }

    async fn announce_switchover(
        &self,
        cluster: &str,
        database: &str,
        seconds: u32,
        limit: Duration,
    ) -> Outcome<Option<Cause>> {
        let value = format!("{database}/{seconds}");
        self.request(cluster, labels::SWITCHOVER_REQUEST, &value, limit)
            .await
    }

    async fn take_over(&self, cluster: &str, limit: Duration) -> Outcome<Option<Cause>> {
        let uid = self.cluster(cluster).await?.metadata.uid.unwrap_or_default();
        self.request(cluster, labels::TAKEOVER_REQUEST, &uid, limit).await
    }

    async fn rebalance(&self, cluster: &str, limit: Duration) -> Outcome<Option<Cause>> {
        self.request(cluster, labels::REBALANCE_REQUEST, "true", limit)
            .await
    }

    async fn recover(&self, cluster: &str, force: bool, limit: Duration) -> Outcome<Option<Cause>> {
        let value = if force {
            labels::RECOVER_FORCE
        } else {
            labels::RECOVER
        };
        self.request(cluster, labels::RECOVER_REQUEST, value, limit).await
    }
}

fn observation(
    cluster: &TimCluster,
    nodes: Vec<NodeObservation>,
    repartitions: &[TimRepartition],
    target: String,
) -> Observation {
    let status = cluster.status.clone().unwrap_or_default();
    let age = cluster
        .creation_timestamp()
        .map_or(SignedDuration::ZERO, |created| {
            Timestamp::now().duration_since(created.0)
        });
    let mut snapshot = tim_plan::snapshot::of(cluster, nodes);
    if snapshot.controller == Controller::Behind
        && status.observed_generation < Some(1)
        && age > FIRST_STATUS_MAX
    {
        snapshot.controller = Controller::Missing;
    }
    let cluster = &*tim_plan::managed::effective(cluster);
    Observation {
        snapshot,
        cluster_id: cluster.cluster_id(),
        target,
        declarative: !cluster.spec.partitioning.mode.is_manual(),
        concurrent_moves: cluster.spec.partitioning.concurrent_moves,
        databases: tim_plan::node_config::databases(cluster)
            .into_iter()
            .map(|name| DeclaredDatabase {
                name,
                ..DeclaredDatabase::default()
            })
            .collect(),
        repartitions: repartition_observations(repartitions),
        managed_databases: crate::status::managed::rows(&status),
        image: cluster.spec.image.clone(),
    }
}

#[cfg(test)]
mod tests;
