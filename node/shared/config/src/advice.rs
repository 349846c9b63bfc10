//! Whether a configuration is meant for untrusted clients, and which of its settings leave it open to them.

use crate::{AccountIds, NodeConfig, Profile, Reach, Registration, TenantSettings, Users};
use tim_catalogue::Cause;
use tim_catalogue::node::{
    ACCOUNT_IDS_COMPUTABLE, ACCOUNTS_UNRESTRICTED, PROTECTION_DISABLED, STORAGE_UNLIMITED,
};

/// The number of tim's register command.
const REGISTER: u8 = 14;
/// The most tenants that one piece of advice names.
const NAMED_MAX: usize = 10;

/// A setting that is unsafe on the internet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advice {
    /// The catalogue entry.
    pub cause: &'static Cause,
    /// What is open.
    pub detail: String,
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
        applies: |config| {
            config
                .registrations()
                .any(|(own, mode)| own.is_none() && mode == Registration::Open)
        },
        cause: &ACCOUNTS_UNRESTRICTED,
        detail: "anyone can register",
        remedy: "set security.profile to public, or set accounts.registration to invitation or closed",
    },
    Rule {
        applies: |config| {
            let has_own = |entry: &TenantSettings| entry.quotas.stored_bytes_per_account_max.is_some();
            let is_unused = config.tenants.listed_only && config.tenants.list.iter().all(has_own);
            config.limits.stored_bytes_per_account_max == 0 && !is_unused
        },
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
            config
                .registrations()
                .any(|(_, mode)| mode != Registration::Closed)
                && config.limits.registrations_per_address_per_minute == 0
        },
        cause: &PROTECTION_DISABLED,
        detail: "registrations have no rate limit",
        remedy: "set limits.registrations_per_address_per_minute",
    },
    Rule {
        applies: |config| !config.rooms.invitations_need_consent && config.accounts.reach == Reach::Everyone,
        cause: &PROTECTION_DISABLED,
        detail: "any account can add any other to a room",
        remedy: "set security.profile to public, or set rooms.invitations_need_consent to true",
    },
];

impl NodeConfig {
    /// Returns the first sign that the node serves clients or clusters on other networks. A plain listener on
    /// all addresses is none, because every pod has one.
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
            detail: rule.detail.to_owned(),
            remedy: rule.remedy,
        });
        advice.chain(self.advice_for_tenants()).collect()
    }

    fn advice_for_tenants(&self) -> impl Iterator<Item = Advice> {
        let open = self
            .registrations()
            .filter_map(|(own, mode)| own.filter(|_| mode == Registration::Open));
        let open = named(open.collect()).map(|tenants| Advice {
            cause: &ACCOUNTS_UNRESTRICTED,
            detail: format!("anyone can register in {tenants}"),
            remedy: "set the tenant's registration in tenants.list to invitation or closed",
        });
        let entries = self.tenants.list.iter();
        let unlimited = entries.filter(|entry| entry.quotas.stored_bytes_per_account_max == Some(0));
        let unlimited = named(unlimited.collect()).map(|tenants| Advice {
            cause: &STORAGE_UNLIMITED,
            detail: format!("an account's messages have no size limit in {tenants}"),
            remedy: "set the tenant's quotas.stored_bytes_per_account_max in tenants.list above 0",
        });
        open.into_iter().chain(unlimited)
    }

    /// Returns each way to register, with the tenant whose own keys decide it.
    fn registrations(&self) -> impl Iterator<Item = (Option<&TenantSettings>, Registration)> {
        let entries = self.tenants.list.iter();
        let listed = entries.map(|entry| entry.decides_registration().then_some(entry));
        let unlisted = (!self.tenants.listed_only).then_some(None);
        listed
            .chain(unlisted)
            .map(|own| (own, self.client_registration(own)))
    }

    /// Returns the `registration` of a tenant or of the cluster, unless another key closes it.
    pub(crate) fn client_registration(&self, tenant: Option<&TenantSettings>) -> Registration {
        let accounts = &self.accounts;
        let jwt = tenant
            .and_then(|tenant| tenant.jwt.as_ref())
            .unwrap_or(&accounts.jwt);
        let has_own_names = accounts.users == Users::Own && (jwt.issuer.is_empty() || jwt.allow_registration);
        if has_own_names && !self.sessions.commands_off.contains(&REGISTER) {
            tenant
                .and_then(|tenant| tenant.registration)
                .unwrap_or(accounts.registration)
        } else {
            Registration::Closed
        }
    }
}

fn named(tenants: Vec<&TenantSettings>) -> Option<String> {
    let domains = tenants
        .iter()
        .take(NAMED_MAX)
        .map(|entry| format!("{:?}", entry.domain));
    let domains = Vec::from_iter(domains).join(", ");
    match tenants.len() {
        0 => None,
        1 => Some(format!("the tenant {domains}")),
        2..=NAMED_MAX => Some(format!("the tenants {domains}")),
        count => Some(format!("the tenants {domains} and {} more", count - NAMED_MAX)),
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
            let details: Vec<String> = advice(&[setting]).into_iter().map(|one| one.detail).collect();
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
    fn advice_names_the_tenants_that_override_the_profile() {
        let advice = |keys: &[(&str, &str)], entry: &str| {
            let mut config = config(&[&SAFE[..], keys].concat());
            config.tenants.list = vec![toml::from_str(&format!("domain = 'shop'\n{entry}")).unwrap()];
            let all = config.advice().into_iter();
            Vec::from_iter(all.map(|one| (one.cause.code, one.detail.contains("\"shop\""))))
        };
        let open = "registration = 'open'\nquotas.stored_bytes_per_account_max = 0";
        assert_eq!(advice(&[], open), [("TIM-N194", true), ("TIM-N195", true)]);
        let unsafe_default = ("accounts.registration", "open");
        let listed = ("tenants.listed_only", "true");
        let issuer = ("accounts.jwt.issuer", "idp");
        assert_eq!(
            advice(&[unsafe_default, issuer], "jwt = {}"),
            [("TIM-N194", true)]
        );
        assert_eq!(advice(&[unsafe_default, listed], ""), [("TIM-N194", false)]);
        assert!(advice(&[unsafe_default, listed], "registration = 'closed'").is_empty());
    }

    #[test]
    fn only_settings_for_other_networks_expose_a_node() {
        let tls = ("listeners.client.tls", "true");
        let network = ("federation.network", "n");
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
