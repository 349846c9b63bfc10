//! Name resolution that refuses non-global addresses.

use super::{Forbidden, is_global};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use tim_http::dns::{Addrs, Name, Resolve, Resolving};

type Lookup = Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>> + Send>>;

/// A resolver that fails with [`Forbidden::NonGlobalAddress`] if any address of a name is not global.
///
/// The client resolves once per direct connection and dials the returned addresses, so DNS rebinding cannot
/// bypass the check. It skips the resolver for IP literals, which [`Policy`](super::Policy) refuses.
#[derive(Clone)]
pub(crate) struct Resolver {
    pub(crate) lookup: Arc<dyn Fn(String) -> Lookup + Send + Sync>,
    /// Tests replace it, so that a loopback server can act as a public one.
    pub(crate) permits: fn(IpAddr) -> bool,
}

impl Resolver {
    /// Uses the operating system's resolver.
    pub(crate) fn system() -> Self {
        Self {
            lookup: Arc::new(|name: String| -> Lookup {
                Box::pin(async move { Ok(tokio::net::lookup_host((name, 0_u16)).await?.collect()) })
            }),
            permits: is_global,
        }
    }

    /// Whether `host` has an address that is not global. A failed lookup returns false.
    pub(crate) async fn forbids(&self, host: &str) -> bool {
        let addresses = (self.lookup)(host.to_owned()).await;
        addresses.is_ok_and(|addresses| !self.permits_all(&addresses))
    }

    fn permits_all(&self, addresses: &[SocketAddr]) -> bool {
        addresses.iter().all(|address| (self.permits)(address.ip()))
    }
}

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let resolver = self.clone();
        Box::pin(async move {
            let lookup = (resolver.lookup)(name.as_str().to_owned());
            let addresses = lookup.await?;
            if !resolver.permits_all(&addresses) {
                return Err(Forbidden::NonGlobalAddress.into());
            }
            let addresses: Addrs = Box::new(addresses.into_iter());
            Ok(addresses)
        })
    }
}
