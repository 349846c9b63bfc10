//! Tests of the operator's Helm chart.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use serde_json::{Value, json};
use tim_e2e::kubernetes::command::{expect, helm, kubectl, run};
use tim_e2e::kubernetes::progress::NO_TIMEOUT;
use tim_e2e::kubernetes::test_cluster::{OPERATOR, OPERATOR_NAMESPACE, OPERATOR_RELEASE};
use tim_e2e::kubernetes::{TestCluster, repository_root};
use tim_plan::platform::{self, Platform};

const CHART: &str = "charts/tim-operator";

/// Returns Helm's error for invalid values.
async fn refusal(values: &str) -> anyhow::Result<String> {
    let output = run(
        "helm",
        &["template", OPERATOR_RELEASE, CHART, "--set", values],
        None,
    )
    .await?;
    anyhow::ensure!(!output.success, "{values} was accepted");
    Ok(output.stderr)
}

#[tokio::test]
async fn misspelt_values_are_refused_with_the_nearest_name() -> anyhow::Result<()> {
    for (values, said) in [
        (
            "replica=1",
            "TIM-C101 replica is not a value of the chart tim-operator; did you mean replicas?",
        ),
        (
            "image.tags=1",
            "TIM-C101 image.tags is not a value of the chart tim-operator; did you mean image.tag?",
        ),
        ("crd.install=false", "did you mean crds?"),
        ("telemetry.endpoint=x", "did you mean telemetry.otlpEndpoint?"),
        ("serviceMonitors.enabled=true", "did you mean serviceMonitor?"),
        ("rbac.scopes=cluster", "did you mean rbac.scope?"),
        (
            "xyz=1",
            "TIM-C101 xyz is not a value of the chart tim-operator. Known: global, enabled, image",
        ),
    ] {
        let refused = refusal(values).await?;
        anyhow::ensure!(refused.contains(said), "{values}: {refused}");
    }
    // The values schema checks types.
    anyhow::ensure!(refusal("rbac.scope=galaxy").await?.contains("/rbac/scope"));
    Ok(())
}

#[tokio::test]
async fn service_monitor_without_crd_is_refused_briefly() -> anyhow::Result<()> {
    let refused = refusal("serviceMonitor.enabled=true").await?;
    anyhow::ensure!(
        refused.contains("serviceMonitor.enabled needs the CRDs of the Prometheus Operator"),
        "{refused}"
    );
    Ok(())
}

#[tokio::test]
async fn values_match_the_schema_and_have_defaults() -> anyhow::Result<()> {
    let folder = repository_root().join(CHART);
    let schema: Value = serde_json::from_str(&std::fs::read_to_string(folder.join("values.schema.json"))?)?;
    let defaults: Value = serde_yaml::from_str(&std::fs::read_to_string(folder.join("values.yaml"))?)?;
    let template = std::fs::read_to_string(folder.join("templates/_values.tpl"))?;
    let listed = template
        .split("define \"tim-operator.values\" -}}")
        .nth(1)
        .and_then(|rest| rest.split("{{-").next());
    let listed: BTreeMap<String, BTreeSet<String>> =
        serde_yaml::from_str(listed.context("no list in _values.tpl")?)?;

    let names = |object: &Value| -> BTreeSet<String> {
        object
            .as_object()
            .into_iter()
            .flat_map(|object| object.keys().cloned())
            .collect()
    };
    let top = &schema["properties"];
    anyhow::ensure!(
        listed["values"] == names(top),
        "first level: {:?}",
        listed["values"].symmetric_difference(&names(top))
    );
    anyhow::ensure!(
        names(&defaults) == names(top),
        "values.yaml differs from the schema"
    );
    for (section, property) in top.as_object().context("properties")? {
        let known = names(&property["properties"]);
        let list = listed.get(section).cloned().unwrap_or_default();
        anyhow::ensure!(
            list == known,
            "{section}: {list:?} in the template, {known:?} in the schema"
        );
    }
    anyhow::ensure!(listed.len() <= 40, "more than 40 keys on the first level");
    Ok(())
}

