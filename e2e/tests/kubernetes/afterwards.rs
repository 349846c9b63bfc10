//! Checks the audit log, the collected telemetry and the cluster after all other scenarios.

use std::collections::BTreeSet;

use anyhow::Context as _;
use k8s_openapi::api::core::v1::Namespace;
use kube::Api;
use tim_e2e::chat_checker::{ACCOUNT_CANARY, PASSWORD, TEXT_CANARY};
use tim_e2e::kubernetes::audit::{requests_of, rights_used};
use tim_e2e::kubernetes::permissions::{Rules, differences, granted};
use tim_e2e::kubernetes::signals::read;
use tim_e2e::kubernetes::test_cluster::{OPERATOR, OPERATOR_NAMESPACE, TEMPLATE_GROUP};
use tim_e2e::kubernetes::wait::until_all;
use tim_e2e::kubernetes::{TestCluster, repository_root};
use tim_telemetry::names::{ATTRIBUTES, METRICS, OPERATOR_BALANCE_PROGRESS, RECONCILE, SPANS};

/// Maximum number of metric series per node.
const SERIES_PER_NODE_MAX: usize = 2_000;
/// API groups that every client may use without a rule, for access reviews.
const OWN_GROUPS: [&str; 2] = ["authorization.k8s.io", "authentication.k8s.io"];

/// Permissions that an admission plugin checks, and that therefore have no request in the audit log.
const ASKED_BY_ADMISSION: [(&str, &str, &str); 4] = [
    ("timcluster.io", "timclusters/finalizers", "update"),
    ("", "services", "delete"),
    ("", "serviceaccounts", "delete"),
    ("policy", "poddisruptionbudgets", "delete"),
];

#[tokio::test]
#[ignore = "slow"]
async fn full_chart_grants_exactly_the_permissions_used() -> anyhow::Result<()> {
    let surroundings = TestCluster::find().await?;
    let user = format!("system:serviceaccount:{OPERATOR_NAMESPACE}:{OPERATOR}");
    let requests = requests_of(&surroundings.audit_log().await?, &user)?;
    let refused: Vec<String> = requests
        .iter()
        .filter(|request| request.is_forbidden())
        .map(|request| request.shown())
        .collect();
    anyhow::ensure!(
        refused.is_empty(),
        "refused for want of rights:\n{}",
        refused.join("\n")
    );
    let rules: Rules = serde_yaml::from_str(&std::fs::read_to_string(
        repository_root().join("charts/tim-operator/files/rules.yaml"),
    )?)?;
    let mut used = rights_used(requests.iter().filter(|request| {
        request
            .object_ref
            .as_ref()
            .is_some_and(|object| !OWN_GROUPS.contains(&object.api_group.as_str()))
    }));
    // The scenario of the templates checks these.
    used.retain(|(group, ..)| group != TEMPLATE_GROUP);
    // A class gets the verbs of a template with `delete: true`, and the same code uses them.
    used.retain(|(group, ..)| group != "postgresql.cnpg.io");
    for (group, resource, verb) in ASKED_BY_ADMISSION {
        used.insert((group.to_owned(), resource.to_owned(), verb.to_owned()));
    }
    let all = rules
        .clusters
        .iter()
        .chain(&rules.certificates)
        .chain(&rules.zones)
        .chain(&rules.lease);
    let differences = differences(&granted(all), &used);
    anyhow::ensure!(
        differences.is_empty(),
        "{} requests:\n{}",
        requests.len(),
        differences.join("\n")
    );
    Ok(())
}

#[tokio::test]
async fn telemetry_contains_no_password_account_or_message() -> anyhow::Result<()> {
    let surroundings = TestCluster::find().await?;
    let collected = surroundings.collected().await?;
    anyhow::ensure!(
        collected.len() > 100_000,
        "the collector received only {} bytes",
        collected.len()
    );
    for canary in [PASSWORD, ACCOUNT_CANARY, TEXT_CANARY, "tim:timcluster@"] {
        if let Some(place) = collected.find(canary) {
            let begin = collected[..place]
                .char_indices()
                .rev()
                .nth(300)
                .map_or(0, |(index, _)| index);
            anyhow::bail!(
                "{canary} was told to the collector: {}",
                &collected[begin..place + canary.len()]
            );
        }
    }
    Ok(())
}

