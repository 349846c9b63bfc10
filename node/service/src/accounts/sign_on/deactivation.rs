//! Finds the people who have left, for `show_deactivated`.

use super::provider::Provider;
use super::{Failure, SignOn, SignedOn, device_lists_of_people};
use crate::error::Error;
use futures::FutureExt as _;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::border::account::profile::Attested;
use tim_core::device::DeviceList;
use tim_core::duty::Duty;
use tim_core::id::AccountId;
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

    /// Checks the offline users of one page of accounts.
    #[crate::boxed]
    async fn check_page(&self, position: &mut AccountPosition) -> Result<(), Report> {
        for (account, list) in device_lists_of_people(&self.runtime, None, position).await? {
            // An unreachable data centre may have rotated the token, and using the old one would end the
            // sign-on.
            if let Some(signed_on) = self.unconfirmed(account, &list)
                && self.replication.refresh(&signed_on.account).await.is_ok()
            {
                let _permit = signed_on.provider.checks.acquire().await;
                // The next pass repeats a failed check.
                _ = self.recheck(&signed_on).await;
            }
        }
        Ok(())
    }
}

/// Checks offline users, one at a time and on one node, until the process ends.
#[crate::boxed]
pub async fn check_offline_users(sign_on: &SignOn) {
    let followed = sign_on
        .providers
        .all
        .iter()
        .filter(|provider| provider.config.show_deactivated);
    let interval = followed
        .map(|provider| provider.interval())
        .min()
        .unwrap_or_default()
        * OFFLINE_INTERVALS;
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
