//! Client for the admin API of a node.

use crate::arguments::{AdminOptions, Global};
use crate::failure::{Failure, Outcome, chain};
use crate::servers::{trusting_forwarded, trusting_shown, trusting_this_system};
use crate::target::{ForwardedListener, LocalTarget, Target, find_cluster, means_kubernetes};
use crate::terminal::{Terminal, sanitize};
use hyper::body::Bytes;
use hyper::{Method, Request, StatusCode, Uri};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tim_catalogue::{Report, administration, command_line, storage};
use tim_crds::cluster::ListenerName;
use tim_http::{Client, Options, Proxies, Roots};
use tim_plan::trust::AUTHORITY_FILE;

const USER_AGENT: &str = concat!("tim/", env!("CARGO_PKG_VERSION"));
/// Enough for the concurrent calls of a bulk import to reuse their connections.
const IDLE_CONNECTIONS_MAX: usize = 64;
/// Timeout of one call; longer than the node's own.
const CALL_LIMIT: Duration = Duration::from_secs(60);
/// Attempts at a call that fails with a transient error.
const ATTEMPTS: u32 = 4;
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum response size; enough for a page of an export with the largest message.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// Attempts while the node builds its lists, and the pause between them.
const INDEXING_ATTEMPTS: u32 = 1_800;
const INDEXING_PAUSE: Duration = Duration::from_secs(2);
/// How long a call waits for the operator to add databases and move data, which can take hours.
const CAPACITY_WAIT_MAX: Duration = Duration::from_hours(6);
/// How long it waits for disk space. The node checks for that at least every ten minutes.
const DISK_WAIT_MAX: Duration = Duration::from_mins(15);
const SPACE_PAUSE: Duration = Duration::from_secs(3);

/// A request.
pub(crate) struct Call<'a> {
    pub(crate) method: Method,
    /// Below `/api/v1`.
    pub(crate) path: &'a str,
    pub(crate) content_type: &'a str,
    pub(crate) body: &'a [u8],
}

impl<'a> Call<'a> {
    pub(crate) fn get(path: &'a str) -> Self {
        Self {
            method: Method::GET,
            path,
            content_type: "application/json",
            body: &[],
        }
    }
}

/// Returns a path with those of the query parameters that have a value.
pub(crate) fn with_query(path: &str, parameters: &[(&str, Option<&str>)]) -> String {
    let pair = |&(name, value): &(&str, Option<&str>)| {
        Some(format!(
            "{name}={}",
            utf8_percent_encode(value?, NON_ALPHANUMERIC)
        ))
    };
    format!(
        "{path}?{}",
        Vec::from_iter(parameters.iter().filter_map(pair)).join("&")
    )
}

/// Returns whether a URL parser would resolve the path to another route.
fn has_dot_segment(path: &str) -> bool {
    let path = path.split_once('?').map_or(path, |(path, _)| path);
    path.split(['/', '\\'])
        .any(|segment| matches!(&*percent_decode_str(segment).decode_utf8_lossy(), "." | ".."))
}

/// The node's error response.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Problem {
    code: String,
    detail: String,
    remedy: String,
}

/// The CAs to trust for an https URL.
enum Trust {
    /// The system's CAs.
    System,
    /// The CAs in a file.
    Authorities(PathBuf),
    /// A configuration built from a cluster's files or Secrets.
    Found(Arc<rustls::ClientConfig>),
}

/// A node's admin API.
pub(crate) struct Endpoint {
    client: Client,
    /// The URL of `/api/v1`.
    base: String,
    authorization: String,
}

/// Why a call failed, and whether a retry may succeed.
struct Failed {
    reason: String,
    passes: bool,
    /// Whether the node itself said that the subject does not exist.
    is_not_found: bool,
    /// The node's error, if it has a known code.
    report: Option<Report>,
}

fn fails(reason: String, passes: bool) -> Failed {
    Failed {
        reason,
        passes,
        is_not_found: false,
        report: None,
    }
}

