//! `tim up --kubernetes` and `tim down --kubernetes` change only their own objects. `e2e/kubernetes/demo`
//! runs them on a cluster.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::common::Place;
use std::path::Path;

const OWN_NAMESPACE: (&str, &str) = ("NAMESPACE", r#"{"labels": {"timcluster.io/demo": "true"}}"#);
const OWN_CRDS: (&str, &str) = (
    "CRD",
    r#"{"annotations": {"meta.helm.sh/release-name": "tim-demo", "meta.helm.sh/release-namespace": "tim-demo"}}"#,
);

/// Runs `tim` with stand-ins for kubectl and Helm, which respond from `state` and print each change.
fn run(arguments: &[&str], state: &[(&str, &str)]) -> String {
    let place = Place::empty();
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let tools = place.folder.path();
    for name in ["kubectl", "helm"] {
        // The checkout may lack executable bits. A copy written by this process could be held open by another
        // test's fork.
        let mut install = std::process::Command::new("install");
        install
            .arg(package.join("tests/cli/demo-tool"))
            .arg(tools.join(name));
        assert!(install.status().unwrap().success());
    }
    let mut tim = place.tim(arguments);
    tim.arg("--kubernetes").current_dir(package).env("PATH", tools);
    let output = tim.envs(state.iter().copied()).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn other_clusters_and_installations_are_refused() {
    let remote = ("SERVER", "https://production.invalid");
    for (arguments, state, expected) in [
        (&["up"][..], remote, "TIM-L180"),
        (&["up", "--load-with=true", "--dry-run"], remote, "would load"),
        (&["up"], ("NAMESPACE", "{}"), "TIM-L182"),
        (&["up"], ("CRD", "{}"), "TIM-L182"),
        (&["down", "--yes"], ("NAMESPACE", "{}"), "TIM-L182"),
        (&["down", "--yes"], ("CRD", "{}"), "not installed"),
        (&["down"], OWN_NAMESPACE, "TIM-L112"),
        (&["down", "--dry-run"], OWN_NAMESPACE, "would be removed"),
    ] {
        let printed = run(arguments, &[state]);
        assert!(printed.contains("context dev, namespace tim-demo"), "{printed}");
        assert!(
            printed.contains(expected) && !printed.contains("CHANGE"),
            "{arguments:?}: {printed}"
        );
    }
}

#[test]
fn refusal_of_a_desktop_cluster_names_its_loader() {
    for (cluster, expected) in [
        ("docker-desktop", "--context desktop-linux load"),
        ("orbstack", "--context orbstack load"),
        ("rancher-desktop", "nerdctl"),
        ("colima", "nerdctl"),
        ("colima-work", "--context colima-work load"),
    ] {
        let printed = run(&["up", "--dry-run"], &[("CLUSTER", cluster)]);
        assert!(
            printed.contains("TIM-L180") && printed.contains(expected),
            "{printed}"
        );
    }
}

#[test]
fn server_that_the_chart_would_refuse_is_refused_before_the_build() {
    let chart = include_str!("../../../../charts/tim-operator/Chart.yaml");
    let (_, rest) = chart.split_once("kubeVersion: \">=1.").unwrap();
    let oldest: u32 = rest.split('.').next().unwrap().parse().unwrap();
    for (version, expected) in [
        (format!("v1.{}.5+k3s1", oldest - 1), "TIM-L183"),
        (format!("v1.{oldest}.0-rc.1"), "would load"),
        ("unknown".to_owned(), "would load"),
    ] {
        let printed = run(&["up", "--dry-run"], &[("KUBERNETES", &version)]);
        assert!(printed.contains(expected), "{version}: {printed}");
    }
}

#[test]
fn crds_are_deleted_only_if_they_are_own_and_unused() {
    for (crds, others, deletes) in [
        (OWN_CRDS, "", true),
        (OWN_CRDS, "timcluster/real", false),
        (("CRD", "{}"), "", false),
    ] {
        let printed = run(&["down", "--yes"], &[OWN_NAMESPACE, crds, ("OTHERS", others)]);
        assert!(
            printed.contains("CHANGE --context dev --namespace tim-demo delete namespace"),
            "{printed}"
        );
        assert_eq!(printed.contains("delete crd"), deletes, "{printed}");
    }
}
