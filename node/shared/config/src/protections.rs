//! The settings that protect stored data. Databases and backups record which of them are on, and a
//! configuration that omits a recorded one is refused. Writing the key, with any value, is the explicit way
//! to change it.

use crate::tenants::DOMAIN_NUMBERS;
use crate::{
    JsonWebTokens, Mailboxes, NodeConfig, Profile, ProfileField, Reach, Registration, Users, Webhooks,
};
use std::collections::BTreeSet;

/// A key whose default would delete or expose data that was stored under another value.
struct Protection {
    /// It is stored, so it never changes. Numbers begin at 2, and end below those of tenants.
    number: u16,
    key: &'static str,
    /// The default, as an administrator writes it.
    off: &'static str,
    is_on: fn(&NodeConfig) -> bool,
}

const fn protection(
    number: u16,
    key: &'static str,
    off: &'static str,
    is_on: fn(&NodeConfig) -> bool,
) -> Protection {
    Protection {
        number,
        key,
        off,
        is_on,
    }
}

const EMPTY: &str = "\"\"";
const UNDELIVERED: &str = "storage.retention.undelivered_seconds";
const ALL_FIELDS: &str = "[\"name\", \"nickname\", \"birthday\", \"gender\", \"cover\", \"area\", \"photos\", \
    \"extend\", \"extra\", \"unlisted\", \"status\"]";

static PROTECTIONS: [Protection; 23] = [
    protection(2, "tenants.enabled", "false", |config| config.tenants.enabled),
    protection(3, "tenants.listed_only", "false", |config| {
        config.tenants.listed_only
    }),
    protection(4, "security.profile", "\"standard\"", |config| {
        matches!(config.security.profile, Profile::Public | Profile::App)
    }),
    // Only a mode that is stricter than the profile's protects anything.
    protection(5, "accounts.registration", "\"invitation\"", |config| {
        let mode = config.accounts.registration;
        let is_compatible = config.security.profile == Profile::Compatible;
        mode == Some(Registration::Closed) || (is_compatible && mode == Some(Registration::Invitation))
    }),
    protection(6, "accounts.users", "\"own\"", |config| {
        config.accounts.users != Users::Own
    }),
    protection(7, "accounts.callback.url", EMPTY, |config| {
        !config.accounts.callback.url.is_empty()
    }),
    protection(8, "accounts.jwt.issuer", EMPTY, |config| {
        !config.accounts.jwt.issuer.is_empty()
    }),
    protection(9, "accounts.jwt.account_claim", "\"sub\"", |config| {
        config.accounts.jwt.account_claim != JsonWebTokens::default().account_claim
    }),
    protection(10, "accounts.jwt.domain_claim", EMPTY, |config| {
        !config.accounts.jwt.domain_claim.is_empty()
    }),
    protection(11, "accounts.jwt.keep_passwords", "false", |config| {
        config.accounts.jwt.keep_passwords
    }),
    protection(12, "accounts.find_by_name", "true", |config| {
        !config.accounts.find_by_name
    }),
    protection(13, "accounts.self_deletion", "true", |config| {
        !config.accounts.self_deletion
    }),
    protection(14, "sessions.commands_off", "[]", |config| {
        !config.sessions.commands_off.is_empty()
    }),
    // Without any limit, undelivered messages are safe, so the key may be omitted.
    protection(15, UNDELIVERED, "0", |config| {
        let kept = &config.storage.retention;
        let limits = [
            kept.direct_seconds,
            kept.system_seconds,
            kept.entries_per_conversation_max,
        ];
        kept.undelivered_seconds > 0 || (limits == [0; 3] && !config.stated.contains(UNDELIVERED))
    }),
    protection(16, "mailboxes.entry_days", "90", |config| {
        config.mailboxes.entry_days > Mailboxes::default().entry_days
    }),
    protection(17, "mailboxes.idle_days", "180", |config| {
        config.mailboxes.idle_days > Mailboxes::default().idle_days
    }),
    protection(18, "webhooks.waiting_max", "1000000", |config| {
        !(1..=Webhooks::default().waiting_max).contains(&config.webhooks.waiting_max)
    }),
    protection(19, "accounts.erase_others_messages", "true", |config| {
        !config.accounts.erase_others_messages
    }),
    protection(20, "accounts.reach", "\"everyone\"", |config| {
        config.accounts.reach != Reach::Everyone
    }),
    protection(21, "accounts.password_login", "true", |config| {
        !config.accounts.password_login
    }),
    protection(22, "accounts.allow_encryption", "true", |config| {
        !config.accounts.allow_encryption
    }),
    protection(23, "accounts.editable_profile_fields", ALL_FIELDS, |config| {
        let editable = &config.accounts.editable_profile_fields;
        !ProfileField::ALL.iter().all(|field| editable.contains(field))
    }),
    protection(24, "rooms.private_messages", "true", |config| {
        !config.rooms.private_messages
    }),
];

