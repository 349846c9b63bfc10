//! Isolation of login domains from each other, and the settings of single tenants.

use crate::{
    Accounts, Apns, Directory, Fcm, JsonWebTokens, LoadError, NodeConfig, Push, Registration, SendHook,
    WebPush, Webhooks,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// Each entry can have its own tasks, connections and database polls.
const LIST_MAX: u64 = 1_000;
const DOMAIN_BYTES_MAX: usize = 256;
/// The numbers that stand for tenants, among the outbox's queues and the recorded settings.
pub(crate) const DOMAIN_NUMBERS: RangeInclusive<u16> = 100..=32_767;

/// Section `[tenants]`: several apps on one cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Tenants {
    /// Makes each login domain a tenant, whose accounts and rooms do not exist for other tenants. Existing
    /// relations between tenants are suspended and reported, not deleted. Once it has been on, only an
    /// explicit `false` turns it off.
    pub enabled: bool,
    /// Refuses logins and new accounts in domains that are not in `list`.
    pub listed_only: bool,
    /// Latency that one tenant's load may cause for the messages of another, as a percentage of their latency
    /// without it, from 120 to 10000. Nodes delay the requests of busy tenants to stay below it. 0 disables
    /// this.
    pub slowdown_percent_max: u32,
    /// Settings of single tenants. Each `[[tenants.list]]` has a `domain`, and optionally `registration`,
    /// `webhook_queue`, `allow_non_friend_messages`, `erase_others_messages` and the tables `directory` (keys
    /// of `directory`), `jwt` (keys of `accounts.jwt` except `domain_claim`), `webhooks` (keys of `webhooks`
    /// except `login_states_url` and `unread_after_seconds`), `send_hook` (keys of `send_hook`), `push`
    /// (`web`, `apns`, `fcm`, `ca_file`, `requests_max`, `timeout_millis`) and `quotas`
    /// (`messages_per_second`, `sessions_max`, `stored_bytes_per_account_max`,
    /// `attachment_bytes_per_account_max`).
    pub list: Vec<TenantSettings>,
}

/// One entry of `[[tenants.list]]`. A table that is present replaces the cluster's section as a whole, except
/// `webhooks`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct TenantSettings {
    /// The login domain. Empty is the default tenant.
    pub domain: String,
    /// Replaces `accounts.registration`.
    pub registration: Option<Registration>,
    /// Replaces `accounts.allow_non_friend_messages`.
    pub allow_non_friend_messages: Option<bool>,
    /// Replaces `accounts.erase_others_messages`.
    pub erase_others_messages: Option<bool>,
    /// Number of the tenant's webhook queue in the databases. By default, it derives from the domain.
    pub webhook_queue: Option<u16>,
    /// Replaces `[accounts.jwt]`.
    pub jwt: Option<JsonWebTokens>,
    /// An endpoint for this tenant's events, in addition to `[webhooks]`.
    pub webhooks: Option<Webhooks>,
    /// Replaces `[send_hook]`.
    pub send_hook: Option<SendHook>,
    /// Replaces the providers of `[push]`.
    pub push: Option<TenantPush>,
    /// Replaces `[directory]`.
    pub directory: Option<Directory>,
    /// Limits of the tenant and of its accounts.
    #[serde(default)]
    pub quotas: TenantQuotas,
}

/// The keys of `[push]` that can differ between tenants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct TenantPush {
    /// Like `push.requests_max`.
    pub requests_max: u32,
    /// Like `push.timeout_millis`.
    pub timeout_millis: u64,
    /// Like `push.ca_file`.
    pub ca_file: PathBuf,
    /// Like `[push.web]`.
    pub web: WebPush,
    /// Like `[push.apns]`.
    pub apns: Apns,
    /// Like `[push.fcm]`.
    pub fcm: Fcm,
}

/// Table `quotas` of a tenant.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct TenantQuotas {
    /// Rate limit and burst size for the tenant's stored messages, per node and second. 0 disables the limit.
    pub messages_per_second: u32,
    /// Maximum sessions of the tenant per node. 0 disables the limit.
    pub sessions_max: u32,
    /// Replaces `limits.stored_bytes_per_account_max`.
    pub stored_bytes_per_account_max: Option<u64>,
    /// Replaces `attachments.quota_bytes`.
    pub attachment_bytes_per_account_max: Option<u64>,
}

