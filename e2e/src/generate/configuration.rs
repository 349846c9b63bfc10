//! `docs/reference/configuration.md` from the node's configuration tree.

use super::{cell, page_head};
use serde_json::json;
use std::fmt::Write as _;
use tim_config::NodeConfig;
use tim_config::reference::sections;

/// The sections that are validated only if they are on, each with a key and a value that turn it on.
const ENABLING: [(&str, &str, &str); 7] = [
    ("accounts.database", "/accounts/ids", "names"),
    ("accounts.database", "/accounts/users", "database"),
    ("accounts.database", "/accounts/database/dsn_file", "dsn"),
    ("accounts.database", "/accounts/database/login", "SELECT ?"),
    ("accounts.database", "/accounts/database/exists", "SELECT ?"),
    ("federation", "/federation/network", "example"),
    ("presence.redis", "/presence/redis/url_file", "url"),
];

pub(super) fn render() -> String {
    let mut page = page_head(
        "Node configuration",
        "A node applies its defaults, then those of \
         [`security.profile`](#security), then each `--config` TOML file in order, then `TIM_<SECTION>__<KEY>` \
         environment variables such as `TIM_STORAGE__CONNECTIONS_MAX=4`. Later sources override earlier ones. In a \
         TimCluster, set keys under `spec.config.inline`, or as TOML in the Secrets listed in \
         `spec.config.secretRefs`.\n\nA variable is read as the type of its key: text needs no quotes, lists are \
         separated by commas, and booleans may be `true`, `yes`, `on`, `1` or their opposites. Files may be UTF-8, or \
         UTF-16 with a byte order mark. That includes DSN, key, token and certificate files, but the secret of an HMAC \
         (webhooks, the send hook, TURN and JWTs) is used byte for byte, without trailing white space.\n\nAn unknown key fails with `TIM-C101` and a suggested correction. \
         `tim-node --dump-config` prints the effective configuration with secrets redacted.\n\nThe limits are those that apply \
         while all other keys have their defaults. A value outside them fails with `TIM-C102`, which names the valid ones.",
    );
    for section in sections() {
        let _ = writeln!(page, "## `[{}]`\n\n{}\n", section.name, section.description);
        page.push_str("| key | type | default | limits | description |\n|---|---|---|---|---|\n");
        for key in section.keys {
            let default = if key.path == "accounts.salt" {
                String::from("same as upstream tim")
            } else {
                format!("`{}`", key.default)
            };
            let _ = writeln!(
                page,
                "| `{}` | {} | {} | {} | {} |",
                key.path,
                key.kind,
                cell(&default),
                range(&key.path).unwrap_or_default(),
                cell(&key.description)
            );
        }
        page.push('\n');
    }
    page
}

/// Returns the range of an integer key while the others have their defaults. Validation is code, so the range
/// is taken from the error for a value outside it.
fn range(path: &str) -> Option<String> {
    let mut valid = NodeConfig::default();
    valid.node.name = "node-0".into();
    valid.node.cluster_id = "cluster".into();
    valid.listeners.advertise_host = "localhost".into();
    valid.storage.databases = vec!["d0".into()];
    // An unset key would not show that it is an integer.
    valid.storage.pack_after_days = Some(0);
    let mut valid = json!(valid);
    for (_, key, value) in ENABLING.iter().filter(|(section, ..)| path.starts_with(section)) {
        *valid.pointer_mut(key)? = json!(value);
    }
    let pointer = format!("/{}", path.replace('.', "/"));
    let default = valid.pointer(&pointer)?.as_u64()?;
    let extremes = [1 << 62, u32::MAX.into(), u16::MAX.into(), u64::from(u8::MAX), 0];
    extremes.into_iter().find_map(|value| {
        let mut settings = valid.clone();
        *settings.pointer_mut(&pointer)? = value.into();
        let error = serde_json::from_value::<NodeConfig>(settings)
            .ok()?
            .validate()
            .err()?;
        let message = error.report().observed().strip_prefix(path)?;
        let (before, max) = message.rsplit_once(" to ")?;
        let min: u64 = before.rsplit(' ').next()?.parse().ok()?;
        let max: u64 = max.parse().ok()?;
        let bounds = if [u32::MAX.into(), u64::MAX].contains(&max) {
            format!("at least {min}")
        } else {
            format!("{min} to {max}")
        };
        // A default outside the range has a meaning of its own, such as "off".
        Some(if default < min {
            format!("{default}, or {bounds}")
        } else {
            bounds
        })
    })
}
