//! The OpenID Connect providers at which users sign on.

mod console;

use crate::secrets::Outbound;
use crate::sign_on::{self, SECURE, secure_origin};
use crate::{JsonWebTokens, LoadError, NodeConfig, Users};
pub use console::ConsoleSignOn;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const ID_BYTES_MAX: usize = 32;
const YEAR_SECONDS: u64 = 365 * 86_400;

/// The values of which each claim must have one.
pub type RequiredClaims = BTreeMap<String, Vec<String>>;

/// An entry of `accounts.providers`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Provider {
    /// Name in requests and URLs, unique within the tenant.
    pub id: String,
    /// Domain of the tenant whose users sign on here.
    pub tenant: String,
    /// Name on the login button.
    pub label: String,
    /// The provider's URL, from which its endpoints and keys are discovered.
    pub issuer: String,
    /// ID of the client at the provider.
    pub client_id: String,
    /// File with the client's secret. Empty for a public client.
    pub client_secret_file: Outbound,
    /// URL of the chat page, as registered at the provider. Empty if only apps sign on.
    pub redirect_url: String,
    /// Redirect URLs of other apps.
    pub app_redirect_urls: Vec<String>,
    /// Requested scopes, separated by spaces.
    pub scope: String,
    /// Further parameters of the authorization request, as a query string.
    pub parameters: String,
    /// Further parameters of the provider's logout page, as a query string.
    pub logout_parameters: String,
    /// Claim that identifies a user.
    pub account_claim: String,
    /// Claim with the display name. Empty leaves the profile to the user.
    pub name_claim: String,
    /// Keeps users and administrators from changing that name, and updates it at each check. If unset, it is
    /// true unless `name_claim` is empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lock_name: Option<bool>,
    /// Claim that profiles show as a verified handle, such as `email`. Empty shows none.
    pub handle_claim: String,
    /// Shows a person as deactivated once the provider refuses them, or an administrator bans them. Nodes
    /// then also check the users who are offline.
    pub show_deactivated: bool,
    /// Claims that a user must have, each with one of the listed values.
    pub required_claims: RequiredClaims,
    /// Creates an account at a user's first sign-on. If unset, it is true only with `required_claims`,
    /// because a provider may have users whom the administrator does not know.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub create_accounts: Option<bool>,
    /// Gives a user whose account was deleted a new, empty one.
    pub return_after_deletion: bool,
    /// Lifetime of a sign-on, in seconds.
    pub lifetime_seconds: u64,
    /// Interval at which the provider must confirm a user, in seconds. 0 never asks.
    pub recheck_seconds: u64,
    /// Time for which a sign-on works after a confirmation was due, in seconds.
    pub outage_seconds: u64,
    /// Whether each sign-on invalidates the user's earlier refresh token, as in Dex.
    pub single_refresh_token: bool,
    /// Lets administrators sign on to the console.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub console: Option<ConsoleSignOn>,
}

impl Default for Provider {
    fn default() -> Self {
        Self {
            id: String::new(),
            tenant: String::new(),
            label: String::new(),
            issuer: String::new(),
            client_id: String::new(),
            client_secret_file: Outbound::default(),
            redirect_url: String::new(),
            app_redirect_urls: Vec::new(),
            scope: "openid profile".to_owned(),
            parameters: String::new(),
            logout_parameters: String::new(),
            account_claim: "sub".to_owned(),
            name_claim: "name".to_owned(),
            lock_name: None,
            handle_claim: String::new(),
            show_deactivated: false,
            required_claims: RequiredClaims::new(),
            create_accounts: None,
            return_after_deletion: true,
            lifetime_seconds: 90 * 86_400,
            recheck_seconds: 240,
            outage_seconds: 86_400,
            single_refresh_token: false,
            console: None,
        }
    }
}

impl Provider {
    /// Returns its name in errors and in the status.
    #[must_use]
    pub fn section(&self) -> String {
        if self.tenant.is_empty() {
            format!("accounts.providers.{}", self.id)
        } else {
            format!("accounts.providers.{}@{}", self.id, self.tenant)
        }
    }

    /// Returns the full name of one of its keys.
    #[must_use]
    pub fn setting(&self, key: &str) -> String {
        format!("{}.{key}", self.section())
    }

