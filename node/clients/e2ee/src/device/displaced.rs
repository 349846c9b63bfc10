//! Merging the vaults that have lost to a concurrent write on another host or in another data centre.

use super::{Device, Stored};
use crate::crypto::Secret;
use crate::record::Record;
use crate::vault::Vault;
use crate::{Error, Host};

/// A node keeps no more.
const DISPLACED_MAX: usize = 4;

impl<H: Host> Device<H> {
    /// Merges the vaults that `stored` lists as displaced, and returns the tokens of those that the server no
    /// longer needs to keep. `key_of` returns a record's vault key, if that is known without its box.
    pub(super) async fn merge_displaced(
        &mut self,
        stored: &Stored,
        key_of: impl Fn(&Record) -> Option<Secret>,
    ) -> Result<Vec<String>, Error> {
        let mut merged = Vec::new();
        for token in stored.displaced.iter().take(DISPLACED_MAX) {
            let found = self.fetch_keys_of(Some(token)).await?;
            if found.is_some_and(|keys| keys.token == *token && self.absorb(&keys, &key_of)) {
                merged.push(token.clone());
            }
        }
        Ok(merged)
    }

    /// Returns false if only another device, or the recovery key, can get a reader from these keys.
    fn absorb(&mut self, keys: &Stored, key_of: &impl Fn(&Record) -> Option<Secret>) -> bool {
        let record = Record::parse(&self.account, &keys.record).ok();
        let Some(record) = record.filter(|record| self.own_master() == Some(record.master)) else {
            return true;
        };
        let Some(key) = key_of(&record).or_else(|| Vault::unbox_key(&mut self.olm, &record, &keys.vault))
        else {
            return self.has_reader_of(&record);
        };
        if let Some(mut vault) = Vault::decrypt(&key, &keys.vault) {
            // Its order of records belongs to a record that has lost, and would outdate the stored one.
            vault.contacts.remove(&self.account);
            self.merge_vault(&record, &vault);
        }
        true
    }
}
