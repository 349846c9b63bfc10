//! Name resolution that refuses non-global addresses.

use super::{Forbidden, is_global};
use hyper_util::client::legacy::connect::dns::{GaiResolver, Name};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};
use tower::{BoxError, Service};

/// A resolver for hyper's `HttpConnector`. It fails with [`Forbidden::NonGlobalAddress`] if any address of a name is
/// not global.
///
/// The connector resolves once per connection and dials the returned addresses, so DNS rebinding cannot bypass the
/// check. It skips the resolver for IP literals, which [`Policy`](super::Policy) refuses.
#[derive(Debug, Clone)]
pub struct Resolver<R = GaiResolver> {
    lookup: R,
    permits: fn(IpAddr) -> bool,
}

impl Resolver {
    /// Uses the operating system's resolver.
    #[must_use]
    pub fn system() -> Self {
        Self::new(GaiResolver::new())
    }
}

impl<R> Resolver<R> {
    /// Checks the addresses that `lookup` returns.
    pub fn new(lookup: R) -> Self {
        Self {
            lookup,
            permits: is_global,
        }
    }

    /// Replaces the address rule, so that a loopback server can act as a public one.
    #[cfg(test)]
    pub(crate) fn permitting(self, permits: fn(IpAddr) -> bool) -> Self {
        Self { permits, ..self }
    }
}

impl<R> Service<Name> for Resolver<R>
where
    R: Service<Name, Response: Iterator<Item = SocketAddr>, Error: Into<BoxError>, Future: Send + 'static>,
{
    type Response = std::vec::IntoIter<SocketAddr>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.lookup.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let (lookup, permits) = (self.lookup.call(name), self.permits);
        Box::pin(async move {
            let addresses: Vec<SocketAddr> = lookup.await.map_err(Into::<BoxError>::into)?.collect();
            match addresses.iter().all(|address| permits(address.ip())) {
                true => Ok(addresses.into_iter()),
                false => Err(BoxError::from(Forbidden::NonGlobalAddress)),
            }
        })
    }
}