    /// Returns whether only the provider decides its users' display names.
    #[must_use]
    pub fn locks_name(&self) -> bool {
        self.lock_name.unwrap_or(!self.name_claim.is_empty())
    }

    /// Returns whether the provider may redirect to a URL. An app on loopback chooses its port (RFC 8252,
    /// section 7.3).
    #[must_use]
    pub fn allows_redirect(&self, url: &str) -> bool {
        let matches = |own: &String| own == url || without_loopback_port(url).as_ref() == Some(own);
        !url.is_empty() && (self.redirect_url == url || self.app_redirect_urls.iter().any(matches))
    }

    fn require(&self, is_valid: bool, key: &str, value: &str, valid: &str) -> Result<(), LoadError> {
        if is_valid {
            return Ok(());
        }
        Err(LoadError::invalid(&self.setting(key), value, valid))
    }

    fn validate(&self, config: &NodeConfig) -> Result<(), LoadError> {
        let is_plain = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        if !(1..=ID_BYTES_MAX).contains(&self.id.len()) || !self.id.bytes().all(is_plain) {
            let valid = format!("1 to {ID_BYTES_MAX} lowercase letters, digits and hyphens");
            return Err(LoadError::invalid("accounts.providers.id", &self.id, &valid));
        }
        for (key, value) in [
            ("client_id", &self.client_id),
            ("account_claim", &self.account_claim),
        ] {
            let is_valid = !value.is_empty() && value.trim() == value.as_str();
            self.require(is_valid, key, value, "a value without spaces at its ends")?;
        }
        let is_listed = self.tenant.is_empty() || config.tenants.find(&self.tenant).is_some();
        self.require(is_listed, "tenant", &self.tenant, "a domain in tenants.list")?;
        sign_on::validate_issuer(&self.setting("issuer"), &self.issuer)?;
        sign_on::validate_texts(&self.section(), &self.label, &self.scope, &self.parameters)?;
        let logout = &self.logout_parameters;
        self.require(
            sign_on::is_query(logout, &[]),
            "logout_parameters",
            logout,
            "NAME=VALUE&…",
        )?;
        validate_claims(&self.setting("required_claims"), &self.required_claims)?;
        for (key, value, valid) in [
            ("lifetime_seconds", self.lifetime_seconds, 1..=10 * YEAR_SECONDS),
            ("recheck_seconds", self.recheck_seconds, 0..=86_400),
            ("outage_seconds", self.outage_seconds, 1..=YEAR_SECONDS),
        ] {
            LoadError::in_range(&self.setting(key), value, valid)?;
        }
        let has_name = !self.locks_name() || !self.name_claim.is_empty();
        self.require(
            has_name,
            "lock_name",
            "true",
            "false, unless name_claim names a claim",
        )?;
        for (key, is_set) in [
            ("show_deactivated", self.show_deactivated),
            ("console", self.console.is_some()),
        ] {
            let valid = format!("at least 1, because {key} depends on the checks");
            self.require(
                !is_set || self.recheck_seconds > 0,
                "recheck_seconds",
                "0",
                &valid,
            )?;
        }
        self.validate_redirects()?;
        self.validate_console()?;
        let Some(jwt) = config.issuer_behind(self) else {
            let valid = "the value of accounts.jwt.issuer while accounts.users is not \"own\", so that its claim is the account ID";
            return self.require(config.accounts.users == Users::Own, "issuer", &self.issuer, valid);
        };
        let valid =
            "the same as in the JWT section with this issuer, whose tokens log in to the same accounts";
        self.require(
            self.account_claim == jwt.account_claim,
            "account_claim",
            &self.account_claim,
            valid,
        )?;
        // Anyone can get a public client's ID token, and would log in with that instead.
        let is_bypassed = jwt.audience == self.client_id && jwt.required_claims != self.required_claims;
        self.require(!is_bypassed, "required_claims", "…", valid)
    }

