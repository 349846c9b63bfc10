//! The Kubernetes cluster under test, its operator, and control of its machine if it is the local test
//! cluster.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use kube::{Client, Config};

use super::command::{expect, helm, kubectl};
use crate::kubernetes::repository_root;

/// Namespace of the operator.
pub const OPERATOR_NAMESPACE: &str = "tim-system";
/// Name of the Helm release.
pub const OPERATOR_RELEASE: &str = "tim";
/// Name of the operator's Deployment, ServiceAccount and Lease.
pub const OPERATOR: &str = "tim-operator";
/// The API group of the tests' database templates. The operator may manage its `servers`.
pub const TEMPLATE_GROUP: &str = "test.timcluster.io";
/// The issuer that the chart names. A scenario that needs it plays cert-manager.
pub const ISSUER: &str = "test";
/// Timeout of API requests.
const API_TIMEOUT: Duration = Duration::from_secs(30);
/// The namespace label that enforces the "restricted" Pod Security Standard.
pub const RESTRICTED: &str = "pod-security.kubernetes.io/enforce=restricted";

/// A cluster with the operator in it.
#[derive(Clone)]
pub struct TestCluster {
    /// The administrator's client.
    pub client: Client,
    /// The test cluster's script; `None` for an external cluster.
    machine: Option<PathBuf>,
}

impl TestCluster {
    /// Connects to the cluster in `KUBECONFIG`.
    ///
    /// # Errors
    /// There is none. `e2e/kubernetes/run` provides one.
    pub async fn find() -> anyhow::Result<Self> {
        // Another test may have installed it already.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let mut config = Config::infer()
            .await
            .context("no Kubernetes; run these tests by e2e/kubernetes/run")?;
        config.read_timeout = None;
        config.connect_timeout = Some(API_TIMEOUT);
        let client = Client::try_from(config)?;
        let external = std::env::var_os("TIM_TEST_EXTERNAL_CLUSTER").is_some();
        let machine = (!external).then(|| repository_root().join("e2e/cluster/cluster"));
        Ok(Self { client, machine })
    }

    /// As [`Self::find`], and installs the chart once per process.
    ///
    /// # Errors
    /// Helm fails, or the operator is not ready in time.
    pub async fn with_operator() -> anyhow::Result<Self> {
        static INSTALLED: tokio::sync::OnceCell<()> = tokio::sync::OnceCell::const_new();
        let surroundings = Self::find().await?;
        INSTALLED
            .get_or_try_init(|| async {
                let installed = surroundings.install_operator().await;
                if installed.is_err() {
                    surroundings.show_operator().await;
                }
                installed
            })
            .await?;
        Ok(surroundings)
    }

    async fn install_operator(&self) -> anyhow::Result<()> {
        let namespace = OPERATOR_NAMESPACE;
        let made =
            serde_json::json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}});
        expect("kubectl", &["apply", "--filename", "-"], Some(&made.to_string())).await?;
        kubectl(&["label", "--overwrite", "namespace", namespace, RESTRICTED]).await?;
        let endpoint = format!(
            "telemetry.otlpEndpoint={}",
            self.collector().await?.unwrap_or_default()
        );
        let images = format!("{},nodeImage={}", operator_image_values(), node_image());
        let packaged = std::env::var("TIM_TEST_CHART").ok();
        let mut arguments = vec!["upgrade", "--install", OPERATOR_RELEASE];
        match &packaged {
            // A release's chart names its images itself.
            Some(chart) => arguments.push(chart),
            None => arguments.extend(["charts/tim-operator", "--set", &images]),
        }
        arguments.extend(["--namespace", namespace, "--set", &endpoint]);
        // Some gauges exist only for a part of one scenario.
        let often = r#"extraEnv=[{"name": "OTEL_METRIC_EXPORT_INTERVAL", "value": "2000"}]"#;
        arguments.extend(["--set-json", often]);
        let resources = serde_json::json!([{"group": TEMPLATE_GROUP, "resource": "servers", "delete": true}]);
        let resources = format!("managedDatabases.resources={resources}");
        arguments.extend(["--set-json", &resources]);
        let issuer = format!("issuer.name={ISSUER}");
        arguments.extend(["--set", &issuer]);
        helm(&arguments).await?;
        let deployment = format!("deployment/{OPERATOR}");
        kubectl(&["--namespace", namespace, "rollout", "status", &deployment]).await?;
        Ok(())
    }

    #[allow(clippy::print_stderr, reason = "a failed test shows why")]
    async fn show_operator(&self) {
        for arguments in [
            &["get", "pods,events", "--output=wide"][..],
            &["logs", "deployment/tim-operator", "--tail=50"],
        ] {
            let mut all = vec!["--namespace", OPERATOR_NAMESPACE];
            all.extend(arguments);
            match kubectl(&all).await {
                Ok(text) => eprintln!("{text}"),
                Err(error) => eprintln!("{error:#}"),
            }
        }
    }

    /// Returns the OTLP endpoint of the test cluster's collector, starting it if needed.
    ///
    /// # Errors
    /// It does not start.
    pub async fn collector(&self) -> anyhow::Result<Option<String>> {
        match &self.machine {
            Some(_) => Ok(Some(self.machine(&["collector"]).await?)),
            None => Ok(None),
        }
    }

    /// Runs a subcommand of the test cluster's script, and returns its output.
    ///
    /// # Errors
    /// The cluster is external, or the command fails.
    pub async fn machine(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let program = self
            .machine
            .as_ref()
            .context("this test needs the cluster of e2e/cluster, not one by KUBECONFIG")?;
        Ok(expect(program, arguments, None).await?.trim().to_owned())
    }

    /// Sends a signal to the first process of a pod.
    ///
    /// # Errors
    /// The cluster is external, or the pod has no running container.
    pub async fn signal(&self, signal: &str, namespace: &str, pod: &str) -> anyhow::Result<()> {
        self.machine(&["signal", signal, namespace, pod]).await.map(drop)
    }

    /// Returns the audit log so far.
    ///
    /// # Errors
    /// The cluster is external.
    pub async fn audit_log(&self) -> anyhow::Result<String> {
        Ok(tokio::fs::read_to_string(self.machine(&["audit-log"]).await?).await?)
    }

    /// Returns the collector's output so far, which may be empty.
    ///
    /// # Errors
    /// The cluster is external.
    pub async fn collected(&self) -> anyhow::Result<String> {
        let path = self.machine(&["collector-file"]).await?;
        Ok(tokio::fs::read_to_string(path).await.unwrap_or_default())
    }
}

/// The image of the nodes.
pub fn node_image() -> String {
    std::env::var("TIM_TEST_NODE_IMAGE").unwrap_or_else(|_| "localhost/tim-node:test".to_owned())
}

/// The image of the operator.
pub fn operator_image() -> String {
    std::env::var("TIM_TEST_OPERATOR_IMAGE").unwrap_or_else(|_| "localhost/tim-operator:test".to_owned())
}

/// The chart's values for [`operator_image`].
pub fn operator_image_values() -> String {
    let image = operator_image();
    let (repository, tag) = image.rsplit_once(':').unwrap_or((&image, "latest"));
    format!("image.repository={repository},image.tag={tag}")
}
