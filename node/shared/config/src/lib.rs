//! The node's configuration: one typed tree, read from TOML files and the environment, and validated before
//! any socket opens.
//!
//! The operator writes it into a Secret, `tim up` writes it into a file, and the node reads it, so it has its
//! own crate. Later sources win: defaults, the [`Profile`], each `--config` file in order, then the variables
//! `TIM_<SECTION>__<KEY>`. An unknown key is rejected, with the most similar valid one as a hint
//! ([`LoadError`]).

mod account_ids;
mod accounts;
mod admin;
mod admission;
mod advice;
mod attachments;
mod backup;
mod calls;
mod chat_page;
mod data_center;
mod directory;
mod drain;
mod federation;
mod identity;
mod json_web_tokens;
mod limits;
mod listeners;
mod load;
mod login_callback;
mod mailboxes;
mod membership;
mod partitioning;
pub mod pod;
pub mod port_holder;
mod presence;
mod profile_field;
mod protections;
mod providers;
mod proxies;
mod push;
mod rebalance;
#[cfg(feature = "schema")]
pub mod reference;
pub mod reloaded;
mod reports;
mod retention;
mod rooms;
mod search;
pub mod secrets;
mod security;
mod send_hook;
mod sessions;
mod sign_on;
mod stated;
mod storage;
mod streamed_messages;
mod telemetry;
mod tenant_conflicts;
mod tenants;
pub mod text;
mod trust;
mod upgrade;
mod users;
mod webhooks;

pub use accounts::{AccountIds, Accounts, Deletion, Passwords, Reach, Registration};
pub use admin::{
    ADMIN_TOKEN_PREFIX, Admin, AdminToken, Administrators, ConsoleUser, FIRST_ADMINISTRATOR, Role,
    is_administrator_name,
};
pub use admission::Admission;
pub use attachments::{Attachments, S3, S3Checksum, S3Credentials};
pub use backup::{Backup, is_backup_name};
pub use calls::Calls;
pub use chat_page::ChatPage;
pub use data_center::{DATA_CENTERS_MAX, DataCenter, DataCenterMember, is_client_url, is_host_and_port};
pub use directory::Directory;
pub use drain::Drain;
pub use federation::{BootstrapPeer, Federation, FederationAdvertise, FederationLimits, FederationPartner};
pub use identity::Identity;
pub use json_web_tokens::{JsonWebTokens, JwtAlgorithm};
pub use limits::Limits;
pub use listeners::{CertificateFiles, Listener, Listeners, ServerApi};
pub use load::{LoadError, advice_on_removed, environment_prefix, load, merge, salvage};
pub use login_callback::LoginCallback;
pub use mailboxes::Mailboxes;
pub use membership::Membership;
pub use partitioning::{Partitioning, RangeStart, SLOT_COUNT};
pub use presence::{Presence, Redis};
pub use profile_field::ProfileField;
pub use providers::{ConsoleSignOn, Provider, RequiredClaims};
pub use proxies::{ForwardedHeader, ListenerName, TrustedProxy};
pub use push::{Apns, Fcm, Push, WebPush};
pub use rebalance::Rebalance;
pub use reports::Reports;
pub use retention::Retention;
pub use rooms::*;
pub use search::Search;
pub use security::{Profile, Security};
pub use send_hook::*;
pub use sessions::{Cursors, Sessions};
pub use storage::{HELD_DATA_FILE, RESTORE_ID_FILE, Storage, commit_loss_file};
pub use streamed_messages::StreamedMessages;
pub use telemetry::Telemetry;
pub use tenants::{TenantPush, TenantQuotas, TenantSettings, Tenants};
pub use trust::Trust;
pub use upgrade::Upgrade;
pub use users::{UserDatabase, Users};
pub use webhooks::{WebhookEvent, Webhooks, is_address, shown_address};

use serde::{Deserialize, Serialize};

