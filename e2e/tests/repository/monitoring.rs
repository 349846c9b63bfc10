//! The chart's alert rules, dashboard and PodMonitor.
#![allow(clippy::unwrap_used, reason = "tests")]

mod live;
mod prometheus;
mod promql;

use std::collections::BTreeSet;

use regex::Regex;
use serde_json::{Value, json};
use tim_e2e::generate::repository_root;
use tim_e2e::kubernetes::command::{Output, expect, run};

use crate::error_codes::{names_in_the_catalogue, sources};

const RULES: &str = "charts/tim-operator/files/monitoring/alerts.yaml";
const RULE_TESTS: &str = "e2e/tests/repository/monitoring/alerts.test.yaml";
const SLOW_RULE_TESTS: &str = "e2e/tests/repository/monitoring/slow_alerts.test.yaml";
const DASHBOARD: &str = "charts/tim-operator/files/monitoring/dashboard.json";

fn read(path: &str) -> String {
    std::fs::read_to_string(repository_root().join(path)).unwrap()
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(string: &Value) -> &str {
    string.as_str().unwrap()
}

/// The alerts of a rules file or of a PrometheusRule's spec.
fn alerts(rules: &Value) -> Vec<Value> {
    let alerts = items(&rules["groups"]).flat_map(|group| items(&group["rules"]));
    alerts.cloned().collect()
}

fn plain_alerts() -> Vec<Value> {
    alerts(&serde_yaml::from_str(&read(RULES)).unwrap())
}

/// Runs `helm template` for the release `chat` in the namespace `ops`.
async fn template(values: &Value, arguments: &[&str]) -> Output {
    let common = [
        "template",
        "chat",
        "charts/tim-operator",
        "--namespace=ops",
        "--values=-",
    ];
    let arguments = [&common, arguments].concat();
    run("helm", &arguments, Some(&values.to_string())).await.unwrap()
}

const WITH_CRDS: &str = "--api-versions=monitoring.coreos.com/v1";

/// Renders one template, as on a cluster with the Prometheus Operator.
async fn render(file: &str, values: Value) -> Value {
    let output = template(
        &values,
        &[WITH_CRDS, &format!("--show-only=templates/{file}.yaml")],
    )
    .await;
    assert!(output.success, "{}", output.stderr);
    serde_yaml::from_str(&output.stdout).unwrap()
}

#[tokio::test]
#[ignore = "needs promtool: e2e/test-all.sh processes"]
async fn alerts_fire_on_faults_and_not_during_maintenance() {
    expect("promtool", &["test", "rules", RULE_TESTS, SLOW_RULE_TESTS], None)
        .await
        .unwrap();
}

#[test]
fn every_alert_has_a_runbook_and_a_firing_test() {
    let runbooks = read("docs/how-to/alerts.md");
    let tests = read(RULE_TESTS) + &read(SLOW_RULE_TESTS);
    let alerts = plain_alerts();
    let names: BTreeSet<&str> = alerts.iter().map(|alert| text(&alert["alert"])).collect();
    let headings = runbooks.lines().filter_map(|line| line.strip_prefix("### "));
    assert_eq!(names, headings.collect());
    for alert in &alerts {
        let name = text(&alert["alert"]);
        let link = format!("docs/how-to/alerts.md#{}", name.to_lowercase());
        assert_eq!(alert["annotations"]["runbook"], link);
        assert!(
            tests.contains(&format!("'{{alertname=\"{name}\"")),
            "no test fires {name}"
        );
    }
}

/// Compares the alert with the causes that the store returns, and with those that the use cases name in an
/// outage.
#[test]
fn message_alert_counts_every_server_error() {
    let rules = read(RULES);
    let (_, rest) = rules.split_once("error_type=~\"").unwrap();
    let counted = Regex::new(&format!("^({})$", rest.split('"').next().unwrap())).unwrap();
    let of_store = Regex::new(r"&storage::([A-Z_]+)").unwrap();
    let of_service = Regex::new(r"(?:Unavailable|Database)\(\s*&(?:\w+::)*([A-Z_]+)").unwrap();
    let mut used = BTreeSet::<String>::new();
    for source in sources() {
        let pattern = match source.path.as_str() {
            "node/store/src/sql/error.rs" => &of_store,
            path if path.starts_with("node/service/") => &of_service,
            _ => continue,
        };
        let found = pattern.captures_iter(&source.text);
        used.extend(found.map(|found| found[1].to_owned()));
    }
    let constants = names_in_the_catalogue();
    let uncounted: BTreeSet<&str> = tim_catalogue::all()
        .filter(|cause| ["TIM-S", "TIM-N", "TIM-P"].contains(&&cause.code[..5]))
        .filter(|cause| used.contains(&constants[cause.code]) && !counted.is_match(cause.name))
        .map(|cause| cause.name)
        .collect();
    let of_logins = [
        "issuer_keys_unreadable",
        "login_callback_fails",
        "node_starting",
        "sign_on_provider_fails",
    ];
    let of_jobs = [
        "commit_loss_not_accepted",
        "import_awaits_capacity",
        "space_left_to_chat",
    ];
    let not_faults = [
        "access_being_withdrawn",
        "address_moving",
        "address_unavailable",
        "file_host_down",
        "guest_unconfirmed",
        "node_draining",
        "remote_storage_full",
        "rewind_unconfirmed",
        "row_too_large",
        "usage_being_counted",
    ];
    let exempt = of_logins.into_iter().chain(of_jobs).chain(not_faults);
    assert_eq!(uncounted, exempt.collect());
}

#[tokio::test]
#[ignore = "needs Helm and promtool: e2e/test-all.sh processes"]
async fn values_override_and_scope_the_rules() {
    let values = json!({
        "watchNamespaces": ["a", "b"],
        "prometheusRule": {
            "enabled": true,
            "labels": {"release": "prometheus"},
            "alertLabels": {"team": "chat"},
            "runbookUrl": "https://example.org/alerts",
            "alerts": {
                "TimDrainStuck": {"enabled": false},
                "TimSendLatencyHigh": {"threshold": 1.5, "for": "1m", "labels": {"severity": "page", "team": "db"}},
                "TimCertificateExpiring": {"threshold": 0},
            },
        },
    });
    let object = render("prometheusrule", values).await;
    assert_eq!(object["metadata"]["labels"]["release"], "prometheus");

    let operator = render("service", json!({})).await["metadata"]["name"].take();
    let mut expected = plain_alerts();
    expected.retain(|alert| alert["alert"] != "TimDrainStuck");
    for alert in &mut expected {
        let name = text(&alert["alert"]).to_owned();
        let mut expr = text(&alert["expr"])
            .replace(r#"job="tim-node""#, r#"job="tim-node", namespace=~"a|b""#)
            .replace(
                r#"job="tim-operator""#,
                &format!(r#"job={operator}, namespace="ops""#),
            );
        alert["labels"]["team"] = json!("chat");
        alert["annotations"]["runbook_url"] =
            json!(format!("https://example.org/alerts#{}", name.to_lowercase()));
        if name == "TimSendLatencyHigh" {
            expr = expr.replace("> 0.5", "> 1.5");
            alert["for"] = json!("1m");
            alert["labels"] = json!({"severity": "page", "team": "db"});
        } else if name == "TimCertificateExpiring" {
            expr = expr.replace("< 14", "< 0");
        }
        alert["expr"] = json!(expr);
    }
    assert_eq!(alerts(&object["spec"]), expected);

    let rules = object["spec"].to_string();
    expect("promtool", &["check", "rules", "/dev/stdin"], Some(&rules))
        .await
        .unwrap();
}

#[tokio::test]
#[ignore = "needs Helm: e2e/test-all.sh processes"]
async fn invalid_monitoring_values_are_rejected() {
    for (alerts, error) in [
        (
            json!({"TimNodesDown": {"enabled": false}}),
            "did you mean prometheusRule.alerts.TimNodeDown?",
        ),
        (
            json!({"TimNodeDown": {"threshold": 1}}),
            "TimNodeDown.threshold: this alert has no threshold",
        ),
        (json!({"TimNodeDown": {"enable": false}}), "'enable' not allowed"),
        (json!({"TimNodeDown": {"for": "5 minutes"}}), "/TimNodeDown/for"),
        (json!({"TimNodeDown": {"labels": {"on-call": "a"}}}), "on-call"),
        (
            json!({"TimDrainStuck": {"threshold": "1 or up"}}),
            "/TimDrainStuck/threshold",
        ),
    ] {
        let values = json!({"prometheusRule": {"enabled": true, "alerts": alerts}});
        let output = template(&values, &[WITH_CRDS]).await;
        assert!(
            !output.success && output.stderr.contains(error),
            "{values}: {}",
            output.stderr
        );
    }
    for section in ["podMonitor", "prometheusRule"] {
        let output = template(&json!({section: {"enabled": true}}), &[]).await;
        let error = format!("{section}.enabled needs the CRDs of the Prometheus Operator");
        assert!(output.stderr.contains(&error), "{}", output.stderr);
    }
}

#[tokio::test]
#[ignore = "needs Helm: e2e/test-all.sh processes"]
async fn monitors_and_rules_follow_their_crds() {
    let off = json!({"enabled": false});
    let all_off = json!({"serviceMonitor": off, "podMonitor": off, "prometheusRule": off});
    for (values, arguments, expected) in [
        (json!({}), vec![WITH_CRDS], 3),
        (json!({}), vec![], 0),
        (all_off, vec![WITH_CRDS], 0),
    ] {
        let output = template(&values, &arguments).await;
        assert!(output.success, "{}", output.stderr);
        let objects = output.stdout.matches("\napiVersion: monitoring.coreos.com/v1\n");
        assert_eq!(objects.count(), expected, "{values} {arguments:?}");
    }
}

/// `helm upgrade --reuse-values` omits the defaults of sections that the installed chart did not have.
#[tokio::test]
#[ignore = "needs Helm: e2e/test-all.sh processes"]
async fn chart_renders_without_the_monitoring_sections() {
    let values = json!({"podMonitor": null, "prometheusRule": null, "grafanaDashboard": null});
    let output = template(&values, &[]).await;
    assert!(output.success, "{}", output.stderr);
}

#[tokio::test]
#[ignore = "needs Helm: e2e/test-all.sh processes"]
async fn pod_monitor_follows_the_watched_namespaces_and_tls() {
    let all = render("podmonitor", json!({"podMonitor": {"enabled": true}})).await;
    assert_eq!(all["spec"]["namespaceSelector"], json!({"any": true}));
    assert_eq!(all["spec"]["podMetricsEndpoints"][0]["scheme"], Value::Null);

    let tls = json!({"serverName": "chat.example.org"});
    let values = json!({"rbac": {"scope": "namespaced"}, "podMonitor": {"enabled": true, "tlsConfig": tls}});
    let own = render("podmonitor", values).await;
    assert_eq!(own["spec"]["namespaceSelector"], json!({"matchNames": ["ops"]}));
    let endpoint = &own["spec"]["podMetricsEndpoints"][0];
    assert_eq!(
        (&endpoint["scheme"], &endpoint["tlsConfig"]),
        (&json!("https"), &tls)
    );
}

#[tokio::test]
#[ignore = "needs Helm: e2e/test-all.sh processes"]
async fn config_map_holds_the_dashboard_for_the_sidecar() {
    let default = render("dashboard", json!({"grafanaDashboard": {"enabled": true}})).await;
    assert_eq!(default["metadata"]["labels"]["grafana_dashboard"], "1");
    assert_eq!(
        text(&default["data"]["timcluster.json"]).trim(),
        read(DASHBOARD).trim()
    );

    let values =
        json!({"enabled": true, "namespace": "grafana", "labels": {"a": "b"}, "annotations": {"c": "d"}});
    let metadata = render("dashboard", json!({"grafanaDashboard": values})).await["metadata"].take();
    assert_eq!(metadata["namespace"], "grafana");
    assert_eq!(metadata["labels"]["a"], "b");
    assert_eq!(metadata["labels"]["grafana_dashboard"], Value::Null);
    assert_eq!(metadata["annotations"], json!({"c": "d"}));
}

#[test]
fn panels_have_a_unit_a_description_and_the_selected_data_source() {
    let dashboard: Value = serde_json::from_str(&read(DASHBOARD)).unwrap();
    let mut ids = BTreeSet::new();
    for panel in items(&dashboard["panels"]) {
        let title = &panel["title"];
        assert!(ids.insert(panel["id"].as_u64().unwrap()), "{title}: duplicate ID");
        if panel["type"] != "row" {
            assert!(panel["description"].is_string(), "{title}");
            assert!(panel["fieldConfig"]["defaults"]["unit"].is_string(), "{title}");
            assert_eq!(panel["datasource"]["uid"], "${datasource}", "{title}");
        }
    }
    assert!(!ids.is_empty());
}
