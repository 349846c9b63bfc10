//! Lookups and publications as sequences of queries.

use crate::K;
use crate::driver::{Command, Driver, Outcome, Query};
use crate::error::Error;
use crate::record::{Record, check_key};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// Sends commands to the driver.
#[derive(Clone)]
pub(crate) struct Handle {
    commands: mpsc::Sender<Command>,
    timeout: Duration,
}

impl Handle {
    pub(crate) fn new(commands: mpsc::Sender<Command>, timeout: Duration) -> Self {
        Self { commands, timeout }
    }

    pub(crate) async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Driver) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (reply, result) = oneshot::channel();
        let command: Command = Box::new(move |driver| drop(reply.send(call(driver))));
        self.commands.send(command).await.map_err(|_| Error::Stopped)?;
        result.await.map_err(|_| Error::Stopped)
    }

    pub(crate) async fn closed(&self) {
        self.commands.closed().await;
    }

    #[tracing::instrument(name = "directory.find", level = "debug", skip_all)]
    pub(crate) async fn find(&self, key: &[u8]) -> Result<Option<Record>, Error> {
        check_key(key)?;
        let deadline = self.deadline();
        let mut outcome = self.query(key, Query::Lookup, deadline).await?;
        // A peer that was dialled at a false address stays failed for the whole query. By now its true one is
        // known.
        if outcome.has_address_conflicts
            && !outcome.is_timed_out
            && let Ok(second) = self.query(key, Query::Lookup, deadline).await
        {
            outcome.best = outcome.best.into_iter().chain(second.best).reduce(Record::newer);
            outcome.is_timed_out = second.is_timed_out;
        }
        match outcome.best {
            None if outcome.responses == 0 => Err(Error::NoPeers),
            None if outcome.is_timed_out => Err(Error::Timeout),
            best => Ok(best),
        }
    }

    /// Sends a record to the k closest peers and returns how many of them return it on read-back.
    #[tracing::instrument(name = "directory.publish", level = "debug", skip_all)]
    pub(crate) async fn replicate(&self, key: &[u8], record: &Record) -> Result<usize, Error> {
        let deadline = self.deadline();
        let mut closest = self.query(key, Query::Closest, deadline).await?;
        if closest.has_address_conflicts && !closest.is_timed_out {
            let second = self.query(key, Query::Closest, deadline).await?;
            if !second.is_timed_out {
                closest = second;
            }
        }
        // Disjoint paths return up to k peers each.
        let targets: Vec<_> = closest.peers.into_iter().take(K).collect();
        if targets.is_empty() {
            return Err(Error::NoPeers);
        }
        let put = Query::Put(record.value.clone(), targets.clone());
        self.query(key, put, self.deadline()).await?;
        let read = self.query(key, Query::ReadBack, self.deadline()).await?;
        let copies = match read.best {
            Some(best) if best.supersedes(record) => return Err(Error::Superseded(best)),
            Some(best) if best == *record => targets.iter().filter(|peer| read.peers.contains(peer)).count(),
            _ => 0,
        };
        let targets = targets.len();
        if copies < targets.div_ceil(4) {
            return Err(Error::Unconfirmed { copies, targets });
        }
        Ok(copies)
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.timeout
    }

    async fn query(&self, key: &[u8], query: Query, deadline: Instant) -> Result<Outcome, Error> {
        let key = key.to_vec();
        let (reply, outcome) = oneshot::channel();
        self.call(move |driver| driver.start_query(key, query, deadline, reply))
            .await?;
        outcome.await.map_err(|_| Error::Stopped)?
    }
}
