//! Event delivery to webhook endpoints.

use crate::LoadError;
use crate::secrets::Outbound;
use serde::{Deserialize, Serialize};

/// Webhook event type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum WebhookEvent {
    /// A message was stored.
    #[serde(rename = "message.sent")]
    MessageSent,
    /// A room was created, changed or deleted, or a member joined or left.
    #[serde(rename = "room.changed")]
    RoomChanged,
    /// An account's first session started.
    #[serde(rename = "account.online")]
    AccountOnline,
    /// An account's last session ended.
    #[serde(rename = "account.offline")]
    AccountOffline,
    /// A message was edited.
    #[serde(rename = "message.edited")]
    MessageEdited,
    /// A reaction to a message was set or removed.
    #[serde(rename = "message.reacted")]
    MessageReacted,
    /// A message was revoked, burnt or deleted by an administrator.
    #[serde(rename = "message.deleted")]
    MessageDeleted,
    /// A user reported a message, an account or a room.
    #[serde(rename = "report.created")]
    ReportCreated,
    /// An account was deleted.
    #[serde(rename = "account.deleted")]
    AccountDeleted,
    /// A message has stayed unread for `webhooks.unread_after_seconds`.
    #[serde(rename = "message.unread")]
    MessageUnread,
}

/// Section `[webhooks]`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Webhooks {
    /// Endpoint (`http://` or `https://`) that receives events by POST. Empty disables delivery.
    pub url: String,
    /// Event types to deliver: `message.sent`, `room.changed`, `account.online`, `account.offline`,
    /// `message.edited`, `message.reacted`, `message.deleted`, `report.created` and `account.deleted`.
    /// `message.unread` is delivered only if you list it, and `events.dropped` always.
    pub events: Vec<WebhookEvent>,
    /// How long a message stays unread before `message.unread` is sent, in seconds. The cluster's setting
    /// applies to all tenants.
    pub unread_after_seconds: u32,
    /// File with the signing secret, read for every request. Required if `url` is set.
    pub secret_file: Outbound,
    /// Includes the content in `message.sent`, `message.edited` and `message.reacted` events.
    pub include_content: bool,
    /// Adds `accountNames` and `roomNames` to each event, with the names of the declared accounts and rooms
    /// in it. It also applies to the send hook and the webhooks of bots. The cluster's setting applies to
    /// all tenants.
    pub include_names: bool,
    /// Endpoint that receives logins and logouts in the tim 2.0 format (`notice.loginstat.url`). Empty
    /// disables delivery.
    pub login_states_url: String,
    /// Request timeout, in milliseconds. It also applies to the webhooks of bots.
    pub timeout_millis: u64,
    /// Maximum events per request to `url` or to a bot's webhook. Batches fill only when there is a backlog.
    pub batch_max: u32,
    /// Maximum queued events per database and endpoint. At the limit, the oldest are replaced by one
    /// `events.dropped`, and a warning is logged. If 0, none are dropped and the backlog can use unlimited
    /// database space.
    pub waiting_max: u32,
}

impl Default for Webhooks {
    fn default() -> Self {
        Self {
            url: String::new(),
            events: vec![
                WebhookEvent::MessageSent,
                WebhookEvent::RoomChanged,
                WebhookEvent::AccountOnline,
                WebhookEvent::AccountOffline,
                WebhookEvent::MessageEdited,
                WebhookEvent::MessageReacted,
                WebhookEvent::MessageDeleted,
                WebhookEvent::ReportCreated,
                WebhookEvent::AccountDeleted,
            ],
            unread_after_seconds: 300,
            secret_file: Outbound::default(),
            include_content: false,
            include_names: false,
            login_states_url: String::new(),
            timeout_millis: 5_000,
            batch_max: 1_000,
            waiting_max: 1_000_000,
        }
    }
}

