use super::*;
use std::time::Duration;
use tim_store::StoreError;
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

fn database() -> DatabaseName {
    DatabaseName::new("d1").unwrap()
}

/// Repeats a request for 15 s, with a client that waits for at most `limit`.
async fn repeat(limit: Duration, request: impl AsyncFn(&HealthRegistry) -> Outcome) -> Arc<HealthRegistry> {
    let health = Arc::new(HealthRegistry::default());
    let client = async {
        loop {
            let watched =
                health.watch_request(RequestKind::Client("login"), request(&health), |outcome| *outcome);
            let _ = timeout(limit, watched).await;
            sleep(SECOND).await;
        }
    };
    let reviews = async {
        for _ in 0..15 {
            sleep(SECOND).await;
            health.review_requests();
        }
    };
    tokio::select! { () = client => {}, () = reviews => {} }
    assert!(health.is_ready());
    assert!(health.requests.calls.lock().waits.is_empty());
    health
}

fn shown(health: &HealthRegistry) -> String {
    String::from_iter(health.reports().iter().map(|(.., report)| report.observed()))
}

#[tokio::test(start_paused = true)]
async fn hanging_call_is_reported_whether_or_not_its_client_gives_up() {
    for (takes, limit, is_reported) in [
        (60 * SECOND, 99 * SECOND, true),
        (60 * SECOND, SECOND, true),
        (SECOND / 2, SECOND / 4, false),
        (4 * SECOND, 99 * SECOND, false),
    ] {
        let health = repeat(limit, async |health| {
            let call = health.begin_call(Callee::Database(database()));
            sleep(takes).await;
            call.end(true);
            Outcome::Refused
        });
        let text = shown(&*health.await);
        let names_both = text.starts_with("login requests keep failing: TIM-S109 database d1");
        assert_eq!(
            (names_both, !text.is_empty()),
            (is_reported, is_reported),
            "{takes:?} {limit:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn slow_clients_and_limits_are_not_reported() {
    let slow = repeat(99 * SECOND, async |_| std::future::pending().await).await;
    let full = repeat(SECOND, async |_| Outcome::Failed(&node::OVERLOADED)).await;
    let greedy = repeat(SECOND, async |_| {
        let error = StoreError::Overloaded { database: database() };
        note_result(&database(), Some(&error));
        Outcome::Failed(error.cause())
    });
    assert_eq!([slow, full, greedy.await].map(|health| shown(&health)), [""; 3]);
}

#[tokio::test(start_paused = true)]
async fn end_of_an_outage_clears_the_failures_of_its_database() {
    let health = repeat(SECOND, async |_| {
        note_error(&database(), &Report::new(&storage::UNREACHABLE, "d1 is down"));
        Outcome::Failed(&storage::UNREACHABLE)
    })
    .await;
    health.outage_ended(&DatabaseName::new("d0").unwrap());
    assert_eq!(shown(&health), "login requests keep failing: TIM-S103 d1 is down");
    health.outage_ended(&database());
    assert_eq!(shown(&health), "");
}
