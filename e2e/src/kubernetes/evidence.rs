//! Diagnostics for a failed test. Everything is written to a directory, and a summary goes into the error,
//! because a CI machine is gone by the time its output is read.

use std::path::PathBuf;

use super::Sandbox;
use super::command::run;
use super::test_cluster::OPERATOR_NAMESPACE;
use crate::kubernetes::repository_root;

/// Lines saved from each log.
const LOG_LINES: &str = "2000";
/// Maximum number of Events, and of pods, in the error.
const EVENTS_SHOWN_MAX: usize = 40;
const COMPLAINTS_SHOWN_MAX: usize = 12;
const KINDS: &str = "pods,events,statefulsets,timclusters,timrepartitions,timbackups,services,configmaps,persistentvolumeclaims,networkpolicies";

/// Writes the objects and logs to a directory, and returns its path.
pub async fn keep(sandbox: &Sandbox) -> anyhow::Result<PathBuf> {
    let namespace = sandbox.namespace.as_str();
    let folder = std::env::var_os("TIM_TEST_EVIDENCE")
        .map_or_else(|| repository_root().join("target/kubernetes"), PathBuf::from)
        .join(namespace);
    tokio::fs::create_dir_all(&folder).await?;
    let objects = |form| vec!["--namespace", namespace, "get", KINDS, form];
    let operator = vec![
        "--namespace",
        OPERATOR_NAMESPACE,
        "logs",
        "--selector=app.kubernetes.io/name=tim-operator",
        "--prefix",
        "--tail",
        LOG_LINES,
    ];
    for (file, arguments) in [
        ("objects.yaml", objects("--output=yaml")),
        ("objects.txt", objects("--output=wide")),
        ("operator.log", operator),
    ] {
        let output = run("kubectl", &arguments, None).await?;
        tokio::fs::write(folder.join(file), output.stdout + &output.stderr).await?;
    }
    for pod in pods(sandbox).await {
        for (suffix, previous) in [("", false), ("-previous", true)] {
            if let Some(log) = log(sandbox, &pod, previous).await {
                let file = format!("{}{suffix}.log", pod.replace('/', "-"));
                tokio::fs::write(folder.join(file), log).await?;
            }
        }
    }
    Ok(folder)
}

/// Summarises the namespace's Events, container restarts, and the warnings and errors of its pods.
pub(super) async fn story(sandbox: &Sandbox) -> String {
    let events = "--output=custom-columns=AT:.metadata.creationTimestamp,ABOUT:.involvedObject.name,REASON:.reason,NOTE:.message";
    let ends = "--output=custom-columns=POD:.metadata.name,RESTARTS:.status.containerStatuses[*].restartCount,READY:.status.conditions[?(@.type==\"Ready\")].status,SINCE:.status.conditions[?(@.type==\"Ready\")].lastTransitionTime";
    let mut story = String::new();
    for arguments in [
        ["get", "events", "--sort-by=.metadata.creationTimestamp", events],
        ["get", "pods", "--sort-by=.metadata.name", ends],
    ] {
        let shown = sandbox.kubectl(&arguments).await;
        story += &last_lines(
            &shown.unwrap_or_else(|error| format!("{error:#}")),
            EVENTS_SHOWN_MAX,
        );
    }
    for pod in pods(sandbox).await {
        let log = log(sandbox, &pod, false).await.unwrap_or_default();
        let complaints: Vec<&str> = log.lines().filter(|line| is_complaint(line)).collect();
        if !complaints.is_empty() {
            story += &format!("{pod} complains:\n");
            story += &last_lines(&complaints.join("\n"), COMPLAINTS_SHOWN_MAX);
        }
    }
    story
}

fn is_complaint(line: &str) -> bool {
    ["WARN", "ERROR", "panicked"]
        .iter()
        .any(|word| line.contains(word))
}

fn last_lines(text: &str, count: usize) -> String {
    let lines: Vec<&str> = text.lines().filter(|line| !line.is_empty()).collect();
    let shown = &lines[lines.len().saturating_sub(count)..];
    shown.iter().map(|line| format!("  {line}\n")).collect()
}

async fn pods(sandbox: &Sandbox) -> Vec<String> {
    let names = sandbox.kubectl(&["get", "pods", "--output=name"]).await;
    names.unwrap_or_default().lines().map(str::to_owned).collect()
}

async fn log(sandbox: &Sandbox, pod: &str, previous: bool) -> Option<String> {
    let previous = format!("--previous={previous}");
    let arguments = ["logs", pod, "--all-containers", &previous, "--tail", LOG_LINES];
    sandbox.kubectl(&arguments).await.ok()
}
