//! Decides whether clients may register in a domain, and on which terms.

use crate::{NodeConfig, Provider, Registration, Users};
use tim_catalogue::Report;
use tim_catalogue::node::PROVIDER_UNDECIDED;

/// The terms on which a client may create an account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// Any client may.
    Open,
    /// A client on the node's machine may, and any other needs an invitation code.
    LocalOrInvitation,
    /// A client needs an invitation code.
    Invitation,
    /// No client may, because this key is `closed`.
    Closed(&'static str),
    /// No client may, because `registration` is unset and this key decides who the users are.
    ClosedByDefault(&'static str),
    /// No client may, because it could take the name of a JWT issuer's user.
    Issuer,
    /// No client may, because the cluster has no accounts of its own.
    External,
}

impl Admission {
    /// Returns the value of `registration` that it amounts to for a client on another machine.
    pub fn registration(self) -> Registration {
        match self {
            Self::Open => Registration::Open,
            Self::LocalOrInvitation | Self::Invitation => Registration::Invitation,
            Self::Closed(_) | Self::ClosedByDefault(_) | Self::Issuer | Self::External => {
                Registration::Closed
            }
        }
    }
}

impl NodeConfig {
    /// Returns the terms on which a client may register in a domain.
    #[must_use]
    pub fn admission(&self, domain: &str) -> Admission {
        let accounts = &self.accounts;
        let jwt = self.own_issuer(domain).unwrap_or(&accounts.jwt);
        let has_issuer = !jwt.issuer.is_empty();
        if accounts.users != Users::Own {
            return Admission::External;
        }
        if has_issuer && !jwt.allow_registration {
            return Admission::Issuer;
        }
        let own = self.tenants.find(domain).and_then(|entry| entry.registration);
        match (own.or(accounts.registration), self.user_source(domain)) {
            (Some(Registration::Open), _) => Admission::Open,
            (Some(Registration::Closed), _) => {
                Admission::Closed(own.map_or("accounts.registration", |_| "tenants.list.registration"))
            }
            // Beside an issuer, `allow_registration` has stated that clients may register.
            (None, Some(key)) if !has_issuer => Admission::ClosedByDefault(key),
            (None, None) if self.admits_local_clients(domain) => Admission::LocalOrInvitation,
            (Some(Registration::Invitation) | None, _) => Admission::Invitation,
        }
    }

    /// Returns the advice for each provider that creates no account until an administrator decides.
    pub(crate) fn undecided_providers(&self) -> impl Iterator<Item = Report> {
        let providers = self.accounts.providers.iter();
        providers
            .filter(|provider| provider.is_undecided())
            .map(|provider| {
                let detail = format!("{}: new users get no account", provider.section());
                Report::new(&PROVIDER_UNDECIDED, detail)
            })
    }

    /// Returns the key of the provider or the callback that decides who a domain's users are.
    fn user_source(&self, domain: &str) -> Option<&'static str> {
        let serves = |provider: &Provider| {
            provider.has_users() && (provider.tenant == domain || !self.tenants.enabled)
        };
        if self.accounts.providers.iter().any(serves) {
            return Some("accounts.providers");
        }
        (!self.accounts.callback.url.is_empty()).then_some("accounts.callback.url")
    }

    /// Returns whether a client on the node's machine counts as the administrator's own. Behind a proxy, a
    /// connection from loopback can be anyone's.
    #[must_use]
    pub fn trusts_local_clients(&self) -> bool {
        self.accounts.local_registration && self.listeners.trusted_proxies.is_empty()
    }

    /// Only a code selects a tenant.
    fn admits_local_clients(&self, domain: &str) -> bool {
        self.trusts_local_clients() && (domain.is_empty() || !self.tenants.enabled)
    }
}

impl Provider {
    /// Returns whether a user's first sign-on creates an account.
    #[must_use]
    pub fn creates_accounts(&self) -> bool {
        self.create_accounts.unwrap_or(!self.required_claims.is_empty())
    }

    /// Returns whether users can sign on, but the administrator has not said which of them get an account.
    #[must_use]
    pub fn is_undecided(&self) -> bool {
        self.has_users() && self.create_accounts.is_none() && self.required_claims.is_empty()
    }

