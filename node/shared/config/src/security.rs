//! Profiles, which replace the defaults of several keys at once.

use serde::{Deserialize, Serialize};

/// The habits of upstream tim.
const COMPATIBLE: &str = r#"
accounts.allow_unmoderated_messages = true
accounts.burn_unmarked_messages = true
accounts.passwords.characters_min = 1
accounts.registration = "open"
admin.tim_api_accepts_registered_names = true
limits.failed_logins_per_account_per_hour = 0
limits.failed_logins_per_address_per_minute = 600
limits.message_bytes_max = 0
limits.registrations_per_address_per_minute = 600
limits.stored_bytes_per_account_per_day = 0
mailboxes.bytes_max = 16777216 # 16 MiB
mailboxes.tokens_per_day = 64
mailboxes.total_bytes_max = 0
rooms.invitations_need_consent = false
sessions.per_account_max = 1
sessions.per_device_class_max = 1
"#;

/// It must never hold a key that account IDs depend on, because existing clusters turn it on. Unlike the
/// unset key, `invitation` also applies beside a sign-on provider, and to the local clients of `tim up`.
const PUBLIC: &str = r#"
accounts.registration = "invitation"
attachments.total_bytes_max = 17179869184 # 16 GiB
limits.stored_bytes_per_account_max = 268435456 # 256 MiB
"#;

/// Like [`PUBLIC`], it holds no key that account IDs depend on.
const APP: &str = r#"
accounts.allow_encryption = false
accounts.editable_profile_fields = []
accounts.find_by_name = false
accounts.jwt.create_accounts = false
accounts.password_login = false
accounts.reach = "assigned"
accounts.registration = "closed"
accounts.self_deletion = false
mailboxes.enabled = false
rooms.private_messages = false
sessions.commands_off = [22, 94, 97] # virtual rooms, which anyone with the ID can join
storage.pack_after_days = 30
webhooks.include_names = true
"#;

/// Section `[security]`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Security {
    /// A set of defaults. `standard` has those in this reference, which are safe with untrusted clients.
    /// `compatible` restores the habits of upstream tim for a trusted network, such as open registration, one
    /// session per account and rooms without consent. `public` adds a ceiling for attachments and a lifetime
    /// storage budget per account. `app` is for a product whose backend declares the users and rooms: users
    /// log in by JWT, and reach only what the backend assigns. A key that any source sets overrides the
    /// profile.
    pub profile: Profile,
}

/// A set of defaults.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Profile {
    /// The defaults of the reference.
    #[default]
    Standard,
    /// For trusted networks, and for applications written for upstream tim.
    Compatible,
    /// For a server with a fixed amount of storage.
    Public,
    /// For a product whose backend owns the users and rooms.
    App,
}

impl Profile {
    /// Returns the keys whose defaults the profile replaces.
    pub fn defaults(self) -> toml::Table {
        match self {
            Self::Standard => toml::Table::new(),
            // A test parses the text.
            Self::Compatible => toml::from_str(COMPATIBLE).unwrap_or_default(),
            Self::Public => toml::from_str(PUBLIC).unwrap_or_default(),
            Self::App => toml::from_str(APP).unwrap_or_default(),
        }
    }

    /// Returns whether the profile replaces the default of `key`, which is a dotted path.
    pub(crate) fn sets(self, key: &str) -> bool {
        let defaults = toml::Value::Table(self.defaults());
        let found = key.split('.').try_fold(&defaults, |table, name| table.get(name));
        found.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AccountIds, NodeConfig, Registration};

    #[test]
    fn compatible_restores_the_habits_of_upstream_tim_and_nothing_else() {
        let variables = [("TIM_SECURITY__PROFILE".to_owned(), "compatible".to_owned())];
        let compatible = crate::merge(&[], &variables.into()).unwrap();
        assert_eq!(compatible.new_id_format(), AccountIds::Derived);

        // The values of 0.8.0, which had some of them without a key.
        let mut expected = NodeConfig::default();
        expected.security.profile = Profile::Compatible;
        expected.stated.clone_from(&compatible.stated);
        expected.accounts.allow_unmoderated_messages = true;
        expected.accounts.burn_unmarked_messages = true;
        expected.accounts.passwords.characters_min = 1;
        expected.accounts.registration = Some(Registration::Open);
        expected.admin.tim_api_accepts_registered_names = true;
        expected.limits.failed_logins_per_account_per_hour = 0;
        expected.limits.failed_logins_per_address_per_minute = 600;
        expected.limits.message_bytes_max = 0;
        expected.limits.registrations_per_address_per_minute = 600;
        expected.limits.stored_bytes_per_account_per_day = 0;
        expected.mailboxes.bytes_max = 16 << 20;
        expected.mailboxes.tokens_per_day = 64;
        expected.mailboxes.total_bytes_max = 0;
        expected.rooms.invitations_need_consent = false;
        expected.sessions.per_account_max = 1;
        expected.sessions.per_device_class_max = 1;
        assert_eq!(compatible, expected);
    }

    #[test]
    fn no_profile_repeats_a_default() {
        for text in [COMPATIBLE, PUBLIC, APP] {
            for line in text.lines().filter(|line| !line.is_empty()) {
                let config: NodeConfig = toml::from_str(line).unwrap();
                assert_ne!(config, NodeConfig::default(), "{line}");
            }
        }
    }
}