impl Default for Tenants {
    fn default() -> Self {
        Self {
            enabled: false,
            listed_only: false,
            slowdown_percent_max: 200,
            list: Vec::new(),
        }
    }
}

impl Default for TenantPush {
    fn default() -> Self {
        let push = Push::default();
        Self {
            requests_max: push.requests_max,
            timeout_millis: push.timeout_millis,
            ca_file: push.ca_file,
            web: push.web,
            apns: push.apns,
            fcm: push.fcm,
        }
    }
}

impl TenantPush {
    /// Returns these keys with the timing of the cluster's section.
    #[must_use]
    pub fn within(&self, cluster: &Push) -> Push {
        Push {
            requests_max: self.requests_max,
            timeout_millis: self.timeout_millis,
            ca_file: self.ca_file.clone(),
            web: self.web.clone(),
            apns: self.apns.clone(),
            fcm: self.fcm.clone(),
            ..*cluster
        }
    }

    /// Whether any provider is configured.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.web.is_enabled() || self.apns.is_enabled() || self.fcm.is_enabled()
    }
}

impl Tenants {
    /// Returns a domain's entry.
    #[must_use]
    pub fn find(&self, domain: &str) -> Option<&TenantSettings> {
        self.list.iter().find(|entry| entry.domain == domain)
    }

    pub(crate) fn hide_secrets(&mut self) {
        for hook in self.list.iter_mut().filter_map(|entry| entry.send_hook.as_mut()) {
            hook.hide_secrets();
        }
    }

    pub(crate) fn validate(&self, accounts: &Accounts) -> Result<(), LoadError> {
        if !self.enabled && *self != Self::default() {
            let valid = "true while other keys of [tenants] are set";
            return Err(LoadError::invalid("tenants.enabled", "false", valid));
        }
        if self.slowdown_percent_max != 0 {
            let percent = self.slowdown_percent_max.into();
            LoadError::in_range("tenants.slowdown_percent_max", percent, 120..=10_000)?;
        }
        let lengths = u64::from(self.listed_only)..=LIST_MAX;
        LoadError::in_range("the length of tenants.list", self.list.len() as u64, lengths)?;
        let mut domains = BTreeSet::new();
        let mut queues = BTreeMap::new();
        let mut issuers = BTreeSet::from([(&accounts.jwt.issuer, &accounts.jwt.audience)]);
        for entry in &self.list {
            let place = |error: LoadError| error.in_tenant(&entry.domain);
            if entry.domain.len() > DOMAIN_BYTES_MAX || !domains.insert(&entry.domain) {
                let valid = "a domain of at most 256 bytes that no other entry has";
                return Err(LoadError::invalid("tenants.list.domain", &entry.domain, valid));
            }
            entry.validate(accounts).map_err(place)?;
            if let Some(jwt) = entry.jwt.as_ref().filter(|jwt| !jwt.issuer.is_empty())
                && !issuers.insert((&jwt.issuer, &jwt.audience))
            {
                let valid = "one that neither the cluster nor another tenant has with this issuer, \
                    because a token would be valid for both";
                return Err(place(LoadError::invalid("jwt.audience", &jwt.audience, valid)));
            }
            let queue = entry.webhook_queue_number();
            if entry.webhooks.is_some()
                && let Some(other) = queues.insert(queue, &entry.domain)
            {
                let valid = format!("a number from 100 to 32767 that the tenant {other:?} does not have");
                let error = LoadError::invalid("webhook_queue", &queue.to_string(), &valid);
                return Err(place(error));
            }
        }
        Ok(())
    }
}

impl NodeConfig {
    /// Returns a tenant's own `erase_others_messages`, or else the cluster's.
    #[must_use]
    pub fn may_erase_others_messages(&self, domain: &str) -> bool {
        let entry = self.tenants.find(domain);
        let own = entry.and_then(|entry| entry.erase_others_messages);
        own.unwrap_or(self.accounts.erase_others_messages)
    }
}

