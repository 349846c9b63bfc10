//! Creates and inspects a TimCluster in a sandbox: status, conditions, Events and addresses.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::api::events::v1::Event;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use tim_client::{Address, Server};
use tim_crds::cluster::ListenerName;
use tim_crds::{Condition, TimCluster};
use tokio::net::TcpStream;

use super::progress::while_progressing;
use super::sandbox::Sandbox;
use super::wait::{until_all, until_there};

/// Delay between attempts to reach a Service, whose readiness cannot be watched.
const CONNECT_PAUSE: Duration = Duration::from_millis(50);

/// A handle to a TimCluster.
#[derive(Clone)]
pub struct Cluster {
    sandbox: Sandbox,
    pub name: String,
    pub api: Api<TimCluster>,
}

impl Cluster {
    /// Returns a handle to the named cluster, which need not exist.
    pub fn of(sandbox: &Sandbox, name: &str) -> Self {
        Self {
            api: sandbox.api(),
            name: name.to_owned(),
            sandbox: sandbox.clone(),
        }
    }

    /// Applies `examples/postgresql.yaml` and `examples/own-databases.yaml`, and waits for three
    /// serving nodes.
    ///
    /// # Errors
    /// The cluster stalls first.
    pub async fn of_the_examples(sandbox: &Sandbox) -> anyhow::Result<Self> {
        let cluster = Self::apply_examples(sandbox).await?;
        cluster.until_serving(3).await?;
        Ok(cluster)
    }

    /// Applies `examples/postgresql.yaml` and `examples/own-databases.yaml`, without waiting.
    ///
    /// # Errors
    /// The API server refuses.
    pub async fn apply_examples(sandbox: &Sandbox) -> anyhow::Result<Self> {
        sandbox.apply_file("examples/postgresql.yaml").await?;
        sandbox.apply_file("examples/own-databases.yaml").await?;
        Ok(Self::of(sandbox, "chat"))
    }

    /// Applies a TimCluster named `chat` with this spec, by client-side `kubectl apply`.
    ///
    /// # Errors
    /// The API server refuses.
    pub async fn apply(sandbox: &Sandbox, spec: Value) -> anyhow::Result<Self> {
        let object = json!({"apiVersion": tim_crds::API_VERSION, "kind": "TimCluster", "metadata": {"name": "chat"}, "spec": spec});
        sandbox.apply(&object.to_string()).await?;
        Ok(Self::of(sandbox, "chat"))
    }

    /// Applies a merge patch to the spec.
    ///
    /// # Errors
    /// The API server refuses.
    pub async fn patch(&self, spec: Value) -> anyhow::Result<TimCluster> {
        let patch = Patch::Merge(json!({ "spec": spec }));
        Ok(self
            .api
            .patch(&self.name, &PatchParams::default(), &patch)
            .await?)
    }

    /// Reads the object.
    ///
    /// # Errors
    /// It does not exist.
    pub async fn get(&self) -> anyhow::Result<TimCluster> {
        Ok(self.api.get(&self.name).await?)
    }

    /// Waits until exactly that many nodes serve at the desired revision, and the operator is idle.
    ///
    /// # Errors
    /// The cluster stalls first.
    pub async fn until_serving(&self, nodes: i32) -> anyhow::Result<TimCluster> {
        let what = format!("{nodes} serving nodes");
        let cluster = until_there(&self.api, &self.name, &what, |cluster| is_settled(cluster, nodes)).await?;
        Ok(cluster)
    }

    /// Waits for a condition with that status, and with a message that begins with `code` if that is not
    /// empty.
    ///
    /// # Errors
    /// The cluster stalls first.
    pub async fn until_condition(&self, type_: &str, status: &str, code: &str) -> anyhow::Result<Condition> {
        let what = format!("condition {type_}={status} {code}");
        let cluster = until_there(&self.api, &self.name, &what, |cluster| {
            condition(cluster, type_)
                .is_some_and(|condition| condition.status == status && condition.message.starts_with(code))
        })
        .await?;
        condition(&cluster, type_)
            .cloned()
            .context("the condition that was just seen")
    }

    /// Returns the nodes' pods by name.
    ///
    /// # Errors
    /// The API request fails.
    pub async fn pods(&self) -> anyhow::Result<BTreeMap<String, Pod>> {
        let pods: Api<Pod> = self.sandbox.api();
        let list = pods.list(&ListParams::default().labels(&self.labels())).await?;
        Ok(list.into_iter().map(|pod| (pod.name_any(), pod)).collect())
    }

    /// Label selector of its pods.
    pub fn labels(&self) -> String {
        format!(
            "app.kubernetes.io/name=tim,app.kubernetes.io/instance={}",
            self.name
        )
    }

