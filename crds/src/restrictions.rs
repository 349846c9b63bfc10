//! The fields and settings whose absence can let more people in. Elsewhere a null counts as absent, but here
//! it is a mistake.

use serde_json::Value;
use tim_catalogue::{Report, configuration::BLANK_RESTRICTION};

/// The path of the node's settings in a TimCluster.
pub const INLINE: &str = "spec.config.inline";

/// Fields of the spec, without the indexes of lists. A final `*` includes everything below the field.
pub const FIELDS: &[&str] = &[
    "federation.allow",
    "federation.deny",
    "httpRoute.annotations.*",
    "httpRoute.hostnames",
    "httpRoute.parentRefs.sectionName",
    "ingress.annotations.*",
    "listeners.service.annotations.*",
    "listeners.service.loadBalancerClass",
    "listeners.service.loadBalancerSourceRanges",
    "networkPolicy",
    "networkPolicy.adminFrom.ipBlock.except",
    "networkPolicy.clientFrom*",
    "networkPolicy.enabled",
];

/// Settings of the node, in the same form.
pub const SETTINGS: &[&str] = &[
    "accounts",
    "accounts.burn_unmarked_messages",
    "accounts.callback",
    "accounts.callback.url",
    "accounts.database.exists",
    "accounts.database.may_message",
    "accounts.database.room_members",
    "accounts.database.rooms",
    "accounts.database.roster",
    "accounts.erase_others_messages",
    "accounts.find_by_name",
    "accounts.jwt",
    "accounts.jwt.account_claim",
    "accounts.jwt.algorithms",
    "accounts.jwt.create_accounts",
    "accounts.jwt.domain_claim",
    "accounts.jwt.issuer",
    "accounts.jwt.required_claims*",
    "accounts.jwt.revocable",
    "accounts.providers.account_claim",
    "accounts.providers.create_accounts",
    "accounts.providers.required_claims*",
    "accounts.providers.return_after_deletion",
    "accounts.providers.tenant",
    "accounts.registration",
    "accounts.users",
    "admin.tokens.tenant",
    "federation.root_keys",
    "federation.standby_outage_seconds",
    "listeners.server_api.address",
    "mailboxes.enabled",
    "push.web.hosts",
    "rooms.invitations_need_consent",
    "security",
    "security.profile",
    "send_hook",
    "send_hook.url",
    "sessions.commands_off",
    "tenants",
    "tenants.enabled",
    "tenants.list",
    "tenants.list.allow_non_friend_messages",
    "tenants.list.directory",
    "tenants.list.erase_others_messages",
    "tenants.list.push.web.hosts",
    "tenants.list.registration",
    "tenants.list.send_hook",
    "tenants.list.send_hook.url",
    "tenants.listed_only",
];

/// Returns the paths of the restrictions without a value in `value`, which is the part of a TimCluster at
/// `path`.
pub fn blanks(path: &str, value: &Value) -> Vec<String> {
    // Kubernetes tools remove nulls, which leaves the table empty.
    let is_emptied =
        path.ends_with(".required_claims") && value.as_object().is_some_and(|claims| claims.is_empty());
    match value {
        _ if (value.is_null() || is_emptied) && is_restriction(path) => vec![path.to_owned()],
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, field)| blanks(&format!("{path}.{name}"), field))
            .collect(),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .flat_map(|(index, item)| blanks(&format!("{path}[{index}]"), item))
            .collect(),
        _ => Vec::new(),
    }
}

/// Returns the error for one of the [`blanks`].
pub fn refusal(path: &str) -> Report {
    Report::new(
        &BLANK_RESTRICTION,
        format!("{path} restricts access but has no value"),
    )
}

fn is_restriction(path: &str) -> bool {
    let path: String = path.split(['[', ']']).step_by(2).collect();
    let (patterns, key) = match path.strip_prefix(INLINE) {
        Some(setting) => (SETTINGS, setting.replacen("tenants.list.jwt", "accounts.jwt", 1)),
        None => (FIELDS, path.replacen("spec", "", 1)),
    };
    let key = key.trim_start_matches('.');
    patterns.iter().any(|pattern| {
        pattern
            .strip_suffix('*')
            .map_or(key == *pattern, |start| key.starts_with(start))
    })
}
