//! The requests of `tim logs` and `tim report`. None of them reads a Secret.

use super::{KubernetesTarget, selector};
use crate::failure::{Failure, Outcome};
use futures::stream::BoxStream;
use futures::{AsyncBufReadExt as _, StreamExt as _, TryStreamExt as _};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Event;
use kube::api::{Api, ListParams, LogParams};
use kube::{Resource, ResourceExt as _};
use serde::de::DeserializeOwned;
use std::fmt::Debug;
use tim_plan::names;
use tim_plan::objects::CONTAINER;

/// Events read per object.
const EVENTS_MAX: u32 = 100;

impl KubernetesTarget {
    /// Lists the cluster's objects of one kind.
    pub(crate) async fn objects<K>(&self, cluster: &str) -> Outcome<Vec<K>>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned,
    {
        let api = Api::<K>::namespaced(self.client.clone(), &self.namespace);
        let listed = api.list(&selector(cluster)).await;
        Ok(listed
            .map_err(|error| self.failure(&format!("list {}", K::plural(&())), &error))?
            .items)
    }

    /// Returns the names of the nodes that have a pod.
    pub(crate) async fn node_pods(&self, cluster: &str) -> Outcome<Vec<String>> {
        let pods = self.objects::<k8s_openapi::api::core::v1::Pod>(cluster).await?;
        let mut nodes: Vec<String> = pods.iter().map(|pod| pod.name_any()).collect();
        nodes.retain(|node| names::ordinal(cluster, node).is_some());
        nodes.sort_by_key(|node| names::ordinal(cluster, node));
        Ok(nodes)
    }

    /// Lists the Events about the object with this UID.
    pub(crate) async fn events(&self, uid: &str) -> Outcome<Vec<Event>> {
        let about = ListParams::default()
            .fields(&format!("involvedObject.uid={uid}"))
            .limit(EVENTS_MAX);
        let listed = Api::<Event>::namespaced(self.client.clone(), &self.namespace)
            .list(&about)
            .await;
        Ok(listed.map_err(|error| self.failure("list Events", &error))?.items)
    }

    /// Streams the lines of a node's log.
    pub(crate) async fn log(
        &self,
        node: &str,
        options: LogParams,
    ) -> Outcome<BoxStream<'static, Outcome<String>>> {
        let options = LogParams {
            container: Some(CONTAINER.to_owned()),
            ..options
        };
        let opened = self.pods_api().log_stream(node, &options).await;
        let reader = opened.map_err(|error| self.failure(&format!("read the log of {node}"), &error))?;
        Ok(reader
            .lines()
            .map_err(|error| Failure::unexpected(&error))
            .boxed())
    }
}
