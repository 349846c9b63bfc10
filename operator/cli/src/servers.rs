//! Resolves the addresses and TLS trust with which clients connect to a server.

mod known;

use crate::arguments::Global;
use crate::failure::{Failure, Outcome};
use crate::target::{ForwardedListener, LocalTarget, find_cluster};
use rand::seq::SliceRandom;
use rustls::{ClientConfig, RootCertStore};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::command_line;
use tim_client::{Address, Server};
use tim_crds::cluster::ListenerName;
use tim_local::directory::ClusterDirectory;
use tim_local::view::{self, ClusterView};
use tim_plan::trust::{AUTHORITY_FILE, LISTENER_CERTIFICATE_FILE};

/// Timeout of a node's status request.
const LOOK_MAX: Duration = Duration::from_secs(2);

/// The connection details of a local cluster.
pub struct LocalServer {
    pub cluster: String,
    pub folder: ClusterDirectory,
    pub seen: ClusterView,
    /// Its running nodes, in random order, so that clients spread.
    pub addresses: Vec<Address>,
}

impl LocalServer {
    /// Finds a cluster's running nodes. The name is optional if there is only one cluster.
    ///
    /// # Errors
    /// There is no such cluster, or none of its nodes is running.
    pub async fn find(global: &Global, cluster: Option<&str>) -> Outcome<Self> {
        Self::find_nodes(global, cluster, true).await
    }

    /// Like [`Self::find`], and includes the last addresses of the nodes that are not running.
    ///
    /// # Errors
    /// There is no such cluster, or it has never run.
    pub async fn find_stopped(global: &Global, cluster: Option<&str>) -> Outcome<Self> {
        Self::find_nodes(global, cluster, false).await
    }

    async fn find_nodes(global: &Global, cluster: Option<&str>, must_run: bool) -> Outcome<Self> {
        let target = LocalTarget::open(global)?;
        let cluster = find_cluster(&target, cluster).await?;
        let seen = view::observe(target.directory(), &cluster, LOOK_MAX).await;
        let seen = seen.map_err(|error| Failure::unexpected(&error))?;
        let running = seen
            .nodes
            .iter()
            .filter(|node| (node.running || !must_run) && node.wanted);
        let urls: Vec<String> = running
            .filter_map(|node| Some(node.record.as_ref()?.client_url()))
            .collect();
        let mut addresses = addresses(&urls)?;
        if addresses.is_empty() {
            let observed = format!("local cluster {cluster} has no running nodes");
            return Err(Failure::new(&command_line::SERVER_UNREACHABLE, observed).remedy("tim up"));
        }
        addresses.shuffle(&mut rand::rng());
        Ok(Self {
            folder: target.directory().cluster(&cluster),
            cluster,
            seen,
            addresses,
        })
    }

    /// Returns the path of a file with the passwords that this program has generated. Data centres share
    /// their accounts, and so the file. It starts as a copy of the cluster's own.
    ///
    /// # Errors
    /// The copy fails.
    pub fn accounts_file(&self, name: &str) -> Outcome<PathBuf> {
        let own = self.folder.root().join(name);
        let Some(data_center) = &self.seen.cluster.spec.data_center else {
            return Ok(own);
        };
        let shared = self
            .folder
            .root()
            .with_file_name(format!("{}.{name}", data_center.secret_ref.name));
        if own.exists() && !shared.exists() {
            std::fs::copy(&own, &shared).map_err(|error| Failure::unexpected(&error))?;
        }
        Ok(shared)
    }

    /// Returns the server, trusting the CAs in a file, or else the cluster's CA and its listener certificate.
    ///
    /// # Errors
    /// The file is unusable.
    pub fn trusting(&self, authorities: Option<&Path>) -> Outcome<Server> {
        let own = self.folder.tls().join(AUTHORITY_FILE);
        let server = trusting(self.addresses.clone(), Some(authorities.unwrap_or(&own)))?;
        if authorities.is_some() || server.tls.is_none() {
            return Ok(server);
        }
        let known = trusting_shown(&self.folder, ListenerName::Client)?;
        Ok(Server {
            tls: known.or(server.tls),
            ..server
        })
    }
}

/// Returns a TLS configuration that trusts a local listener's externally issued certificate and the cluster's
/// CA. Returns `None` if there is no such certificate.
///
/// # Errors
/// The files are unusable.
pub fn trusting_shown(
    folder: &ClusterDirectory,
    listener: ListenerName,
) -> Outcome<Option<Arc<ClientConfig>>> {
    let shown = folder.certificates().join(listener.as_str());
    let shown = shown.join(LISTENER_CERTIFICATE_FILE);
    if !shown.exists() {
        return Ok(None);
    }
    let own = folder.tls().join(AUTHORITY_FILE);
    let read = |file: &Path| {
        tim_config::text::read(file)
            .map(String::into_bytes)
            .map_err(|error| error.to_string())
    };
    let known = read(&own).and_then(|authorities| known::trusting(&authorities, &read(&shown)?));
    let known = known.map_err(|why| Failure::usage(format!("{}: {why}", shown.display())))?;
    Ok(Some(known))
}

