//! `tim report`: one document with a cluster's status, objects, Events and logs, for a support request.

mod redact;

use crate::arguments::ReportArguments;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::output::{OutputFormat, write_document};
use crate::status::StatusDocument;
use crate::target::{KubernetesTarget, Target as _, find_cluster};
use crate::terminal::Terminal;
use futures::TryStreamExt as _;
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use kube::api::LogParams;
use serde::Serialize;
use serde_json::{Value, json};

/// Limit for each log.
const LOG_BYTES_MAX: i64 = 4 << 20;
/// Log lines with this text are audit events, which name administrators and their addresses.
const AUDIT_MARK: &str = "an administrator";

/// Prints the report.
///
/// # Errors
/// The cluster does not exist or cannot be read. Other failures are listed in the report.
pub async fn run(
    terminal: &Terminal,
    target: &KubernetesTarget,
    format: OutputFormat,
    arguments: &ReportArguments,
) -> Outcome {
    let cluster = find_cluster(target, arguments.cluster.as_deref()).await?;
    let report = collect(target, &cluster, arguments.lines).await?;
    let format = if format == OutputFormat::Json {
        format
    } else {
        OutputFormat::Yaml
    };
    write_document(terminal, format, &report)?;
    terminal.message("The report has no Secrets or message content. It names hosts, addresses and images; review it before you share it.");
    Ok(Exit::Done)
}

pub(crate) async fn collect(target: &KubernetesTarget, cluster: &str, lines: u32) -> Outcome<Value> {
    let mut errors = Vec::new();
    let mut objects = vec![json!(target.cluster(cluster).await?)];
    objects.extend(items(target.repartitions(cluster).await, &mut errors));
    objects.extend(items(target.objects::<StatefulSet>(cluster).await, &mut errors));
    objects.extend(items(target.objects::<Pod>(cluster).await, &mut errors));
    objects.extend(items(
        target.objects::<PersistentVolumeClaim>(cluster).await,
        &mut errors,
    ));
    objects.extend(items(target.objects::<Service>(cluster).await, &mut errors));
    let mut events = Vec::new();
    let mut logs = json!({});
    for object in &mut objects {
        redact::object(object);
        if let Some(uid) = object["metadata"]["uid"].as_str() {
            events.extend(items(target.events(uid).await, &mut errors).iter().map(summary));
        }
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        if object["kind"] != "Pod" || tim_plan::names::ordinal(cluster, name).is_none() {
            continue;
        }
        logs[name] = items(log(target, name, lines, false).await, &mut errors).into();
        let mut containers = object["status"]["containerStatuses"]
            .as_array()
            .into_iter()
            .flatten();
        if containers.any(|container| {
            container["name"] == tim_plan::objects::CONTAINER && container["restartCount"] != 0
        }) {
            logs[format!("{name} (previous)")] =
                items(log(target, name, lines, true).await, &mut errors).into();
        }
    }
    errors.dedup();
    let status = StatusDocument::of(&target.observe(cluster).await?, Timestamp::now());
    Ok(json!({
        "timVersion": env!("CARGO_PKG_VERSION"),
        "status": status,
        "objects": objects,
        "events": events,
        "logs": logs,
        "errors": errors,
    }))
}

/// Returns the items, or records why they could not be read.
fn items(listed: Outcome<Vec<impl Serialize>>, errors: &mut Vec<String>) -> Vec<Value> {
    let items = listed.unwrap_or_else(|failure| {
        errors.push(failure.to_string());
        Vec::new()
    });
    items.iter().map(|item| json!(item)).collect()
}

fn summary(event: &Value) -> Value {
    let text = |field: &str| event["involvedObject"][field].as_str().unwrap_or_default();
    json!({
        "object": format!("{}/{}", text("kind"), text("name")),
        "time": event.get("lastTimestamp").unwrap_or(&event["eventTime"]),
        "type": event["type"],
        "reason": event["reason"],
        "message": event["message"],
    })
}

async fn log(target: &KubernetesTarget, node: &str, lines: u32, previous: bool) -> Outcome<Vec<String>> {
    let options = LogParams {
        previous,
        tail_lines: Some(lines.into()),
        limit_bytes: Some(LOG_BYTES_MAX),
        ..LogParams::default()
    };
    let mut lines: Vec<String> = target.log(node, options).await?.try_collect().await?;
    lines.retain(|line| !line.contains(AUDIT_MARK));
    Ok(lines)
}
