//! Lets a standby wake its guests' devices while their home is down.
//!
//! Each sync from the home carries the address's registrations. A browser's subscription is bound to the
//! home's VAPID key, so the home also signs tokens in advance, and keeps the key.

use super::Push;
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_core::id::AccountId;
use tim_core::push::{Change, Provider, Registration};
use tim_federation::{Address, ClusterId};
use tim_node_network::PartnerContact;
use tim_node_runtime::clock;
use tim_proto::federation::v1 as proto;
use tim_store::Host;
use tim_store::peer::{PushDelegation, VapidToken};
use tim_store::push::DeviceId;

/// Push services accept a token for the 24 hours before it expires. The overlap tolerates clock skew.
const TOKEN_SPACING_SECONDS: i64 = 22 * 3_600;
const TOKEN_MARGIN_SECONDS: i64 = 3_600;
/// Enough for an outage of 14 days.
const TOKENS_PER_ORIGIN: i64 = 17;
/// The push services of one address that get tokens.
const ORIGINS_MAX: usize = 4;
const TOKENS_MAX: usize = ORIGINS_MAX * TOKENS_PER_ORIGIN as usize;
const TEXT_BYTES_MAX: usize = 1 << 10;
/// The time that a home has beside `push.delay_millis` to get a message and send its wake, in milliseconds.
const HOME_SENDS_WITHIN_MS: i64 = 5_000;
/// The pause before a standby looks at its contact with the home again, in milliseconds.
const UNDECIDED_PAUSE_MS: i64 = 5_000;

/// What a cluster does with a due wake.
pub(super) enum Duty {
    /// With the VAPID key and token of the guest's home, if it needs those.
    Send(Option<(String, String)>),
    /// It is not known yet whether the home has failed. Ask again at this time, in Unix milliseconds.
    Postpone(i64),
    /// The home has sent it, or has supplied no token for it.
    Cancel,
}

impl Push {
    /// Returns what an address's standby needs, or `None` unless that is a partner which sends notifications
    /// for its guests.
    #[crate::boxed]
    pub async fn delegation(&self, host: &Host) -> Result<Option<proto::PushDelegation>, Report> {
        let partner = self.network.as_ref().zip(host.standby());
        let Some(offered) = partner.and_then(|(network, standby)| network.partner_push_apps(standby.cluster))
        else {
            return Ok(None);
        };
        let providers = &self.apps.cluster.providers;
        let (apps, shared) = self.shared_apps(&offered);
        let mut delegation = proto::PushDelegation {
            apps,
            ..proto::PushDelegation::default()
        };
        if shared.is_empty() {
            return Ok(Some(delegation));
        }
        let account = host.record.address.account();
        let devices = self.runtime.databases.device_list(&account).await?;
        let mut origins = BTreeSet::new();
        for (device, stored) in self.registrations_for(account, &shared).await? {
            let Some(identity) = devices.identity_of(device.class) else {
                continue;
            };
            if stored.provider == Provider::Web {
                origins.extend(providers.web_origin(&stored.address));
            }
            delegation.registrations.push(proto::PushRegistration {
                device: identity.id.clone(),
                provider: stored.provider.name().to_owned(),
                address: stored.address,
                registered_ms: stored.registered_ms,
            });
        }
        let key = providers.vapid_key().filter(|_| shared.contains(&Provider::Web));
        key.unwrap_or_default().clone_into(&mut delegation.vapid_key);
        for origin in origins.iter().take(ORIGINS_MAX) {
            let sign = |expires_at| {
                Some(proto::VapidToken {
                    origin: origin.clone(),
                    expires_at,
                    jwt: providers.vapid_token(origin, expires_at)?,
                })
            };
            delegation
                .tokens
                .extend(expiries(clock::wall_ms() / 1_000).filter_map(sign));
        }
        Ok(Some(delegation))
    }

