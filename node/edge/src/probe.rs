//! Checks that a client is alive with a WebSocket ping. Every client library answers it automatically, and it
//! tests the whole path instead of only the nearest proxy. No client answers the tim protocol's ping.

use tim_core::time::Moment;

/// Extra time for a client whose response may be delayed.
const UNREAD_LIMIT_MS: u64 = 10_000;

/// The probe in progress, if any.
#[derive(Debug, Default)]
pub(super) struct Probe {
    until: Option<Moment>,
    is_sent: bool,
}

impl Probe {
    /// Starts a probe with a timeout. Returns false if a running probe ends no later, in which case that one
    /// continues.
    pub(super) fn begin(&mut self, now: Moment, answer_limit_ms: u64) -> bool {
        let until = now.plus_ms(answer_limit_ms);
        let is_new = self.until.is_none_or(|earlier| until < earlier);
        if is_new {
            self.until = Some(until);
            self.is_sent = false;
        }
        is_new
    }

    /// Returns whether the ping has yet to be written.
    pub(super) fn is_to_send(&self) -> bool {
        self.until.is_some() && !self.is_sent
    }

    pub(super) fn sent(&mut self) {
        self.is_sent = true;
    }

    /// Ends the probe because the client has sent something.
    pub(super) fn answered(&mut self) {
        self.until = None;
    }

    pub(super) fn deadline(&self) -> Option<Moment> {
        self.until
    }

    /// Returns whether the probe has timed out.
    pub(super) fn is_over(&self, now: Moment) -> bool {
        self.until.is_some_and(|until| until <= now)
    }

    /// Extends a running probe whose ping was queued behind output that a slow connection has only just
    /// accepted.
    pub(super) fn waited_for_line(&mut self, now: Moment) {
        if self.until.is_some() {
            self.go_on(now);
        }
    }

    /// Extends the deadline, because the ping or its response may still be queued.
    pub(super) fn go_on(&mut self, now: Moment) {
        self.until = Some(now.plus_ms(UNREAD_LIMIT_MS));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_times_out_unless_it_is_extended() {
        let mut probe = Probe::default();
        assert!(!probe.is_over(Moment(99_000)), "nobody has asked");
        probe.begin(Moment(0), 10_000);
        probe.sent();
        probe.begin(Moment(9_000), 10_000);
        assert!(!probe.is_to_send() && !probe.is_over(Moment(9_999)));
        assert!(probe.is_over(Moment(10_000)));
        probe.go_on(Moment(10_000));
        assert!(!probe.is_over(Moment(19_999)) && probe.is_over(Moment(20_000)));
        probe.waited_for_line(Moment(20_000));
        assert!(!probe.is_over(Moment(29_999)));
        probe.answered();
        probe.waited_for_line(Moment(30_000));
        assert!(!probe.is_over(Moment(99_000)));
        probe.begin(Moment(20_000), 10_000);
        assert!(probe.is_to_send());
        probe.sent();
        probe.begin(Moment(21_000), 1_000);
        assert!(
            probe.is_to_send() && probe.is_over(Moment(22_000)),
            "somebody is in a hurry"
        );
    }
}
