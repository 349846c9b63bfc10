//! A timeout that does not blame the database for this process's own stalls.

use std::pin::pin;
use std::time::Duration;

/// A stall of any length uses up at most one slice of a timeout.
const SLICES: u32 = 10;

/// Runs `future` for at most `limit`, not counting time in which this process was stopped or starved of CPU.
///
/// With a plain timeout, every pending request would expire at once after a stall, and all connections would
/// be replaced.
pub async fn within<F: Future>(limit: Duration, future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    for _ in 0..SLICES {
        if let Ok(output) = tokio::time::timeout(limit / SLICES, future.as_mut()).await {
            return Some(output);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn stall_of_the_process_does_not_expire_a_request() {
        let limit = Duration::from_millis(100);
        let request = async {
            std::thread::sleep(3 * limit);
            // The response needs a few more turns of the runtime.
            tokio::time::sleep(Duration::from_millis(1)).await;
            tokio::time::sleep(Duration::from_millis(1)).await;
        };
        assert_eq!(within(limit, request).await, Some(()));
        assert_eq!(within(limit, std::future::pending::<()>()).await, None);
    }
}
