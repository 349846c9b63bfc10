//! Whether a client is still there. It is asked by a ping of WebSocket, which every client answers without knowing it, on
//! the whole way and not only as far as the next proxy. The ping of tim is answered by nobody.

use tim_core::time::Moment;

/// So much longer a client has whose answer may be on its way, in milliseconds.
const UNREAD_LIMIT_MS: u64 = 10_000;

/// A question under way, or none.
#[derive(Debug, Default)]
pub(super) struct Probe {
    until: Option<Moment>,
    is_sent: bool,
}

impl Probe {
    /// Asks for an answer within a time; whether that is a new question, as one under way that ends earlier goes on.
    pub(super) fn begin(&mut self, now: Moment, answer_limit_ms: u64) -> bool {
        let until = now.plus_ms(answer_limit_ms);
        let is_new = self.until.is_none_or(|earlier| until < earlier);
        if is_new {
            self.until = Some(until);
            self.is_sent = false;
        }
        is_new
    }

    /// Whether the ping has to be written yet.
    pub(super) fn is_to_send(&self) -> bool {
        self.until.is_some() && !self.is_sent
    }

    pub(super) fn sent(&mut self) {
        self.is_sent = true;
    }

    /// Something has come from the client.
    pub(super) fn answered(&mut self) {
        self.until = None;
    }

    /// When the time is up.
    pub(super) fn deadline(&self) -> Option<Moment> {
        self.until
    }

    /// Whether the time is up.
    pub(super) fn is_over(&self, now: Moment) -> bool {
        self.until.is_some_and(|until| until <= now)
    }

    /// The question was behind what a slow line has only now taken.
    pub(super) fn waited_for_line(&mut self, now: Moment) {
        if self.until.is_some() {
            self.go_on(now);
        }
    }

    /// The answer may be waiting, or the question: there is more time.
    pub(super) fn go_on(&mut self, now: Moment) {
        self.until = Some(now.plus_ms(UNREAD_LIMIT_MS));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_says_nothing_in_time_is_gone_unless_it_has_more_time() {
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
