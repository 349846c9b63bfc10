//! The account ID formats that a configuration allows.

use crate::{AccountIds, Accounts, NodeConfig, Profile};

impl AccountIds {
    /// Returns the value of `accounts.ids`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Derived => "derived",
            Self::Keyed => "keyed",
            Self::Names => "names",
        }
    }
}

impl NodeConfig {
    /// Returns the formats that existing data may have. The first is that of data from before the format was
    /// recorded.
    pub fn id_formats(&self) -> Vec<AccountIds> {
        if self.accounts.ids != AccountIds::Auto {
            return vec![self.accounts.ids];
        }
        let mut with_names = self.clone();
        with_names.accounts.ids = AccountIds::Names;
        let mut formats = vec![AccountIds::Derived, AccountIds::Keyed];
        formats.extend(with_names.validate().is_ok().then_some(AccountIds::Names));
        formats
    }

    /// Returns the format of a cluster without data. It is one of [`Self::id_formats`].
    pub fn new_id_format(&self) -> AccountIds {
        let accounts = &self.accounts;
        let follows_upstream = self.security.profile == Profile::Compatible
            || accounts.seed != 0
            || !accounts.mask_seed.is_empty()
            || accounts.salt != Accounts::default().salt;
        match accounts.ids {
            AccountIds::Auto if follows_upstream => AccountIds::Derived,
            AccountIds::Auto => AccountIds::Keyed,
            stated => stated,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_cluster_is_keyed_unless_it_follows_upstream_tim() {
        let format = |change: fn(&mut NodeConfig)| {
            let mut config = NodeConfig::default();
            change(&mut config);
            assert!(config.id_formats().contains(&config.new_id_format()));
            config.new_id_format().as_str()
        };
        assert_eq!(format(|_| {}), "keyed");
        assert_eq!(format(|config| config.security.profile = Profile::App), "keyed");
        assert_eq!(
            format(|config| config.security.profile = Profile::Compatible),
            "derived"
        );
        assert_eq!(
            format(|config| config.accounts.salt = "other".to_owned()),
            "derived"
        );
        assert_eq!(format(|config| config.accounts.seed = 7), "derived");
        assert_eq!(
            format(|config| config.accounts.mask_seed = "j".to_owned()),
            "derived"
        );
        assert_eq!(format(|config| config.accounts.ids = AccountIds::Names), "names");
    }
}
