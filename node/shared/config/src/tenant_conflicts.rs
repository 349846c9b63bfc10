//! The settings that cannot be combined with `tenants.enabled`, and the admin tokens that need it.

use crate::{AccountIds, LoadError, NodeConfig, Users};
use tim_catalogue::configuration::INVALID_VALUE;

fn conflict(observed: &str, remedy: &str) -> LoadError {
    LoadError::new(&INVALID_VALUE, observed.to_owned()).with_remedy(remedy)
}

pub(crate) fn validate(config: &NodeConfig) -> Result<(), LoadError> {
    if !config.tenants.enabled {
        let confined = config
            .admin
            .tokens
            .iter()
            .position(|token| token.tenant.is_some());
        return confined.map_or(Ok(()), |index| {
            Err(conflict(
                &format!("admin.tokens[{index}].tenant: set without tenants.enabled, so nothing would confine the token"),
                "set tenants.enabled = true, or remove the token",
            ))
        });
    }
    if config.federation.is_enabled() {
        return Err(conflict(
            "tenants.enabled: cannot be combined with federation, because an address has no domain and reaches every other",
            "run a cluster of its own for federation, or remove the section [federation]",
        ));
    }
    if config.accounts.ids == AccountIds::Names {
        return Err(conflict(
            "tenants.enabled: cannot be combined with accounts.ids = \"names\", because a name is the same account in every domain",
            "run one cluster per app, or a new one with accounts.ids = \"keyed\"",
        ));
    }
    if config.accounts.users != Users::Own {
        return Err(conflict(
            "tenants.enabled: needs accounts.users = \"own\", because the domain of an external user identifies nothing",
            "run one cluster per app, or log users in with JSON Web Tokens (accounts.jwt)",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_of(text: &str) -> Option<String> {
        let config: NodeConfig = toml::from_str(text).unwrap();
        validate(&config).err().map(|error| error.to_string())
    }

    #[test]
    fn tenants_refuse_settings_in_which_a_domain_identifies_nothing() {
        for (other, named) in [
            ("[federation]\nnetwork = \"net\"", "federation"),
            ("[accounts]\nids = \"names\"", "accounts.ids"),
            ("[accounts]\nusers = \"anyone\"", "accounts.users"),
            ("[accounts]\nusers = \"database\"", "accounts.users"),
        ] {
            assert_eq!(error_of(other), None);
            let error = error_of(&format!("[tenants]\nenabled = true\n{other}")).unwrap();
            assert!(error.contains(named) && error.contains("cluster"), "{error}");
        }
        assert_eq!(
            error_of("[tenants]\nenabled = true\n[accounts]\nids = \"keyed\""),
            None
        );
    }

    #[test]
    fn token_of_any_tenant_needs_the_setting() {
        let token = "[[admin.tokens]]\nname = \"a\"\nrole = \"read\"\nsha256 = \"\"\ntenant = \"\"";
        assert!(error_of(token).unwrap().contains("admin.tokens[0].tenant"));
        assert_eq!(error_of(&format!("[tenants]\nenabled = true\n{token}")), None);
    }
}
