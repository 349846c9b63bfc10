//! The context and namespace of the installation, and which objects there are its own.

use super::tool::output;
use crate::arguments::Global;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::terminal::Terminal;
use serde_json::Value;
use std::time::Duration;
use tim_catalogue::command_line::OTHER_INSTALLATION;
use tokio::process::Command;

const NAMESPACE: &str = "tim-demo";
/// Marks the namespace as created by this command.
pub(super) const LABEL: &str = "timcluster.io/demo";
/// The Helm release. No installation from the manual has this name.
pub(super) const RELEASE: &str = "tim-demo";
pub(super) const CRDS: [&str; 3] = [
    "timclusters.timcluster.io",
    "timrepartitions.timcluster.io",
    "timbackups.timcluster.io",
];
/// Limit of each wait without `--timeout`.
const WAIT_MAX: Duration = Duration::from_secs(600);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    Absent,
    Demo,
    Other,
}

pub(super) struct Site {
    pub(super) context: String,
    pub(super) namespace: String,
    /// The context's entry in the kubeconfig's `clusters`.
    pub(super) cluster: Value,
    pub(super) wait_max: Duration,
}

impl Site {
    /// Reads the kubeconfig and prints the selection. Contacts nothing.
    pub(super) async fn select(terminal: &Terminal, global: &Global) -> Outcome<Self> {
        if global.dir.is_some() {
            return Err(Failure::usage("--dir cannot be used with --kubernetes"));
        }
        output(Command::new("kubectl").args(["version", "--client"])).await?;
        let mut view = Command::new("kubectl");
        view.args(["config", "view", "--minify", "--output=json"]);
        view.args(global.context.iter().map(|name| format!("--context={name}")));
        let remedy = "run kind create cluster, minikube start or k3d cluster create, or correct --context";
        let config = output(&mut view)
            .await
            .map_err(|failure| failure.remedy(remedy))?;
        let config: Value = serde_json::from_str(&config).map_err(|error| Failure::unexpected(&error))?;
        let site = Self {
            context: config["contexts"][0]["name"]
                .as_str()
                .unwrap_or_default()
                .to_owned(),
            namespace: global.namespace.as_deref().unwrap_or(NAMESPACE).to_owned(),
            cluster: config["clusters"][0].clone(),
            wait_max: global.timeout.unwrap_or(WAIT_MAX),
        };
        terminal.message(format!("context {}, namespace {}", site.context, site.namespace));
        Ok(site)
    }

    /// Names the context, so that switching the current one during a build has no effect.
    pub(super) fn kubectl(&self, arguments: &[&str]) -> Command {
        self.tool("kubectl", "--context", arguments)
    }

    pub(super) fn helm(&self, arguments: &[&str]) -> Command {
        self.tool("helm", "--kube-context", arguments)
    }

    fn tool(&self, program: &str, context_option: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.arg(context_option).arg(&self.context);
        command.arg("--namespace").arg(&self.namespace).args(arguments);
        command
    }

    /// The option that limits a wait of kubectl or Helm.
    pub(super) fn timeout(&self) -> String {
        format!("--timeout={}s", self.wait_max.as_secs().max(1))
    }

    /// Returns null if the object does not exist.
    async fn metadata(&self, kind: &str, name: &str) -> Outcome<Value> {
        let options = [
            "--ignore-not-found",
            "--output=jsonpath={.metadata}",
            "--request-timeout=30s",
        ];
        let text = output(self.kubectl(&["get", kind, name]).args(options)).await?;
        if text.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_str(&text).map_err(|error| Failure::unexpected(&error))
    }

    /// Returns whether the namespace exists. Fails if this command has not created it.
    pub(super) async fn has_namespace(&self) -> Outcome<bool> {
        let metadata = self.metadata("namespace", &self.namespace).await?;
        if !metadata.is_null() && metadata["labels"][LABEL].is_null() {
            let observed = format!(
                "tim up --kubernetes has not created the namespace {}",
                self.namespace
            );
            return Err(Failure::new(&OTHER_INSTALLATION, observed).exit(Exit::Refused));
        }
        Ok(!metadata.is_null())
    }

    pub(super) async fn owner_of_crds(&self) -> Outcome<Owner> {
        let metadata = self.metadata("crd", CRDS[0]).await?;
        let annotations = &metadata["annotations"];
        let is_own = annotations["meta.helm.sh/release-name"] == RELEASE
            && annotations["meta.helm.sh/release-namespace"] == self.namespace.as_str();
        Ok(match (metadata.is_null(), is_own) {
            (true, _) => Owner::Absent,
            (false, true) => Owner::Demo,
            (false, false) => Owner::Other,
        })
    }
}