/// Flux appends the digest of an OCIRepository, or a commit, to the chart's version.
#[tokio::test]
async fn version_with_build_metadata_gives_valid_labels() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let destination = directory.path().display().to_string();
    // The second is too long, and cutting it leaves a full stop at the end.
    for version in [
        "1.2.3+0123456789ab".to_owned(),
        format!("1.2.3+{}b", "a.".repeat(40)),
    ] {
        let chart = format!("--version={version}");
        let app = format!("--app-version={version}");
        helm(&["package", CHART, "--destination", &destination, &chart, &app]).await?;
        let package = format!("{destination}/tim-operator-{version}.tgz");
        let namespace = "--namespace=default";
        let only = "--show-only=templates/deployment.yaml";
        let rendered = helm(&["template", "flux", &package, namespace, only]).await?;
        anyhow::ensure!(rendered.contains("tim-operator-1.2.3_"), "{rendered}");
        let arguments = ["create", "--dry-run=server", namespace, "--filename=-"];
        expect("kubectl", &arguments, Some(&rendered)).await?;
    }
    Ok(())
}

#[tokio::test]
async fn chart_works_as_a_subchart() -> anyhow::Result<()> {
    let parent = tempfile::tempdir()?;
    std::fs::write(
        parent.path().join("Chart.yaml"),
        concat!(
            "apiVersion: v2\nname: parent\nversion: 1.0.0\ndependencies:\n- {name: tim-operator, version: ",
            env!("CARGO_PKG_VERSION"),
            ", condition: tim-operator.enabled}\n"
        ),
    )?;
    std::fs::write(
        parent.path().join("values.yaml"),
        "global: {region: eu}\ntim-operator: {enabled: true, replicas: 3, rbac: {scope: namespaced}}\n",
    )?;
    std::fs::create_dir(parent.path().join("charts"))?;
    std::os::unix::fs::symlink(
        repository_root().join(CHART),
        parent.path().join("charts/tim-operator"),
    )?;
    let folder = parent.path().display().to_string();
    let rendered = helm(&["template", "whole", &folder, "--namespace", "elsewhere"]).await?;
    anyhow::ensure!(
        rendered.contains("name: whole-operator") && rendered.contains("replicas: 3"),
        "{rendered}"
    );
    anyhow::ensure!(
        !rendered.contains("kind: ClusterRole"),
        "namespaced scope makes no ClusterRole"
    );
    let off = helm(&[
        "template",
        "whole",
        &folder,
        "--set",
        "tim-operator.enabled=false",
    ])
    .await?;
    anyhow::ensure!(!off.contains("kind: Deployment"), "{off}");
    let refused = run(
        "helm",
        &["template", "whole", &folder, "--set", "tim-operator.replica=1"],
        None,
    )
    .await?;
    anyhow::ensure!(
        refused.stderr.contains("did you mean replicas?"),
        "{}",
        refused.stderr
    );
    Ok(())
}

#[tokio::test]
async fn overlays_reach_the_objects_they_name() -> anyhow::Result<()> {
    let overlay = r#"overlay={"deployment": {"spec": {"template": {"spec": {"hostNetwork": true}}}}, "service": {"metadata": {"annotations": {"a": "b"}}}}"#;
    let rendered = helm(&["template", OPERATOR_RELEASE, CHART, "--set-json", overlay]).await?;
    anyhow::ensure!(
        rendered.contains("hostNetwork: true") && rendered.contains("a: b"),
        "{rendered}"
    );
    Ok(())
}

