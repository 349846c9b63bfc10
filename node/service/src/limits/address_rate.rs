//! Rate limits per client IP address, on failed logins and registrations.
//!
//! The address is the socket's peer, or the client that a trusted proxy reports. Many clients may share one
//! behind NAT, so only requests that are rare among honest clients are limited this way.

use super::KeyedLimiter;
use super::keyed::KEYS_MAX;
use crate::error::{Error, Limit};
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;
use tim_config::Limits;
use tim_core::rate::Rate;
use tim_node_runtime::clock;
use tim_node_runtime::metrics::Metrics;

/// An idle meter has refilled after this time at any rate per minute, and is evicted.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);

/// One rate limit, with a meter per address.
#[derive(Debug)]
pub struct AddressRate {
    limit: Limit,
    meters: KeyedLimiter<IpAddr>,
}

#[derive(Debug)]
pub struct AddressRates {
    pub wrong_passwords: AddressRate,
    pub wrong_tokens: AddressRate,
    pub registrations: AddressRate,
}

/// Returns the key that an address is limited by: its /64 prefix for IPv6, because one user controls all of
/// it.
pub fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            IpAddr::V6(Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0))
        }
        address => address,
    }
}

impl AddressRate {
    /// Allows `value` requests per minute and address; 0 means no limit. `key` is the configuration key.
    pub fn per_minute(key: &'static str, value: u32) -> Self {
        Self {
            limit: Limit { key, value },
            meters: KeyedLimiter::until_idle(KEYS_MAX, IDLE_TIMEOUT),
        }
    }

    /// Checks the limit without counting a request.
    pub fn look(&self, address: IpAddr, metrics: &Metrics) -> Result<(), Error> {
        let rate = Rate::per_minute(self.limit.value);
        let looked = self.meters.look(network(address), rate, clock::now());
        looked.map_err(|too_fast| self.limit.exceeded(too_fast, metrics))
    }

    /// Counts a request, or fails if it exceeds the limit.
    pub fn take(&self, address: IpAddr, metrics: &Metrics) -> Result<(), Error> {
        self.meters.take_per_minute(network(address), self.limit, metrics)
    }
}

impl AddressRates {
    pub fn new(limits: &Limits) -> Self {
        let failed_logins = || {
            AddressRate::per_minute(
                "limits.failed_logins_per_address_per_minute",
                limits.failed_logins_per_address_per_minute,
            )
        };
        Self {
            wrong_passwords: failed_logins(),
            wrong_tokens: failed_logins(),
            registrations: AddressRate::per_minute(
                "limits.registrations_per_address_per_minute",
                limits.registrations_per_address_per_minute,
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_applies_per_ipv4_address_and_ipv6_prefix() {
        let metrics = Metrics::default();
        let rate = AddressRate::per_minute("limits.test", 2);
        let address = |text: &str| text.parse::<IpAddr>().unwrap();
        for text in ["2001:db8::1", "2001:db8::2"] {
            assert!(rate.take(address(text), &metrics).is_ok());
        }
        assert!(rate.look(address("2001:db8::3"), &metrics).is_err());
        assert!(rate.take(address("2001:db8:0:1::1"), &metrics).is_ok());
        for text in ["192.0.2.1", "::ffff:192.0.2.1"] {
            assert!(rate.take(address(text), &metrics).is_ok());
        }
        assert!(rate.take(address("192.0.2.1"), &metrics).is_err());
        assert!(rate.take(address("192.0.2.2"), &metrics).is_ok());
        let off = AddressRate::per_minute("limits.test", 0);
        assert!((0..10_000).all(|_| off.take(address("192.0.2.1"), &metrics).is_ok()));
    }
}
