//! Repeats one bounded step, such as a poll or a measurement; see `docs/design/tasks.md`.

use crate::health::HealthRegistry;
use crate::health::tasks::Record;
use crate::random;
use futures::future::{BoxFuture, FutureExt as _};
use std::fmt::Display;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::backoff::Backoff;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::Instrument as _;

/// An event that ends a pause early.
pub trait Wake: Send {
    fn woken(&mut self) -> BoxFuture<'_, ()>;
}

impl Wake for &Notify {
    fn woken(&mut self) -> BoxFuture<'_, ()> {
        self.notified().boxed()
    }
}

impl<T: Send + Sync> Wake for watch::Receiver<T> {
    #[crate::boxed]
    async fn woken(&mut self) {
        if self.changed().await.is_err() {
            std::future::pending().await
        }
    }
}

/// The schedule of a periodic task. By default, the first step runs at once, and each step is followed by a
/// pause of one interval, whether or not it fails.
#[must_use]
pub struct Periodic<'a> {
    record: Record<'a>,
    interval: Duration,
    pause_min: Duration,
    pause_max: Duration,
    pause_factor: u32,
    backoff: Option<Backoff>,
    is_delayed: bool,
    is_jittered: bool,
    has_fixed_rate: bool,
    condition: Box<dyn Fn() -> bool + Send + 'a>,
    wake: Option<Box<dyn Wake + 'a>>,
    was_woken: bool,
    is_stopped: bool,
}

impl<'a> Periodic<'a> {
    /// Creates the schedule of a task that its crate's [list](crate::task) declares under `name`.
    pub fn new(health: &'a HealthRegistry, name: &'static str, interval: Duration) -> Self {
        Self {
            record: health.tasks.record(name),
            interval,
            pause_min: Duration::ZERO,
            pause_max: Duration::MAX,
            pause_factor: 0,
            backoff: None,
            is_delayed: false,
            is_jittered: false,
            has_fixed_rate: false,
            condition: Box::new(|| true),
            wake: None,
            was_woken: false,
            is_stopped: false,
        }
    }

    /// Names the database, peer or other subject of a task that runs once for each.
    pub fn subject(mut self, subject: impl Display) -> Self {
        self.record.subject = subject.to_string();
        self
    }

    /// Begins with a pause instead of a step.
    pub fn delayed(mut self) -> Self {
        self.is_delayed = true;
        self
    }

    /// Varies each pause by up to half, so that the nodes do not act together.
    pub fn jittered(mut self) -> Self {
        self.is_jittered = true;
        self
    }

    /// Counts each pause from the start of the last step, so that a slow step does not delay the next.
    pub fn fixed_rate(mut self) -> Self {
        self.has_fixed_rate = true;
        self
    }

    /// Replaces the interval after a failure. A wake-up does not shorten it.
    pub fn backoff(mut self, backoff: Backoff) -> Self {
        self.backoff = Some(backoff);
        self
    }

    /// Pauses at least `factor` times as long as the last step took, which limits a costly step's load.
    pub fn pause_factor(mut self, factor: u32) -> Self {
        self.pause_factor = factor;
        self
    }

    /// Sets the part of each pause that a wake-up does not shorten.
    pub fn pause_min(mut self, pause: Duration) -> Self {
        self.pause_min = pause;
        self
    }

    /// Limits each pause, whatever the other options ask for. Use it for a deadline.
    pub fn pause_max(mut self, pause: Duration) -> Self {
        self.pause_max = pause;
        self
    }

    /// Ends a pause when `wake` is notified or changes, also if that happened during the step.
    pub fn woken_by(mut self, wake: impl Wake + 'a) -> Self {
        self.wake = Some(Box::new(wake));
        self
    }

    /// Skips the step, and clears its failure, unless a condition holds, such as that this node has a duty.
    pub fn when(mut self, condition: impl Fn() -> bool + Send + 'a) -> Self {
        self.condition = Box::new(condition);
        self
    }

    /// Repeats a step until the future is dropped.
    pub fn run<F>(self, mut step: impl FnMut() -> F + Send + 'a) -> BoxFuture<'a, ()>
    where
        F: Future<Output = Result<(), Report>> + Send + 'a,
    {
        self.run_with((), move |(), _| step().boxed())
    }

    /// As [`Self::run`], for a step that neither waits nor fails.
    pub fn run_sync(self, mut step: impl FnMut() + Send + 'a) -> BoxFuture<'a, ()> {
        self.run(move || {
            step();
            std::future::ready(Ok(()))
        })
    }

    /// As [`Self::run`], for a step that keeps state or changes its schedule.
    pub fn run_with<S, F>(mut self, mut state: S, mut step: F) -> BoxFuture<'a, ()>
    where
        S: Send + 'a,
        F: for<'s> FnMut(&'s mut S, &'s mut Self) -> BoxFuture<'s, Result<(), Report>> + Send + 'a,
    {
        Box::pin(async move {
            if self.is_delayed {
                self.pause(Instant::now()).await;
            }
            loop {
                let began = Instant::now();
                if (self.condition)() {
                    let span = self.record.span();
                    let result = step(&mut state, &mut self).instrument(span.clone()).await;
                    self.record.observe(result, &span);
                } else {
                    self.record.clear();
                }
                if self.is_stopped {
                    return;
                }
                self.pause(began).await;
            }
        })
    }

    /// Changes the interval from the next pause on.
    pub fn set_interval(&mut self, interval: Duration) {
        self.interval = interval;
    }

    /// Returns whether a wake-up has started the current step.
    pub fn was_woken(&self) -> bool {
        self.was_woken
    }

    /// Ends the task after the current step.
    pub fn stop(&mut self) {
        self.is_stopped = true;
    }

    /// Waits for the step after the one that started at `began`.
    #[crate::boxed]
    async fn pause(&mut self, began: Instant) {
        let now = Instant::now();
        let backoff = self.backoff.zip(self.record.failures().checked_sub(1));
        let mut pause = backoff.map_or(self.interval, |(backoff, earlier)| backoff.delay(earlier));
        if self.is_jittered {
            pause = Duration::from_millis(random::jittered_ms(pause.as_millis() as u64));
        }
        let least = self.pause_min.max((now - began) * self.pause_factor);
        let start = if self.has_fixed_rate && backoff.is_none() {
            began
        } else {
            now
        };
        let earliest = start + least.min(self.pause_max);
        let due = start + pause.max(least).min(self.pause_max);
        self.was_woken = match &mut self.wake {
            Some(wake) if backoff.is_none() => {
                wait_until(earliest).await;
                timeout_at(due, wake.woken()).await.is_ok()
            }
            _ => {
                wait_until(due).await;
                false
            }
        };
    }
}

/// Only yields if the time has come, because a timer would round up to the next millisecond.
async fn wait_until(due: Instant) {
    if due > Instant::now() {
        sleep_until(due).await;
    } else {
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests;
