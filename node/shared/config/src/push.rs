//! Push notifications: providers, credentials and timing.

use crate::attachments::{is_endpoint, is_word};
use crate::secrets::Outbound;
use crate::webhooks::is_address;
use crate::{LoadError, shown_address};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// Top-level domains that do not exist in the public DNS.
const RESERVED_DOMAINS: [&str; 9] = [
    "corp",
    "example",
    "home",
    "internal",
    "invalid",
    "lan",
    "local",
    "localhost",
    "test",
];

/// Section `[push]`. Push is disabled unless a provider is configured.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Push {
    /// Time that a device has to confirm a message before it is woken, in milliseconds.
    pub delay_millis: u64,
    /// Minimum time between two notifications to a device that has not caught up, in seconds.
    pub interval_seconds: u64,
    /// Messages in rooms with more members than this cause no notifications.
    pub room_members_max: u32,
    /// Maximum concurrent requests to each provider, per node.
    pub requests_max: u32,
    /// Time allowed for one request to a provider, including the connection, in milliseconds.
    pub timeout_millis: u64,
    /// PEM file with the certificate authorities to trust for providers. Empty uses the system's.
    pub ca_file: PathBuf,
    /// Web Push, for browsers.
    pub web: WebPush,
    /// Apple Push Notification service.
    pub apns: Apns,
    /// Firebase Cloud Messaging.
    pub fcm: Fcm,
}

/// Section `[push.web]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct WebPush {
    /// PEM file with the P-256 private key (VAPID), read at start. Empty disables Web Push. A new key
    /// invalidates all subscriptions.
    pub key_file: Outbound,
    /// Contact for the push services: a `mailto:` or `https://` URL. Required if `key_file` is set.
    pub subject: String,
    /// Domains, including their subdomains, that clients may register endpoints on.
    pub hosts: Vec<String>,
    /// Origins such as `https://push.internal:8443` that clients may also register endpoints on. The checks
    /// of scheme, port and IP address do not apply to them, so any user can make a node send a POST to any
    /// path there.
    pub exempt_origins: Vec<String>,
}

/// Section `[push.apns]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Apns {
    /// The signing key (`AuthKey_….p8`), read at start. Empty disables APNs.
    pub key_file: Outbound,
    /// ID of the signing key. Required if `key_file` is set.
    pub key_id: String,
    /// Apple developer team ID. Required if `key_file` is set.
    pub team_id: String,
    /// The app's bundle ID. Required if `key_file` is set.
    pub topic: String,
    /// Key of the notification's text in the app's localised strings.
    pub loc_key: String,
    /// Origin of the service. Development builds of an app need `https://api.sandbox.push.apple.com`.
    pub url: String,
}

/// Section `[push.fcm]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Fcm {
    /// JSON key of a service account, reloaded when it changes. Empty disables FCM.
    pub service_account_file: Outbound,
    /// Origin of the service.
    pub url: String,
}

impl Default for Push {
    fn default() -> Self {
        Self {
            delay_millis: 3_000,
            interval_seconds: 180,
            room_members_max: 1_000,
            requests_max: 256,
            timeout_millis: 10_000,
            ca_file: PathBuf::new(),
            web: WebPush::default(),
            apns: Apns::default(),
            fcm: Fcm::default(),
        }
    }
}

impl Default for WebPush {
    fn default() -> Self {
        let hosts = [
            "fcm.googleapis.com",
            "jmt17.google.com",
            "push.services.mozilla.com",
            "push.apple.com",
            "notify.windows.com",
        ];
        Self {
            key_file: Outbound::default(),
            subject: String::new(),
            hosts: hosts.map(str::to_owned).into(),
            exempt_origins: Vec::new(),
        }
    }
}

impl Default for Apns {
    fn default() -> Self {
        Self {
            key_file: Outbound::default(),
            key_id: String::new(),
            team_id: String::new(),
            topic: String::new(),
            loc_key: "NEW_MESSAGE".to_owned(),
            url: "https://api.push.apple.com".to_owned(),
        }
    }
}

impl Default for Fcm {
    fn default() -> Self {
        Self {
            service_account_file: Outbound::default(),
            url: "https://fcm.googleapis.com".to_owned(),
        }
    }
}

impl Push {
    /// Whether any provider is configured.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.web.is_enabled() || self.apns.is_enabled() || self.fcm.is_enabled()
    }

    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        for (key, value, valid) in [
            ("delay_millis", self.delay_millis, 0..=60_000),
            ("interval_seconds", self.interval_seconds, 1..=86_400),
            ("room_members_max", self.room_members_max.into(), 0..=10_000),
            ("requests_max", self.requests_max.into(), 1..=10_000),
            ("timeout_millis", self.timeout_millis, 100..=60_000),
        ] {
            LoadError::in_range(&format!("push.{key}"), value, valid)?;
        }
        self.web.validate()?;
        self.apns.validate()?;
        self.fcm.validate()
    }
}

