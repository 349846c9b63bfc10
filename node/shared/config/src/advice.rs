//! Whether a configuration is meant for untrusted clients, and which of its settings leave it open to them.

use crate::{AccountIds, NodeConfig, Profile, Registration, Users};
use tim_catalogue::Cause;
use tim_catalogue::node::{
    ACCOUNT_IDS_COMPUTABLE, ACCOUNTS_UNRESTRICTED, PROTECTION_DISABLED, STORAGE_UNLIMITED,
};

/// The number of tim's register command.
const REGISTER: u8 = 14;

/// A setting that is unsafe on the internet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Advice {
    /// The catalogue entry.
    pub cause: &'static Cause,
    /// What is open.
    pub detail: &'static str,
    /// How to close it.
    pub remedy: &'static str,
}

/// A piece of advice, and the condition under which it applies.
struct Rule {
    applies: fn(&NodeConfig) -> bool,
    cause: &'static Cause,
    detail: &'static str,
    remedy: &'static str,
}

static RULES: [Rule; 10] = [
    Rule {
        applies: |config| config.accounts.admits_any_login(),
        cause: &ACCOUNTS_UNRESTRICTED,
        detail: "anyone can log in under any name",
        remedy: "set accounts.callback.url, or change accounts.users",
    },
    Rule {
        applies: |config| config.client_registration() == Registration::Open,
        cause: &ACCOUNTS_UNRESTRICTED,
        detail: "anyone can register",
        remedy: "set security.profile to public, or set accounts.registration to invitation or closed",
    },
    Rule {
        applies: |config| config.limits.stored_bytes_per_account_max == 0,
        cause: &STORAGE_UNLIMITED,
        detail: "an account's messages have no size limit",
        remedy: "set security.profile to public, or set limits.stored_bytes_per_account_max",
    },
    Rule {
        applies: |config| config.attachments.is_enabled() && config.attachments.total_bytes_max == 0,
        cause: &STORAGE_UNLIMITED,
        detail: "attachments have no total size limit",
        remedy: "set security.profile to public, or set attachments.total_bytes_max",
    },
    Rule {
        applies: |config| config.mailboxes.enabled && config.mailboxes.total_bytes_max == 0,
        cause: &STORAGE_UNLIMITED,
        detail: "mailboxes have no total size limit",
        remedy: "set security.profile to public, or set mailboxes.total_bytes_max",
    },
    Rule {
        applies: |config| config.accounts.ids == AccountIds::Derived,
        cause: &ACCOUNT_IDS_COMPUTABLE,
        detail: "account IDs can be computed from names, with any salt",
        remedy: "set accounts.ids to keyed, but only before the first account exists",
    },
    Rule {
        applies: |config| !config.listeners.client.tls && config.listeners.trusted_proxies.is_empty(),
        cause: &PROTECTION_DISABLED,
        detail: "the client listener has neither TLS nor a trusted proxy",
        remedy: "enable its TLS, or list the proxy that terminates TLS in listeners.trusted_proxies",
    },
    Rule {
        applies: |config| config.limits.failed_logins_per_address_per_minute == 0,
        cause: &PROTECTION_DISABLED,
        detail: "password guesses have no rate limit",
        remedy: "set limits.failed_logins_per_address_per_minute",
    },
    Rule {
        applies: |config| {
            config.client_registration() != Registration::Closed
                && config.limits.registrations_per_address_per_minute == 0
        },
        cause: &PROTECTION_DISABLED,
        detail: "registrations have no rate limit",
        remedy: "set limits.registrations_per_address_per_minute",
    },
    Rule {
        applies: |config| !config.rooms.invitations_need_consent,
        cause: &PROTECTION_DISABLED,
        detail: "any account can add any other to a room",
        remedy: "set security.profile to public, or set rooms.invitations_need_consent to true",
    },
];