    /// Returns `false` if only administrators sign on, to the console.
    fn has_users(&self) -> bool {
        !self.redirect_url.is_empty() || !self.app_redirect_urls.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::Admission::{Closed, ClosedByDefault, External, Invitation, Issuer, LocalOrInvitation, Open};
    use super::*;

    const LOCAL: &str = "accounts.local_registration = true";
    const TENANTS: &str = "tenants.enabled = true";
    const OPEN: &str = "accounts.registration = 'open'";
    const ISSUER: &str = "accounts.jwt.issuer = 'i'";
    const BESIDE_ISSUER: &str = "accounts.jwt.allow_registration = true";
    const CALLBACK: &str = "accounts.callback.url = 'u'";
    const PROVIDER: &str = "accounts.providers = [{ redirect_url = 'u' }]";
    const SHOP_PROVIDER: &str = "accounts.providers = [{ redirect_url = 'u', tenant = 'shop' }]";
    const CONSOLE_PROVIDER: &str = "accounts.providers = [{ console.redirect_url = 'u' }]";
    const SHOP_ISSUER: &str = "tenants.list = [{ domain = 'shop', jwt.issuer = 'i' }]";
    const SHOP_CLOSED: &str = "tenants.list = [{ domain = 'shop', registration = 'closed' }]";

    #[test]
    fn only_a_stated_setting_admits_a_remote_client_without_a_code() {
        let by_provider = ClosedByDefault("accounts.providers");
        // The terms of the empty domain, and of `shop`.
        let cases: &[(&[&str], [Admission; 2])] = &[
            (&[], [Invitation; 2]),
            (&[OPEN], [Open; 2]),
            (&[LOCAL], [LocalOrInvitation; 2]),
            (&[LOCAL, "accounts.registration = 'invitation'"], [Invitation; 2]),
            (
                &[LOCAL, "listeners.trusted_proxies = ['127.0.0.1']"],
                [Invitation; 2],
            ),
            (&[LOCAL, TENANTS], [LocalOrInvitation, Invitation]),
            (&[LOCAL, CALLBACK], [ClosedByDefault("accounts.callback.url"); 2]),
            (&[LOCAL, PROVIDER], [by_provider; 2]),
            (&[OPEN, PROVIDER], [Open; 2]),
            (&[CONSOLE_PROVIDER], [Invitation; 2]),
            (&[TENANTS, SHOP_PROVIDER], [Invitation, by_provider]),
            (&[OPEN, ISSUER], [Issuer; 2]),
            (&[ISSUER, BESIDE_ISSUER, PROVIDER], [Invitation; 2]),
            (&[TENANTS, SHOP_ISSUER], [Invitation, Issuer]),
            (
                &[OPEN, TENANTS, SHOP_CLOSED],
                [Open, Closed("tenants.list.registration")],
            ),
            (&["accounts.users = 'anyone'"], [External; 2]),
        ];
        for (lines, expected) in cases {
            let config: NodeConfig = toml::from_str(&lines.join("\n")).unwrap();
            assert_eq!(
                ["", "shop"].map(|domain| config.admission(domain)),
                *expected,
                "{lines:?}"
            );
        }
    }

    #[test]
    fn provider_creates_accounts_only_after_a_decision() {
        for (key, creates, advice) in [
            ("", false, 1),
            ("required_claims.groups = ['chat']", true, 0),
            ("create_accounts = true", true, 0),
            ("create_accounts = false", false, 0),
        ] {
            let text = format!("[[accounts.providers]]\nredirect_url = 'u'\n{key}");
            let config: NodeConfig = toml::from_str(&text).unwrap();
            assert_eq!(config.accounts.providers[0].creates_accounts(), creates, "{key}");
            assert_eq!(config.advice().len(), advice, "{key}");
        }
    }

    #[test]
    fn any_login_needs_no_registration_key() {
        let config: NodeConfig = toml::from_str("accounts = { users = 'anyone', ids = 'names' }").unwrap();
        config.accounts.validate().unwrap();
    }
}
