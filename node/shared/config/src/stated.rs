//! The keys for which it matters whether a file or a variable sets them, whatever their value.

use crate::{NodeConfig, Profile};
use figment::value::Value;

const REVOCABLE: &str = "accounts.jwt.revocable";

/// The keys with which the profile `app` refuses what it allowed in 0.8.0.
const TIGHTENED_IN_APP: [&str; 5] = [
    "accounts.allow_encryption",
    "accounts.allow_non_friend_messages",
    "accounts.allow_unmoderated_messages",
    "accounts.editable_profile_fields",
    "rooms.private_messages",
];

fn revocable_of(domain: &str) -> String {
    format!("tenants.list[{domain}].jwt.revocable")
}

/// Returns those of the keys that a source sets.
pub(crate) fn keys_in(tree: &Value) -> Vec<String> {
    let fixed = crate::protections::keys()
        .chain(TIGHTENED_IN_APP)
        .chain([REVOCABLE])
        .filter(|key| tree.find_ref(key).is_some());
    let tenants = tree.find_ref("tenants.list").and_then(Value::as_array);
    let own = tenants
        .unwrap_or_default()
        .iter()
        .filter(|entry| entry.find_ref("jwt.revocable").is_some())
        .map(|entry| {
            revocable_of(
                entry
                    .find_ref("domain")
                    .and_then(Value::as_str)
                    .unwrap_or_default(),
            )
        });
    fixed.map(str::to_owned).chain(own).collect()
}

impl NodeConfig {
    /// Returns whether the JWT section that serves a domain has the key `revocable`.
    #[must_use]
    pub fn states_revocable(&self, domain: Option<&str>) -> bool {
        match domain.filter(|domain| self.own_issuer(domain).is_some()) {
            Some(domain) => self.stated.contains(&revocable_of(domain)),
            None => self.stated.contains(REVOCABLE),
        }
    }

    /// Returns whether the configuration leaves registration to the default, which was `open` in 0.8.0.
    #[must_use]
    pub fn has_default_registration(&self) -> bool {
        self.security.profile == Profile::Standard && !self.stated.contains("accounts.registration")
    }

    /// Returns the unset keys with which the profile `app` refuses what it allowed in 0.8.0.
    #[must_use]
    pub fn undecided_app_keys(&self) -> Vec<&'static str> {
        let is_app = self.security.profile == Profile::App;
        let keys = TIGHTENED_IN_APP.into_iter();
        keys.filter(|key| is_app && !self.stated.contains(*key)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revocable_is_stated_for_each_section_by_itself() {
        let text = "accounts.jwt.revocable = true\n\
            tenants.list = [{ domain = 'shop', jwt = { revocable = true } }, { domain = 'bank', jwt = {} }]";
        let mut config: NodeConfig = toml::from_str(text).unwrap();
        let domains = [None, Some("other"), Some("shop"), Some("bank")];
        assert_eq!(domains.map(|domain| config.states_revocable(domain)), [false; 4]);
        let tree: figment::value::Dict = toml::from_str(text).unwrap();
        config.stated.extend(keys_in(&Value::from(tree)));
        let stated = domains.map(|domain| config.states_revocable(domain));
        assert_eq!(stated, [true, true, true, false]);
    }
}
