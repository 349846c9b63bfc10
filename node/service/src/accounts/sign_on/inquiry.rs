//! Finds out whether an ambiguous error concerns one user, by alternating that user's checks with *control
//! checks* of another.

use super::provider::Provider;
use super::recheck::{Checked, Timing};
use super::watch::POLL;
use super::{Failure, Kind, SignOn, SignedOn, device_lists_of_people, observed};
use crate::error::Error;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::SIGN_ON_KEEPS_FAILING;
use tim_core::device::sign_on::{Evidence, Grant, Key, Turn};
use tim_core::id::AccountId;
use tim_store::AccountPosition;
use tokio::time::Instant;

/// The pause before each round. With the default interval of checks, an inquiry has a minute.
const PAUSE: Duration = Duration::from_secs(4);
const ROUNDS_MAX: usize = 16;
/// Concurrent inquiries per provider and node. A further one starts after its sign-on's next failure.
const INQUIRIES_MAX: usize = 1_024;
/// After the provider has confirmed nobody, there is no control check for this long.
const BACKOFF: Duration = Duration::from_secs(15);
/// A search for a confirmed user tries this many of the node's sessions, and as many stored sign-ons.
const CANDIDATES_MAX: usize = 6;
const PAGES_MAX: usize = 16;
/// How often an early check tries to get the lease.
const LEASE_ATTEMPTS: usize = 8;

/// A sign-on whose check has failed ambiguously.
#[derive(Debug)]
pub(super) struct Inquiry {
    pub(super) signed_on: SignedOn,
    pub(super) grant: Key,
    /// Any later confirmation ends the inquiry.
    pub(super) confirmed_ms: i64,
    pub(super) failure: Failure,
}

/// A node's inquiries at one provider.
#[derive(Debug, Default)]
pub(super) struct Inquiries {
    open: Mutex<BTreeSet<(AccountId, Key)>>,
    queued: Mutex<Vec<Inquiry>>,
    control: tokio::sync::Mutex<Control>,
}

/// The control checks, which all inquiries share.
#[derive(Debug, Default)]
struct Control {
    /// The last confirmed sign-on, and when its check began.
    confirmed: Option<(SignedOn, Instant)>,
    failures: u64,
    retry_at: Option<Instant>,
    /// Where the search among the stored accounts continues.
    position: AccountPosition,
}

impl Inquiries {
    /// Queues an inquiry, unless its grant has one.
    pub(super) fn add(&self, inquiry: Inquiry) {
        let mut open = self.open.lock();
        if open.len() < INQUIRIES_MAX && open.insert((inquiry.signed_on.account.clone(), inquiry.grant)) {
            self.queued.lock().push(inquiry);
        }
    }

    pub(super) fn take_queued(&self) -> Vec<Inquiry> {
        std::mem::take(&mut *self.queued.lock())
    }

    fn concern(&self, account: &AccountId) -> bool {
        let grants = (account.clone(), [0; 32])..=(account.clone(), [u8::MAX; 32]);
        self.open.lock().range(grants).next().is_some()
    }
}

/// Runs an inquiry to its end, even if the user disconnects or moves to another node.
#[crate::boxed]
pub(super) async fn run(sign_on: Arc<SignOn>, inquiry: Inquiry) {
    _ = observed(&sign_on.runtime, "inquiry", decide(&sign_on, &inquiry)).await;
    let SignedOn {
        account, provider, ..
    } = inquiry.signed_on;
    provider.inquiries.open.lock().remove(&(account, inquiry.grant));
}

#[crate::boxed]
async fn decide(sign_on: &SignOn, inquiry: &Inquiry) -> Result<(), Failure> {
    let SignedOn {
        account,
        digest,
        provider,
        ..
    } = &inquiry.signed_on;
    let is_unconfirmed = |grant: &Grant| grant.confirmed_ms == inquiry.confirmed_ms;
    let mut evidence = Evidence::default();
    for _ in 0..ROUNDS_MAX {
        let failed_at = Instant::now();
        tokio::time::sleep(PAUSE.min(provider.interval())).await;
        let control_failures = confirm_another(sign_on, provider, failed_at).await;
        let state = sign_on.state(account, digest).await?;
        if !state.is_some_and(|state| is_unconfirmed(&state.grant)) {
            return Ok(());
        }
        let Some(control_failures) = control_failures else {
            break;
        };
        match check_early(sign_on, &inquiry.signed_on).await? {
            Checked::Confirmed | Checked::Ended => return Ok(()),
            Checked::Skipped => continue,
            Checked::Failed(failure) if !failure.is_ambiguous => return Err(failure),
            Checked::Failed(_) => {}
        }
        if evidence.add_round(control_failures) {
            let report = Report::new(
                &SIGN_ON_KEEPS_FAILING,
                format!(
                    "a sign-on has ended, because {} keeps failing for its user and confirms others",
                    provider.config.section()
                ),
            );
            tracing::warn!(code = report.cause().code, error.type = report.cause().name, "{report}");
            let refusal = Failure::new(Kind::Denied, report.observed());
            sign_on
                .end_grant(&inquiry.signed_on, &inquiry.grant, &is_unconfirmed, &refusal)
                .await?;
            return Err(refusal);
        }
    }
    provider.observe(Some(&inquiry.failure));
    Err(inquiry.failure.clone())
}