    /// Waits until its pods satisfy a predicate.
    ///
    /// # Errors
    /// The cluster stalls first.
    pub async fn until_pods(
        &self,
        what: &str,
        wished: impl FnMut(&BTreeMap<String, Pod>) -> bool,
    ) -> anyhow::Result<BTreeMap<String, Pod>> {
        until_all(&self.sandbox.api::<Pod>(), &self.labels(), what, wished).await
    }

    /// Returns the client address of each node that has one, by name.
    ///
    /// # Errors
    /// The API request fails.
    pub async fn node_addresses(&self) -> anyhow::Result<BTreeMap<String, Address>> {
        let port = self.get().await?.spec.listener(ListenerName::Client).port;
        let mut addresses = BTreeMap::new();
        for (name, pod) in self.pods().await? {
            if let Some(ip) = pod.status.and_then(|status| status.pod_ip) {
                addresses.insert(name, format!("ws://{ip}:{port}").parse()?);
            }
        }
        Ok(addresses)
    }

    /// Returns the node with that ordinal as a server for clients.
    ///
    /// # Errors
    /// It has no address.
    pub async fn node(&self, ordinal: usize) -> anyhow::Result<Server> {
        let name = format!("{}-{ordinal}", self.name);
        let address = self.node_addresses().await?.remove(&name);
        Ok(Server::at([
            address.with_context(|| format!("{name} has no address"))?
        ]))
    }

    /// Returns the client Service as a server, once it accepts connections. Kubernetes refuses them until
    /// shortly after a pod has become ready.
    ///
    /// # Errors
    /// The Service is missing, has no address, or accepts no connection in time.
    pub async fn service(&self) -> anyhow::Result<Server> {
        let server = self.announced_service().await?;
        let address = server.addresses.first().context("the Service has no address")?;
        let reached = while_progressing(async {
            while TcpStream::connect((address.host(), address.port()))
                .await
                .is_err()
            {
                tokio::time::sleep(CONNECT_PAUSE).await;
            }
        });
        reached
            .await
            .with_context(|| format!("the Service {} lets nobody through", self.name))?;
        Ok(server)
    }

    /// As [`Self::service`], without waiting for it to accept connections.
    ///
    /// # Errors
    /// The Service is missing, or has no address.
    pub async fn announced_service(&self) -> anyhow::Result<Server> {
        let services: Api<Service> = self.sandbox.api();
        let service = services
            .get(&self.name)
            .await?
            .spec
            .context("the Service has no spec")?;
        let ip = service
            .cluster_ip
            .filter(|ip| ip != "None")
            .context("the Service has no address")?;
        let port = service
            .ports
            .unwrap_or_default()
            .first()
            .context("the Service has no port")?
            .port;
        Ok(Server::at([format!("ws://{ip}:{port}").parse()?]))
    }

    /// Returns the cluster's Events.
    ///
    /// # Errors
    /// The API request fails.
    pub async fn events(&self) -> anyhow::Result<Vec<Event>> {
        let events: Api<Event> = self.sandbox.api();
        let list = events.list(&ListParams::default()).await?;
        Ok(list
            .into_iter()
            .filter(|event| {
                event.regarding.as_ref().is_some_and(|about| {
                    about.name.as_deref() == Some(&self.name) && about.kind.as_deref() == Some("TimCluster")
                })
            })
            .collect())
    }

    /// Waits for Events of the cluster that mention `code`, and returns them.
    ///
    /// # Errors
    /// The cluster stalls first.
    pub async fn until_event(&self, code: &str) -> anyhow::Result<Vec<Event>> {
        let events: Api<Event> = self.sandbox.api();
        let about_code = |event: &Event| {
            let about = event.regarding.as_ref().and_then(|about| about.name.as_deref());
            about == Some(self.name.as_str()) && event.note.as_deref().is_some_and(|note| note.contains(code))
        };
        let found = until_all(&events, "", &format!("an Event with {code}"), |all| {
            all.values().any(about_code)
        })
        .await?;
        Ok(found.into_values().filter(about_code).collect())
    }
}

/// The condition of that type.
pub fn condition<'a>(cluster: &'a TimCluster, type_: &str) -> Option<&'a Condition> {
    cluster
        .status
        .as_ref()?
        .conditions
        .iter()
        .find(|condition| condition.type_ == type_)
}

/// Returns whether that many nodes serve and the operator is idle.
pub fn is_settled(cluster: &TimCluster, nodes: i32) -> bool {
    let Some(status) = &cluster.status else {
        return false;
    };
    status.observed_generation == cluster.metadata.generation
        && status.replicas == nodes
        && status.ready_replicas == nodes
        && status.updated_replicas == nodes
        && status.nodes.len() == usize::try_from(nodes).unwrap_or_default()
        && status.nodes.iter().all(|node| node.serving)
        && condition(cluster, "Progressing").is_none_or(|progressing| progressing.status == "False")
}
