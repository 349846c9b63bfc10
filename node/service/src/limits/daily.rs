//! Enforces `limits.stored_bytes_per_account_per_day` in the memory of the sender's node.

use super::KeyedLimiter;
use crate::error::Error;
use std::time::Duration;
use tim_catalogue::protocol::DAILY_BUDGET_USED;
use tim_core::budget::{Charge, Purpose, RESERVE_BYTES};
use tim_core::id::AccountId;
use tim_core::time::Moment;
use tim_wire::ErrorCode;

pub(super) const KEY: &str = "limits.stored_bytes_per_account_per_day";
/// The most accounts that a node tracks. It evicts those that send least.
const ACCOUNTS_MAX: u64 = 200_000;
/// An idle budget has refilled after this time.
const IDLE_TIMEOUT: Duration = Duration::from_hours(24);

/// A token bucket of bytes for each account.
#[derive(Debug)]
pub(super) struct DailyBudgets {
    /// 0 is no limit.
    bytes_per_day: u64,
    meters: KeyedLimiter<AccountId>,
}

impl DailyBudgets {
    pub(super) fn new(bytes_per_day: u64) -> Self {
        Self {
            bytes_per_day,
            meters: KeyedLimiter::until_idle(ACCOUNTS_MAX, IDLE_TIMEOUT),
        }
    }

    pub(super) fn is_limited(&self) -> bool {
        self.bytes_per_day != 0
    }

    /// Charges an account. The error is permanent for clients, so that their outboxes do not retry.
    pub(super) fn pay(&self, account: &AccountId, charge: Charge, now: Moment) -> Result<(), Error> {
        let limit = self.bytes_per_day;
        let reserve = match charge.purpose {
            Purpose::Content => 0,
            Purpose::Protection => RESERVE_BYTES,
            Purpose::Removal => return Ok(()),
        };
        if limit == 0 {
            return Ok(());
        }
        let meter = self.meters.meter(account.clone());
        let taken = meter.lock().take_daily(charge.bytes, (limit, reserve), now);
        taken.map_err(|too_fast| {
            let detail = format!(
                "the account has used up its daily budget ({KEY} is {limit}); try again in {} s",
                too_fast.wait_ms.div_ceil(1_000)
            );
            Error::refused(ErrorCode::OverEntry, &DAILY_BUDGET_USED, detail)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn used_budget_refuses_only_content_until_it_refills() {
        let budgets = DailyBudgets::new(86_400);
        let pay = |name: &str, purpose, bytes, seconds: u64| {
            let account = AccountId::new(name).unwrap();
            budgets.pay(&account, Charge { purpose, bytes }, Moment(seconds * 1_000))
        };
        assert_eq!(pay("anna", Purpose::Content, 86_400, 0), Ok(()));
        let refusal = pay("anna", Purpose::Content, 600, 0).unwrap_err();
        assert!(refusal.to_string().ends_with("try again in 600 s") && !refusal.is_temporary());
        assert_eq!(pay("otto", Purpose::Content, 600, 0), Ok(()));
        assert_eq!(pay("anna", Purpose::Content, 600, 600), Ok(()));
        let blocks = (0..2_000).filter(|_| pay("anna", Purpose::Protection, 1_024, 600).is_ok());
        assert_eq!(blocks.count() as u64, RESERVE_BYTES / 1_024);
        assert_eq!(pay("anna", Purpose::Removal, 600, 600), Ok(()));
    }
}
