//! Listen addresses and advertised addresses.

use crate::secrets::Outbound;
use crate::{ForwardedHeader, ListenerName, LoadError, TrustedProxy};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// A client or admin listener.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Listener {
    /// Listen address and port. Port 0 selects a free port.
    pub address: SocketAddr,
    /// Enables TLS. Uses `certificate_file` if set, otherwise the node certificate, which requires clients to
    /// trust the cluster CA.
    #[serde(default)]
    pub tls: bool,
    /// PEM certificate chain, reloaded on change. If empty, the node certificate is used.
    #[serde(default)]
    pub certificate_file: Outbound,
    /// Unencrypted PEM private key for `certificate_file`.
    #[serde(default)]
    pub key_file: Outbound,
}

/// The files of an externally issued certificate for a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CertificateFiles<'a> {
    /// The certificate with its chain.
    pub certificate: &'a Outbound,
    /// Its key.
    pub key: &'a Outbound,
}

impl<'a> CertificateFiles<'a> {
    fn of(certificate: &'a Outbound, key: &'a Outbound) -> Option<Self> {
        (!certificate.as_os_str().is_empty()).then_some(Self { certificate, key })
    }
}

impl Listener {
    /// Returns a listener at `address` without TLS.
    pub fn plain(address: SocketAddr) -> Self {
        Self {
            address,
            tls: false,
            certificate_file: Outbound::default(),
            key_file: Outbound::default(),
        }
    }

    /// Returns its certificate files, or `None` if it uses the node certificate.
    pub fn certificate(&self) -> Option<CertificateFiles<'_>> {
        CertificateFiles::of(&self.certificate_file, &self.key_file)
    }
}

/// The listener of the server API of tim 2.1.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct ServerApi {
    /// Enables the tim 2.1 server API (Thrift).
    pub enabled: bool,
    /// Listen address and port. Port 0 selects a free port.
    pub address: SocketAddr,
    /// Enables TLS. Uses `certificate_file` if set, otherwise the node certificate, which requires clients to
    /// trust the cluster CA.
    pub tls: bool,
    /// PEM certificate chain, reloaded on change. If empty, the node certificate is used.
    pub certificate_file: Outbound,
    /// Unencrypted PEM private key for `certificate_file`.
    pub key_file: Outbound,
    /// Maximum concurrent connections. Further connections are closed immediately.
    pub connections_max: u32,
    /// Time after which an idle connection is closed, in milliseconds.
    pub idle_timeout_millis: u64,
}

impl Default for ServerApi {
    fn default() -> Self {
        Self {
            enabled: false,
            address: SocketAddr::from(([0, 0, 0, 0], 20_001)),
            tls: false,
            certificate_file: Outbound::default(),
            key_file: Outbound::default(),
            connections_max: 256,
            idle_timeout_millis: 10_000,
        }
    }
}

impl ServerApi {
    /// Returns its certificate files, or `None` if it uses the node certificate.
    pub fn certificate(&self) -> Option<CertificateFiles<'_>> {
        CertificateFiles::of(&self.certificate_file, &self.key_file)
    }
}

/// Section `[listeners]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Listeners {
    /// tim clients: WebSocket `/tim` and `/`, HTTP `/tim2`.
    pub client: Listener,
    /// Health, readiness, status, metrics and the admin APIs.
    pub admin: Listener,
    /// The server API of tim 2.1 (thrift), for console users of `admin.users`. Off unless it is enabled.
    pub server_api: ServerApi,
    /// Listen address for peers and the operator. Serves gRPC with mutual TLS over TCP, and gossip over UDP
    /// on the same port.
    pub peer: SocketAddr,
    /// Listen address for other data centres or federated clusters: gRPC with mutual TLS. Opened only if
    /// `data_center.name` or `federation.network` is set.
    pub border: SocketAddr,
    /// Listen address for the federation's directory (Kademlia over TCP). Only the directory node opens it.
    pub directory: SocketAddr,
    /// Host name or IP address advertised to peers. If empty, the address of `peer` is used.
    pub advertise_host: String,
    /// Port advertised to peers. If 0, the port of `peer` is used.
    pub advertise_port: u16,
    /// Serves a self-contained browser chat client at `/chat` on the client port.
    pub chat_page: bool,
    /// IP addresses and CIDR ranges of reverse proxies and load balancers. The client address that they
    /// report is used for per-address limits and the audit log. Other peers cannot report an address.
    pub trusted_proxies: Vec<TrustedProxy>,
    /// HTTP header in which trusted proxies report the client address: `x-forwarded-for`, `forwarded`,
    /// `x-real-ip` or `none`. Every trusted proxy must set or append to this header, or clients can forge it.
    pub forwarded_header: ForwardedHeader,
    /// Listeners that accept a PROXY protocol header (version 1 or 2) from trusted proxies: `client`,
    /// `admin`, `server_api`. Connections without the header are also served.
    pub proxy_protocol: Vec<ListenerName>,
}

