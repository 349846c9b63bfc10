//! The settings with which the chat page of 0.5.0 calls its sign-on provider. During an upgrade, it may get
//! them from a newer node.

use axum::extract::Query;
use axum::http::Uri;
use serde::{Deserialize, Serialize};
use tim_config::NodeConfig;

#[derive(Deserialize)]
struct PageQuery {
    tenant: String,
}

/// The field `signOn` of `/chat/about`. See [`tim_config::SignOn`].
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Provider<'a> {
    /// The entry of `tenants.list` that has the settings, or `None` for `[accounts.jwt]`.
    tenant: Option<&'a str>,
    issuer: &'a str,
    audience: &'a str,
    client_id: &'a str,
    redirect_url: &'a str,
    label: &'a str,
    scope: &'a str,
    name_claim: &'a str,
    parameters: &'a str,
    origins: Vec<&'a str>,
}

impl<'a> Provider<'a> {
    /// Returns the provider of the tenant in a request's query, if it has its own issuer, and else that of
    /// the default tenant.
    pub(crate) fn of(config: &'a NodeConfig, uri: &Uri) -> Option<Self> {
        let own = |domain: &str| {
            let entry = config.tenants.find(domain)?;
            Some((Some(entry.domain.as_str()), entry.jwt.as_ref()?))
        };
        let query = Query::<PageQuery>::try_from_uri(uri).ok();
        let found = query.and_then(|query| own(&query.tenant)).or_else(|| own(""));
        let (tenant, jwt) = found.unwrap_or((None, &config.accounts.jwt));
        let sign_on = &jwt.sign_on;
        sign_on.is_enabled().then(|| Self {
            tenant,
            issuer: &jwt.issuer,
            audience: &jwt.audience,
            client_id: &sign_on.client_id,
            redirect_url: &sign_on.redirect_url,
            label: &sign_on.label,
            scope: &sign_on.scope,
            name_claim: &sign_on.name_claim,
            parameters: &sign_on.parameters,
            origins: sign_on.origins(&jwt.issuer),
        })
    }
}

/// Returns the provider's sources for `connect-src`, each after a space. A page cannot call another tenant's
/// provider.
pub(crate) fn sources(config: &NodeConfig, uri: &Uri) -> String {
    Provider::of(config, uri).map_or_else(String::new, |provider| format!(" {}", provider.origins.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn a_page_reaches_only_the_provider_of_its_tenant() {
        let jwt = |issuer: &str| json!({"issuer": issuer, "sign_on": {"client_id": "chat"}});
        let config: NodeConfig = from_value(json!({
            "accounts": {"jwt": jwt("https://all.example/realm")},
            "tenants": {"list": [
                {"domain": "r&d", "jwt": jwt("https://own.example")},
                {"domain": "off", "jwt": {}},
            ]},
        }))
        .unwrap();
        for (uri, expected) in [
            ("/chat", " https://all.example"),
            ("/chat?tenant=unknown", " https://all.example"),
            ("/chat?tenant=r%26d&code=1", " https://own.example"),
            ("/chat?tenant=off", ""),
        ] {
            assert_eq!(sources(&config, &Uri::from_static(uri)), expected, "{uri}");
        }
    }
}
