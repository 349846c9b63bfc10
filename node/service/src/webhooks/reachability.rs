//! Names and probes webhook endpoints, for [`tim_core::reachability`].

use super::Webhooks;
use crate::outgoing;
use tim_core::reachability::{Dependency, Kind, Probe};
use tim_core::tenant::Tenant;
use tim_node_runtime::health::setting_of;
use tim_store::Recipient;

/// Names an endpoint by its setting, on which nodes also agree while a rollout changes the URL.
pub(super) fn endpoint(to: Recipient, tenant: Option<&Tenant>) -> Dependency {
    let key = match to {
        Recipient::LoginStates => "webhooks.login_states_url",
        _ => "webhooks.url",
    };
    Dependency::new(Kind::Webhook, setting_of(tenant, key))
}

pub(super) fn bot_endpoint(url: &str) -> Dependency {
    Dependency::new(Kind::BotWebhook, tim_http::origin(url).unwrap_or_default())
}

impl Webhooks {
    /// Connects to a configured endpoint or a bot's, without sending a request.
    #[crate::boxed]
    pub async fn reach(&self, dependency: &Dependency) -> Probe {
        match self.url_of(dependency) {
            Some(url) if !url.is_empty() => outgoing::reach(url).await,
            _ => Probe::Unknown,
        }
    }

    fn url_of<'a>(&'a self, dependency: &'a Dependency) -> Option<&'a String> {
        if dependency.kind == Kind::BotWebhook {
            return Some(&dependency.name);
        }
        let of_cluster = [
            (endpoint(Recipient::Webhook, None), &self.config.url),
            (
                endpoint(Recipient::LoginStates, None),
                &self.config.login_states_url,
            ),
        ];
        let of_tenants = self
            .tenants
            .iter()
            .map(|(tenant, (to, config))| (endpoint(*to, Some(tenant)), &config.url));
        of_cluster
            .into_iter()
            .chain(of_tenants)
            .find_map(|(endpoint, url)| (endpoint == *dependency).then_some(url))
    }
}
