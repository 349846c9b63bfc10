//! Connects to the Kubernetes API server, through the proxy that kubectl would use.
//!
//! kube's features `http-proxy` and `socks5` must stay off. With them, it matches `NO_PROXY` against the
//! proxy instead of the server, refuses to load a kubeconfig if that list has an empty entry, and ignores a
//! SOCKS password.

mod proxy;
mod tunnel;

use kube::config::{InClusterError, KubeConfigOptions, Kubeconfig, KubeconfigError};
use kube::{Client, Config};
use proxy::Proxy;

/// Why there is no client. Nothing was contacted. No message quotes a proxy's URL, which can hold a password.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The named setting is not a proxy's URL.
    #[error("{0} must be SCHEME://[USER:PASSWORD@]HOST[:PORT], with the scheme http, https or socks5")]
    Proxy(&'static str),
    /// The kubeconfig is missing or invalid.
    #[error(transparent)]
    Kubeconfig(Box<KubeconfigError>),
    /// There is neither a kubeconfig nor a service account.
    #[error("no usable kubeconfig ({0}), and no service account")]
    NoServer(Box<KubeconfigError>, #[source] Box<InClusterError>),
    /// The certificates or credentials are unusable.
    #[error(transparent)]
    Client(Box<kube::Error>),
}

impl From<kube::Error> for Error {
    fn from(error: kube::Error) -> Self {
        Self::Client(Box::new(error))
    }
}

/// The settings for reaching one API server.
pub struct Connection {
    /// Everything but the proxy.
    pub config: Config,
    proxy: Option<Proxy>,
}

impl Connection {
    /// Uses the current context of the kubeconfig, or else the pod's service account.
    ///
    /// # Errors
    /// Neither is usable, or the kubeconfig's proxy is invalid.
    pub async fn infer() -> Result<Self, Error> {
        let loaded = match Kubeconfig::read() {
            Ok(file) => Self::from_kubeconfig(file, None).await,
            Err(error) => Err(Error::Kubeconfig(Box::new(error))),
        };
        let mut connection = match loaded {
            Err(Error::Kubeconfig(first)) => {
                Self::in_cluster().map_err(|second| Error::NoServer(first, Box::new(second)))?
            }
            other => other?,
        };
        connection.config.apply_debug_overrides();
        Ok(connection)
    }

    /// Uses the pod's service account, and no proxy: a pod's proxy variables are meant for servers outside
    /// its cluster.
    ///
    /// # Errors
    /// This process is not in a pod.
    pub fn in_cluster() -> Result<Self, InClusterError> {
        let config = Config::incluster()?;
        Ok(Self { config, proxy: None })
    }

    /// Uses a context of `file`, by default the current one. Its `proxy-url` overrides `HTTPS_PROXY` and
    /// `NO_PROXY`.
    ///
    /// # Errors
    /// The context or its proxy is invalid.
    pub async fn from_kubeconfig(file: Kubeconfig, context: Option<String>) -> Result<Self, Error> {
        let options = KubeConfigOptions {
            context: context.or_else(|| file.current_context.clone()),
            ..KubeConfigOptions::default()
        };
        let declared = proxy_url(&file, options.context.as_deref());
        let loaded = Config::from_custom_kubeconfig(file, &options).await;
        let mut config = loaded.map_err(|error| match error {
            KubeconfigError::ParseProxyUrl(_) if declared.is_some() => Error::Proxy(proxy::FIELD),
            KubeconfigError::ParseProxyUrl(_) => Error::Proxy(proxy::VARIABLE),
            other => Error::Kubeconfig(Box::new(other)),
        })?;
        config.proxy_url = None;
        let variables = |name: &str| std::env::var(name).ok();
        let proxy = proxy::select(&config.cluster_url, declared, &variables)?;
        Ok(Self { config, proxy })
    }

    /// Creates a client without connecting.
    ///
    /// # Errors
    /// The certificates or credentials are unusable.
    pub fn client(self) -> Result<Client, Error> {
        // Fails only if there is a provider already.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        match self.proxy {
            Some(proxy) => tunnel::client(&self.config, proxy),
            None => Ok(Client::try_from(self.config)?),
        }
    }
}

/// Returns the `proxy-url` of a context's cluster.
fn proxy_url(file: &Kubeconfig, context: Option<&str>) -> Option<String> {
    let context = context?;
    let context = file.contexts.iter().find(|named| named.name == context)?;
    let name = &context.context.as_ref()?.cluster;
    let cluster = file.clusters.iter().find(|named| named.name == *name)?;
    let url = cluster.cluster.as_ref()?.proxy_url.clone();
    url.filter(|url| !url.is_empty())
}
