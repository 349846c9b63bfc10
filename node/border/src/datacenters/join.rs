//! Fills a joining data centre with a copy of one peer's rows. See [`tim_store::replication::snapshot`].

pub(crate) mod transfer;

use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::backoff::Backoff;
use tim_core::placement::SLOT_COUNT;
use tim_node_runtime::Runtime;
use tim_node_runtime::datacenters::{DataCenters, Member};
use tim_node_runtime::health::{Component, Effect};
use tim_store::Removal;
use tim_store::replication::snapshot::{CopyToken, Page, Position, Stage};
use tim_telemetry::{attribute, counter, names};
use tokio::time::{Instant, sleep};
use tracing::Instrument;

const RETRY: Backoff = Backoff::from_millis(100, 10_000);
/// Retries of one request, about 25 s in all. Starting over would discard a partly copied conversation.
const REQUEST_RETRIES: u32 = 8;
const SOURCE_POLL: Duration = Duration::from_millis(50);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Why an attempt ended early. The next one resumes from the checkpoint.
enum Interrupted {
    /// Nothing is wrong with the source.
    Restart(&'static str),
    Failed(Report),
}

impl From<Report> for Interrupted {
    fn from(report: Report) -> Self {
        Self::Failed(report)
    }
}

const TAKEN_OVER: Interrupted = Interrupted::Restart("another node or a repartition took over a database");

/// Returns when the copy is complete. Cancel-safe.
#[crate::boxed]
pub(crate) async fn run(runtime: Arc<Runtime>) {
    let Some(data_centers) = runtime.data_centers.as_deref() else {
        return;
    };
    let mut join = Join {
        runtime: &runtime,
        data_centers,
        n_rows: 0,
        logged: Instant::now(),
    };
    let mut failures = 0;
    let mut attempts_without_progress = 0;
    loop {
        let n_rows = join.n_rows;
        let attempt = join
            .attempt(failures)
            .instrument(tracing::info_span!("tim.border join"));
        match attempt.await {
            Ok(()) => break,
            Err(Interrupted::Restart(reason)) => {
                tracing::info!(reason, "resuming the copy from its checkpoint")
            }
            Err(Interrupted::Failed(report)) => {
                runtime.health.raise(Component::Join, Effect::Told, report);
                failures += 1;
            }
        }
        attempts_without_progress = if join.n_rows == n_rows {
            attempts_without_progress + 1
        } else {
            0
        };
        sleep(RETRY.delay(attempts_without_progress)).await;
    }
    tracing::info!(rows = join.n_rows, "the copy is complete");
}

struct Join<'a> {
    runtime: &'a Runtime,
    data_centers: &'a DataCenters,
    /// Rows that this node has copied.
    n_rows: u64,
    logged: Instant,
}

impl Drop for Join<'_> {
    fn drop(&mut self) {
        self.runtime.health.clear(&Component::Join);
    }
}

impl Join<'_> {
    #[crate::boxed]
    async fn attempt(&mut self, failures: usize) -> Result<(), Interrupted> {
        let databases = &self.runtime.databases;
        let token = CopyToken::random();
        let mut position = self.resume(token).await?;
        if position.stage == Stage::Done {
            return Ok(());
        }
        let source = self.choose_source(failures).await;
        let copied = counter(&names::BORDER_JOIN_ROWS);
        let peer = [attribute(&names::BORDER_PEER, source.name.clone())];
        while position.stage != Stage::Done {
            self.report_progress(&source, &position);
            let pages = self.fetch(&source, &position).await?;
            if pages.is_empty() {
                return Err(Interrupted::Restart(
                    "the source deleted entries of the current conversation",
                ));
            }
            for page in pages {
                for (account, sign_ons) in page.sign_ons() {
                    databases.index_identities(&account, &sign_ons).await?;
                }
                if !databases.write_snapshot(position.slot, token, &page).await? {
                    return Err(TAKEN_OVER);
                }
                self.n_rows += page.n_rows() as u64;
                copied.add(page.n_rows() as u64, &peer);
                position = page.next().clone();
            }
        }
        Ok(())
    }

    /// Fences off earlier attempts and deletes what they left incomplete.
    async fn resume(&self, token: CopyToken) -> Result<Position, Interrupted> {
        let databases = &self.runtime.databases;
        let checkpoint = databases.claim_copy(token).await?;
        loop {
            match databases.discard_partial_copy(token, checkpoint).await? {
                Some(Removal::Some) => {}
                Some(Removal::Done) => return Ok(checkpoint.position()),
                Some(Removal::Copying) => return Err(Interrupted::Restart("a repartition is running")),
                None => return Err(TAKEN_OVER),
            }
        }
    }

    /// Waits for a peer that serves joins. Each failure moves on to the next one.
    async fn choose_source(&self, failures: usize) -> Member {
        loop {
            let mut peers = self.data_centers.peers();
            peers.retain(|peer| self.data_centers.channel(peer.number).is_some());
            if let Some(index) = failures.checked_rem(peers.len()) {
                return peers.swap_remove(index);
            }
            sleep(SOURCE_POLL).await;
        }
    }

    async fn fetch(&self, source: &Member, position: &Position) -> Result<Vec<Page>, Report> {
        let mut retries = 0;
        loop {
            let until = self.runtime.databases.map().end_of(position.slot);
            match transfer::fetch(self.runtime, source, position, until).await {
                Err(_) if retries < REQUEST_RETRIES => sleep(RETRY.delay(retries)).await,
                result => return result,
            }
            retries += 1;
        }
    }

    fn report_progress(&mut self, source: &Member, position: &Position) {
        // Slots are filled evenly. The health registry logs every change, so progress is reported in steps of
        // ten.
        let percent = position.slot.0 * 100 / SLOT_COUNT;
        let what = match position.stage {
            Stage::Accounts | Stage::Blocks | Stage::Deletions | Stage::Keys => "accounts",
            Stage::Lists => "conversation lists",
            Stage::Conversations | Stage::Done => "conversations",
        };
        let observed = format!("copying {what} from {}: {} %", source.name, percent / 10 * 10);
        let report = Report::new(&causes::DATA_CENTER_NOT_ACTIVE, observed).with_remedy("wait");
        self.runtime.health.raise(Component::Join, Effect::Told, report);
        if self.logged.elapsed() >= LOG_INTERVAL {
            tracing::info!(
                data_center = source.name,
                percent,
                rows = self.n_rows,
                "copying {what}"
            );
            self.logged = Instant::now();
        }
    }
}
