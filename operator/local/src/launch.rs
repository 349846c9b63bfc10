//! Writes a node's configuration and starts its process.

use crate::directory::ClusterDirectory;
use crate::exposure::{Exposure, has_profile};
use crate::file::{FileError, Readers, create_folder, write_if_changed};
use crate::node_record::{Ports, ProcessInstance};
use crate::port;
use crate::process::{ProcessId, spawn_detached};
use crate::reservations::Placement;
use crate::trust::TrustFiles;
use jiff::Timestamp;
use serde_json::json;
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use tim_catalogue::Report;
use tim_config::secrets::REVOCATIONS_VARIABLE;
use tim_crds::TimCluster;
use tim_crds::cluster::ListenerName;
use tim_plan::data_centers::{Endpoints, with_endpoints};
use tim_plan::node_config::{DriverSettings, NodeIdentity, render};
use tim_plan::secret_files::Provision;

/// A larger log is rotated when its node starts.
const LOG_BYTES_MAX: u64 = 16 << 20;

/// A node could not be started. The start is retried.
#[derive(Debug, thiserror::Error)]
pub enum LaunchError {
    /// A file cannot be written, or the binary cannot be executed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The configuration is invalid, or a port is unavailable.
    #[error("{0}")]
    Refused(Report),
}

/// Starts the nodes of one cluster.
#[derive(Debug, Clone)]
pub struct Launcher {
    directory: ClusterDirectory,
    trust: TrustFiles,
    program: PathBuf,
    first_client_port: Option<u16>,
    further_configuration: Vec<PathBuf>,
    certificates: BTreeMap<ListenerName, PathBuf>,
    placement: Placement,
    exposure: Exposure,
}

impl Launcher {
    /// `first_client_port` is the value of `--port`, which applies to the first node.
    pub fn new(
        directory: ClusterDirectory,
        trust: TrustFiles,
        program: PathBuf,
        first_client_port: Option<u16>,
    ) -> Self {
        Self {
            directory,
            trust,
            program,
            first_client_port,
            further_configuration: Vec::new(),
            certificates: BTreeMap::new(),
            placement: Placement::default(),
            exposure: Exposure::default(),
        }
    }

    /// Sets the files that new processes read after node.toml.
    pub fn use_further_configuration(&mut self, files: Vec<PathBuf>) {
        self.further_configuration = files;
    }

    /// Sets the listener certificate directories for new processes.
    pub fn use_certificates(&mut self, folders: BTreeMap<ListenerName, PathBuf>) {
        self.certificates = folders;
    }

    /// Sets the reserved ports and the data centres' addresses for new processes.
    pub fn use_placement(&mut self, placement: Placement) {
        self.placement = placement;
    }

    /// Sets the listen addresses of new processes.
    pub fn use_exposure(&mut self, exposure: Exposure) {
        self.exposure = exposure;
    }

    /// Returns the path of the node binary.
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// Returns the value of `--port`.
    pub(crate) fn client_port(&self) -> Option<u16> {
        self.first_client_port
    }

    pub(crate) fn placement(&self) -> &Placement {
        &self.placement
    }

    /// Writes the node's configuration.
    ///
    /// # Errors
    /// The spec yields an invalid configuration, or a file cannot be written.
    pub fn write_configuration(
        &self,
        cluster: &TimCluster,
        node: &str,
        ports: Ports,
        seeds: Vec<String>,
    ) -> Result<(), LaunchError> {
        let folder = self.directory.node(node);
        create_folder(&folder.volume())?;
        let text = self.configuration(cluster, node, ports, seeds)?;
        write_if_changed(&folder.config(), text.as_bytes(), Readers::Everyone)?;
        Ok(())
    }

    /// Appends the cause of a failed start to the node's log, because no process has. Returns the log's path.
    pub(crate) fn log_failure(&self, node: &str, cause: &FileError) -> Result<PathBuf, LaunchError> {
        let log = self.directory.node_log(node);
        create_folder(&self.directory.logs())?;
        put_aside(&log)?;
        let file = OpenOptions::new().create(true).append(true).open(&log);
        let remedy = "correct that path's type, permissions or free space";
        file.and_then(|mut file| writeln!(file, "{} cannot start: {cause}; {remedy}", Timestamp::now()))
            .map_err(FileError::at(&log))?;
        Ok(log)
    }

    /// Renders the node's configuration.
    pub(crate) fn configuration(
        &self,
        cluster: &TimCluster,
        node: &str,
        ports: Ports,
        seeds: Vec<String>,
    ) -> Result<String, LaunchError> {
        let folder = self.directory.node(node);
        let address = |name, port| self.exposure.address(cluster, name, port);
        let surroundings = DriverSettings {
            client: address(ListenerName::Client, ports.client),
            admin: address(ListenerName::Admin, ports.admin),
            border: address(ListenerName::Border, ports.border.unwrap_or(0)),
            directory: address(ListenerName::Directory, ports.directory.unwrap_or(0)),
            peer: port::loopback(ports.peer),
            seeds,
            data_directory: folder.volume(),
            keyring_file: self.trust.key_ring(),
            storage_key_file: self.trust.storage_key(),
            link_key_file: self.directory.link_key(),
            federation_key_file: self.directory.federation_key(),
            administrator_token_file: Some(self.trust.administrator_token()),
            tls_directory: self.trust.node_directory(),
            dsn_directory: self.directory.dsn(),
            secret_files: Provision::Copied(self.directory.keys()),
            attachments_directory: Some(self.directory.attachments()),
            certificates: self.certificates.clone(),
            node: Some(NodeIdentity {
                name: node.to_owned(),
                advertise_host: "127.0.0.1".into(),
            }),
        };
        let mut cluster = for_this_machine(cluster, self.exposure.has_remote_clients());
        cluster.spec.data_center.clone_from(&self.placement.data_center);
        render(&cluster, &surroundings).map_err(LaunchError::Refused)
    }

