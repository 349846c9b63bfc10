//! Collects the dependencies that this node may be cut off from, for its [`tim_core::reachability::Monitor`].

use crate::coalescing::CoalescingQueue;
use std::pin::pin;
use std::time::Duration;
use tim_core::reachability::Dependency;

/// A request that takes longer raises a suspicion, because dropped packets cause an error only at its
/// timeout.
pub const SLOW_REQUEST: Duration = Duration::from_secs(2);

/// A wrong suspicion costs one probe, and moves nothing.
#[derive(Debug, Default)]
pub struct Suspicions(CoalescingQueue<Dependency, ()>);

impl Suspicions {
    pub fn raise(&self, dependency: Dependency) {
        self.0.push(dependency, |()| ());
    }

    /// Runs a request, and suspects its dependency if the request is slow or `has_failed`.
    pub async fn watch<T>(
        &self,
        dependency: &Dependency,
        request: impl Future<Output = T>,
        has_failed: fn(&T) -> bool,
    ) -> T {
        let mut request = pin!(request);
        loop {
            let result = tokio::time::timeout(SLOW_REQUEST, request.as_mut()).await.ok();
            if result.as_ref().is_none_or(has_failed) {
                self.raise(dependency.clone());
            }
            if let Some(result) = result {
                return result;
            }
        }
    }

    /// Waits for suspicions, and takes all of them. It is cancel-safe.
    pub async fn take(&self) -> Vec<Dependency> {
        self.0.take().await.into_keys().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use tim_core::reachability::Kind;

    #[tokio::test(start_paused = true)]
    async fn request_that_hangs_is_suspected_before_it_ends() {
        let suspicions = Suspicions::default();
        let push = Dependency::new(Kind::PushService, "apns");
        suspicions
            .watch(&push, tokio::time::sleep(SLOW_REQUEST / 2), |()| false)
            .await;
        assert_eq!(suspicions.take().now_or_never(), None);
        let hanging = suspicions.watch(&push, std::future::pending(), |()| false);
        assert!(tokio::time::timeout(2 * SLOW_REQUEST, hanging).await.is_err());
        assert_eq!(suspicions.take().now_or_never(), Some(vec![push]));
    }
}