    /// Stores what a guest's home has sent. Call it once the guest's devices are merged. It ignores other
    /// addresses and callers, and the registrations that this cluster's settings forbid.
    #[crate::boxed]
    pub async fn adopt_delegation(
        &self,
        host: &Host,
        caller: ClusterId,
        sent: proto::PushDelegation,
    ) -> Result<(), Report> {
        if !self.serves_guests() || host.guest().is_none_or(|guest| guest.issuer != caller) {
            return Ok(());
        }
        let databases = &self.runtime.databases;
        let address = host.record.address;
        let (_, providers) = self.shared_apps(&sent.apps);
        let is_short = |text: &String| text.len() <= TEXT_BYTES_MAX;
        let tokens = sent.tokens.into_iter().take(TOKENS_MAX);
        let tokens = tokens.filter(|token| is_short(&token.origin) && is_short(&token.jwt));
        let token = |sent: proto::VapidToken| VapidToken {
            origin: sent.origin,
            expires_at: sent.expires_at,
            jwt: sent.jwt,
        };
        let delegation = PushDelegation {
            providers,
            vapid_key: Some(sent.vapid_key).filter(is_short).unwrap_or_default(),
            tokens: tokens.map(token).collect(),
        };
        if !is_equivalent(&delegation, &databases.push_delegation(&address).await?) {
            databases.put_push_delegation(&address, &delegation).await?;
        }
        self.replace_registrations(address.account(), &delegation.providers, &sent.registrations)
            .await
    }

    #[crate::boxed]
    async fn replace_registrations(
        &self,
        account: AccountId,
        providers: &[Provider],
        sent: &[proto::PushRegistration],
    ) -> Result<(), Report> {
        if providers.is_empty() {
            return Ok(());
        }
        let databases = &self.runtime.databases;
        let devices = databases.device_list(&account).await?;
        let mut outdated = self.registrations_for(account.clone(), providers).await?;
        for (class, device) in devices.devices() {
            let Some(sent) = sent.iter().find(|sent| sent.device == device.identity.id) else {
                continue;
            };
            let is_allowed = self.validate(None, &sent.provider, &sent.address).is_ok();
            let provider =
                Provider::named(&sent.provider).filter(|one| is_allowed && providers.contains(one));
            let Some(provider) = provider else { continue };
            let registered_ms = sent.registered_ms.min(clock::wall_ms());
            let registration = Registration::new(provider, sent.address.clone(), registered_ms);
            let stored = outdated.iter().position(|(device, _)| device.class == class);
            let stored = stored.map(|index| outdated.swap_remove(index).1);
            if stored.as_ref() != Some(&registration.replacing(stored.clone())) {
                let account = account.clone();
                databases
                    .register_push(&DeviceId { account, class }, &registration)
                    .await?;
            }
        }
        let removals = Vec::from_iter(outdated.into_iter().map(|(device, _)| (device, Change::Remove)));
        databases.change_push(&removals).await
    }

    /// Returns the key to which a guest's browsers have subscribed.
    #[crate::boxed]
    pub(super) async fn vapid_key_of_home(&self, account: &AccountId) -> Result<Option<String>, Report> {
        let key = self
            .delegation_of(account)
            .await?
            .map(|(_, stored)| stored.vapid_key);
        Ok(key.filter(|key| !key.is_empty()))
    }