/// Returns a TLS configuration that trusts a listener on Kubernetes, if it has TLS.
///
/// # Errors
/// Its Secret is unusable. The remedy names `option`.
pub async fn trusting_forwarded(
    listener: &ForwardedListener,
    option: &str,
) -> Outcome<Option<Arc<ClientConfig>>> {
    let config = listener
        .certificate(option)
        .await?
        .map(|pem| known::trusting(&pem, &pem));
    config.transpose().map_err(|why| {
        Failure::new(
            &command_line::FORWARD_FAILED,
            format!("the listener's certificate: {why}"),
        )
        .remedy(format!("pass {option} FILE"))
    })
}

/// Returns the server of a cluster on Kubernetes, trusting the CAs in a file, or else the cluster's Secrets.
///
/// # Errors
/// The cluster cannot be reached, or the certificates are unusable.
pub async fn on_kubernetes(
    global: &Global,
    cluster: Option<&str>,
    authorities: Option<&Path>,
) -> Outcome<(Server, ForwardedListener)> {
    let listener = ForwardedListener::open(global, cluster, ListenerName::Client).await?;
    let addresses = addresses(&[listener.url("ws") + "/tim"])?;
    let server = match authorities {
        Some(_) => trusting(addresses, authorities)?,
        None => Server {
            tls: trusting_forwarded(&listener, "--ca").await?,
            ..Server::at(addresses)
        },
    };
    Ok((server, listener))
}

/// Returns the server at `urls`, trusting the CAs in a file, or else the system's.
///
/// # Errors
/// A URL is invalid, a URL needs TLS and no CA is available, or the file is unusable.
pub fn elsewhere(urls: &[String], authorities: Option<&Path>) -> Outcome<Server> {
    trusting(addresses(urls)?, authorities)
}

/// Returns the HTTP URL of `path` on a node's client port.
pub fn http_address(address: &Address, path: &str) -> String {
    let scheme = if address.tls() { "https" } else { "http" };
    let host = match address.host() {
        host if host.contains(':') => format!("[{host}]"),
        host => host.to_owned(),
    };
    format!("{scheme}://{host}:{}{}{path}", address.port(), address.prefix())
}

/// Returns the URL of a node's chat page, which may be disabled.
pub fn chat_page(address: &Address) -> String {
    http_address(address, "/chat")
}

fn addresses(urls: &[String]) -> Outcome<Vec<Address>> {
    urls.iter()
        .map(|url| {
            url.parse()
                .map_err(|error| Failure::usage(format!("--url {url}: {error}")))
        })
        .collect()
}

fn trusting(addresses: Vec<Address>, authorities: Option<&Path>) -> Outcome<Server> {
    let encrypted = addresses.iter().find(|address| address.tls()).cloned();
    let server = Server::at(addresses);
    let Some(address) = encrypted else {
        return Ok(server);
    };
    let Some(file) = authorities else {
        let tls = Some(trusting_this_system().map_err(|why| {
            Failure::usage(format!(
                "{address} requires TLS, but no system CA certificates are available ({why}); supply them \
                 with --ca FILE"
            ))
        })?);
        return Ok(Server { tls, ..server });
    };
    trusting_file(server, file)
}

/// Returns the trust for contacts' clusters: the CAs in a file, or else the system's if it has any.
///
/// # Errors
/// The file cannot be used.
pub fn trusting_others(authorities: Option<&Path>) -> Outcome<Option<Arc<ClientConfig>>> {
    match authorities {
        Some(file) => Ok(trusting_file(Server::at([]), file)?.tls),
        None => Ok(trusting_this_system().ok()),
    }
}

fn trusting_file(server: Server, file: &Path) -> Outcome<Server> {
    let refused = |why: String| Failure::usage(format!("--ca {}: {why}", file.display()));
    let pem = tim_config::text::read(file).map_err(|error| refused(error.to_string()))?;
    server
        .trusting(pem.as_bytes())
        .map_err(|error| refused(error.to_string()))
}

/// Returns a TLS configuration that trusts the system's CAs.
pub(crate) fn trusting_this_system() -> io::Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    let (_, invalid) = roots.add_parsable_certificates(tim_environment::system_cas::load()?);
    if roots.is_empty() {
        let reason = format!("no valid native root CA certificates found ({invalid} invalid)");
        return Err(io::Error::other(reason));
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_root_certificates(roots);
    Ok(Arc::new(config.with_no_client_auth()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_url_falls_back_to_system_cas() {
        let at = |url: &str, file: Option<&str>| elsewhere(&[url.to_owned()], file.map(Path::new));
        assert!(at("ws://a:1", None).unwrap().tls.is_none());
        match at("wss://a:1", None) {
            Ok(server) => assert!(server.tls.is_some()),
            Err(refused) => assert!(refused.to_string().contains("--ca FILE"), "{refused}"),
        }
        let refused = at("wss://a:1", Some("/nowhere.pem")).unwrap_err().to_string();
        assert!(refused.contains("--ca /nowhere.pem"), "{refused}");
    }
}
