//! The settings that weaken a default, which the status lists.

use crate::{JsonWebTokens, NodeConfig, Passwords, Profile, Registration, TenantSettings, Users};
use tim_catalogue::Report;
use tim_catalogue::node::DEFAULT_WEAKENED;

/// The number of tim's register command.
const REGISTER: u8 = 14;
/// The most tenants that one piece of advice names.
const NAMED_MAX: usize = 10;

/// A key, and the values with which it is less safe than by default.
struct Rule {
    key: &'static str,
    /// False for the default of every profile but `compatible`.
    applies: fn(&NodeConfig) -> bool,
    effect: &'static str,
}

/// Sorted by key.
static RULES: &[Rule] = &[
    Rule {
        key: "accounts.allow_unmoderated_messages",
        applies: |config| config.accounts.allow_unmoderated_messages,
        effect: "users can bypass a send hook with transient messages and big data",
    },
    Rule {
        key: "accounts.burn_unmarked_messages",
        applies: |config| config.accounts.burn_unmarked_messages,
        effect: "a recipient can erase any direct message from its sender's history",
    },
    Rule {
        key: "accounts.jwt.allow_registration",
        applies: |config| {
            config.jwt_sections().any(|jwt| jwt.allow_registration)
                && config
                    .registrations()
                    .any(|(_, mode)| mode != Registration::Closed)
        },
        effect: "a client can register the name of an issuer's user before that user's first login",
    },
    Rule {
        key: "accounts.jwt.keep_passwords",
        applies: |config| config.jwt_sections().any(|jwt| jwt.keep_passwords),
        effect: "the holder of an account's password keeps access after a JWT login or a sign-on",
    },
    Rule {
        key: "accounts.jwt.revocable",
        applies: |config| config.jwt_sections().any(|jwt| !jwt.revocable),
        effect: "a JWT of the cluster's or a tenant's issuer logs in again after a forced logout",
    },
    Rule {
        key: "accounts.local_registration",
        applies: |config| config.accounts.local_registration && config.has_remote_clients(),
        effect: "whatever connects from loopback, such as a sidecar, registers without a code",
    },
    Rule {
        key: "accounts.passwords.characters_min",
        applies: |config| config.accounts.passwords.characters_min < Passwords::default().characters_min,
        effect: "users can choose passwords that are quickly guessed",
    },
    Rule {
        key: "accounts.registration",
        applies: |config| {
            config
                .registrations()
                .any(|(own, mode)| own.is_none() && mode == Registration::Open)
        },
        effect: "anyone can register",
    },
    Rule {
        key: "accounts.users",
        applies: |config| config.accounts.admits_any_login(),
        effect: "anyone can log in under any name",
    },
    Rule {
        key: "admin.tim_api_accepts_registered_names",
        applies: |config| config.admin.tim_api_accepts_registered_names,
        effect: "a backend's login token can open an account that someone else has registered",
    },
    Rule {
        key: "limits.failed_logins_per_account_per_hour",
        applies: |config| config.limits.failed_logins_per_account_per_hour == 0,
        effect: "many addresses can guess one account's password without a rate limit",
    },
    Rule {
        key: "limits.failed_logins_per_address_per_minute",
        applies: |config| config.limits.failed_logins_per_address_per_minute == 0,
        effect: "an address can guess passwords without a rate limit",
    },
    Rule {
        key: "limits.message_bytes_max",
        applies: |config| config.limits.message_bytes_max == 0,
        effect: "a message can be as large as a frame",
    },
    Rule {
        key: "limits.registrations_per_address_per_minute",
        applies: |config| {
            config.registrations().any(|(_, mode)| mode == Registration::Open)
                && config.limits.registrations_per_address_per_minute == 0
        },
        effect: "open registration has no rate limit",
    },
    Rule {
        key: "limits.stored_bytes_per_account_per_day",
        applies: |config| {
            config.limits.stored_bytes_per_account_per_day == 0
                && config.limits.stored_bytes_per_account_max == 0
        },
        effect: "one account can fill the databases",
    },
    Rule {
        key: "mailboxes.total_bytes_max",
        applies: |config| config.mailboxes.enabled && config.mailboxes.total_bytes_max == 0,
        effect: "mailboxes can fill the databases",
    },
    Rule {
        key: "rooms.invitations_need_consent",
        applies: |config| !config.rooms.invitations_need_consent,
        effect: "any account can write to any other by adding it to a room",
    },
    Rule {
        key: "security.profile",
        applies: |config| config.security.profile == Profile::Compatible,
        effect: "compatible restores the defaults of upstream tim, which suit only a trusted network",
    },
];

impl NodeConfig {
    /// Returns the settings that weaken a default or need a decision. The profile's entry stands for the keys
    /// that it sets.
    pub fn advice(&self) -> Vec<Report> {
        let profile = self.security.profile;
        let is_implied = |key| profile == Profile::Compatible && profile.sets(key);
        RULES
            .iter()
            .filter(|rule| (rule.applies)(self) && !is_implied(rule.key))
            .map(|rule| format!("{}: {}", rule.key, rule.effect))
            .chain(self.advice_for_tenants())
            .map(|detail| Report::new(&DEFAULT_WEAKENED, detail))
            .chain(self.undecided_providers())
            .collect()
    }

