//! Publishes the host records of hosted addresses.

use super::{FORWARD_TIMEOUT, Key};
use crate::{Error, Hosts, Network};
use futures::FutureExt as _;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::id::DatabaseName;
use tim_core::placement;
use tim_directory::Directory;
use tim_federation::Address;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::periodic::Periodic;
use tim_proto::peer::v1::DirectoryRecord;
use tokio::time::{sleep, timeout};

/// The maximum number of queued publications. The next scan publishes any that were dropped.
const PENDING_MAX: usize = 16_384;
const FORWARD_BACKOFF: Duration = Duration::from_secs(1);
/// The interval between scans, which find the records whose queued publication was lost when a node
/// restarted.
const SCAN_INTERVAL: Duration = Duration::from_mins(10);
const SCAN_LOOKUPS_AT_ONCE: usize = 4;
const COUNT_INTERVAL: Duration = Duration::from_secs(10);
const COUNT_GAP: Duration = Duration::from_millis(250);

impl Network {
    /// Queues a record for the directory. It is republished if it names this cluster, and otherwise published
    /// once.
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

    /// Publishes every hosted address after each start of this node's directory. Never returns.
    #[crate::boxed]
    pub(crate) async fn publish_hosted(self: Arc<Self>) {
        let mut running = self.directory.running.subscribe();
        loop {
            let directory = running.borrow_and_update().clone();
            let Some(directory) = directory else {
                let _ = running.changed().await;
                continue;
            };
            let job = Publication {
                network: &self,
                directory,
                checked: Mutex::default(),
            };
            tokio::select! {
                () = jobs::repeat(&self.runtime, &job, Schedule::per_cluster(SCAN_INTERVAL)) => {}
                _ = running.changed() => {}
            }
        }
    }

    /// Looks a record up before republishing it, because the database may have been restored from a backup.
    /// Returns whether the directory has responded.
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
        let count = || async {
            let mut total = 0;
            for database in self.database_names() {
                total += self.runtime.databases.count_hosted(&database).boxed().await?;
            }
            self.figures.lock().hosted = total;
            Ok(())
        };
        Periodic::new(&self.runtime.health, "hosted addresses", COUNT_INTERVAL)
            .woken_by(&self.directory.hosted_changed)
            .pause_min(COUNT_GAP)
            .run(count)
            .await;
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

/// Fills one running directory. It stores no position, because the next directory starts empty.
struct Publication<'a> {
    network: &'a Network,
    directory: Directory,
    /// The versions that have been compared with the directory's, which later passes leave out.
    checked: Mutex<HashMap<Address, u64>>,
}

impl Job for Publication<'_> {
    fn kind(&self) -> Kind {
        Kind::AddressPublication
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        true
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.scan(run)
    }
}

impl Publication<'_> {
    #[crate::boxed]
    async fn scan(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let mut result = Ok(());
        // The outage of one database does not keep the others' addresses from being published.
        for database in self.network.database_names() {
            result = result.and(self.scan_database(run, &database).await);
        }
        self.network.figures.lock().scanned = None;
        result
    }

    #[crate::boxed]
    async fn scan_database(&self, run: &mut Run<'_>, database: &DatabaseName) -> Result<(), Stopped> {
        let mut after = None;
        loop {
            let page = self
                .network
                .runtime
                .databases
                .hosted_addresses(database, after)
                .await?;
            let Some(last) = page.last().map(|row| row.cursor) else {
                return Ok(());
            };
            after = Some(last);
            let mut records = Vec::new();
            for row in page {
                let host = run.item("an address", row.cursor.slot(), row.item)?;
                records.extend(host.map(|host| host.record));
            }
            records.retain(|record| self.checked.lock().get(&record.address) != Some(&record.version));
            for records in records.chunks(SCAN_LOOKUPS_AT_ONCE) {
                self.publish(run, records).await?;
            }
            run.pace_at(last.slot()).await?;
        }
    }

    async fn publish(&self, run: &mut Run<'_>, records: &[Hosts]) -> Result<(), Stopped> {
        let mut restorations = Vec::new();
        for record in records {
            restorations.push(self.network.restore(&self.directory, record).boxed());
        }
        for (record, result) in records.iter().zip(join_all(restorations).await) {
            match result {
                Ok(true) => {
                    self.checked.lock().insert(record.address, record.version);
                }
                Err(Error::Storage(report)) => {
                    let slot = placement::slot(record.address.account().as_bytes());
                    run.item::<()>("an address", slot, Err(report))?;
                }
                Ok(false) | Err(_) => run.repeat_soon(),
            }
        }
        if let Some(scanned) = &mut self.network.figures.lock().scanned {
            *scanned += records.len() as u64;
        }
        Ok(())
    }
}
