//! The user's private names for contacts.

use std::collections::BTreeMap;

use super::Device;
use crate::vault::ContactName;
use crate::{Error, Host};

const NAME_CHARS_MAX: usize = 64;
/// Keeps the names well below the vault's size limit.
const NAMES_MAX: usize = 1_000;

pub(super) fn is_valid_name(name: &str) -> bool {
    name.chars().count() <= NAME_CHARS_MAX
        && !name.contains(char::is_control)
        && tim_address::parse(name).is_err()
}

impl<H: Host> Device<H> {
    /// Returns the private names by account, as of the last [`Device::sync`].
    pub fn names(&self) -> BTreeMap<&str, &str> {
        let mut names = BTreeMap::new();
        for (account, entry) in &self.state.vault.names {
            if !entry.name.is_empty() {
                names.insert(account.as_str(), entry.name.as_str());
            }
        }
        names
    }

    /// Gives `account` a name that only this account's devices see. An empty name removes it.
    pub async fn set_name(&mut self, account: &str, name: &str) -> Result<(), Error> {
        let name = name.trim();
        if !is_valid_name(name) {
            return Err(Error::InvalidName);
        }
        self.refresh().await?;
        let mut others = self.names();
        others.remove(account);
        if let Some((other, _)) = others.iter().find(|(_, taken)| **taken == name) {
            return Err(Error::NameTaken((*other).to_owned()));
        }
        if others.len() >= NAMES_MAX && !name.is_empty() {
            return Err(Error::TooManyNames);
        }
        let entry = self.state.vault.names.entry(account.to_owned()).or_default();
        *entry = ContactName {
            version: entry.version.saturating_add(1).max(self.host.now_ms()),
            name: name.to_owned(),
        };
        self.sync().await.map(drop)
    }
}
