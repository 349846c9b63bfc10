//! Reaches a listener of a cluster's nodes, with the certificate and the token from its Secrets.

use super::KubernetesTarget;
use crate::arguments::Global;
use crate::failure::{Failure, Outcome};
use crate::target::forward::Forward;
use crate::target::{Target as _, find_cluster};
use std::net::Ipv4Addr;
use tim_catalogue::command_line::FORWARD_FAILED;
use tim_crds::cluster::{Listener, ListenerName};
use tim_plan::trust::{ADMINISTRATOR_TOKEN_FILE, AUTHORITY_FILE, LISTENER_CERTIFICATE_FILE};
use tim_plan::{SecretKind, names};

/// A listener that a loopback port leads to until the command ends.
pub struct ForwardedListener {
    target: KubernetesTarget,
    pub cluster: String,
    listener: Listener,
    local_port: u16,
}

impl ForwardedListener {
    /// Forwards a free port. The cluster's name is optional if there is only one.
    ///
    /// # Errors
    /// There is no such cluster, or none of its pods can be reached.
    #[tim_macros::boxed]
    pub async fn open(global: &Global, cluster: Option<&str>, name: ListenerName) -> Outcome<Self> {
        let target = KubernetesTarget::open(global).await?;
        let cluster = find_cluster(&target, cluster).await?;
        let listener = target.cluster(&cluster).await?.spec.listener(name);
        let client = KubernetesTarget::connect(global, true).await?.client;
        let local = (Ipv4Addr::LOCALHOST, 0);
        let forward =
            Forward::start(client, &target.namespace, &cluster, listener.port, local.into()).await?;
        Ok(Self {
            target,
            cluster,
            listener,
            local_port: forward.detach().port(),
        })
    }

    pub fn describe(&self) -> String {
        self.target.describe(&self.cluster)
    }

    /// Identifies the cluster in files on this machine, because the port differs each time.
    pub fn key(&self) -> String {
        format!(
            "{}/{}/{}",
            self.target.context, self.target.namespace, self.cluster
        )
    }

    fn has_tls(&self) -> bool {
        self.listener.tls || self.listener.certificate_secret_ref.is_some()
    }

    /// Returns the URL for the scheme `http` or `ws`, or for its TLS variant.
    pub fn url(&self, scheme: &str) -> String {
        if self.has_tls() {
            // Node certificates list this name, and no IP address.
            format!("{scheme}s://localhost:{}", self.local_port)
        } else {
            format!("{scheme}://127.0.0.1:{}", self.local_port)
        }
    }

    /// Returns the listener's externally issued certificate, or else the cluster's CA, as PEM. `None` means
    /// no TLS.
    ///
    /// # Errors
    /// The Secret is unreadable. The remedy names `option`.
    pub async fn certificate(&self, option: &str) -> Outcome<Option<Vec<u8>>> {
        let (secret, key) = match &self.listener.certificate_secret_ref {
            Some(issued) => (issued.name.clone(), LISTENER_CERTIFICATE_FILE),
            None if self.has_tls() => (
                names::secret(&self.cluster, SecretKind::Authority),
                AUTHORITY_FILE,
            ),
            None => return Ok(None),
        };
        self.read(&secret, key, option).await.map(Some)
    }

    /// Returns the token that was generated with the cluster.
    ///
    /// # Errors
    /// The Secret is unreadable, or the token is disabled.
    pub async fn token(&self) -> Outcome<String> {
        let secret = names::secret(&self.cluster, SecretKind::Administrator);
        let token = self
            .read(&secret, ADMINISTRATOR_TOKEN_FILE, "--token-file")
            .await?;
        Ok(String::from_utf8_lossy(&token).into_owned())
    }

    async fn read(&self, secret: &str, key: &str, option: &str) -> Outcome<Vec<u8>> {
        let value = self.target.secret(secret).await.and_then(|found| {
            let value = found.and_then(|found| Some(found.data?.remove(key)?.0));
            let missing = || Failure::new(&FORWARD_FAILED, format!("Secret {secret} has no {key}"));
            value.filter(|value| !value.is_empty()).ok_or_else(missing)
        });
        value.map_err(|failure| failure.remedy(format!("pass {option} FILE")))
    }
}
