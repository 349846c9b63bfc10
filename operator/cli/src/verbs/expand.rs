//! `tim expand`: prints a TimCluster as the operator has expanded it. Only the operator knows its chart's
//! values.

use crate::arguments::{ExpandArguments, Global};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::{OutputFormat, write_document};
use crate::target::{find_cluster, only_kubernetes};
use crate::terminal::Terminal;
use serde_json::json;
use tim_catalogue::command_line;
use tim_plan::short_forms::reported_spec;

/// Prints the TimCluster.
///
/// # Errors
/// It does not exist, or the operator has not seen its latest spec.
#[tim_macros::boxed]
pub async fn run(terminal: &Terminal, global: &Global, arguments: &ExpandArguments) -> Outcome {
    let target = only_kubernetes(global, global.is_plugin, "expand").await?;
    let name = find_cluster(&target, arguments.cluster.as_deref()).await?;
    let cluster = target.stored_cluster(&name).await?;
    let observed = cluster
        .status
        .as_ref()
        .and_then(|status| status.observed_generation);
    if observed != cluster.metadata.generation {
        let observation = format!("the operator has not processed the latest spec of TimCluster {name}");
        return Err(Failure::new(&command_line::NO_OPERATOR, observation)
            .remedy("run the command again in a few seconds, and check that the operator is running"));
    }
    let spec = reported_spec(&cluster).map_err(|error| Failure::unexpected(&error))?;
    let document = json!({
        "apiVersion": tim_crds::API_VERSION,
        "kind": "TimCluster",
        "metadata": {"name": name, "namespace": cluster.metadata.namespace},
        "spec": spec,
    });
    let format = match global.output {
        OutputFormat::Json => OutputFormat::Json,
        _ => OutputFormat::Yaml,
    };
    write_document(terminal, format, &document)?;
    Ok(Exit::Done)
}
