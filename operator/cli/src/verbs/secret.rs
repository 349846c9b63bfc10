//! `tim secret datacenters`: prints the Secret that all data centres share.

use crate::arguments::{Global, SecretArguments, SecretType};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::{OutputFormat, write_document};
use crate::target::{self, Target, find_cluster};
use crate::terminal::Terminal;
use tim_plan::data_centers::{SharedKeys, check_secret};

/// The name that the example and the guide use.
const DEFAULT_NAME: &str = "chat-dc";

/// Prints the Secret. Only `--cluster` reads from a cluster, and nothing is written.
///
/// # Errors
/// The cluster does not exist, or its keys cannot be read.
pub async fn run(terminal: &Terminal, global: &Global, plugin: bool, arguments: &SecretArguments) -> Outcome {
    let SecretType::Datacenters = arguments.kind;
    let (keys, name) = match &arguments.cluster {
        Some(cluster) => of_cluster(target::choose(global, plugin).await?.as_ref(), cluster).await?,
        None => (generate(None)?, None),
    };
    let name = arguments
        .name
        .as_deref()
        .or(name.as_deref())
        .unwrap_or(DEFAULT_NAME);
    let format = match global.output {
        OutputFormat::Json => OutputFormat::Json,
        _ => OutputFormat::Yaml,
    };
    write_document(terminal, format, &keys.secret(name))?;
    Ok(Exit::Done)
}

/// Returns the keys, and the Secret's name if the cluster refers to one. A data centre keeps its link key
/// too.
async fn of_cluster(target: &dyn Target, name: &str) -> Outcome<(SharedKeys, Option<String>)> {
    let found = target.keys(&find_cluster(target, Some(name)).await?).await?;
    let storage_key = found.storage_key.as_deref();
    let keys = match check_secret(&found.cluster, found.shared.as_ref(), storage_key) {
        Ok(Some(keys)) => keys,
        _ if storage_key.is_some() => generate(storage_key)?,
        _ => {
            let observed = format!("{} has no storage key", target.describe(name));
            return Err(
                Failure::new(&tim_catalogue::kubernetes::STORAGE_KEY_MISSING, observed)
                    .remedy("omit --cluster if it has never run; otherwise restore its key from a backup"),
            );
        }
    };
    let data_center = found.cluster.spec.data_center;
    Ok((keys, data_center.map(|data_center| data_center.secret_ref.name)))
}

fn generate(storage_key: Option<&[u8]>) -> Outcome<SharedKeys> {
    SharedKeys::generate(storage_key).map_err(|error| Failure::unexpected(&error))
}