    fn validate_redirects(&self) -> Result<(), LoadError> {
        let url = self.redirect_url.as_str();
        let page = sign_on::page_path(&self.tenant);
        let separator = if self.tenant.is_empty() { '?' } else { '&' };
        let own = format!("{page}{separator}provider={}", self.id);
        let is_for_apps = url.is_empty() && !self.app_redirect_urls.is_empty();
        let is_valid = is_for_apps || sign_on::is_page(url, &page) || sign_on::is_page(url, &own);
        let valid = format!("the chat page's URL, https://HOST{page} or https://HOST{own}; {SECURE}");
        self.require(is_valid, "redirect_url", url, &valid)?;
        for url in &self.app_redirect_urls {
            let valid = "https://HOST/PATH, http://127.0.0.1/PATH, or a scheme with a dot such as org.example.chat:/sign-on";
            self.require(is_app_url(url), "app_redirect_urls", url, valid)?;
        }
        Ok(())
    }

    fn validate_beside(&self, other: &Self) -> Result<(), LoadError> {
        if self.tenant == other.tenant {
            self.require(
                self.id != other.id,
                "id",
                &self.id,
                "an ID that no other provider of the tenant has",
            )?;
            let is_other = self.issuer != other.issuer || self.client_id != other.client_id;
            let valid = format!("another client than that of {}", other.section());
            self.require(is_other, "client_id", &self.client_id, &valid)?;
        }
        // With one URL for two issuers, one of them could obtain the other's authorization codes (RFC 9700,
        // section 4.4).
        let apps = self
            .app_redirect_urls
            .iter()
            .map(|url| ("app_redirect_urls", url));
        let console = self
            .console
            .iter()
            .map(|console| ("console.redirect_url", &console.redirect_url));
        for (key, url) in apps.chain([("redirect_url", &self.redirect_url)]).chain(console) {
            if self.issuer != other.issuer && (other.allows_redirect(url) || other.console_at(url).is_some())
            {
                let valid = format!(
                    "another URL than that of {}; add provider={} as its query",
                    other.section(),
                    self.id
                );
                return Err(LoadError::invalid(&self.setting(key), url, &valid));
            }
        }
        Ok(())
    }
}

fn without_loopback_port(url: &str) -> Option<String> {
    ["http://127.0.0.1", "http://[::1]"].into_iter().find_map(|host| {
        let (port, path) = url.strip_prefix(host)?.strip_prefix(':')?.split_once('/')?;
        port.parse::<u16>().ok().map(|_| format!("{host}/{path}"))
    })
}

fn is_app_url(url: &str) -> bool {
    let scheme = url.split_once(":/").map_or("", |(scheme, _)| scheme);
    let is_private = scheme.contains('.')
        && scheme.starts_with(|first: char| first.is_ascii_alphabetic())
        && scheme
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b".+-".contains(&byte));
    let is_plain = url.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#');
    is_plain && (is_private || secure_origin(url).is_some() || url.starts_with("http://[::1]/"))
}

pub(crate) fn validate_claims(key: &str, claims: &RequiredClaims) -> Result<(), LoadError> {
    match claims.iter().find(|(_, values)| values.is_empty()) {
        Some((claim, _)) => Err(LoadError::invalid(
            &format!("{key}.{claim}"),
            "[]",
            "at least one value",
        )),
        None => Ok(()),
    }
}

pub(crate) fn validate(config: &NodeConfig) -> Result<(), LoadError> {
    let all = &config.accounts.providers;
    for (index, provider) in all.iter().enumerate().rev() {
        provider.validate(config)?;
        for other in all[..index].iter().chain(&all[index + 1..]) {
            provider.validate_beside(other)?;
        }
    }
    Ok(())
}

impl NodeConfig {
    /// Returns the JWT section whose tokens name the same users as a provider's, and so log in to the same
    /// accounts.
    #[must_use]
    pub fn issuer_behind(&self, provider: &Provider) -> Option<&JsonWebTokens> {
        let cluster = provider.tenant.is_empty().then_some(&self.accounts.jwt);
        self.own_issuer(&provider.tenant)
            .or(cluster)
            .filter(|jwt| jwt.issuer == provider.issuer)
    }

    /// Returns whether any login depends on when its user has authenticated elsewhere.
    #[must_use]
    pub fn revokes_authentications(&self) -> bool {
        let own = self.tenants.list.iter().filter_map(|entry| entry.jwt.as_ref());
        let mut all = own.chain([&self.accounts.jwt]);
        !self.accounts.providers.is_empty() || all.any(|jwt| jwt.revocable && !jwt.issuer.is_empty())
    }

