//! Invitation codes. The cluster (`tenant` is `None`) and each tenant have a list of them.

use super::Databases;
use tim_catalogue::Report;
use tim_core::invitation_code::{Code, Codes, Issuer};
use tim_core::tenant::Tenant;
use tim_store::token::{self, CODE_ISSUERS_ID, invitation_codes_id};

impl Databases {
    #[crate::boxed]
    pub async fn invitation_codes(&self, tenant: Option<&Tenant>) -> Result<Codes, Report> {
        let id: &[u8] = &invitation_codes_id(tenant);
        let found = self.at(id, false, |database, epoch| async move {
            token::list_items(&database, epoch, id).await
        });
        found.await.map(Codes)
    }

    #[crate::boxed]
    pub async fn code_issuers(&self) -> Result<Vec<Issuer>, Report> {
        let found = self.at(CODE_ISSUERS_ID, false, |database, epoch| async move {
            token::list_items(&database, epoch, CODE_ISSUERS_ID).await
        });
        found.await
    }

    /// `change` may run more than once.
    #[crate::boxed]
    pub async fn change_code_issuers(
        &self,
        change: &(dyn Fn(Vec<Issuer>) -> Vec<Issuer> + Send + Sync),
    ) -> Result<(), Report> {
        let changed = self.at(CODE_ISSUERS_ID, true, |database, epoch| async move {
            token::change_items(&database, epoch, CODE_ISSUERS_ID, change).await
        });
        changed.await.map(drop)
    }

    /// Returns `false` if the list has too many codes.
    #[crate::boxed]
    pub async fn add_invitation_code(&self, tenant: Option<&Tenant>, code: &Code) -> Result<bool, Report> {
        let add = |codes: &mut Codes| codes.add(code);
        let codes = self.change_invitation_codes(tenant, &add).await?;
        Ok(codes.contains(&code.hash))
    }

    /// Changes the codes under their lock, and returns them as they are afterwards. `change` returns whether
    /// to write them, and may run more than once.
    #[crate::boxed]
    pub async fn change_invitation_codes(
        &self,
        tenant: Option<&Tenant>,
        change: &(dyn Fn(&mut Codes) -> bool + Send + Sync),
    ) -> Result<Codes, Report> {
        let id: &[u8] = &invitation_codes_id(tenant);
        let change = &|stored: Vec<Code>| {
            let mut codes = Codes(stored.clone());
            if change(&mut codes) { codes.0 } else { stored }
        };
        let changed = self.at(id, true, |database, epoch| async move {
            token::change_items(&database, epoch, id, change).await
        });
        changed.await.map(Codes)
    }
}