#[tokio::test]
async fn every_name_in_telemetry_is_in_the_reference() -> anyhow::Result<()> {
    let surroundings = TestCluster::find().await?;
    let signals = read(&surroundings.collected().await?)?;
    let spans: BTreeSet<&str> = SPANS.iter().map(|span| span.name).collect();
    let metrics: BTreeSet<&str> = METRICS.iter().map(|metric| metric.name).collect();
    let attributes: BTreeSet<&str> = ATTRIBUTES.iter().map(|attribute| attribute.name).collect();
    let mut unknown = BTreeSet::new();
    for span in &signals.spans {
        let documented = match span.name.split_once(' ') {
            Some(("tim.repartition", _)) => "tim.repartition STEP",
            Some(("tim.wait", _)) => "tim.wait CAUSE",
            _ => span.name.as_str(),
        };
        if !spans.contains(documented) {
            unknown.insert(format!("span {}", span.name));
        }
        unknown.extend(
            span.attributes
                .keys()
                .filter(|name| !attributes.contains(name.as_str()))
                .map(|name| format!("attribute {name} of span {}", span.name)),
        );
    }
    for (metric, used) in &signals.metrics {
        if !metrics.contains(metric.as_str()) {
            unknown.insert(format!("metric {metric}"));
        }
        unknown.extend(
            used.iter()
                .filter(|name| !attributes.contains(name.as_str()))
                .map(|name| format!("attribute {name} of metric {metric}")),
        );
    }
    unknown.extend(
        signals
            .resource_attributes
            .iter()
            .filter(|name| !attributes.contains(name.as_str()))
            .map(|name| format!("resource attribute {name}")),
    );
    anyhow::ensure!(
        unknown.is_empty(),
        "not in the reference:\n{}",
        unknown.into_iter().collect::<Vec<_>>().join("\n")
    );
    let names: BTreeSet<&str> = signals.spans.iter().map(|span| span.service.as_str()).collect();
    anyhow::ensure!(
        names.contains("tim-node") && names.contains("tim-operator"),
        "traces come from {names:?} only"
    );
    for (process, series) in &signals.series {
        anyhow::ensure!(
            series.len() <= SERIES_PER_NODE_MAX,
            "{process} has {} series",
            series.len()
        );
    }
    Ok(())
}

/// `e2e/check-telemetry` covers the names that need no Kubernetes.
#[tokio::test]
async fn documented_telemetry_of_the_operator_and_of_pods_is_emitted() -> anyhow::Result<()> {
    let signals = read(&TestCluster::find().await?.collected().await?)?;
    let mut emitted = signals.metrics;
    for span in signals.spans {
        emitted
            .entry(span.name)
            .or_default()
            .extend(span.attributes.into_keys());
    }
    let metrics = METRICS.iter().map(|metric| (metric.name, metric.attributes));
    let of_operator = metrics.filter(|(name, _)| name.starts_with("tim.operator."));
    let mut missing = Vec::new();
    for (name, attributes) in of_operator.chain([(RECONCILE.name, RECONCILE.attributes)]) {
        let Some(seen) = emitted.get(name) else {
            missing.push(name.to_owned());
            continue;
        };
        let absent = attributes
            .iter()
            .filter(|attribute| !seen.contains(attribute.name));
        missing.extend(absent.map(|attribute| format!("{name}: {}", attribute.name)));
    }
    for attribute in ATTRIBUTES {
        if attribute.description.ends_with("(resource attribute)")
            && !signals.resource_attributes.contains(attribute.name)
        {
            missing.push(attribute.name.to_owned());
        }
    }
    // A plan may begin and end between two exports, so the operator's unit test covers this gauge.
    missing.retain(|name| name != OPERATOR_BALANCE_PROGRESS.name);
    if std::env::var_os("TIM_TEST_FULL").is_none() {
        // Only the full scenarios make backups, balance databases and fail reconciliations.
        missing.retain(|name| !name.contains(".database.") && !name.contains(".balance."));
        missing.retain(|name| !name.contains(".backup.") && !name.ends_with("error.type"));
    }
    anyhow::ensure!(missing.is_empty(), "never emitted: {missing:?}");
    Ok(())
}

#[tokio::test]
#[ignore = "slow"]
async fn full_the_namespaces_of_all_tests_that_passed_are_gone() -> anyhow::Result<()> {
    let surroundings = TestCluster::find().await?;
    let namespaces: Api<Namespace> = Api::all(surroundings.client.clone());
    // `TIM_TEST_KEEP` keeps the namespaces of failed tests, so only those being deleted count.
    let deleting = |namespace: &Namespace| namespace.metadata.deletion_timestamp.is_some();
    until_all(&namespaces, "tim-test", "namespaces are gone", |all| {
        !all.values().any(deleting)
    })
    .await
    .context("something holds them")?;
    Ok(())
}
