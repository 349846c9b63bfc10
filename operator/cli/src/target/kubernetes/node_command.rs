//! Runs a subcommand of `tim-node` in a node's pod, which has the configuration, the keys and the routes.

use super::KubernetesTarget;
use crate::failure::{Failure, Outcome};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use tim_catalogue::node::NODE_UNREACHABLE;
use tim_plan::names;
use tim_plan::objects::CONTAINER;
use tim_plan::objects::paths::PROGRAM;
use tim_plan::snapshot::is_ready;

impl KubernetesTarget {
    /// Returns the arguments of `kubectl` that start `tim-node` with a node's configuration.
    pub(crate) async fn node_command(&self, cluster: &str) -> Outcome<Vec<String>> {
        let mut pods = self.objects::<Pod>(cluster).await?;
        pods.retain(|pod| names::ordinal(cluster, &pod.name_any()).is_some());
        pods.sort_by_key(|pod| !is_ready(pod));
        pods.first().and_then(exec_arguments).ok_or_else(|| {
            Failure::new(&NODE_UNREACHABLE, format!("{cluster} has no node with a pod"))
                .remedy("start at least one node, and repeat the command")
        })
    }
}

fn exec_arguments(pod: &Pod) -> Option<Vec<String>> {
    let mut containers = pod.spec.as_ref()?.containers.iter();
    let own = containers
        .find(|container| container.name == CONTAINER)?
        .args
        .as_ref()?;
    let namespace = pod.namespace()?;
    let name = pod.name_any();
    let exec = [
        "exec",
        "--namespace",
        &namespace,
        &name,
        "--container",
        CONTAINER,
        "--",
        PROGRAM,
    ];
    let files = own.windows(2).filter(|pair| pair[0] == "--config").flatten();
    Some(
        exec.map(str::to_owned)
            .into_iter()
            .chain(files.cloned())
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_has_the_configuration_of_the_node_container() {
        let pod = serde_json::json!({
            "metadata": {"name": "chat-1", "namespace": "prod"},
            "spec": {"containers": [
                {"name": "sidecar", "args": ["--config", "other"]},
                {"name": "node", "args": ["run", "--config", "a", "--config", "b"]},
            ]},
        });
        assert_eq!(
            exec_arguments(&serde_json::from_value(pod).unwrap())
                .unwrap()
                .join(" "),
            "exec --namespace prod chat-1 --container node -- /usr/bin/tim-node --config a --config b"
        );
    }
}