/// Returns how long a call waits after this error, if it is a lack of space.
fn space_wait_max(report: &Report) -> Option<Duration> {
    if *report.cause() == storage::IMPORT_AWAITS_CAPACITY {
        return Some(CAPACITY_WAIT_MAX);
    }
    (*report.cause() == storage::SPACE_LEFT_TO_CHAT).then_some(DISK_WAIT_MAX)
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failed> {
    serde_json::from_slice(body).map_err(|error| fails(format!("invalid response: {error}"), false))
}

impl Endpoint {
    /// Returns a client for the selected node's admin API.
    #[tim_macros::boxed]
    pub(crate) async fn open(global: &Global, arguments: &AdminOptions) -> Outcome<Self> {
        let place = match &arguments.url {
            None if means_kubernetes(global, global.is_plugin) => kubernetes_place(global, arguments).await?,
            None => local_place(global, arguments).await?,
            Some(url) => Place {
                url: url.clone(),
                token: read_token(arguments.token_file.as_deref().ok_or_else(|| {
                    Failure::usage("--token-file is missing")
                        .remedy("pass --token-file FILE when using --url")
                })?)?,
                trust: match &arguments.ca_file {
                    Some(file) => Trust::Authorities(file.clone()),
                    None => Trust::System,
                },
            },
        };
        Self::new(&place.url, place.token.trim(), place.trust)
    }

    /// Creates a client.
    ///
    /// # Errors
    /// The URL, the token or the CA file is invalid.
    fn new(url: &str, token: &str, trust: Trust) -> Outcome<Self> {
        let wrong = |what: &str| {
            Failure::usage(format!("--url: {what}"))
                .remedy("--url https://HOST:PORT, the node's admin listener")
        };
        if !(url.starts_with("http://") || url.starts_with("https://")) || url.contains(['@', '?', '#']) {
            return Err(wrong("expected a URL of the form http://HOST:PORT"));
        }
        let base = format!("{}/api/v1", url.trim_end_matches('/'));
        if base.parse::<Uri>().is_err() || tim_http::origin(&base).is_none() {
            return Err(wrong("invalid URL"));
        }
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(
                Failure::usage("--token-file: the file contains no valid token").remedy(
                    "use the cluster's generated token file, or create a token with tim-node admin-token",
                ),
            );
        }
        Ok(Self {
            client: client(url, trust)?,
            base,
            authorization: format!("Bearer {token}"),
        })
    }

    /// Makes a call that is safe to repeat, retrying transient errors.
    ///
    /// # Errors
    /// The reason for the last failure.
    pub(crate) async fn retrying<T: DeserializeOwned>(&self, call: &Call<'_>) -> Result<T, String> {
        self.retrying_up_to(ATTEMPTS, call).await
    }

    /// [`Self::retrying`] with another number of attempts.
    pub(crate) async fn retrying_up_to<T: DeserializeOwned>(
        &self,
        attempts: u32,
        call: &Call<'_>,
    ) -> Result<T, String> {
        self.attempt(attempts, call).await.map_err(|failed| failed.reason)
    }

    /// [`Self::retrying_up_to`] for a write that waits while the node lacks the space for it. `notify` gets a
    /// line for the user when a wait begins.
    pub(crate) async fn waiting_for_space<T: DeserializeOwned>(
        &self,
        attempts: u32,
        call: &Call<'_>,
        notify: impl Fn(&str),
    ) -> Result<T, String> {
        let mut failures = 0;
        // The limit of the present wait, and its start.
        let mut wait: Option<(Duration, Instant)> = None;
        loop {
            let failed = match self.within_limit(call).await {
                Ok(response) => return Ok(response),
                Err(failed) => failed,
            };
            if let Some(limit) = failed.report.as_ref().and_then(space_wait_max) {
                let minutes = limit.as_secs() / 60;
                match wait {
                    Some((known, began)) if known == limit && began.elapsed() >= limit => {
                        return Err(format!("after {minutes} min: {}", failed.reason));
                    }
                    Some((known, _)) if known == limit => {}
                    _ => {
                        notify(&format!("Waiting for up to {minutes} min: {}", failed.reason));
                        wait = Some((limit, Instant::now()));
                    }
                }
                failures = 0;
                tokio::time::sleep(SPACE_PAUSE).await;
                continue;
            }
            failures += 1;
            if !failed.passes || failures >= attempts {
                return Err(failed.reason);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// [`Self::retrying_up_to`] for a subject that need not exist.
    pub(crate) async fn retrying_if_found<T: DeserializeOwned>(
        &self,
        attempts: u32,
        call: &Call<'_>,
    ) -> Result<Option<T>, String> {
        match self.attempt(attempts, call).await {
            Ok(response) => Ok(Some(response)),
            Err(failed) if failed.is_not_found => Ok(None),
            Err(failed) => Err(failed.reason),
        }
    }

    async fn attempt<T: DeserializeOwned>(&self, attempts: u32, call: &Call<'_>) -> Result<T, Failed> {
        let mut attempt = 1;
        loop {
            let failed = match self.within_limit(call).await {
                Ok(response) => return Ok(response),
                Err(failed) => failed,
            };
            if !failed.passes || attempt >= attempts {
                return Err(failed);
            }
            attempt += 1;
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Makes a call once.
    ///
    /// # Errors
    /// The node's error under its own code, or the node is unreachable.
    pub(crate) async fn once<T: DeserializeOwned>(&self, call: &Call<'_>) -> Outcome<T> {
        self.within_limit(call)
            .await
            .map_err(|failed| self.failure(failed))
    }

    /// Makes a call that is safe to repeat. It retries transient errors, and waits while the node builds its
    /// lists.
    ///
    /// # Errors
    /// As [`Self::once`].
    pub(crate) async fn waiting_for_bytes(&self, terminal: &Terminal, call: &Call<'_>) -> Outcome<Bytes> {
        let mut failures = 0;
        let mut waits = 0;
        loop {
            let failed = match self.bytes_within_limit(call).await {
                Ok(body) => return Ok(body),
                Err(failed) => failed,
            };
            let pause = match &failed.report {
                Some(report) if *report.cause() == administration::INDEX_INCOMPLETE => {
                    terminal.message(format!("Waiting: {}", sanitize(report.observed())));
                    waits += 1;
                    INDEXING_PAUSE
                }
                _ => {
                    failures += 1;
                    PAUSE
                }
            };
            if !failed.passes || failures >= ATTEMPTS || waits >= INDEXING_ATTEMPTS {
                return Err(self.failure(failed));
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// [`Self::waiting_for_bytes`] for a response in JSON.
    pub(crate) async fn waiting<T: DeserializeOwned>(
        &self,
        terminal: &Terminal,
        call: &Call<'_>,
    ) -> Outcome<T> {
        decode(&self.waiting_for_bytes(terminal, call).await?).map_err(|failed| self.failure(failed))
    }

    fn failure(&self, failed: Failed) -> Failure {
        match failed.report {
            Some(report) => Failure::from_report(report),
            None => Failure::new(
                &command_line::SERVER_UNREACHABLE,
                format!("{}: {}", self.base, failed.reason),
            ),
        }
    }

    async fn within_limit<T: DeserializeOwned>(&self, call: &Call<'_>) -> Result<T, Failed> {
        decode(&self.bytes_within_limit(call).await?)
    }

    #[tim_macros::boxed]
    async fn bytes_within_limit(&self, call: &Call<'_>) -> Result<Bytes, Failed> {
        let late = |_| fails(format!("no response within {} s", CALL_LIMIT.as_secs()), true);
        tokio::time::timeout(CALL_LIMIT, self.send(call))
            .await
            .map_err(late)?
    }

    async fn send(&self, call: &Call<'_>) -> Result<Bytes, Failed> {
        if has_dot_segment(call.path) {
            let reason = "`.` and `..` are not valid IDs; use the ID that the list shows";
            return Err(fails(reason.to_owned(), false));
        }
        let request = Request::builder()
            .method(call.method.clone())
            .uri(format!("{}{}", self.base, call.path))
            .header("authorization", &self.authorization)
            .header("content-type", call.content_type)
            .header("user-agent", USER_AGENT)
            .body(Bytes::copy_from_slice(call.body));
        let request = request.map_err(|error| fails(chain(&error), false))?;
        let transient = |error: tim_http::Error| fails(error.underlying_reason(), true);
        let response = self.client.send(request).await.map_err(transient)?;
        let status = response.status();
        let read = tim_http::body(response, ANSWER_BYTES_MAX)
            .await
            .map_err(transient)?;
        if status.is_success() {
            return Ok(read);
        }
        let problem: Problem = serde_json::from_slice(&read).unwrap_or_default();
        let reason = match problem.code.as_str() {
            "" => format!("the server returned {status}"),
            code => format!("{code} {}. try: {}", problem.detail, problem.remedy),
        };
        let cause = tim_catalogue::find(&problem.code);
        let passes = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
        Err(Failed {
            reason,
            passes,
            is_not_found: status == StatusCode::NOT_FOUND && cause.is_some(),
            report: cause.map(|cause| Report::new(cause, problem.detail).with_remedy(problem.remedy)),
        })
    }
}

/// The admin API's address and credentials.
struct Place {
    url: String,
    token: String,
    trust: Trust,
}

fn read_token(file: &Path) -> Outcome<String> {
    tim_config::text::read(file)
        .map_err(|error| Failure::usage(format!("--token-file {}: {error}", file.display())))
}

/// Forwards the admin port, and reads the token and TLS trust from the cluster's Secrets.
async fn kubernetes_place(global: &Global, arguments: &AdminOptions) -> Outcome<Place> {
    let listener = ForwardedListener::open(global, arguments.cluster.as_deref(), ListenerName::Admin).await?;
    Ok(Place {
        url: listener.url("http"),
        token: match &arguments.token_file {
            Some(file) => read_token(file)?,
            None => listener.token().await?,
        },
        trust: match &arguments.ca_file {
            Some(file) => Trust::Authorities(file.clone()),
            None => trusting_forwarded(&listener, "--ca-file")
                .await?
                .map_or(Trust::System, Trust::Found),
        },
    })
}

/// Selects a node of the local cluster, and reads the token and TLS trust from the cluster's files.
async fn local_place(global: &Global, arguments: &AdminOptions) -> Outcome<Place> {
    let target = LocalTarget::open(global)?;
    let cluster = find_cluster(&target, arguments.cluster.as_deref()).await?;
    let seen = target.observe(&cluster).await?;
    let running = seen.nodes.iter().filter(|node| node.pid.is_some());
    let mut urls = running.filter_map(|node| node.admin_url.clone());
    let url = urls.next().ok_or_else(|| {
        let observed = format!("local cluster {cluster} has no running nodes");
        Failure::new(&command_line::SERVER_UNREACHABLE, observed).remedy("tim up")
    })?;
    let directory = target.directory().cluster(&cluster);
    let token_file = arguments.token_file.clone();
    let trust = match &arguments.ca_file {
        Some(file) => Trust::Authorities(file.clone()),
        None => match trusting_shown(&directory, ListenerName::Admin)? {
            Some(found) => Trust::Found(found),
            None => Trust::Authorities(directory.tls().join(AUTHORITY_FILE)),
        },
    };
    Ok(Place {
        url,
        token: read_token(&token_file.unwrap_or_else(|| directory.administrator_token()))?,
        trust,
    })
}

/// Returns a client that connects directly, whatever the proxy variables say.
fn client(url: &str, trust: Trust) -> Outcome<Client> {
    let roots = match trust {
        // Plain HTTP must work on a system without CAs.
        Trust::System if url.starts_with("http://") => Roots::system(),
        Trust::System => {
            Roots::from_config(trusting_this_system().map_err(|error| Failure::unexpected(&error))?)
        }
        Trust::Authorities(file) => Roots::from_config(Arc::new(trusting(&file)?)),
        Trust::Found(config) => Roots::from_config(config),
    };
    // The call's own timeout covers connecting, and must expire first.
    let connect_timeout = CALL_LIMIT * 2;
    let options = Options {
        idle_connections_max: IDLE_CONNECTIONS_MAX,
        ..Options::new(Proxies::default(), roots, connect_timeout)
    };
    Client::new(options).map_err(|error| Failure::unexpected(&error))
}

fn trusting(file: &Path) -> Outcome<rustls::ClientConfig> {
    let unusable = |reason: String| Failure::usage(format!("--ca-file {}: {reason}", file.display()));
    let mut roots = rustls::RootCertStore::empty();
    let pem = tim_config::text::read(file).map_err(|error| unusable(error.to_string()))?;
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate = certificate.map_err(|error| unusable(error.to_string()))?;
        roots
            .add(certificate)
            .map_err(|error| unusable(error.to_string()))?;
    }
    if roots.is_empty() {
        return Err(unusable("no certificate found in the file".to_owned()));
    }
    let config = rustls::ClientConfig::builder().with_root_certificates(roots);
    Ok(config.with_no_client_auth())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dot_segments_are_found_also_when_encoded() {
        for path in ["/reports/../resolution", "/bots/%2E%2e", "/bots/.?limit=1"] {
            assert!(has_dot_segment(path), "{path}");
        }
        for path in ["/bots/a..b", "/bots/%2E%2E%2Fa", "/accounts?prefix=/.."] {
            assert!(!has_dot_segment(path), "{path}");
        }
    }
}