impl NodeConfig {
    /// Returns the first sign that the node serves clients or clusters on other networks. A plain listener on all
    /// addresses is none, because every pod has one.
    pub fn exposed_by(&self) -> Option<&'static str> {
        let listeners = &self.listeners;
        let has_remote_tls = listeners.client.tls && !listeners.client.address.ip().is_loopback();
        let has_remote_border = self.federation.is_enabled() && !listeners.border.ip().is_loopback();
        let signs = [
            (self.security.profile == Profile::Public, "the public profile"),
            (has_remote_tls, "a client listener with TLS"),
            (!listeners.trusted_proxies.is_empty(), "a trusted proxy"),
            (has_remote_border, "federation"),
        ];
        signs
            .into_iter()
            .find_map(|(applies, sign)| applies.then_some(sign))
    }

    /// Returns the settings that are unsafe if the node is exposed.
    pub fn advice(&self) -> Vec<Advice> {
        let applicable = RULES.iter().filter(|rule| (rule.applies)(self));
        let advice = applicable.map(|rule| Advice {
            cause: rule.cause,
            detail: rule.detail,
            remedy: rule.remedy,
        });
        advice.collect()
    }

    /// Returns `accounts.registration`, unless another key closes registration.
    fn client_registration(&self) -> Registration {
        let accounts = &self.accounts;
        let has_own_names = accounts.users == Users::Own
            && (accounts.jwt.issuer.is_empty() || accounts.jwt.allow_registration);
        match has_own_names && !self.sessions.commands_off.contains(&REGISTER) {
            true => accounts.registration,
            false => Registration::Closed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With the profile, these settings leave nothing open.
    const SAFE: [(&str, &str); 4] = [
        ("security.profile", "public"),
        ("accounts.ids", "keyed"),
        ("listeners.client.tls", "true"),
        ("attachments.directory", "/files"),
    ];

    fn config(keys: &[(&str, &str)]) -> NodeConfig {
        let variable = |key: &str| format!("TIM_{}", key.replace('.', "__").to_uppercase());
        let environment = keys
            .iter()
            .map(|(key, value)| (variable(key), (*value).to_owned()));
        crate::merge(&[], &environment.collect()).unwrap()
    }

    #[test]
    fn each_open_setting_gets_one_piece_of_advice() {
        let advice = |keys: &[(&str, &str)]| config(&[&SAFE[..], keys].concat()).advice();
        assert!(advice(&[]).is_empty(), "{:?}", advice(&[]));
        let open = [
            ("accounts.users", "anyone"),
            ("accounts.registration", "open"),
            ("limits.stored_bytes_per_account_max", "0"),
            ("attachments.total_bytes_max", "0"),
            ("mailboxes.total_bytes_max", "0"),
            ("accounts.ids", "derived"),
            ("listeners.client.tls", "false"),
            ("limits.failed_logins_per_address_per_minute", "0"),
            ("limits.registrations_per_address_per_minute", "0"),
            ("rooms.invitations_need_consent", "false"),
        ];
        assert_eq!(open.len(), RULES.len());
        for (setting, rule) in open.into_iter().zip(&RULES) {
            let details: Vec<&str> = advice(&[setting]).iter().map(|one| one.detail).collect();
            assert_eq!(details, [rule.detail], "{setting:?}");
        }
        for closing in [
            ("sessions.commands_off", "14"),
            ("accounts.jwt.issuer", "idp"),
            ("accounts.users", "database"),
        ] {
            assert!(advice(&[open[1], closing]).is_empty(), "{closing:?}");
        }
    }

    #[test]
    fn only_settings_for_other_networks_expose_a_node() {
        let (tls, network) = (("listeners.client.tls", "true"), ("federation.network", "n"));
        for sign in [SAFE[0], tls, network, ("listeners.trusted_proxies", "10.0.0.0/8")] {
            assert!(config(&[sign]).exposed_by().is_some(), "{sign:?}");
        }
        let on_loopback = [
            tls,
            network,
            ("listeners.client.address", "127.0.0.1:5080"),
            ("listeners.border", "127.0.0.1:5084"),
        ];
        assert_eq!(config(&on_loopback).exposed_by(), None);
        assert_eq!(config(&[]).exposed_by(), None);
    }
}