/// Renders the chart with these JSON values and returns the objects of one kind.
async fn rendered(kind: &str, values: Value) -> anyhow::Result<Vec<Value>> {
    let arguments = ["template", OPERATOR_RELEASE, CHART, "--values", "-"];
    let text = expect("helm", &arguments, Some(&values.to_string())).await?;
    let objects = text.split("\n---\n").map(serde_yaml::from_str::<Value>);
    let mut objects = objects.collect::<Result<Vec<_>, _>>()?;
    objects.retain(|object| object["kind"] == kind);
    Ok(objects)
}

async fn operator_pod(values: Value) -> anyhow::Result<Value> {
    let deployments = rendered("Deployment", values).await?;
    Ok(deployments.first().context("no Deployment")?["spec"]["template"]["spec"].clone())
}

#[tokio::test]
async fn classes_and_the_issuer_reach_the_operator_with_their_permissions() -> anyhow::Result<()> {
    let larger = json!({"extends": "cloudnative-pg", "template": {"spec": {"instances": 5}}});
    let changed = json!({"large": larger, "cloudnative-pg-archive": {"enabled": false}});
    for (values, classes, resources) in [
        (
            json!({}),
            json!({"cloudnative-pg": 3, "cloudnative-pg-archive": 3}),
            vec!["clusters", "scheduledbackups"],
        ),
        (
            json!({"issuer": {"name": "public"}, "managedDatabases": {"classes": changed}}),
            json!({"cloudnative-pg": 3, "large": 5}),
            vec!["certificates", "clusters"],
        ),
        (
            json!({"managedDatabases": {"classes": {"cloudnative-pg": {"enabled": false}}}}),
            json!({}),
            vec![],
        ),
    ] {
        let pod = operator_pod(values.clone()).await?;
        let mut variables = pod["containers"][0]["env"].as_array().into_iter().flatten();
        let variable = variables.find(|variable| variable["name"] == platform::VARIABLE);
        let text = variable.and_then(|variable| variable["value"].as_str());
        let offered = Platform::parse(text.context("no platform")?)?;
        let instances: Value = offered
            .database_classes
            .into_iter()
            .map(|(name, class)| (name, class.template.fields["spec"]["instances"].clone()))
            .collect();
        anyhow::ensure!(instances == classes, "{values}: {instances}");
        anyhow::ensure!(offered.issuer.is_some() == values["issuer"].is_object());

        let roles = json!(rendered("ClusterRole", values.clone()).await?).to_string();
        let mut granted = vec!["certificates", "clusters", "scheduledbackups"];
        granted.retain(|resource| roles.contains(&format!("\"{resource}\"")));
        anyhow::ensure!(granted == resources, "{values}: {granted:?}");
    }
    Ok(())
}

#[tokio::test]
async fn unusable_class_is_refused() -> anyhow::Result<()> {
    for (value, said) in [
        ("own.extends=cnpg", "classes.own.extends: cnpg is not a class"),
        ("own.extends=own", "extends itself"),
        ("own.enabled=true", "classes.own needs resources, and a template"),
        ("cloudnative-pg.templates.kind=A", "'templates' not allowed"),
        (
            "cloudnative-pg.template.spec.a=$(TIM_SIZES)",
            "$(TIM_SIZES) is not a placeholder",
        ),
    ] {
        let refused = refusal(&format!("managedDatabases.classes.{value}")).await?;
        anyhow::ensure!(refused.contains(said), "{value}: {refused}");
    }
    Ok(())
}