/// Returns the keys that can be recorded.
pub(crate) fn keys() -> impl Iterator<Item = &'static str> {
    PROTECTIONS.iter().map(|protection| protection.key)
}

impl NodeConfig {
    /// Returns the numbers to record for data that has the `recorded` ones. Those of a newer version are
    /// kept.
    ///
    /// # Errors
    /// A list of the recorded settings that this configuration omits.
    pub fn protections(&self, recorded: &BTreeSet<u16>) -> Result<BTreeSet<u16>, String> {
        let mut next = recorded.clone();
        let mut omitted = Vec::new();
        next.retain(|number| !DOMAIN_NUMBERS.contains(number));
        for Protection {
            number,
            key,
            off,
            is_on,
        } in &PROTECTIONS
        {
            let was_on = next.remove(number);
            match (self.stated.contains(*key), is_on(self)) {
                (true, true) => next.extend([*number]),
                (false, false) if was_on => omitted.push(format!("{key} (off: {off})")),
                _ => {}
            }
        }
        let mut undecided: BTreeSet<u16> = recorded.range(DOMAIN_NUMBERS).copied().collect();
        for entry in self
            .tenants
            .list
            .iter()
            .filter(|entry| entry.decides_registration())
        {
            undecided.remove(&entry.domain_number());
            if self.client_registration(Some(entry)) != Registration::Open {
                next.insert(entry.domain_number());
            }
        }
        omitted.extend(self.opened_tenants(undecided));
        if omitted.is_empty() {
            Ok(next)
        } else {
            Err(omitted.join(", "))
        }
    }