impl TenantSettings {
    /// Whether the entry has a key that opens or closes registration.
    pub(crate) fn decides_registration(&self) -> bool {
        self.registration.is_some() || self.jwt.is_some()
    }

    /// Returns `webhook_queue`, or else a hash of the domain.
    #[must_use]
    pub fn webhook_queue_number(&self) -> u16 {
        self.webhook_queue.unwrap_or_else(|| self.domain_number())
    }

    /// Returns the domain's FNV-1a hash. It is stored, so it must not change.
    pub(crate) fn domain_number(&self) -> u16 {
        let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(16_777_619);
        let hash = self.domain.bytes().fold(2_166_136_261, step);
        let (first, last) = DOMAIN_NUMBERS.into_inner();
        let offset = u16::try_from(hash % u32::from(last - first + 1)).unwrap_or(0);
        first + offset
    }

    fn validate(&self, accounts: &Accounts) -> Result<(), LoadError> {
        if let Some(registration) = self.registration {
            accounts.validate_registration(registration)?;
        }
        if let Some(jwt) = &self.jwt {
            require("jwt.issuer", !jwt.issuer.is_empty(), jwt)?;
            if !jwt.domain_claim.is_empty() {
                let valid = "\"\", because a tenant's issuer logs in to that tenant only";
                return Err(LoadError::invalid("jwt.domain_claim", &jwt.domain_claim, valid));
            }
            jwt.validate(accounts.ids)?;
        }
        if let Some(hook) = &self.send_hook {
            require("send_hook.url", !hook.url.is_empty(), hook)?;
            hook.validate()?;
        }
        if let Some(push) = &self.push {
            push.within(&Push::default()).validate()?;
            require("push.web, push.apns or push.fcm", push.is_enabled(), push)?;
        }
        if let Some(directory) = &self.directory {
            directory.validate()?;
        }
        self.validate_webhooks()?;
        self.quotas.validate()
    }

    fn validate_webhooks(&self) -> Result<(), LoadError> {
        match &self.webhooks {
            None if self.webhook_queue.is_none() => Ok(()),
            Some(webhooks) if !webhooks.login_states_url.is_empty() => {
                let valid = "\"\", because only the cluster has this endpoint";
                Err(LoadError::invalid("webhooks.login_states_url", "…", valid))
            }
            Some(webhooks) if webhooks.unread_after_seconds != Webhooks::default().unread_after_seconds => {
                let seconds = webhooks.unread_after_seconds.to_string();
                let valid = "the default, because the cluster's setting applies to all tenants";
                Err(LoadError::invalid(
                    "webhooks.unread_after_seconds",
                    &seconds,
                    valid,
                ))
            }
            Some(webhooks) if !webhooks.url.is_empty() => {
                let (first, last) = DOMAIN_NUMBERS.into_inner();
                let queues = u64::from(first)..=u64::from(last);
                LoadError::in_range("webhook_queue", self.webhook_queue_number().into(), queues)?;
                webhooks.validate()
            }
            _ => Err(LoadError::missing("webhooks.url")),
        }
    }
}

/// An empty table turns the feature off for the tenant. Any other needs the key that turns it on.
fn require<T: Default + PartialEq>(key: &str, is_set: bool, table: &T) -> Result<(), LoadError> {
    if is_set || *table == T::default() {
        Ok(())
    } else {
        Err(LoadError::missing(key))
    }
}

impl TenantQuotas {
    fn validate(&self) -> Result<(), LoadError> {
        let range = LoadError::in_range;
        let messages = self.messages_per_second.into();
        let sessions = self.sessions_max.into();
        range("quotas.messages_per_second", messages, 0..=1_000_000)?;
        range("quotas.sessions_max", sessions, 0..=100_000_000)?;
        let stored = self.stored_bytes_per_account_max.unwrap_or(0);
        range("quotas.stored_bytes_per_account_max", stored, 0..=1 << 50)?;
        let attached = self.attachment_bytes_per_account_max.unwrap_or(1);
        range("quotas.attachment_bytes_per_account_max", attached, 1..=1 << 50)
    }
}

#[cfg(test)]
mod tests;
