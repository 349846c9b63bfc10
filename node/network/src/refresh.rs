//! Background lookups that keep stored records current. No caller waits for them.

use crate::network::cache;
use crate::{Error, Network};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use lru::LruCache;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_core::backoff::Backoff;
use tim_federation::{Address, ClusterId};
use tokio::sync::mpsc;
use tokio::time::Instant;

const QUEUED_MAX: usize = 1_024;
/// Leaves most of the directory's 32 lookups to users.
const RUNNING_MAX: usize = 4;
const TRACKED_MAX: usize = 65_536;
const INTERVAL: Duration = Duration::from_hours(1);
const BACKOFF: Backoff = Backoff::from_millis(1_000, 600_000);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Job {
    /// Queries the directory.
    FindAddress(Address),
    /// Queries the directory and the address's hosts.
    LookUp(Address),
    FindCluster(ClusterId),
    /// Queries the directory for a cluster's key certificate.
    FindKey(ClusterId),
    StoreKnown(ClusterId),
}

/// When a job was last queued, and how long it must wait from then.
type Last = (Instant, Duration);

pub(crate) struct Refreshes {
    sender: mpsc::Sender<Job>,
    receiver: tokio::sync::Mutex<mpsc::Receiver<Job>>,
    last: Mutex<LruCache<Job, Last>>,
}

impl Default for Refreshes {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(QUEUED_MAX);
        Self {
            sender,
            receiver: receiver.into(),
            last: cache(TRACKED_MAX),
        }
    }
}

/// Returns the backoff that follows an attempt at `now`, or `None` if it is too early for one.
fn next_backoff(last: Option<Last>, now: Instant) -> Option<Duration> {
    match last {
        Some((at, backoff)) if now < at + backoff => None,
        Some((at, min)) if now < at + BACKOFF.max * 2 => Some(Backoff { min, ..BACKOFF }.delay(1)),
        _ => Some(BACKOFF.min),
    }
}

impl Refreshes {
    /// Returns false if the queue is full.
    pub(crate) fn queue(&self, job: Job) -> bool {
        self.sender.try_send(job).is_ok()
    }

    /// Queues a job, with an exponential backoff while failures continue.
    pub(crate) fn after_failure(&self, job: Job) {
        let mut last = self.last.lock();
        let now = Instant::now();
        if let Some(backoff) = next_backoff(last.get(&job).copied(), now)
            && self.queue(job)
        {
            last.put(job, (now, backoff));
        }
    }

    pub(crate) fn reset(&self, job: Job) {
        self.last.lock().pop(&job);
    }
}

impl Network {
    /// Looks an address up in the background, because one of its hosts has failed or refused it.
    pub fn refresh(&self, address: &Address) {
        self.refreshes.after_failure(Job::LookUp(*address));
    }

    /// Notes that an address is in use. Such an address is looked up in the directory once an hour.
    pub fn keep_fresh(&self, address: &Address) {
        let job = Job::FindAddress(*address);
        let now = Instant::now();
        let mut last = self.refreshes.last.lock();
        let (at, interval) = last.get_or_insert_mut(job, || (now, INTERVAL));
        if now >= *at + *interval && self.refreshes.queue(job) {
            *at = now;
        }
    }

    #[crate::boxed]
    pub(crate) async fn run_refreshes(self: Arc<Self>) {
        let network = &*self;
        let mut receiver = self.refreshes.receiver.lock().await;
        let jobs = futures::stream::poll_fn(|context| receiver.poll_recv(context));
        let run = |job: Job| async move {
            if let Err(error) = network.run_job(job).boxed().await {
                tracing::debug!(%error, "cannot refresh a record");
            }
        };
        jobs.for_each_concurrent(RUNNING_MAX, run).await;
    }

    async fn run_job(&self, job: Job) -> Result<(), Error> {
        match job {
            Job::FindAddress(address) => match self.find_address(address).await? {
                Some(record) => self.learn(&record).await.map(drop),
                None => Ok(()),
            },
            Job::LookUp(address) => {
                let queries = self.queries(address, self.stored(&address).await?.as_ref());
                let mut queries = FuturesUnordered::from_iter(queries);
                // Each result is stored at once, so that a dead host does not delay the news of a move.
                while let Some(result) = queries.next().await {
                    self.conclude(&address, vec![result]).await?;
                }
                Ok(())
            }
            Job::FindCluster(cluster) => {
                // The cluster may have a new key, and have signed its new address only with that.
                self.find_key(cluster).await?;
                self.find_cluster(cluster).await.map(drop)
            }
            Job::FindKey(cluster) => self.find_key(cluster).await,
            Job::StoreKnown(cluster) => {
                if let Err(report) = self.runtime.databases.mark_known(&cluster).boxed().await {
                    // The next `mark_known` retries.
                    self.usage.known.lock().pop(&cluster);
                    return Err(report.into());
                }
                self.store_offered(cluster).await
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_during_an_outage_and_restarts_after_it() {
        let start = Instant::now();
        let after =
            |backoff, seconds| next_backoff(Some((start, backoff)), start + Duration::from_secs(seconds));
        assert_eq!(next_backoff(None, start), Some(BACKOFF.min));
        assert_eq!(after(BACKOFF.min, 0), None);
        assert_eq!(after(BACKOFF.min, 1), Some(BACKOFF.min * 2));
        assert_eq!(after(BACKOFF.max, 601), Some(BACKOFF.max));
        assert_eq!(after(BACKOFF.max, 3_600), Some(BACKOFF.min));
    }
}
