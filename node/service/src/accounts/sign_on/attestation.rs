//! Copies a person's name and handle from the provider's claims to the profile.

use super::SignOn;
use super::provider::Provider;
use crate::accounts::jwt::{Claims, claim_text};
use crate::error::Error;
use tim_catalogue::Report;
use tim_catalogue::node::PROVIDER_FAILS;
use tim_core::border::account::profile::Attested;
use tim_core::id::AccountId;
use tim_wire::{Encoding, TimUserBean, WireStruct as _};

const NAME_CHARACTERS_MAX: usize = 64;

fn display_name(provider: &Provider, claims: &Claims) -> Option<String> {
    let name = claims.get(&provider.config.name_claim)?.as_str()?.trim();
    (!name.is_empty()).then(|| name.chars().take(NAME_CHARACTERS_MAX).collect())
}

pub(super) fn handle(provider: &Provider, claims: &Claims) -> Option<String> {
    claim_text(claims, &provider.config.handle_claim).filter(|handle| !handle.contains(char::is_control))
}

impl SignOn {
    /// Sets the display name at a sign-on, and returns it if the profile has it afterwards. A failure must
    /// not cost the sign-on, whose code is used up.
    #[crate::boxed]
    pub(super) async fn store_profile(
        &self,
        provider: &Provider,
        account: &AccountId,
        claims: &Claims,
    ) -> Option<String> {
        let config = &provider.config;
        if !config.handle_claim.is_empty() && handle(provider, claims).is_none() {
            let observed = match claims.unverified(&config.handle_claim) {
                Some(claim) => format!("a user has no handle: {claim}"),
                None => format!(
                    "a user has no handle, because the claim {} is missing; check {}",
                    config.handle_claim,
                    config.setting("scope")
                ),
            };
            self.providers
                .refusals
                .warn(&Report::new(&PROVIDER_FAILS, observed));
        }
        _ = self.attest(provider, account, claims).await;
        let profile = TimUserBean {
            nick_name: Some(display_name(provider, claims)?),
            ..TimUserBean::default()
        };
        let is_stored = self
            .profiles
            .write_profile(account, &profile.encode_payload(Encoding::Thrift))
            .await;
        profile.nick_name.filter(|_| is_stored == Ok(true))
    }

    /// Records that the provider has confirmed a person with these claims. A missing claim changes nothing,
    /// because it may be due to an outage. Nor does a provider undo what another one's setting has done.
    #[crate::boxed]
    pub(super) async fn attest(
        &self,
        provider: &Provider,
        account: &AccountId,
        claims: &Claims,
    ) -> Result<(), Error> {
        let Some(stored) = self.runtime.databases.find_account(account).await? else {
            return Ok(());
        };
        let all = self
            .providers
            .configs_of(stored.domain.as_deref().unwrap_or_default());
        let config = &provider.config;
        let known = Attested::of(&stored.profile);
        let mut wanted = Attested {
            locked_name: known
                .locked_name
                .clone()
                .filter(|_| all.iter().any(|one| one.locks_name())),
            handle: known
                .handle
                .clone()
                .filter(|_| all.iter().any(|one| !one.handle_claim.is_empty())),
            is_deactivated: false,
        };
        if config.locks_name() {
            wanted.locked_name = display_name(provider, claims).or(wanted.locked_name);
        }
        if !config.handle_claim.is_empty() && claims.mentions(&config.handle_claim) {
            wanted.handle = handle(provider, claims);
        }
        if wanted != known {
            self.profiles.write_profile(account, &wanted.encode()).await?;
        }
        Ok(())
    }
}