    /// Describes the tenants that have closed their own registration, and would now get the cluster's open
    /// one.
    fn opened_tenants(&self, mut undecided: BTreeSet<u16>) -> Vec<String> {
        let mut opened = Vec::new();
        if !self.tenants.enabled || self.client_registration(None) != Registration::Open {
            return opened;
        }
        for entry in &self.tenants.list {
            if undecided.remove(&entry.domain_number()) {
                opened.push(format!(
                    "registration or jwt of the tenant {:?} (off: registration = \"open\")",
                    entry.domain
                ));
            }
        }
        if !undecided.is_empty() && !self.tenants.listed_only {
            let count = undecided.len();
            opened.push(format!(
                "{count} of the entries of tenants.list (off: an entry with registration = \"open\")"
            ));
        }
        opened
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITED: &str = "storage.retention.direct_seconds = 1";

    /// Starts with each configuration in turn, and returns the last record.
    fn run(texts: &[&str]) -> Result<BTreeSet<u16>, String> {
        run_on(BTreeSet::new(), texts)
    }

    fn run_on(first: BTreeSet<u16>, texts: &[&str]) -> Result<BTreeSet<u16>, String> {
        let directory = tempfile::tempdir().unwrap();
        let files = [directory.path().join("node.toml")];
        texts.iter().try_fold(first, |recorded, text| {
            std::fs::write(&files[0], text).unwrap();
            crate::merge(&files, &[].into()).unwrap().protections(&recorded)
        })
    }

    #[test]
    fn omitting_a_recorded_key_is_refused_and_writing_its_default_turns_it_off() {
        let values = "true true 'public' 'closed' 'database' 'u' 'i' 'name' 'org' true false false [14] \
            9 91 181 0 false 'assigned' false false ['cover'] false";
        assert_eq!(values.split(' ').count(), PROTECTIONS.len());
        for ((Protection { key, off, .. }, on), number) in PROTECTIONS.iter().zip(values.split(' ')).zip(2..)
        {
            let mut written: NodeConfig = toml::from_str(&format!("{key} = {off}")).unwrap();
            // This is what the unset key amounts to.
            written
                .accounts
                .registration
                .take_if(|mode| *mode == Registration::Invitation);
            assert_eq!(written, NodeConfig::default());
            let [on, turned_off] = [on, *off].map(|value| format!("{LIMITED}\n{key} = {value}"));
            assert_eq!(run(&[&on, &on]), Ok([number].into()), "{key}");
            assert_eq!(run(&[&on, LIMITED]), Err(format!("{key} (off: {off})")));
            assert_eq!(run(&[&on, &turned_off, LIMITED]), Ok([].into()), "{key}");
        }
    }

    #[test]
    fn only_settings_that_are_stricter_than_the_defaults_are_recorded() {
        let compatible = "security.profile = 'compatible'";
        let invitation = "accounts.registration = 'invitation'";
        let standard = "security.profile = 'standard'";
        for text in [compatible, standard, invitation, "accounts.registration = 'open'"] {
            assert_eq!(run(&["", text]), Ok([].into()), "{text}");
            assert_eq!(run(&[text, ""]), Ok([].into()), "{text}");
        }
        assert!(run(&[&format!("{compatible}\n{invitation}"), compatible]).is_err());
    }

    #[test]
    fn record_of_the_release_with_open_defaults_accepts_its_configuration() {
        for (text, recorded) in [
            ("security.profile = 'public'", 4),
            ("security.profile = 'app'", 4),
            ("accounts.registration = 'invitation'", 5),
            ("accounts.registration = 'closed'", 5),
        ] {
            assert!(run_on([recorded].into(), &[text, text]).is_ok(), "{text}");
        }
    }

    #[test]
    fn without_limits_undelivered_seconds_is_off_at_zero_and_may_be_omitted() {
        let [off, on] = [0, 9].map(|seconds| format!("{UNDELIVERED} = {seconds}"));
        assert_eq!(run(&[&off, LIMITED]), Ok([].into()));
        assert_eq!(run(&[&on]), Ok([15].into()));
        assert_eq!(run(&[&on, ""]), Ok([].into()));
    }

    #[test]
    fn variables_count_as_written_and_unknown_numbers_are_kept() {
        let variables = [("TIM_TENANTS__ENABLED".to_owned(), "off".to_owned())];
        let config = crate::merge(&[], &variables.into()).unwrap();
        assert_eq!(config.protections(&[2, 99].into()), Ok([99].into()));
    }

    #[test]
    fn tenant_never_falls_back_to_open_registration() {
        let tenants = "tenants.enabled = true\n";
        let on = &format!("{tenants}accounts.registration = 'open'\n");
        let bank = |keys: &str| format!("{on}[[tenants.list]]\ndomain = 'bank'\n{keys}");
        for closed in [bank("registration = 'closed'"), bank("jwt.issuer = 'i'")] {
            assert!(run(&[&closed, &bank("")]).unwrap_err().contains("\"bank\""));
            assert!(run(&[&closed, on]).unwrap_err().contains("tenants.list"));
            assert!(run(&[&closed, &bank("registration = 'open'"), on]).is_ok());
            assert!(run(&[&closed, &format!("{on}tenants.listed_only = true")]).is_ok());
            assert!(run(&[&closed, tenants]).is_ok());
        }
    }
}