impl Default for Listeners {
    fn default() -> Self {
        let any = |port| SocketAddr::from(([0, 0, 0, 0], port));
        Self {
            client: Listener::plain(any(5080)),
            admin: Listener::plain(any(5082)),
            server_api: ServerApi::default(),
            peer: any(5083),
            border: any(5084),
            directory: any(5085),
            advertise_host: String::new(),
            advertise_port: 0,
            chat_page: true,
            trusted_proxies: Vec::new(),
            forwarded_header: ForwardedHeader::default(),
            proxy_protocol: Vec::new(),
        }
    }
}

impl Listeners {
    pub(crate) fn validate(&self, opens_border: bool, opens_directory: bool) -> Result<(), LoadError> {
        LoadError::in_range(
            "listeners.server_api.connections_max",
            u64::from(self.server_api.connections_max),
            1..=100_000,
        )?;
        LoadError::in_range(
            "listeners.server_api.idle_timeout_millis",
            self.server_api.idle_timeout_millis,
            1_000..=86_400_000,
        )?;
        self.validate_certificates()?;
        self.validate_proxies()?;
        let mut sockets = vec![
            ("listeners.client.address", self.client.address),
            ("listeners.admin.address", self.admin.address),
            ("listeners.peer", self.peer),
        ];
        if self.server_api.enabled {
            sockets.push(("listeners.server_api.address", self.server_api.address));
        }
        if opens_border {
            sockets.push(("listeners.border", self.border));
        }
        if opens_directory {
            sockets.push(("listeners.directory", self.directory));
        }
        for (index, (key, address)) in sockets.iter().enumerate() {
            let taken = sockets[..index]
                .iter()
                .any(|(_, other)| other.port() == address.port());
            if taken && address.port() != 0 {
                return Err(LoadError::invalid(
                    key,
                    &address.to_string(),
                    "a port that no other listener uses",
                ));
            }
        }
        Ok(())
    }

    /// Rejects proxy settings that would have no effect.
    fn validate_proxies(&self) -> Result<(), LoadError> {
        let key = match self.forwarded_header {
            _ if !self.trusted_proxies.is_empty() => return Ok(()),
            _ if !self.proxy_protocol.is_empty() => "proxy_protocol",
            ForwardedHeader::Forwarded | ForwardedHeader::XRealIp => "forwarded_header",
            ForwardedHeader::XForwardedFor | ForwardedHeader::None => return Ok(()),
        };
        let valid = format!("the addresses of your proxies when listeners.{key} is set");
        Err(LoadError::invalid("listeners.trusted_proxies", "", &valid))
    }

    /// A certificate needs a key, and a listener with TLS enabled: configuring one shows that plain text is
    /// not intended.
    fn validate_certificates(&self) -> Result<(), LoadError> {
        let client = &self.client;
        let admin = &self.admin;
        let server_api = &self.server_api;
        for (section, tls, certificate, key) in [
            ("client", client.tls, &client.certificate_file, &client.key_file),
            ("admin", admin.tls, &admin.certificate_file, &admin.key_file),
            (
                "server_api",
                server_api.tls,
                &server_api.certificate_file,
                &server_api.key_file,
            ),
        ] {
            let missing = match (certificate.as_os_str().is_empty(), key.as_os_str().is_empty()) {
                (true, true) => continue,
                (false, false) if tls => continue,
                (false, false) => {
                    let valid = "true when certificate_file is set";
                    return Err(LoadError::invalid(
                        &format!("listeners.{section}.tls"),
                        "false",
                        valid,
                    ));
                }
                (true, false) => "certificate_file",
                (false, true) => "key_file",
            };
            return Err(LoadError::missing(&format!("listeners.{section}.{missing}")));
        }
        Ok(())
    }
}