    /// Returns the JWT section with which a tenant replaces the cluster's.
    #[must_use]
    pub fn own_issuer(&self, domain: &str) -> Option<&JsonWebTokens> {
        self.tenants.find(domain)?.jwt.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALID: &str = "id = 'staff'\nissuer = 'https://id.example.org'\nclient_id = 'chat'\n\
        redirect_url = 'https://example.org/chat'\napp_redirect_urls = ['http://127.0.0.1/in', 'org.example:/in']";

    fn with(lines: &str) -> Provider {
        let mut table: toml::Table = toml::from_str(VALID).unwrap();
        table.extend(toml::from_str::<toml::Table>(lines).unwrap());
        toml::Value::Table(table).try_into().unwrap()
    }

    fn validated(providers: &[Provider]) -> Result<(), String> {
        let mut config = NodeConfig::default();
        config.accounts.providers = providers.to_vec();
        validate(&config).map_err(|error| error.to_string())
    }

    #[test]
    fn invalid_values_are_refused_with_their_key() {
        validated(&[with("")]).unwrap();
        for line in [
            "id = 'Staff'",
            "tenant = 'unlisted'",
            "issuer = 'http://id.example.org'",
            "issuer = 'https://a.example/.well-known/openid-configuration'",
            "client_id = ''",
            "client_id = 'chat '",
            "label = \"a\\nb\"",
            "redirect_url = 'http://example.org/chat'",
            "redirect_url = 'https://chat'",
            "redirect_url = 'https://example.org/chat?provider=other'",
            "app_redirect_urls = ['javascript:/a.b']",
            "app_redirect_urls = ['http://example.org/in']",
            "scope = 'profile'",
            "parameters = 'nonce=1'",
            "logout_parameters = '?a=b'",
            "required_claims = { groups = [] }",
            "outage_seconds = 0",
            "lock_name = true\nname_claim = ''",
            "recheck_seconds = 0\nshow_deactivated = true",
            "console.redirect_url = 'https://example.org/chat'\nconsole.admin = ['it']",
            "console = { redirect_url = 'https://example.org/console' }",
        ] {
            let error = validated(&[with(line)]).unwrap_err();
            assert!(
                error.contains(&format!(".{}", line.split(' ').next().unwrap())),
                "{line}: {error}"
            );
        }
    }

    #[test]
    fn name_is_locked_by_default_if_the_provider_supplies_it() {
        for (line, is_locked) in [
            ("", true),
            ("name_claim = ''", false),
            ("lock_name = false", false),
        ] {
            validated(&[with(line)]).unwrap();
            assert_eq!(with(line).locks_name(), is_locked, "{line}");
        }
    }

    #[test]
    fn each_tenant_has_its_own_redirect_url() {
        let error = with("tenant = 'r&d'")
            .validate_redirects()
            .unwrap_err()
            .to_string();
        assert!(error.contains("/chat?tenant=r%26d"), "{error}");
        let own = with("tenant = 'r&d'\nredirect_url = 'http://localhost:5080/chat?tenant=r%26d'");
        own.validate_redirects().unwrap();
    }

    #[test]
    fn two_issuers_share_no_redirect_url() {
        let mut other = with("id = 'guests'\nissuer = 'https://guests.example.org'\napp_redirect_urls = []");
        let error = validated(&[with(""), other.clone()]).unwrap_err();
        assert!(error.contains("provider=guests"), "{error}");
        other.redirect_url += "?provider=guests";
        validated(&[with(""), other]).unwrap();
    }

    #[test]
    fn redirects_match_exactly_except_for_a_loopback_port() {
        for (url, is_allowed) in [
            ("https://example.org/chat", true),
            ("org.example:/in", true),
            ("http://127.0.0.1:49152/in", true),
            ("http://127.0.0.1:1@other.example/in", false),
            ("http://127.0.0.1.other.example:1/in", false),
            ("http://127.0.0.1:49152/in/more", false),
            ("https://example.org/chat?next=1", false),
            ("", false),
        ] {
            assert_eq!(with("").allows_redirect(url), is_allowed, "{url}");
        }
    }
}