#[tokio::test]
async fn overlay_merges_lists_by_name() -> anyhow::Result<()> {
    let listen = json!({"name": "TIM_OPERATOR_LISTEN", "value": "[::]:8080"});
    let extra = json!({"name": "OTEL_SERVICE_NAME", "value": "a: {{ b }}"});
    let sidecar = json!({"name": "sidecar", "image": "proxy"});
    let patch = json!({
        "automountServiceAccountToken": false,
        "topologySpreadConstraints": [],
        "containers": [
            sidecar,
            {"name": "operator", "livenessProbe": null, "env": [listen, {"name": "TIM_OPERATOR_LOG", "value": "debug"}]},
        ],
    });
    let mut expected = operator_pod(json!({"log": {"filter": "debug"}})).await?;
    expected["automountServiceAccountToken"] = json!(false);
    expected["topologySpreadConstraints"] = json!([]);
    let operator = &mut expected["containers"][0];
    operator
        .as_object_mut()
        .context("no container")?
        .remove("livenessProbe");
    operator["env"]
        .as_array_mut()
        .context("no env")?
        .extend([extra.clone(), listen]);
    expected["containers"]
        .as_array_mut()
        .context("no containers")?
        .push(sidecar);
    let values =
        json!({"extraEnv": [extra], "overlay": {"deployment": {"spec": {"template": {"spec": patch}}}}});
    let merged = operator_pod(values).await?;
    anyhow::ensure!(merged == expected, "{merged:#}");

    let overlay = json!({"service": {"spec": {"ports": [{"name": "http", "port": 80}]}}});
    let services = rendered("Service", json!({ "overlay": overlay })).await?;
    let ports = json!([{"name": "http", "port": 80, "targetPort": "http", "protocol": "TCP"}]);
    anyhow::ensure!(services[0]["spec"]["ports"] == ports, "{services:?}");
    Ok(())
}

#[tokio::test]
async fn platform_assigns_ids_leaves_no_fixed_id() -> anyhow::Result<()> {
    for assigned in [false, true] {
        let values = json!({ "platformAssignsIds": assigned });
        let test_pod = rendered("Pod", values.clone()).await?.remove(0)["spec"].take();
        for pod in [operator_pod(values).await?, test_pod] {
            anyhow::ensure!(pod.to_string().contains("65532") != assigned, "{pod}");
            anyhow::ensure!(pod["securityContext"]["runAsNonRoot"] == true, "{pod}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn built_in_roles_are_extended_and_view_cannot_write() -> anyhow::Result<()> {
    let verbs = |roles: &[Value], built_in: &str| -> BTreeSet<String> {
        let label = format!("rbac.authorization.k8s.io/aggregate-to-{built_in}");
        let roles = roles
            .iter()
            .filter(|role| role["metadata"]["labels"][&label] == "true");
        let rules = roles.flat_map(|role| role["rules"].as_array().into_iter().flatten());
        let verbs = rules.flat_map(|rule| rule["verbs"].as_array().into_iter().flatten());
        verbs.filter_map(Value::as_str).map(str::to_owned).collect()
    };
    let roles = rendered("ClusterRole", json!({})).await?;
    anyhow::ensure!(verbs(&roles, "view") == ["get", "list", "watch"].map(String::from).into());
    for built_in in ["edit", "admin"] {
        let granted = verbs(&roles, built_in);
        anyhow::ensure!(
            granted.contains("list") && granted.contains("create"),
            "{granted:?}"
        );
    }
    let roles = rendered("ClusterRole", json!({"rbac": {"aggregate": false}})).await?;
    anyhow::ensure!(verbs(&roles, "admin").is_empty());
    Ok(())
}

#[tokio::test]
async fn the_installed_operator_is_ready_restricted_and_answers_helm_test() -> anyhow::Result<()> {
    let _surroundings = TestCluster::with_operator().await?;
    let namespace = ["--namespace", OPERATOR_NAMESPACE];
    let said = helm(&["test", OPERATOR_RELEASE, namespace[0], namespace[1], NO_TIMEOUT]).await?;
    anyhow::ensure!(said.contains("Phase:          Succeeded"), "{said}");
    let path = "-o=jsonpath={.items[*].spec.containers[*].securityContext.readOnlyRootFilesystem}";
    let selector = format!("--selector=app.kubernetes.io/name={OPERATOR}");
    let read_only = kubectl(&[namespace[0], namespace[1], "get", "pods", &selector, path]).await?;
    anyhow::ensure!(
        !read_only.is_empty() && !read_only.contains("false"),
        "{read_only}"
    );
    Ok(())
}
