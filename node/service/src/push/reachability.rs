//! Names and probes push services, for [`tim_core::reachability`].

use super::Push;
use crate::outgoing;
use tim_core::push::{Provider, Registration};
use tim_core::reachability::{Dependency, Kind, Probe};
use tim_push::guard::is_global;

/// Names a Web Push service by its origin, and another by its provider.
pub(super) fn service(registration: &Registration) -> Dependency {
    let name = match registration.provider {
        Provider::Web => tim_http::origin(&registration.address).unwrap_or_default(),
        provider => provider.name().to_owned(),
    };
    Dependency::new(Kind::PushService, name)
}

impl Push {
    /// Connects to a push service without sending a request, and only where a notification may be sent.
    #[crate::boxed]
    pub async fn reach(&self, service: &str) -> Probe {
        let found = self.apps.all().find_map(|app| app.providers.destination(service));
        match found {
            Some(to) if to.is_guarded => {
                outgoing::reach_permitted(&to.url, |address| is_global(address.ip())).await
            }
            Some(to) => outgoing::reach(&to.url).await,
            None => Probe::Unknown,
        }
    }
}