    /// Starts the node's process. Its configuration must have been written.
    ///
    /// # Errors
    /// The binary or the log cannot be opened.
    pub fn start(&self, node: &str, revision: &str) -> Result<(Child, ProcessInstance), LaunchError> {
        let log = self.directory.node_log(node);
        create_folder(&self.directory.logs())?;
        put_aside(&log)?;
        let configuration = self.directory.node(node).config();
        let databases = self.directory.database_list();
        let files = [&configuration, &databases]
            .into_iter()
            .chain(&self.further_configuration);
        let files = files.flat_map(|file| ["--config".to_owned(), file.display().to_string()]);
        let arguments: Vec<String> = std::iter::once("run".to_owned()).chain(files).collect();
        let revocations = self
            .directory
            .access()
            .join(tim_plan::access::file_name(revision));
        let mut command = Command::new(&self.program);
        let child = spawn_detached(
            command.args(arguments).env(REVOCATIONS_VARIABLE, revocations),
            &log,
        )?;
        // A process that has already exited may have no start time. Its exit is detected through `child`.
        let process = ProcessId::of(child.id()).unwrap_or(ProcessId {
            pid: child.id(),
            start_ticks: 0,
        });
        Ok((
            child,
            ProcessInstance {
                process,
                revision: revision.to_owned(),
                started: Timestamp::now(),
            },
        ))
    }
}

/// Returns why the spec yields no valid configuration, if so.
pub(crate) fn configuration_problem(cluster: &TimCluster) -> Option<Report> {
    sample_configuration(cluster).err()
}

/// Renders the configuration with placeholders for addresses and paths.
pub(crate) fn sample_configuration(cluster: &TimCluster) -> Result<String, Report> {
    let nowhere = port::loopback(0);
    let surroundings = DriverSettings {
        client: nowhere,
        admin: nowhere,
        border: nowhere,
        directory: nowhere,
        peer: nowhere,
        seeds: Vec::new(),
        data_directory: PathBuf::new(),
        keyring_file: PathBuf::new(),
        storage_key_file: PathBuf::new(),
        link_key_file: "link.key".into(),
        federation_key_file: "cluster.key".into(),
        administrator_token_file: None,
        tls_directory: PathBuf::new(),
        dsn_directory: PathBuf::new(),
        secret_files: Provision::Copied("keys".into()),
        attachments_directory: Some("attachments".into()),
        certificates: BTreeMap::new(),
        node: None,
    };
    // Only validated, never connected to.
    let cluster = with_endpoints(&for_this_machine(cluster, false), |_| Endpoints {
        border: port::loopback(1).to_string(),
        client: port::loopback(1).to_string(),
    });
    render(&cluster, &surroundings)
}

/// Returns a fingerprint of the binary. It serves as the image name, so a rebuild changes the revision.
pub fn program_identity(program: &Path) -> String {
    let written = std::fs::metadata(program).ok().and_then(|metadata| {
        let since = metadata
            .modified()
            .ok()?
            .duration_since(std::time::UNIX_EPOCH)
            .ok()?;
        Some(format!("{}-{}", since.as_millis(), metadata.len()))
    });
    format!("{}@{}", program.display(), written.unwrap_or_default())
}

/// Adapts the spec to one machine: drains need not wait for a load balancer, and logs are for humans. Unless
/// the cluster or its profile is public, clients on this machine register without a code, and all share one
/// address, including load tests that register thousands of accounts and send more than a day's budget.
fn for_this_machine(cluster: &TimCluster, is_public: bool) -> TimCluster {
    let mut cluster = cluster.clone();
    cluster.spec.drain.settle_seconds = 0;
    let is_public = is_public || has_profile(&cluster, "public");
    // This profile has open registration and no budget anyway, and a node of 0.8.0 refuses the key.
    let needs_exemption = !is_public && !has_profile(&cluster, "compatible");
    let inline = &mut cluster.spec.config.inline;
    let plain_logs = ("telemetry", "log_json", json!(false));
    let exemption = needs_exemption.then_some(("accounts", "local_registration", json!(true)));
    let no_limit = (!is_public).then(|| ("limits", "registrations_per_address_per_minute", json!(0)));
    for (section, key, value) in [plain_logs].into_iter().chain(exemption).chain(no_limit) {
        let section = inline.entry(section).or_insert_with(|| json!({}));
        if let Some(section) = section.as_object_mut() {
            section.entry(key).or_insert(value);
        }
    }
    cluster
}

fn put_aside(log: &Path) -> Result<(), LaunchError> {
    if std::fs::metadata(log).is_ok_and(|metadata| metadata.len() > LOG_BYTES_MAX) {
        std::fs::rename(log, log.with_extension("log.1")).map_err(FileError::at(log))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
