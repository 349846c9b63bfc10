//! Publishes the host records of hosted addresses.

use super::{FORWARD_TIMEOUT, Key};
use crate::{Error, Hosts, Network};
use futures::FutureExt as _;
use futures::future::join_all;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::backoff::Backoff;
use tim_core::id::DatabaseName;
use tim_directory::Directory;
use tim_federation::Address;
use tim_proto::peer::v1::DirectoryRecord;
use tokio::time::{sleep, timeout};

/// The maximum number of queued publications. The next scan publishes any that were dropped.
const PENDING_MAX: usize = 16_384;
const FORWARD_BACKOFF: Duration = Duration::from_secs(1);
/// The interval between scans, which find the records whose queued publication was lost when a node restarted.
const SCAN_INTERVAL: Duration = Duration::from_mins(10);
const SCAN_BACKOFF: Backoff = Backoff {
    min: Duration::from_secs(2),
    max: SCAN_INTERVAL,
};
const SCAN_LOOKUPS_AT_ONCE: usize = 4;
const COUNT_INTERVAL: Duration = Duration::from_secs(10);
const COUNT_GAP: Duration = Duration::from_millis(250);

impl Network {
    /// Queues a record for the directory. It is republished if it names this cluster, and otherwise published once.
    pub fn publish(&self, record: &Hosts) {
        self.queue_publication(record.address, Some(record.clone()));
    }

    /// Stops republishing an address's record. Other clusters hold it until it expires.
    pub fn unpublish(&self, address: &Address) {
        self.queue_publication(*address, None);
    }

    fn queue_publication(&self, address: Address, record: Option<Hosts>) {
        let mut pending = self.directory.pending.lock();
        // A queued record of a move is still published, and ends the publication by itself.
        let is_kept = |queued: &Hosts| match &record {
            Some(record) => queued.supersedes(Some(record)),
            None => !queued.hosts.contains(&self.id()),
        };
        if pending.len() < PENDING_MAX
            && !pending
                .get(&address)
                .and_then(Option::as_ref)
                .is_some_and(is_kept)
        {
            pending.insert(address, record);
            self.directory.has_pending.notify_one();
        }
    }

    /// Hands queued changes to the directory, on this node or another.
    pub(crate) async fn forward_publications(self: Arc<Self>) {
        loop {
            let first = self
                .directory
                .pending
                .lock()
                .first_key_value()
                .map(|(key, value)| (*key, value.clone()));
            let Some((address, record)) = first else {
                self.directory.has_pending.notified().await;
                continue;
            };
            let result = if self.is_elected() {
                self.publish_here(address, record.clone()).await
            } else {
                self.publish_at_directory_node(address, record.as_ref())
                    .boxed()
                    .await
            };
            if let Err(error) = result {
                tracing::debug!(%error, "cannot hand a record to the directory");
                sleep(FORWARD_BACKOFF).await;
                continue;
            }
            let mut pending = self.directory.pending.lock();
            if pending.get(&address) == Some(&record) {
                pending.remove(&address);
            }
        }
    }

    async fn publish_at_directory_node(
        &self,
        address: Address,
        record: Option<&Hosts>,
    ) -> Result<(), String> {
        let request = DirectoryRecord {
            key: Key::Address(address).encode().into(),
            value: record.map(|record| record.bytes().clone()).unwrap_or_default(),
        };
        let mut client = self.directory_node().await?;
        let reply = timeout(FORWARD_TIMEOUT, client.publish(request)).await;
        let reply = reply.map_err(|error| error.to_string())?;
        reply.map(drop).map_err(|status| status.message().to_owned())
    }

    /// Hands a change to the local directory, which retries failed publications itself.
    pub(super) async fn publish_here(&self, address: Address, record: Option<Hosts>) -> Result<(), String> {
        let directory = self.running_directory().await?;
        let key = Key::Address(address).encode();
        self.directory.hosted_changed.notify_one();
        let (Some(record), Some(network)) = (record, self.this.upgrade()) else {
            return directory.unpublish(&key).await.map_err(|error| error.to_string());
        };
        let mut publication = async move {
            match directory.publish(&key, record.bytes().to_vec()).await {
                // A later change has replaced this one.
                Err(tim_directory::Error::Cancelled) => {}
                Err(tim_directory::Error::Superseded(_)) => network.refresh(&address),
                Err(error @ tim_directory::Error::Full) => network.warn_of_publication(&error),
                _ if !record.hosts.contains(&network.id()) => drop(directory.unpublish(&key).await),
                _ => {}
            }
        }
        .boxed();
        // The first poll sends the command, which keeps the changes of an address in order.
        if (&mut publication).now_or_never().is_none() {
            tokio::spawn(publication);
        }
        Ok(())
    }

