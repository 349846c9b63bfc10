//! Finds the people who have left, for `show_deactivated` and to end their push notifications.

use super::provider::Provider;
use super::{Failure, SignOn, SignedOn, device_lists_of_people};
use crate::error::Error;
use futures::FutureExt as _;
use std::time::Duration;
use tim_catalogue::Report;
use tim_config::NodeConfig;
use tim_core::border::account::profile::Attested;
use tim_core::device::DeviceList;
use tim_core::duty::Duty;
use tim_core::id::{AccountId, DeviceClass};
use tim_node_runtime::clock;
use tim_node_runtime::periodic::Periodic;
use tim_store::AccountPosition;

/// An offline user is checked once in this many of the provider's intervals, which is an hour by default.
const OFFLINE_INTERVALS: u32 = 15;
const PAGE_PAUSE: Duration = Duration::from_secs(1);

impl SignOn {
    /// Call it after a check has ended a sign-on. If that was the account's last one, the person is
    /// deactivated. Otherwise the others are checked, because their devices may be closed.
    #[crate::boxed]
    pub(super) async fn note_refusal(
        &self,
        provider: &Provider,
        account: &AccountId,
        failure: &Failure,
    ) -> Result<(), Error> {
        if !provider.config.show_deactivated || !failure.suggests_departure() {
            return Ok(());
        }
        let databases = &self.runtime.databases;
        let list = databases.device_list(account).await?;
        let mut has_others = false;
        for digest in Vec::from_iter(list.signed_on().map(|(credential, ..)| credential.digest)) {
            if let Some(state) = self.state(account, &digest).await? {
                has_others = true;
                self.watch
                    .check_soon(SignedOn::new(account.clone(), digest, &state.provider));
            }
        }
        if !has_others && let Some(stored) = databases.find_account(account).await? {
            let deactivated = Attested {
                is_deactivated: true,
                ..Attested::of(&stored.profile)
            };
            self.profiles
                .write_profile(account, &deactivated.encode())
                .await?;
        }
        Ok(())
    }

    /// Returns the account's most recently confirmed sign-on, if that is due for a check without its user.
    fn unconfirmed(&self, account: AccountId, list: &DeviceList) -> Option<SignedOn> {
        let now_ms = clock::wall_ms();
        let current = list.signed_on().filter_map(|(credential, login, grant)| {
            let provider = self.providers.by_key(&login.provider)?;
            let is_followed = provider.config.show_deactivated && credential.expires_ms > now_ms;
            is_followed.then_some((grant.confirmed_ms, credential.digest, provider))
        });
        let (confirmed_ms, digest, provider) = current.max_by_key(|(confirmed_ms, ..)| *confirmed_ms)?;
        // A connected user is confirmed once per interval.
        (now_ms - confirmed_ms > 2 * provider.interval_ms()).then(|| SignedOn::new(account, digest, provider))
    }

    /// Returns the unconfirmed sign-ons of the devices that get push notifications. The end of a sign-on
    /// removes its device with the registration.
    #[crate::boxed]
    async fn notified(&self, account: &AccountId, list: &DeviceList) -> Result<Vec<SignedOn>, Report> {
        let now_ms = clock::wall_ms();
        let mut due: Vec<(Option<DeviceClass>, SignedOn)> = Vec::new();
        for (credential, login, grant) in list.signed_on() {
            if let Some(provider) = self.providers.by_key(&login.provider)
                && is_checked_for_push(&self.runtime.config, provider)
                && credential.expires_ms > now_ms
                && now_ms - grant.confirmed_ms > 2 * provider.interval_ms()
            {
                let signed_on = SignedOn::new(account.clone(), credential.digest, provider);
                due.push((list.class_of(&credential.device), signed_on));
            }
        }
        if !due.is_empty() {
            let accounts = std::slice::from_ref(account);
            let found = self.runtime.databases.push_registrations(accounts).await?;
            due.retain(|(class, _)| {
                found
                    .iter()
                    .flatten()
                    .any(|(device, _)| Some(device.class) == *class)
            });
        }
        Ok(due.into_iter().map(|(_, signed_on)| signed_on).collect())
    }

    /// Checks the offline users of one page of accounts.
    #[crate::boxed]
    async fn check_page(&self, position: &mut AccountPosition) -> Result<(), Report> {
        for (account, list) in device_lists_of_people(&self.runtime, None, position).await? {
            // The next pass repeats a failed read or check.
            let mut due = self.notified(&account, &list).await.unwrap_or_default();
            due.extend(self.unconfirmed(account.clone(), &list));
            // An unreachable data centre may have rotated the token, and using the old one would end the
            // sign-on.
            if due.is_empty() || self.replication.refresh(&account).await.is_err() {
                continue;
            }
            for signed_on in due {
                let _permit = signed_on.provider.checks.acquire().await;
                _ = self.recheck(&signed_on).await;
            }
        }
        Ok(())
    }

    /// Returns the pause between two passes over the offline users, if any of them are checked.
    pub(crate) fn offline_interval(&self) -> Option<Duration> {
        let providers = self.providers.all.iter();
        providers
            .filter(|provider| {
                provider.config.show_deactivated || is_checked_for_push(&self.runtime.config, provider)
            })
            .map(|provider| provider.interval() * OFFLINE_INTERVALS)
            .min()
    }
}

fn is_checked_for_push(config: &NodeConfig, provider: &Provider) -> bool {
    let mut tenants = config.tenants.list.iter();
    let has_push = config.push.is_enabled() || tenants.any(|tenant| tenant.push.is_some());
    has_push && provider.interval_ms() > 0
}

/// Checks offline users, one at a time and on one node, until the process ends.
#[crate::boxed]
pub async fn check_offline_users(sign_on: &SignOn) {
    let Some(interval) = sign_on.offline_interval() else {
        return;
    };
    Periodic::new(&sign_on.runtime.health, "offline sign-ons", interval)
        .delayed()
        .when(|| sign_on.runtime.owns(Duty::AccountIndex))
        .run_with(
            (sign_on, AccountPosition::default()),
            move |(sign_on, position), schedule| {
                async move {
                    schedule.set_interval(interval);
                    sign_on.check_page(position).await?;
                    if *position != AccountPosition::default() {
                        schedule.set_interval(PAGE_PAUSE);
                    }
                    Ok(())
                }
                .boxed()
            },
        )
        .await;
}