    /// Decides a due wake. A local account costs no query.
    #[crate::boxed]
    pub(super) async fn duty(&self, account: &AccountId, due: &Registration) -> Result<Duty, Report> {
        let delegation = self.delegation_of(account).await?;
        let Some((home, delegation)) = delegation.filter(|(_, one)| one.providers.contains(&due.provider))
        else {
            return Ok(Duty::Send(None));
        };
        let now_ms = clock::wall_ms();
        let since_ms = due.pending.map_or(now_ms, |pending| pending.since_ms);
        let sent_by_ms =
            since_ms + self.runtime.config.push.delay_millis.cast_signed() + HOME_SENDS_WITHIN_MS;
        match self
            .network
            .as_ref()
            .and_then(|network| network.partner_contact(home))
        {
            Some(PartnerContact { has_failed: true, .. }) | None => {}
            Some(contact) if contact.responded_ms >= sent_by_ms => return Ok(Duty::Cancel),
            Some(_) => return Ok(Duty::Postpone(now_ms + UNDECIDED_PAUSE_MS)),
        }
        if due.provider != Provider::Web {
            return Ok(Duty::Send(None));
        }
        let origin = self.apps.cluster.providers.web_origin(&due.address);
        let mut tokens = delegation.tokens.into_iter();
        let token = tokens.find(|token| {
            origin.as_ref() == Some(&token.origin) && is_current(token.expires_at, now_ms / 1_000)
        });
        Ok(token.map_or(Duty::Cancel, |token| {
            Duty::Send(Some((delegation.vapid_key, token.jwt)))
        }))
    }

    /// Returns a guest's home, and what that has supplied.
    async fn delegation_of(
        &self,
        account: &AccountId,
    ) -> Result<Option<(ClusterId, PushDelegation)>, Report> {
        let Some(address) = Address::of(account).filter(|_| self.serves_guests()) else {
            return Ok(None);
        };
        let databases = &self.runtime.databases;
        let host = databases.host(&address).await?;
        match host.as_ref().and_then(Host::guest) {
            Some(guest) => Ok(Some((guest.issuer, databases.push_delegation(&address).await?))),
            None => Ok(None),
        }
    }

    async fn registrations_for(
        &self,
        account: AccountId,
        providers: &[Provider],
    ) -> Result<Vec<(DeviceId, Registration)>, Report> {
        let mut all = self.runtime.databases.push_registrations(&[account]).await?;
        let mut found = all.pop().unwrap_or_default();
        found.retain(|(_, stored)| providers.contains(&stored.provider));
        Ok(found)
    }

    /// Returns those of another cluster's apps that this one has too, and their providers.
    fn shared_apps(&self, theirs: &[String]) -> (Vec<String>, Vec<Provider>) {
        let mut apps = self.apps.cluster.providers.apps();
        apps.retain(|app| theirs.contains(app));
        let providers = apps
            .iter()
            .filter_map(|app| Provider::named(app.split(':').next()?));
        let providers = providers.collect();
        (apps, providers)
    }

    fn serves_guests(&self) -> bool {
        self.network.is_some() && self.is_enabled()
    }
}

/// The times are on a fixed grid, so that a standby rewrites its row only about once a day.
fn expiries(now: i64) -> impl Iterator<Item = i64> {
    (1..=TOKENS_PER_ORIGIN).map(move |step| (now / TOKEN_SPACING_SECONDS + step) * TOKEN_SPACING_SECONDS)
}

fn is_current(expires_at: i64, now: i64) -> bool {
    let earliest = now + TOKEN_MARGIN_SECONDS;
    (earliest..earliest + TOKEN_SPACING_SECONDS).contains(&expires_at)
}

/// Ignores the signatures, which differ each time.
fn is_equivalent(one: &PushDelegation, other: &PushDelegation) -> bool {
    fn claims(token: &VapidToken) -> (&str, i64) {
        (&token.origin, token.expires_at)
    }
    (&one.providers, &one.vapid_key) == (&other.providers, &other.vapid_key)
        && one.tokens.iter().map(claims).eq(other.tokens.iter().map(claims))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_token_is_valid_at_each_moment_of_14_days() {
        const DAY: i64 = 86_400;
        for signed in [0, 1, TOKEN_SPACING_SECONDS - 1].map(|offset| 20_000 * TOKEN_SPACING_SECONDS + offset)
        {
            for now in (signed..=signed + 14 * DAY).step_by(600) {
                let current = Vec::from_iter(expiries(signed).filter(|expiry| is_current(*expiry, now)));
                assert!(
                    matches!(current[..], [expiry] if now < expiry && expiry < now + DAY),
                    "{now}"
                );
            }
        }
    }
}
