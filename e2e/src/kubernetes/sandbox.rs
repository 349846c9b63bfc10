//! A separate namespace for each test, which enforces the "restricted" Pod Security Standard.

use anyhow::Context as _;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{DeleteParams, ObjectMeta, PostParams};
use kube::{Api, Resource};

use super::TestCluster;
use super::command::{Output, expect, kubectl, run};
use super::evidence;
use super::progress::NO_TIMEOUT;
use super::test_cluster::RESTRICTED;

/// Separates the documents of a YAML stream.
const SEPARATOR: &str = "\n---\n";

#[derive(Clone)]
pub struct Sandbox {
    pub surroundings: TestCluster,
    pub namespace: String,
}

impl Sandbox {
    /// Runs a test in a new namespace, with the operator installed. If it fails, its objects and logs are
    /// saved to a directory that the error names. `TIM_TEST_KEEP` then also keeps the namespace.
    ///
    /// # Errors
    /// The test's error.
    pub async fn run(name: &str, test: impl AsyncFnOnce(&Self) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let surroundings = TestCluster::with_operator().await?;
        let sandbox = Self::create(surroundings, name).await?;
        match Box::pin(test(&sandbox)).await {
            Ok(()) => sandbox.delete().await,
            Err(error) => {
                let folder = evidence::keep(&sandbox).await?;
                let story = evidence::story(&sandbox).await;
                // Delete the namespace, or its pods would disturb the following scenarios.
                let left = match std::env::var_os("TIM_TEST_KEEP") {
                    Some(_) => None,
                    None => sandbox.delete().await.err(),
                };
                let stays = left.map_or_else(String::new, |left| format!(" (it stays: {left:#})"));
                Err(error.context(format!(
                    "namespace {}{stays}, evidence in {}\n{story}",
                    sandbox.namespace,
                    folder.display()
                )))
            }
        }
    }

    /// Creates the namespace.
    ///
    /// # Errors
    /// The API server refuses.
    pub async fn create(surroundings: TestCluster, name: &str) -> anyhow::Result<Self> {
        let namespaces: Api<Namespace> = Api::all(surroundings.client.clone());
        let (key, value) = RESTRICTED.split_once('=').context("label")?;
        let namespace = Namespace {
            metadata: ObjectMeta {
                generate_name: Some(format!("{name}-")),
                labels: Some(
                    [
                        (key.to_owned(), value.to_owned()),
                        ("tim-test".to_owned(), name.to_owned()),
                    ]
                    .into(),
                ),
                ..ObjectMeta::default()
            },
            ..Namespace::default()
        };
        let made = namespaces.create(&PostParams::default(), &namespace).await?;
        let namespace = made.metadata.name.context("the API server named no namespace")?;
        Ok(Self {
            surroundings,
            namespace,
        })
    }

    /// Requests the namespace's deletion. A separate test checks that it completes.
    ///
    /// # Errors
    /// The API server refuses.
    pub async fn delete(&self) -> anyhow::Result<()> {
        let namespaces: Api<Namespace> = Api::all(self.surroundings.client.clone());
        namespaces
            .delete(&self.namespace, &DeleteParams::default())
            .await?;
        Ok(())
    }

    /// Deletes the namespace and waits until it is gone. Kubernetes takes half of the pods' longest grace
    /// period for that, however soon they stop, so the default one would look like a stall.
    ///
    /// # Errors
    /// The API server refuses, or the deletion stalls.
    pub async fn delete_and_wait(&self) -> anyhow::Result<()> {
        self.delete().await?;
        let namespaces: Api<Namespace> = Api::all(self.surroundings.client.clone());
        super::wait::until(&namespaces, &self.namespace, "it is gone", |found| {
            found.is_none()
        })
        .await?;
        Ok(())
    }

    /// Returns the API of a kind in this namespace.
    pub fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    {
        Api::namespaced(self.surroundings.client.clone(), &self.namespace)
    }

    /// Runs `kubectl` in this namespace.
    ///
    /// # Errors
    /// A non-zero exit.
    pub async fn kubectl(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let mut all = vec!["--namespace", &self.namespace];
        all.extend(arguments);
        kubectl(&all).await
    }

    /// Runs the `tim` in `TIM_TEST_CLI`, or the one that was built together with this test, in this
    /// namespace.
    ///
    /// # Errors
    /// It cannot be started.
    pub async fn tim(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        let test = std::env::current_exe()?;
        let directory = test.ancestors().nth(2).context("find the build directory")?;
        let arguments = [arguments, &["--namespace", self.namespace.as_str()]].concat();
        let program = std::env::var_os("TIM_TEST_CLI").map_or_else(|| directory.join("tim"), Into::into);
        run(program, &arguments, None).await
    }

    /// Applies a file of the repository, like [`Self::apply`].
    ///
    /// # Errors
    /// The API server refuses.
    pub async fn apply_file(&self, path: &str) -> anyhow::Result<()> {
        let yaml = std::fs::read_to_string(super::repository_root().join(path))?;
        self.apply(&yaml).await
    }

    /// Applies YAML. Its TimClusters get the compatible profile, because the tests register many users from
    /// one address, without invitation codes.
    ///
    /// # Errors
    /// The API server refuses.
    pub async fn apply(&self, yaml: &str) -> anyhow::Result<()> {
        let arguments = ["--namespace", &self.namespace, "apply", "--filename", "-"];
        let yaml = Vec::from_iter(yaml.split(SEPARATOR).map(with_compatible_profile)).join(SEPARATOR);
        expect("kubectl", &arguments, Some(&yaml)).await.map(drop)
    }

    /// Creates the CRD of a namespaced kind with this OpenAPI schema, and waits until it is served.
    ///
    /// # Errors
    /// The API server refuses.
    pub async fn define(&self, group: &str, kind: &str, schema: &serde_json::Value) -> anyhow::Result<()> {
        let plural = format!("{}s", kind.to_lowercase());
        let name = format!("{plural}.{group}");
        let definition = serde_json::json!({
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": name},
            "spec": {
                "group": group,
                "scope": "Namespaced",
                "names": {"kind": kind, "plural": plural},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": schema}}],
            },
        });
        self.apply(&definition.to_string()).await?;
        self.kubectl(&["wait", "--for=condition=Established", "crd", &name, NO_TIMEOUT])
            .await
            .map(drop)
    }
}

/// Returns any other document unchanged, and also a TimCluster that sets a profile or has a malformed spec.
fn with_compatible_profile(document: &str) -> String {
    let changed = || {
        let mut object: serde_json::Value = serde_yaml::from_str(document).ok()?;
        if object["kind"] != "TimCluster" {
            return None;
        }
        let mut fields = object.get_mut("spec")?.as_object_mut()?;
        for name in ["config", "inline"] {
            let field = fields.entry(name).or_insert_with(|| serde_json::json!({}));
            fields = field.as_object_mut()?;
        }
        if fields.keys().any(|key| key.starts_with("security")) {
            return None;
        }
        fields.insert("security.profile".to_owned(), "compatible".into());
        serde_yaml::to_string(&object).ok()
    };
    changed().unwrap_or_else(|| document.to_owned())
}
