//! Prepares the files with which `tim-node` backs a local cluster up or restores it, outside a supervisor.

use crate::directory::LocalDirectory;
use crate::file::{Readers, write_if_changed};
use crate::launch::{LaunchError, Launcher};
use crate::lock::SupervisorLock;
use crate::node_record::Ports;
use crate::objects::{ObjectError, ObjectStore};
use crate::reservations::Placement;
use crate::trust::TrustFiles;
use crate::{databases, managed, port, secret_files};
use kube::ResourceExt as _;
use std::path::PathBuf;
use tim_crds::{TimCluster, TimRepartition};
use tim_plan::data_centers::{Endpoints, with_endpoints};
use tim_plan::databases::Usage;
use tim_plan::names;
use tim_plan::observed::RepartitionSummary;

/// The configuration must name ports, but nothing listens on them.
const UNUSED_PORTS: Ports = Ports {
    client: 1,
    admin: 2,
    peer: 3,
    border: Some(4),
    directory: Some(5),
};

/// The files could not be written.
#[derive(Debug, thiserror::Error)]
pub enum MaintenanceError {
    /// An object or a file cannot be read or written.
    #[error(transparent)]
    Objects(#[from] ObjectError),
    /// The configuration cannot be written.
    #[error(transparent)]
    Launch(#[from] LaunchError),
}

/// Writes a node configuration for the cluster, and returns the files to pass with `--config`.
///
/// # Errors
/// See [`MaintenanceError`].
pub fn configuration(
    directory: &LocalDirectory,
    cluster: &TimCluster,
) -> Result<Vec<PathBuf>, MaintenanceError> {
    let name = cluster.name_any();
    let folder = directory.cluster(&name);
    managed::create_first(&folder, cluster).map_err(ObjectError::from)?;
    let (cluster, _) = &managed::read(&folder, cluster).map_err(ObjectError::from)?;
    let further = write_secrets(directory, cluster)?;
    let trust = TrustFiles::new(folder.clone(), cluster.cluster_id());
    let mut launcher = Launcher::new(folder.clone(), trust, PathBuf::new(), None);
    let placed = with_endpoints(cluster, |_| Endpoints {
        border: port::loopback(1).to_string(),
        client: port::loopback(1).to_string(),
    });
    launcher.use_placement(Placement {
        data_center: placed.spec.data_center,
        ..Placement::default()
    });
    let text = launcher.configuration(cluster, &names::node(&name, 0), UNUSED_PORTS, Vec::new())?;
    let file = folder.root().join("maintenance.toml");
    write_if_changed(&file, text.as_bytes(), Readers::Everyone).map_err(LaunchError::from)?;
    Ok([file, folder.database_list()]
        .into_iter()
        .chain(further)
        .collect())
}

/// Copies the Secrets to the files that nodes read, and returns the additional configuration files.
fn write_secrets(directory: &LocalDirectory, cluster: &TimCluster) -> Result<Vec<PathBuf>, ObjectError> {
    let store = ObjectStore::new(directory.objects());
    let name = cluster.name_any();
    let folder = directory.cluster(&name);
    secret_files::write(&store, &folder, cluster)?;
    let holder = SupervisorLock::holder(&folder.lock())?;
    // A supervisor maintains the DSNs, and knows which databases its nodes still use.
    if holder.is_none_or(|holder| holder.process.pid == std::process::id()) {
        let mut repartitions: Vec<TimRepartition> = store.list()?;
        repartitions.retain(|repartition| repartition.spec.cluster_ref.name == name);
        let repartitions: Vec<_> = repartitions.iter().filter_map(RepartitionSummary::of).collect();
        let usage = Usage {
            cluster,
            nodes: &[],
            repartitions: &repartitions,
        };
        databases::write(&store, &folder, &usage)?;
    }
    Ok(databases::write_config_secrets(&store, &folder, cluster)?.files)
}
