//! Invitation codes. The cluster (`tenant` is `None`) and each tenant have one row of `tim_token` that never expires. Older nodes
//! move and re-encrypt it like any token.

use super::Databases;
use tim_catalogue::{Report, storage};
use tim_core::invitation_code::{Code, Codes};
use tim_core::tenant::Tenant;
use tim_store::TokenRow;

/// Longer than a login token, so that no login finds the row.
fn row_key(tenant: Option<&Tenant>) -> Vec<u8> {
    match tenant {
        Some(tenant) => format!("invitation codes of {}", tenant.as_str()).into_bytes(),
        None => b"invitation codes".to_vec(),
    }
}

fn decode(stored: Option<Vec<u8>>) -> Result<Codes, Report> {
    let Some(bytes) = stored else {
        return Ok(Codes::default());
    };
    Codes::decode(&bytes)
        .ok_or_else(|| Report::new(&storage::DAMAGED_ROW, "the invitation codes are unreadable"))
}

impl Databases {
    #[crate::boxed]
    pub async fn invitation_codes(&self, tenant: Option<&Tenant>) -> Result<Codes, Report> {
        let key: &[u8] = &row_key(tenant);
        let found = self.at(key, false, |database, epoch| async move {
            database.find_token(epoch, key, crate::clock::wall_ms()).await
        });
        decode(found.await?)
    }

    /// Returns `false` if the row has too many codes.
    #[crate::boxed]
    pub async fn add_invitation_code(&self, tenant: Option<&Tenant>, code: &Code) -> Result<bool, Report> {
        let key: &[u8] = &row_key(tenant);
        let empty = &Codes::default().encode();
        self.at(key, true, |database, epoch| async move {
            database.put_token(epoch, key, empty, i64::MAX).await
        })
        .await?;
        let add = |codes: &mut Codes| codes.add(code);
        Ok(self
            .change_invitation_codes(tenant, &add)
            .await?
            .contains(&code.hash))
    }

    /// Changes the codes under their row lock, and returns them as they are afterwards. `change` returns whether to write them,
    /// and may run more than once.
    #[crate::boxed]
    pub async fn change_invitation_codes(
        &self,
        tenant: Option<&Tenant>,
        change: &(dyn Fn(&mut Codes) -> bool + Send + Sync),
    ) -> Result<Codes, Report> {
        let change_row = &|row: &mut TokenRow| {
            let Some(mut codes) = Codes::decode(&row.owner) else {
                return false;
            };
            let is_changed = change(&mut codes);
            row.owner = codes.encode();
            is_changed
        };
        let keys = [row_key(tenant)];
        let rows = self.of_each(&keys, Vec::as_slice, |database, keys| async move {
            database.change_tokens(&keys, change_row).await
        });
        let row = rows.await?.pop().flatten();
        decode(row.map(|row| row.owner))
    }
}
