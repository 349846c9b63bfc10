//! Data centres: the Secret that they share, and the members' default addresses.

use std::net::SocketAddr;

use k8s_openapi::{ByteString, api::core::v1::Secret};
use tim_catalogue::{Report, kubernetes};
use tim_crds::{TimCluster, cluster::ListenerName};
use zeroize::Zeroizing;

use crate::trust::{LINK_KEY_FILE, STORAGE_KEY_FILE, TrustError, decode_keys, new_link_key, new_storage_key};

/// The content of the Secret that all data centres share.
pub struct SharedKeys {
    /// The text of `storage.key`.
    pub storage: Zeroizing<String>,
    /// The text of `link.key`.
    pub link: Zeroizing<String>,
}

impl SharedKeys {
    /// Generates a link key, and a storage key unless an existing cluster's is given.
    ///
    /// # Errors
    /// The system's random number generator failed.
    pub fn generate(storage_key: Option<&[u8]>) -> Result<Self, TrustError> {
        Ok(Self {
            storage: storage_key.map_or_else(new_storage_key, |key| Ok(text(key)))?,
            link: new_link_key()?,
        })
    }

    /// Returns the Secret of that name with these keys.
    pub fn secret(&self, name: &str) -> Secret {
        let data = [(STORAGE_KEY_FILE, &self.storage), (LINK_KEY_FILE, &self.link)]
            .map(|(file, key)| (file.to_owned(), ByteString(key.as_bytes().to_vec())));
        let mut secret = Secret {
            data: Some(data.into()),
            ..Secret::default()
        };
        secret.metadata.name = Some(name.to_owned());
        secret
    }
}

fn text(key: &[u8]) -> Zeroizing<String> {
    Zeroizing::new(String::from_utf8_lossy(key).into_owned())
}

/// Data centres share only the first storage key. Each appends its own when it rotates.
fn first_key(text: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    decode_keys(text)?.into_iter().next()
}

/// Validates the Secret of `spec.dataCenter` against the storage key that the cluster already has, if any.
/// Returns `None` for a cluster without that field.
///
/// # Errors
/// The Secret is missing or malformed (`TIM-K114`), or has another storage key (`TIM-K115`).
pub fn check_secret(
    cluster: &TimCluster,
    secret: Option<&Secret>,
    own_storage_key: Option<&[u8]>,
) -> Result<Option<SharedKeys>, Report> {
    let Some(data_center) = &cluster.spec.data_center else {
        return Ok(None);
    };
    let name = &data_center.secret_ref.name;
    let unusable = |reason: String| {
        let observed = format!("spec.dataCenter.secretRef: Secret {name} {reason}");
        Report::new(&kubernetes::DATA_CENTER_SECRET_UNUSABLE, observed)
    };
    let secret = secret.ok_or_else(|| unusable("does not exist".into()))?;
    let key = |file: &str| match secret.data.as_ref().and_then(|data| data.get(file)) {
        None => Err(unusable(format!("has no {file}"))),
        Some(key) if decode_keys(&key.0).is_none() => {
            Err(unusable(format!("has a {file} that is not 32 bytes in base64")))
        }
        Some(key) => Ok(text(&key.0)),
    };
    let keys = SharedKeys {
        storage: key(STORAGE_KEY_FILE)?,
        link: key(LINK_KEY_FILE)?,
    };
    if own_storage_key.is_none_or(|own| first_key(own) == first_key(keys.storage.as_bytes())) {
        return Ok(Some(keys));
    }
    let own = cluster.metadata.name.as_deref().unwrap_or_default();
    // Conditions and Events show only this text, so it includes the remedy.
    let remedy = if is_first(cluster) {
        format!("replace it with the output of tim secret datacenters --cluster {own}")
    } else {
        "only the first data centre can bring its own data and key".to_owned()
    };
    let observed = format!("Secret {name} has a different storage key than {own}; {remedy}");
    Err(Report::new(&kubernetes::STORAGE_KEY_DIFFERS, observed))
}

/// Returns whether the cluster is the member with the lowest number, the only one that may bring data.
pub fn is_first(cluster: &TimCluster) -> bool {
    cluster.spec.data_center.as_ref().is_some_and(|data_center| {
        let first = data_center.members.iter().min_by_key(|member| member.number);
        first.is_some_and(|member| member.name == data_center.name)
    })
}

/// Where a TimCluster can be reached, as `HOST:PORT`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Endpoints {
    /// Its border listener.
    pub border: String,
    /// Its client listener.
    pub client: String,
}

/// Returns the cluster with the default `address` and `clientUrl` of each member that is not retired.
/// `endpoints` is called with the name of the member's TimCluster.
pub fn with_endpoints(cluster: &TimCluster, mut endpoints: impl FnMut(&str) -> Endpoints) -> TimCluster {
    let mut filled = cluster.clone();
    let Some(data_center) = &mut filled.spec.data_center else {
        return filled;
    };
    let tls = cluster.spec.listener(ListenerName::Client).tls;
    let scheme = if tls { "wss" } else { "ws" };
    for member in data_center.members.iter_mut().filter(|member| !member.retired) {
        // The default URL of a data centre on another host would lead clients nowhere.
        let is_remote = member
            .address
            .as_deref()
            .is_some_and(|address| loopback_port(address).is_none());
        if is_remote {
            continue;
        }
        let Endpoints { border, client } = if member.name == data_center.name {
            endpoints(cluster.metadata.name.as_deref().unwrap_or_default())
        } else {
            endpoints(&member.name)
        };
        member.address.get_or_insert(border);
        member
            .client_url
            .get_or_insert(format!("{scheme}://{client}/tim"));
    }
    filled
}

/// Returns the port of an address on this machine's loopback interface.
pub fn loopback_port(address: &str) -> Option<u16> {
    if let Some(port) = address.strip_prefix("localhost:") {
        return port.parse().ok();
    }
    let address: SocketAddr = address.parse().ok()?;
    address.ip().is_loopback().then_some(address.port())
}
