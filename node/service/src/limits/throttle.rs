//! Rate limits on requests, and the commands that are disabled.

use super::KeyedLimiter;
use crate::error::Limit;
use parking_lot::Mutex;
use std::sync::Arc;
use tim_config::NodeConfig;
use tim_core::id::{AccountId, DeviceClass};
use tim_core::rate::{Meter, Rate, RateLimited};
use tim_core::time::Moment;

/// The request rate limits per session, account and node, and the set of disabled commands.
#[derive(Debug)]
pub struct Throttle {
    session: (Limit, Option<Rate>),
    account: (Limit, Option<Rate>),
    node: (Limit, Option<Rate>),
    /// The meter of the whole node.
    meter: Mutex<Meter>,
    bots: KeyedLimiter<(AccountId, Option<DeviceClass>)>,
    /// One bit per command.
    off: u128,
}

impl Throttle {
    pub(crate) fn new(config: &NodeConfig) -> Self {
        let rate = |key, value| (Limit { key, value }, Rate::per_second(value));
        let limits = &config.limits;
        Self {
            session: rate(
                "limits.session_requests_per_second",
                limits.session_requests_per_second,
            ),
            account: rate(
                "limits.account_requests_per_second",
                limits.account_requests_per_second,
            ),
            node: rate("limits.node_requests_per_second", limits.node_requests_per_second),
            meter: Mutex::default(),
            bots: KeyedLimiter::default(),
            off: config.sessions.commands_off.iter().fold(0, |off, number| {
                off | 1_u128.checked_shl(u32::from(*number)).unwrap_or(0)
            }),
        }
    }

    /// Counts one request, or returns the first limit that it exceeds. A refused request counts against no
    /// limit.
    pub fn take(
        &self,
        session: &mut Meter,
        account: &mut Meter,
        now: Moment,
    ) -> Result<(), (&Limit, RateLimited)> {
        let mut unmetered = Meter::default();
        let mut shared = self.node.1.map(|_| self.meter.lock());
        let node = shared.as_deref_mut().unwrap_or(&mut unmetered);
        let mut parts = [
            (&self.session, session),
            (&self.account, account),
            (&self.node, node),
        ];
        for ((limit, rate), meter) in &parts {
            let looked = rate.map_or(Ok(()), |rate| meter.look(&rate, now));
            looked.map_err(|too_fast| (limit, too_fast))?;
        }
        for ((limit, rate), meter) in &mut parts {
            let taken = rate.map_or(Ok(()), |rate| meter.take(&rate, now));
            taken.map_err(|too_fast| (&*limit, too_fast))?;
        }
        Ok(())
    }

    /// Returns the meter of a bot's device or of its account, which have no session to hold it.
    pub(crate) fn bot_meter(&self, account: &AccountId, device: Option<DeviceClass>) -> Arc<Mutex<Meter>> {
        self.bots.meter((account.clone(), device))
    }

    /// Returns whether a command is disabled.
    pub fn is_off(&self, number: u8) -> bool {
        1_u128
            .checked_shl(u32::from(number))
            .is_some_and(|bit| self.off & bit != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_names_the_first_limit_and_is_not_counted() {
        let mut config = NodeConfig::default();
        config.limits.session_requests_per_second = 3;
        config.limits.account_requests_per_second = 4;
        config.limits.node_requests_per_second = 5;
        let throttle = Throttle::new(&config);
        let mut meters = [Meter::default(); 4];
        let [first, second, account, other] = &mut meters;
        let now = Moment(1_000);
        let take = |session: &mut Meter, account: &mut Meter| {
            let taken = throttle.take(session, account, now);
            taken.map_err(|(limit, too_fast)| (limit.key, too_fast.wait_ms))
        };
        for _ in 0..3 {
            assert_eq!(take(first, account), Ok(()));
        }
        assert_eq!(
            take(first, account),
            Err(("limits.session_requests_per_second", 334))
        );
        assert_eq!(take(second, account), Ok(()));
        assert_eq!(
            take(second, account),
            Err(("limits.account_requests_per_second", 250))
        );
        assert_eq!(take(second, other), Ok(()));
        assert_eq!(take(second, other), Err(("limits.node_requests_per_second", 200)));
    }

    #[test]
    fn only_listed_commands_are_disabled() {
        let mut config = NodeConfig::default();
        config.sessions.commands_off = vec![22, 97];
        let throttle = Throttle::new(&config);
        let off: Vec<u8> = (0..=255).filter(|number| throttle.is_off(*number)).collect();
        assert_eq!(off, [22, 97]);
    }
}