/// The complete node configuration. [`NodeConfig::validate`] checks each section and the constraints between
/// them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct NodeConfig {
    /// Node identity.
    pub node: Identity,
    /// Listen addresses and TLS.
    pub listeners: Listeners,
    /// The chat page's name, logo, colours and demo.
    pub chat_page: ChatPage,
    /// Keys and certificates.
    pub trust: Trust,
    /// Defaults for a server on the internet.
    pub security: Security,
    /// Peer discovery and failure detection.
    pub membership: Membership,
    /// Database connections and message retention.
    pub storage: Storage,
    /// File storage and its limits.
    pub attachments: Attachments,
    /// Where backups are stored.
    pub backup: Backup,
    /// Initial partition map of a new cluster.
    pub partitioning: Partitioning,
    /// Replication between data centres.
    pub data_center: DataCenter,
    /// Membership in an open network of clusters.
    pub federation: Federation,
    /// Client sessions and message delivery.
    pub sessions: Sessions,
    /// The registry of online sessions.
    pub presence: Presence,
    /// Accounts and authentication.
    pub accounts: Accounts,
    /// Isolation of login domains, and the settings of single tenants.
    pub tenants: Tenants,
    /// Invitations to rooms.
    pub rooms: Rooms,
    /// Reports of abuse.
    pub reports: Reports,
    /// Message search.
    pub search: Search,
    /// The directory of people and open rooms, and default rooms.
    pub directory: Directory,
    /// Messages that grow piece by piece.
    pub streamed_messages: StreamedMessages,
    /// Mailboxes, which carry the messages of private contacts.
    pub mailboxes: Mailboxes,
    /// Admin API.
    pub admin: Admin,
    /// Event delivery to webhook endpoints.
    pub webhooks: Webhooks,
    /// Moderation of messages before they are stored.
    pub send_hook: SendHook,
    /// Push notifications.
    pub push: Push,
    /// STUN and TURN servers for voice and video calls.
    pub calls: Calls,
    /// Graceful shutdown.
    pub drain: Drain,
    /// Session rebalancing.
    pub rebalance: Rebalance,
    /// Rolling upgrades.
    pub upgrade: Upgrade,
    /// Rate limits and resource limits.
    pub limits: Limits,
    /// Logs, metrics and traces.
    pub telemetry: Telemetry,
    /// The [protecting keys](Self::protections) that a file or a variable sets, and a few others.
    #[serde(skip)]
    stated: std::collections::BTreeSet<String>,
}

impl NodeConfig {
    /// Checks every section.
    ///
    /// # Errors
    /// The first value outside its valid set, by its full key (`TIM-C102`), or a missing one (`TIM-C105`).
    pub fn validate(&self) -> Result<(), LoadError> {
        self.node.validate()?;
        let opens_border = self.data_center.is_enabled() || self.federation.is_enabled();
        let opens_directory = self.federation.is_directory_node(&self.node.name);
        self.listeners.validate(opens_border, opens_directory)?;
        self.chat_page.validate()?;
        self.trust.validate()?;
        self.membership.validate()?;
        self.storage.validate()?;
        self.attachments.validate()?;
        self.backup.validate()?;
        self.partitioning.validate(&self.storage.databases)?;
        self.data_center.validate()?;
        self.federation.validate()?;
        self.federation
            .validate_on(&self.node.name, self.data_center.is_enabled())?;
        self.sessions.validate()?;
        self.presence.validate()?;
        self.accounts.validate()?;
        self.accounts.validate_reach(self.federation.is_enabled())?;
        self.rooms.validate()?;
        self.reports.validate()?;
        self.search.validate()?;
        self.directory.validate()?;
        self.streamed_messages.validate()?;
        self.mailboxes.validate()?;
        self.admin.validate()?;
        tenant_conflicts::validate(self)?;
        self.webhooks.validate()?;
        self.send_hook.validate()?;
        self.push.validate()?;
        self.tenants.validate(&self.accounts)?;
        providers::validate(self)?;
        self.calls.validate()?;
        self.drain.validate()?;
        self.rebalance.validate()?;
        self.upgrade.validate()?;
        self.limits.validate()?;
        self.telemetry.validate()
    }

    /// Returns the effective configuration as TOML, with secrets replaced by `<hidden>`.
    ///
    /// # Errors
    /// None in practice: the tree is plain data. A failure of the serialiser is passed on.
    pub fn dump(&self) -> Result<String, toml::ser::Error> {
        let mut shown = self.clone();
        shown.accounts.hide_secrets();
        shown.admin.hide_secrets();
        shown.send_hook.hide_secrets();
        shown.tenants.hide_secrets();
        toml::to_string_pretty(&toml::Value::try_from(&shown)?)
    }
}

#[cfg(test)]
mod tests;