#[crate::boxed]
async fn check_early(sign_on: &SignOn, signed_on: &SignedOn) -> Result<Checked, Error> {
    let _permit = signed_on.provider.checks.acquire().await;
    for _ in 0..LEASE_ATTEMPTS {
        let Some(state) = sign_on.state(&signed_on.account, &signed_on.digest).await? else {
            return Ok(Checked::Ended);
        };
        if state.turn() != Turn::Taken {
            match sign_on.check(signed_on, &state, Timing::Early).await? {
                Checked::Skipped => {}
                checked => return Ok(checked),
            }
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(Checked::Skipped)
}

/// Returns the number of failed control checks so far, if one that began after `since` has succeeded.
#[crate::boxed]
async fn confirm_another(sign_on: &SignOn, provider: &Arc<Provider>, since: Instant) -> Option<u64> {
    let mut control = provider.inquiries.control.lock().await;
    if control.confirmed.as_ref().is_some_and(|(_, at)| *at > since) {
        return Some(control.failures);
    }
    if control.retry_at.is_some_and(|at| Instant::now() < at) {
        return None;
    }
    let mut known = Vec::from_iter(control.confirmed.take().map(|(last, _)| last));
    known.extend(sign_on.watch.find(CANDIDATES_MAX, &|other: &SignedOn| {
        other.provider.key == provider.key && !provider.inquiries.concern(&other.account)
    }));
    if !control.confirm_any(sign_on, known).await {
        let stored = stored_candidates(sign_on, provider, &mut control.position).await;
        if !control.confirm_any(sign_on, stored.unwrap_or_default()).await {
            control.retry_at = Some(Instant::now() + BACKOFF.min(provider.interval()));
            return None;
        }
    }
    Some(control.failures)
}

impl Control {
    #[crate::boxed]
    async fn confirm_any(&mut self, sign_on: &SignOn, candidates: Vec<SignedOn>) -> bool {
        for candidate in candidates {
            let is_connected = !sign_on
                .runtime
                .local_accounts
                .sessions_of(&candidate.account)
                .is_empty();
            // An unreachable data centre may have rotated the token, and using the old one would end the
            // sign-on.
            if !is_connected && sign_on.replication.refresh(&candidate.account).await.is_err() {
                continue;
            }
            let began = Instant::now();
            match check_early(sign_on, &candidate).await {
                Ok(Checked::Confirmed) => {
                    self.confirmed = Some((candidate, began));
                    return true;
                }
                Ok(Checked::Failed(_)) => self.failures += 1,
                Ok(Checked::Ended | Checked::Skipped) | Err(_) => {}
            }
        }
        false
    }
}

/// Finds sign-ons whose users may be on any node, or offline. Those whose last check has failed come last.
#[crate::boxed]
async fn stored_candidates(
    sign_on: &SignOn,
    provider: &Arc<Provider>,
    position: &mut AccountPosition,
) -> Result<Vec<SignedOn>, Error> {
    let tenant = provider.tenant();
    let start = *position;
    let mut found = Vec::new();
    for _ in 0..PAGES_MAX {
        let mut page = device_lists_of_people(&sign_on.runtime, tenant.as_ref(), position).await?;
        page.retain(|(account, _)| !provider.inquiries.concern(account));
        for (account, list) in page {
            let grants = list.sign_ons.refreshable(&provider.key);
            let ranked =
                grants.map(|(digest, grant)| (grant.wait_until_ms(), Reverse(grant.confirmed_ms), *digest));
            found.extend(ranked.min().map(|best| (best, account)));
        }
        if found.len() >= CANDIDATES_MAX || *position == start {
            break;
        }
    }
    found.sort();
    found.dedup();
    found.truncate(CANDIDATES_MAX);
    Ok(found
        .into_iter()
        .map(|((.., digest), account)| SignedOn::new(account, digest, provider))
        .collect())
}
