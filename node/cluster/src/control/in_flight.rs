//! Keeps a call running after its caller has given up, so that a retry gets its late response.
//!
//! openraft abandons a heartbeat after one heartbeat interval. If that cancelled the call, a leader whose
//! round trips take longer would never see an acknowledgement, and would lose its quorum to live voters.

use std::time::Duration;
use tokio::task::JoinError;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// At most one running call.
pub(super) struct InFlight<Request, Response> {
    /// The age from which a call no longer stands in for a retry.
    age_max: Duration,
    call: Option<Call<Request, Response>>,
}

struct Call<Request, Response> {
    request: Request,
    sent: Instant,
    task: AbortOnDropHandle<Response>,
}

impl<Request: PartialEq, Response: Send + 'static> InFlight<Request, Response> {
    pub(super) fn new(age_max: Duration) -> Self {
        Self { age_max, call: None }
    }

    /// Returns the response to `request`. It comes from the abandoned call if that is recent and has an equal
    /// request. Otherwise `send` replaces that call.
    pub(super) async fn call(
        &mut self,
        request: Request,
        send: impl Future<Output = Response> + Send + 'static,
    ) -> Result<Response, JoinError> {
        self.call
            .take_if(|call| call.request != request || call.sent.elapsed() >= self.age_max);
        let call = self.call.get_or_insert_with(|| Call {
            request,
            sent: Instant::now(),
            task: AbortOnDropHandle::new(tokio::spawn(send)),
        });
        let response = (&mut call.task).await;
        self.call = None;
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{advance, sleep, timeout};

    const HEARTBEAT: Duration = Duration::from_millis(300);
    const AGE_MAX: Duration = Duration::from_millis(1_800);

    /// Makes one attempt as openraft does. The response is the number of the attempt that was sent.
    async fn attempt(calls: &mut InFlight<char, u32>, request: char, number: u32, ms: u64) -> Option<u32> {
        let send = async move {
            sleep(Duration::from_millis(ms)).await;
            number
        };
        let response = timeout(HEARTBEAT, calls.call(request, send)).await;
        response.ok().map(Result::unwrap)
    }

    #[tokio::test(start_paused = true)]
    async fn slow_member_gets_one_call_at_a_time_and_each_response_counts_once() {
        let mut calls = InFlight::new(AGE_MAX);
        let mut responses = Vec::new();
        for number in 0..12 {
            responses.extend(attempt(&mut calls, 'a', number, 1_000).await);
        }
        assert_eq!(responses, [0, 4, 8]);
    }

    #[tokio::test(start_paused = true)]
    async fn late_response_is_not_used_for_another_request_or_when_it_is_old() {
        let mut calls = InFlight::new(AGE_MAX);
        assert_eq!(attempt(&mut calls, 'a', 0, 400).await, None);
        assert_eq!(attempt(&mut calls, 'b', 1, 200).await, Some(1));

        assert_eq!(attempt(&mut calls, 'b', 2, 400).await, None);
        advance(AGE_MAX).await;
        assert_eq!(attempt(&mut calls, 'b', 3, 200).await, Some(3));
    }
}