impl Webhooks {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        for (key, url) in [
            ("webhooks.url", &self.url),
            ("webhooks.login_states_url", &self.login_states_url),
        ] {
            if !url.is_empty() && !is_address(url) {
                let valid = "http://HOST/… or https://HOST/…, without a user, a password or a fragment";
                // The value may hold a password, which must not reach the log.
                return Err(LoadError::invalid(key, "…", valid));
            }
        }
        if !self.url.is_empty() && self.secret_file.as_os_str().is_empty() {
            return Err(LoadError::missing("webhooks.secret_file"));
        }
        LoadError::in_range("webhooks.timeout_millis", self.timeout_millis, 100..=60_000)?;
        LoadError::in_range("webhooks.batch_max", u64::from(self.batch_max), 1..=1_000)?;
        let unread_after = u64::from(self.unread_after_seconds);
        LoadError::in_range("webhooks.unread_after_seconds", unread_after, 1..=86_400)?;
        match u64::from(self.waiting_max) {
            0 => Ok(()),
            waiting => LoadError::in_range("webhooks.waiting_max", waiting, 1_000..=10_000_000),
        }
    }
}

/// Returns a URL without its user, password, query and fragment, which may hold secrets.
#[must_use]
pub fn shown_address(url: &str) -> String {
    let (scheme, rest) = url
        .split_once("://")
        .map_or(("", url), |(scheme, rest)| (scheme, rest));
    let end = rest.find(['/', '?', '#']).unwrap_or(rest.len());
    let (authority, path) = rest.split_at(end);
    // An unencoded password may contain any of these. The last `@` ends it.
    let (authority, path) = match rest.rfind('@') {
        Some(at) if at >= end => ("…", ""),
        _ => (authority.rsplit('@').next().unwrap_or_default(), path),
    };
    let path = path.split(['?', '#']).next().unwrap_or_default();
    match scheme {
        "" => format!("{authority}{path}"),
        scheme => format!("{scheme}://{authority}{path}"),
    }
}

/// Returns whether `url` is a usable endpoint URL.
#[must_use]
pub fn is_address(url: &str) -> bool {
    let rest = url
        .strip_prefix("https://")
        .or_else(|| url.strip_prefix("http://"));
    let Some(rest) = rest else { return false };
    let host = rest.split(['/', '?']).next().unwrap_or_default();
    let plain = |byte: u8| byte.is_ascii_graphic() && !b"\"<>\\^`{|}#".contains(&byte);
    !host.is_empty() && !host.starts_with(':') && !host.contains('@') && url.bytes().all(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(webhooks: &Webhooks) -> String {
        webhooks.validate().unwrap_err().to_string()
    }

    #[test]
    fn shown_url_omits_secrets() {
        for (url, shown) in [
            (
                "https://example.org:8443/auth?key=hidden",
                "https://example.org:8443/auth",
            ),
            ("http://example.org?key=hidden", "http://example.org"),
            ("https://example.org/auth#hidden", "https://example.org/auth"),
            ("http://anna:hidden@example.org/auth", "http://example.org/auth"),
            ("http://anna:hid/den?@example.org/auth", "http://…"),
            ("anna:hidden@example.org", "example.org"),
            ("https://example.org/a", "https://example.org/a"),
        ] {
            assert_eq!(shown_address(url), shown);
        }
    }

    #[test]
    fn url_needs_a_signing_secret_and_no_password() {
        let mut webhooks = Webhooks {
            url: "https://example.org:8443/hook?of=chat".to_owned(),
            ..Webhooks::default()
        };
        assert!(refused(&webhooks).contains("webhooks.secret_file is not set"));
        webhooks.secret_file = "/run/secret".into();
        assert!(webhooks.validate().is_ok());
        for wrong in [
            "example.org",
            "ftp://example.org",
            "http://",
            "http://:80/",
            "https://u:hidden@h/",
            "http://h/ x",
        ] {
            wrong.clone_into(&mut webhooks.url);
            let told = refused(&webhooks);
            assert!(
                told.contains("webhooks.url") && !told.contains("hidden"),
                "{told}"
            );
        }
    }

    #[test]
    fn no_secret_is_needed_without_a_url() {
        assert!(Webhooks::default().validate().is_ok());
        let few = Webhooks {
            waiting_max: 3,
            ..Webhooks::default()
        };
        assert!(refused(&few).contains("webhooks.waiting_max"));
    }
}