    fn warn_of_publication(&self, error: &tim_directory::Error) {
        let report = Report::new(
            &causes::DIRECTORY_UNAVAILABLE,
            format!("cannot publish a host record: {error}"),
        );
        self.directory
            .warnings
            .warn(&report.with_remedy("move users to another cluster"));
    }

    /// Publishes every hosted address after a start of the directory. Never returns.
    pub(super) async fn scan_hosted(&self, directory: &Directory) {
        let (mut checked, mut failures) = (HashMap::new(), 0);
        self.figures.lock().scanned = Some(0);
        loop {
            let mut is_complete = true;
            for database in self.database_names() {
                let result = self
                    .scan_database(directory, &database, &mut checked)
                    .boxed()
                    .await;
                is_complete &= result.unwrap_or(false);
            }
            self.figures.lock().scanned = None;
            let backoff = SCAN_BACKOFF.delay(failures);
            sleep(if is_complete { SCAN_INTERVAL } else { backoff }).await;
            failures = if is_complete {
                0
            } else {
                failures.saturating_add(1)
            };
        }
    }

    /// Republishes one database's hosted records. Returns whether every record could be compared with the directory's.
    /// `checked` has the versions that already were.
    async fn scan_database(
        &self,
        directory: &Directory,
        database: &DatabaseName,
        checked: &mut HashMap<Address, u64>,
    ) -> Result<bool, Error> {
        let (mut after, mut is_complete) = (None, true);
        loop {
            let page = self
                .runtime
                .databases
                .hosted_addresses(database, after.as_ref())
                .await?;
            let Some(last) = page.last() else {
                return Ok(is_complete);
            };
            after = Some(last.record.address);
            let mut records: Vec<Hosts> = page.into_iter().map(|host| host.record).collect();
            records.retain(|record| checked.get(&record.address) != Some(&record.version));
            for chunk in records.chunks(SCAN_LOOKUPS_AT_ONCE) {
                let mut restorations = Vec::new();
                for record in chunk {
                    restorations.push(self.restore(directory, record).boxed());
                }
                for (record, result) in chunk.iter().zip(join_all(restorations).await) {
                    if result? {
                        checked.insert(record.address, record.version);
                    } else {
                        is_complete = false;
                    }
                }
                if let Some(scanned) = &mut self.figures.lock().scanned {
                    *scanned += chunk.len() as u64;
                }
            }
        }
    }

    /// Looks a record up before republishing it, because the database may have been restored from a backup. Returns
    /// whether the directory has responded.
    async fn restore(&self, directory: &Directory, stored: &Hosts) -> Result<bool, Error> {
        let results = join_all(self.queries(stored.address, Some(stored))).await;
        let has_responded = results.first().is_some_and(Result::is_ok);
        let newest = self.conclude(&stored.address, results).await?;
        if let Some(record) = newest.filter(|record| record.hosts.contains(&self.id())) {
            let key = Key::Address(record.address).encode();
            if let Err(error @ tim_directory::Error::Full) =
                directory.republish(&key, record.bytes().to_vec()).await
            {
                self.warn_of_publication(&error);
            }
        }
        Ok(has_responded)
    }

    /// Keeps the number of hosted addresses current. Never returns.
    pub(super) async fn count_hosted(&self) {
        loop {
            let mut total = Some(0_u64);
            for database in self.database_names() {
                let count = self.runtime.databases.count_hosted(&database).boxed().await;
                total = total.zip(count.ok()).map(|(total, count)| total + count);
            }
            if let Some(total) = total {
                self.figures.lock().hosted = total;
            }
            sleep(COUNT_GAP).await;
            let _ = timeout(COUNT_INTERVAL, self.directory.hosted_changed.notified()).await;
        }
    }

    fn database_names(&self) -> Vec<DatabaseName> {
        self.runtime
            .databases
            .map()
            .databases()
            .into_iter()
            .cloned()
            .collect()
    }
}