    /// Returns the cluster's section `jwt`, and those of tenants.
    fn jwt_sections(&self) -> impl Iterator<Item = &JsonWebTokens> {
        let own = self.tenants.list.iter().filter_map(|entry| entry.jwt.as_ref());
        own.chain([&self.accounts.jwt])
    }

    fn has_remote_clients(&self) -> bool {
        !self.listeners.client.address.ip().is_loopback()
    }

    fn advice_for_tenants(&self) -> Option<String> {
        let open = self
            .registrations()
            .filter_map(|(own, mode)| own.filter(|_| mode == Registration::Open));
        named(open.collect()).map(|tenants| format!("tenants.list: anyone can register in {tenants}"))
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
                .or(accounts.registration)
                .unwrap_or(Registration::Invitation)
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

    fn config(keys: &[(&str, &str)]) -> NodeConfig {
        let variable = |key: &str| format!("TIM_{}", key.replace('.', "__").to_uppercase());
        let environment = keys
            .iter()
            .map(|(key, value)| (variable(key), (*value).to_owned()));
        crate::merge(&[], &environment.collect()).unwrap()
    }

    /// Returns the keys that the advice names.
    fn listed(config: &NodeConfig) -> Vec<String> {
        let key = |report: &Report| report.observed().split(':').next().unwrap().to_owned();
        config.advice().iter().map(key).collect()
    }

    #[test]
    fn defaults_get_no_advice_and_compatible_gets_one_entry() {
        for profile in ["standard", "public", "app"] {
            let keys = listed(&config(&[("security.profile", profile)]));
            assert!(keys.is_empty(), "{profile}: {keys:?}");
        }
        let compatible = config(&[("security.profile", "compatible")]);
        assert_eq!(listed(&compatible), ["security.profile"]);
    }

    #[test]
    fn each_weakening_setting_is_listed_by_its_key() {
        let open = ("accounts.registration", "open");
        // The first setting of each case is the listed one.
        let cases: &[&[(&str, &str)]] = &[
            &[("accounts.allow_unmoderated_messages", "true")],
            &[("accounts.burn_unmarked_messages", "true")],
            &[("accounts.jwt.allow_registration", "true")],
            &[("accounts.jwt.keep_passwords", "true")],
            &[("accounts.jwt.revocable", "false")],
            &[("accounts.local_registration", "true")],
            &[("accounts.passwords.characters_min", "1")],
            &[open],
            &[("accounts.users", "anyone")],
            &[("admin.tim_api_accepts_registered_names", "true")],
            &[("limits.failed_logins_per_account_per_hour", "0")],
            &[("limits.failed_logins_per_address_per_minute", "0")],
            &[("limits.message_bytes_max", "0")],
            &[("limits.registrations_per_address_per_minute", "0"), open],
            &[("limits.stored_bytes_per_account_per_day", "0")],
            &[("mailboxes.total_bytes_max", "0")],
            &[("rooms.invitations_need_consent", "false")],
            &[("security.profile", "compatible")],
        ];
        assert_eq!(cases.len(), RULES.len());
        for (settings, rule) in cases.iter().zip(RULES) {
            assert_eq!(settings[0].0, rule.key);
            let key = rule.key.to_owned();
            assert!(listed(&config(settings)).contains(&key), "{key}");
            assert!(!listed(&config(&settings[1..])).contains(&key), "{key}");
        }
        for closing in [
            ("sessions.commands_off", "14"),
            ("accounts.jwt.issuer", "idp"),
            ("accounts.users", "database"),
        ] {
            assert!(listed(&config(&[open, closing])).is_empty(), "{closing:?}");
        }
    }

    #[test]
    fn registration_beside_an_issuer_is_not_listed_while_it_is_closed() {
        let allowed = ("accounts.jwt.allow_registration", "true");
        assert!(listed(&config(&[allowed, ("security.profile", "app")])).is_empty());
    }

    #[test]
    fn advice_names_the_tenants_that_open_their_registration() {
        let advice = |keys: &[(&str, &str)], entry: &str| {
            let mut config = config(keys);
            config.tenants.list = vec![toml::from_str(&format!("domain = 'shop'\n{entry}")).unwrap()];
            let names_shop = |report: &Report| report.observed().contains("\"shop\"");
            Vec::from_iter(config.advice().iter().map(names_shop))
        };
        assert_eq!(advice(&[], "registration = 'open'"), [true]);
        let open = ("accounts.registration", "open");
        let listed_only = ("tenants.listed_only", "true");
        let issuer = ("accounts.jwt.issuer", "idp");
        assert_eq!(advice(&[open, issuer], "jwt = {}"), [true]);
        assert_eq!(advice(&[open, listed_only], ""), [false]);
        assert!(advice(&[open, listed_only], "registration = 'closed'").is_empty());
    }
}
