use super::*;
use std::sync::atomic::{AtomicBool, Ordering};
use tim_catalogue::storage::TIMEOUT;
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::from_millis(20_000, 600_000);

fn every_ten_seconds(health: &HealthRegistry) -> Periodic<'_> {
    Periodic::new(health, "poll", 10 * SECOND)
}

fn outcome(succeeds: bool) -> Result<(), Report> {
    succeeds.then_some(()).ok_or(Report::new(&TIMEOUT, "slow"))
}

/// Runs a step of two seconds for each outcome, and returns the second at which each began.
async fn starts(task: Periodic<'_>, outcomes: &[bool]) -> Vec<u64> {
    let began = Instant::now();
    let mut starts = Vec::new();
    task.run_with((), |(), task| {
        let result = outcome(outcomes[starts.len()]);
        starts.push(began.elapsed().as_secs());
        if starts.len() == outcomes.len() {
            task.stop();
        }
        sleep(2 * SECOND).map(|()| result).boxed()
    })
    .await;
    starts
}

#[tokio::test(start_paused = true)]
async fn options_decide_the_pauses() {
    let health = HealthRegistry::default();
    let task = || every_ten_seconds(&health);
    let closed = watch::channel(()).1;
    for (task, expected) in [
        (task(), [0, 12, 24, 36, 48]),
        (task().delayed(), [10, 22, 34, 46, 58]),
        (task().fixed_rate(), [0, 10, 20, 30, 40]),
        (task().pause_factor(9), [0, 20, 40, 60, 80]),
        (task().backoff(BACKOFF), [0, 22, 64, 76, 98]),
        (task().woken_by(closed), [0, 12, 24, 36, 48]),
    ] {
        assert_eq!(starts(task, &[false, false, true, false, true]).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn wake_up_shortens_neither_a_backoff_nor_the_least_pause() {
    let health = HealthRegistry::default();
    let wake = Notify::new();
    wake.notify_one();
    let task = every_ten_seconds(&health)
        .woken_by(&wake)
        .pause_min(SECOND)
        .backoff(BACKOFF);
    assert_eq!(starts(task, &[false, true, true, true]).await, [0, 22, 25, 37]);
}

#[tokio::test(start_paused = true)]
async fn no_combination_of_options_extends_a_deadline() {
    let health = HealthRegistry::default();
    let wake = Notify::new();
    for options in 0..1 << 6 {
        let mut task = every_ten_seconds(&health).pause_max(11 * SECOND);
        for option in (0..6).filter(|option| options >> option & 1 == 1) {
            task = match option {
                0 => task.jittered(),
                1 => task.backoff(BACKOFF),
                2 => task.pause_factor(50),
                3 => task.pause_min(60 * SECOND),
                4 => task.woken_by(&wake),
                _ => task.fixed_rate(),
            };
        }
        let starts = starts(task, &[false; 40]).await;
        let longest = starts.windows(2).map(|pair| pair[1] - pair[0]).max();
        assert!(longest <= Some(2 + 11), "{options:06b}: {starts:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn lasting_failure_is_listed_until_the_task_succeeds_loses_its_duty_or_ends() {
    let health = HealthRegistry::default();
    let is_broken = AtomicBool::new(false);
    let has_duty = AtomicBool::new(true);
    let mut task = every_ten_seconds(&health)
        .subject("d0")
        .when(|| has_duty.load(Ordering::Relaxed))
        .run(|| async { outcome(!is_broken.load(Ordering::Relaxed)) });
    let mut after = async |seconds: u32| {
        timeout(seconds * SECOND, &mut task).await.unwrap_err();
        health.tasks.failing()
    };
    after(5).await;
    is_broken.store(true, Ordering::Relaxed);
    assert_eq!(after(60).await, []);
    let failing = after(10).await.remove(0);
    assert_eq!((failing.name.as_str(), failing.subject.as_str()), ("poll", "d0"));
    assert_eq!(
        (failing.failing_seconds, failing.last_success_seconds),
        (65, Some(75))
    );
    assert!(failing.problem.starts_with(TIMEOUT.code), "{failing:?}");
    assert!(health.is_ready() && health.reports().is_empty());

    for flag in [&is_broken, &has_duty] {
        flag.store(false, Ordering::Relaxed);
        assert_eq!(after(10).await, []);
        flag.store(true, Ordering::Relaxed);
        assert_eq!(after(70).await.len(), 1);
    }
    drop(task);
    assert_eq!(health.tasks.failing(), []);
}
