//! Invitation codes. The cluster (`tenant` is `None`) and each tenant have a list of them.

use super::Databases;
use super::forward::forward;
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_core::id::Slot;
use tim_core::invitation_code::{Code, Codes};
use tim_core::placement::SLOT_COUNT;
use tim_core::tenant::Tenant;
use tim_store::token::{self, invitation_codes_id};

/// The search for tenants with codes ends when it has found this many.
const DOMAINS_MAX: usize = 1_000;

forward! {
    fn domains_with_codes_from(from: Slot, now_ms: i64) -> (BTreeSet<String>, Slot)
        => token::domains_with_codes, read_slot(from);
}

impl Databases {
    /// Returns the domains of the tenants that have valid codes.
    #[crate::boxed]
    pub async fn domains_with_codes(&self, now_ms: i64) -> Result<BTreeSet<String>, Report> {
        let mut domains = BTreeSet::new();
        let mut from = Slot(0);
        while from.0 < SLOT_COUNT && domains.len() < DOMAINS_MAX {
            let (found, next) = self.domains_with_codes_from(from, now_ms).await?;
            domains.extend(found);
            from = next;
        }
        Ok(domains)
    }

    #[crate::boxed]
    pub async fn invitation_codes(&self, tenant: Option<&Tenant>) -> Result<Codes, Report> {
        let id: &[u8] = &invitation_codes_id(tenant);
        let found = self.at(id, false, |database, epoch| async move {
            token::list_items(&database, epoch, id).await
        });
        found.await.map(Codes)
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