impl WebPush {
    /// Whether a key is configured.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.key_file.as_os_str().is_empty()
    }

    /// Whether Safari is allowed, but the subject's domain is reserved for local use, which Apple's service
    /// refuses.
    #[must_use]
    pub fn has_reserved_subject(&self) -> bool {
        let host = match self.subject.strip_prefix("https://") {
            Some(rest) => rest.split(['/', '?', ':']).next(),
            None => self.subject.rsplit('@').next(),
        };
        let host = host.unwrap_or_default().to_ascii_lowercase();
        let is_reserved = RESERVED_DOMAINS
            .iter()
            .any(|domain| host.rsplit('.').next() == Some(*domain));
        is_reserved && self.hosts.iter().any(|host| host.ends_with("push.apple.com"))
    }

    fn validate(&self) -> Result<(), LoadError> {
        if *self == Self::default() {
            return Ok(());
        }
        require("web.key_file", self.is_enabled())?;
        require("web.subject", !self.subject.is_empty())?;
        let is_contact = match self.subject.strip_prefix("mailto:") {
            Some(address) => address
                .split_once('@')
                .is_some_and(|(name, domain)| !name.is_empty() && is_domain(domain)),
            None => self.subject.starts_with("https://") && is_address(&self.subject),
        };
        let valid = "mailto:NAME@DOMAIN or an https:// URL";
        check("web.subject", &self.subject, is_contact, valid)?;
        for host in &self.hosts {
            let valid = "domain names such as push.example.org, without a scheme, port or wildcard";
            check("web.hosts", host, is_domain(host), valid)?;
        }
        let mut origins = self.exempt_origins.iter();
        origins.try_for_each(|origin| check_origin("web.exempt_origins", origin))
    }
}

impl Apns {
    /// Whether a key is configured.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.key_file.as_os_str().is_empty()
    }

    fn validate(&self) -> Result<(), LoadError> {
        if *self == Self::default() {
            return Ok(());
        }
        require("apns.key_file", self.is_enabled())?;
        for (key, value) in [
            ("apns.key_id", &self.key_id),
            ("apns.team_id", &self.team_id),
            ("apns.topic", &self.topic),
            ("apns.loc_key", &self.loc_key),
        ] {
            require(key, !value.is_empty())?;
            let is_valid = value.len() <= 255 && is_word(value, "-_.");
            check(
                key,
                value,
                is_valid,
                "up to 255 letters, digits, '-', '_' and '.'",
            )?;
        }
        check_origin("apns.url", &self.url)
    }
}

impl Fcm {
    /// Whether a service account is configured.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        !self.service_account_file.as_os_str().is_empty()
    }

    fn validate(&self) -> Result<(), LoadError> {
        if *self == Self::default() {
            return Ok(());
        }
        require("fcm.service_account_file", self.is_enabled())?;
        check_origin("fcm.url", &self.url)
    }
}

fn require(key: &str, is_set: bool) -> Result<(), LoadError> {
    if is_set {
        Ok(())
    } else {
        Err(LoadError::missing(&format!("push.{key}")))
    }
}

fn check(key: &str, value: &str, is_valid: bool, valid: &str) -> Result<(), LoadError> {
    if is_valid {
        Ok(())
    } else {
        Err(LoadError::invalid(&format!("push.{key}"), value, valid))
    }
}

fn check_origin(key: &str, url: &str) -> Result<(), LoadError> {
    let valid = "https://HOST[:PORT] or http://HOST[:PORT], without credentials or a path";
    check(key, &shown_address(url), is_endpoint(url), valid)
}

/// Whether `name` has at least two labels and is not an IPv4 address.
fn is_domain(name: &str) -> bool {
    let last = name.rsplit_once('.').map_or("", |(_, last)| last);
    last.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.split('.').all(|label| is_word(label, "-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEB: &str = "[web]\nkey_file = '/k'\nsubject = 'mailto:ops@example.org'\n";
    const APNS: &str = "[apns]\nkey_file = '/k'\nkey_id = 'K'\nteam_id = 'T'\ntopic = 'org.example.chat'\n";
    const FCM: &str = "[fcm]\nservice_account_file = '/k'\n";

    fn parse(text: &str) -> Push {
        toml::from_str(text).unwrap()
    }

    #[test]
    fn any_provider_enables_push() {
        assert!(!parse("").is_enabled());
        for text in [WEB, APNS, FCM] {
            let push = parse(text);
            assert!(push.is_enabled() && push.validate().is_ok(), "{text}");
        }
    }

    #[test]
    fn reserved_subjects_are_recognised_if_safari_is_allowed() {
        for (subject, hosts, is_reserved) in [
            ("mailto:admin@chat.LOCAL", "", true),
            ("https://localhost:8443/contact", "", true),
            ("mailto:admin@chat.local", "hosts = []", false),
            ("mailto:test@local.org", "", false),
            ("https://chat.org/a.test", "", false),
        ] {
            let push = parse(&format!("[web]\nsubject = '{subject}'\n{hosts}"));
            assert_eq!(push.web.has_reserved_subject(), is_reserved, "{subject}");
        }
    }

    #[test]
    fn invalid_settings_are_reported_by_key() {
        for (text, key) in [
            ("requests_max = 0".to_owned(), "requests_max"),
            ("web.key_file = '/k'".to_owned(), "web.subject"),
            ("web.subject = 'mailto:a@example.org'".to_owned(), "web.key_file"),
            (WEB.replace("mailto:", ""), "web.subject"),
            (WEB.replace("example.org", "localhost"), "web.subject"),
            (format!("{WEB}hosts = ['*.example.org']"), "web.hosts"),
            (format!("{WEB}hosts = ['org']"), "web.hosts"),
            (format!("{WEB}hosts = ['192.0.2.1']"), "web.hosts"),
            (
                format!("{WEB}exempt_origins = ['http://a/b']"),
                "web.exempt_origins",
            ),
            (APNS.replace("'T'", "''"), "apns.team_id"),
            (APNS.replace("org.example", "org example"), "apns.topic"),
            (format!("{APNS}url = 'https://a:hunter2@example.org'"), "apns.url"),
            (
                "fcm.url = 'https://example.org'".to_owned(),
                "fcm.service_account_file",
            ),
            (format!("{FCM}url = 'example.org'"), "fcm.url"),
        ] {
            let problem = parse(&text).validate().unwrap_err().to_string();
            assert!(problem.contains(&format!("push.{key}")), "{problem}");
            assert!(!problem.contains("hunter2"), "{problem}");
        }
    }
}
