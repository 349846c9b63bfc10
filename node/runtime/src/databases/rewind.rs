//! Keeps each database's timeline current, and runs the reads of the repair; see [`tim_core::rewind`].

use super::Databases;
use super::agreement::User;
use super::forward::forward;
use crate::periodic::Periodic;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::{CONTINUITY_ASSUMED, REWOUND};
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, DatabaseName, Slot};
use tim_core::rewind::continuity::{Claims, Continuity};
use tim_core::rewind::{Cause, HighWaterMark, SWITCHOVER_MAX};
use tim_peer::envelope::Envelope;
use tim_store::{Database, Engine, Position, ScanPosition, ScannedPage, StoreError, rewind};
use tokio::time::Instant;

/// How often a database's high-water mark rises while it is written.
const MARK_INTERVAL: Duration = Duration::from_secs(2);
/// The same while a switchover is announced, when only the high-water mark may show the loss of a failed
/// node's commits.
const SWITCHOVER_MARK_INTERVAL: Duration = Duration::from_millis(100);
/// How often, and how many times, a node asks whether the leaving peers have released a database.
const RELEASE_INTERVAL: Duration = Duration::from_millis(200);
const RELEASE_POLLS_MAX: usize = 30;
/// How long a verdict waits for the claim of a live node, and for a replica that is applying the last
/// commits.
const CLAIM_WAIT: Duration = Duration::from_secs(3);
const APPLY_WAIT: Duration = Duration::from_secs(1);
/// The limit of the wait for stopping and starting nodes, however often they restart.
const VERDICT_WAIT_MAX: Duration = Duration::from_secs(20);
const SETTLE_ROUNDS_MAX: usize = 3;
/// For this long after a rewind, a session's request may still name a lost entry.
const STALE_POSITIONS_MS: i64 = 60_000;

forward! {
    pub fn record_repair(name: &DatabaseName, epoch: u64, scanned: Option<Slot>) -> ()
        => rewind::record_repair, write_database;
}

fn addressee(entry: &Entry) -> Option<AccountId> {
    AccountId::new(Envelope::open(&entry.body).ok()?.addressee()?).ok()
}

/// Returns for how long a verdict may still turn into a proof.
fn longest_wait(database: &Database, continuity: &Continuity, claims: &Claims) -> Duration {
    match continuity {
        _ if !database.keeps_receipts() => Duration::ZERO,
        Continuity::Unknown(_) if claims.iter().any(|(_, claim)| claim.is_none()) => CLAIM_WAIT,
        Continuity::Broken if database.engine() != Engine::Sqlite => APPLY_WAIT,
        _ => Duration::ZERO,
    }
}

impl Databases {
    /// Returns the cluster's rewind epoch.
    pub fn rewind_epoch(&self) -> u64 {
        self.store.rewind_epoch()
    }

    /// Returns how often this node has proven that a new server has every acknowledged commit.
    pub fn proven_changes(&self) -> u64 {
        self.agreement.proven_changes.load(Ordering::Relaxed)
    }

    /// Returns how often this node has accepted a new server without the receipts of some writer.
    pub fn assumed_changes(&self) -> u64 {
        self.agreement.assumed_changes.load(Ordering::Relaxed)
    }

    /// See [`tim_store::Store::trusts_absence`].
    pub fn trusts_absence(&self) -> bool {
        self.store.trusts_absence()
    }

    /// Confirms the rewinds up to an epoch, and returns how many were unconfirmed. One database must respond.
    #[crate::boxed]
    pub async fn confirm_rewinds(&self, epoch: u64) -> Result<usize, Report> {
        let map = self.map();
        let ledger = self.store.rewind_summary().ledger;
        let count = ledger
            .unconfirmed()
            .filter(|record| record.rewind.epoch <= epoch)
            .count();
        let mut names = map.databases();
        names.sort_by_key(|name| self.error_at(name).is_some());
        let mut result = Ok(());
        for name in names {
            result = self
                .on_database(name, true, |database| async move {
                    rewind::confirm(&database, epoch).await
                })
                .await;
            if result.is_ok() {
                break;
            }
        }
        self.probe_now();
        result.map(|()| count)
    }

    /// Announces that a database's next change of server within `duration` loses nothing. Returns the end in
    /// Unix milliseconds.
    #[crate::boxed]
    pub async fn announce_switchover(&self, name: &DatabaseName, duration: Duration) -> Result<i64, Report> {
        let until_ms = crate::clock::wall_ms() + duration.min(SWITCHOVER_MAX).as_millis() as i64;
        let stored = if duration.is_zero() { 0 } else { until_ms };
        self.on_database(name, true, |database| async move {
            rewind::announce_switchover(&database, stored).await
        })
        .await?;
        Ok(until_ms)
    }

    /// Waits until this node has checked a database's server, whose high-water mark may then have jumped. For
    /// one caller.
    pub async fn until_settled(&self) {
        self.settled.notified().await;
    }

    /// Probes all databases now. That passes a new epoch or a completed repair on to them, and reads those of
    /// other nodes.
    pub fn probe_now(&self) {
        self.need_probe.notify_waiters();
    }

    /// See [`tim_store::rewind::changed_conversations`].
    #[crate::boxed]
    pub async fn changed_conversations(
        &self,
        position: &ScanPosition,
        since_ns: i64,
    ) -> Result<ScannedPage, Report> {
        self.at_slot(position.slot(), false, |database, epoch| async move {
            rewind::changed_conversations(&database, epoch, position, since_ns, addressee).await
        })
        .await
    }

    /// Makes a prepared database usable, and declares a rewind if it finds one.
    ///
    /// # Errors
    /// [`StoreError::ServersDiffer`] while a peer works with another server.
    #[crate::boxed]
    pub(super) async fn settle(&self, database: &Database) -> Result<(), StoreError> {
        // A missing receipt marks the database as incomplete, which the next round declares.
        for _ in 0..SETTLE_ROUNDS_MAX {
            self.settle_timeline(database).await?;
            match rewind::check_all_receipts(database).await {
                Ok(true) => return Ok(()),
                Ok(false) | Err(StoreError::ServerChanged { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        let database = database.name().clone();
        Err(StoreError::ServerChanged { database })
    }

    /// Has a rewind declared because a conversation ends before an entry that a session has received.
    pub(super) fn note_missing_entries(&self, name: &DatabaseName, position: &Position) {
        // A room's head depends on the reader, and an erased conversation has none.
        if position.windows.is_none() && position.head.0 > 0 {
            self.note_loss(name);
        }
    }

    /// Has a rewind declared because a session has received two entries with the same sequence number.
    pub fn note_reused_number(&self, conversation: ConversationId) {
        let (name, _) = self.place(&conversation.0);
        self.note_loss(&name);
    }

    /// Marks a database as incomplete, unless a known rewind explains the evidence.
    fn note_loss(&self, name: &DatabaseName) {
        let since_rewind_ms = crate::clock::wall_ms() - self.rewind_epoch().cast_signed() * 1_000;
        if since_rewind_ms > STALE_POSITIONS_MS
            && self.trusts_absence()
            && let Ok(database) = self.store.database(name)
            && database.keeps_receipts()
        {
            rewind::note_loss(&database);
        }
    }

    #[crate::boxed]
    async fn settle_timeline(&self, database: &Database) -> Result<(), StoreError> {
        let name = database.name();
        let mut user = None::<User>;
        let mut polls = 0;
        let mut claims = Claims::new();
        let mut first_verdict: Option<Instant> = None;
        // It is read after each query of the peers, because one of them may have settled this very server.
        while !rewind::is_intact(database, self.is_in_map(name)).await? {
            match &user {
                None if polls > 0 => {
                    let continuity = rewind::continuity(database, &claims).await?;
                    let waited = first_verdict.get_or_insert_with(Instant::now).elapsed();
                    let is_awaited = |node: &String| self.awaits_receipts_of(node);
                    let is_early =
                        matches!(&continuity, Continuity::Unknown(nodes) if nodes.iter().any(is_awaited));
                    if waited >= longest_wait(database, &continuity, &claims)
                        && (!is_early || waited >= VERDICT_WAIT_MAX)
                    {
                        return self.change_branch(database, &claims, continuity).await;
                    }
                    tokio::time::sleep(RELEASE_INTERVAL).await;
                }
                None => {}
                Some(user) if user.is_leaving && polls < RELEASE_POLLS_MAX => {
                    tokio::time::sleep(RELEASE_INTERVAL).await
                }
                Some(user) => return Err(user.conflict(database)),
            }
            (user, claims) = self.survey_users(name).await;
            polls += 1;
        }
        self.settled.notify_one();
        Ok(())
    }

    async fn change_branch(
        &self,
        database: &Database,
        claims: &Claims,
        continuity: Continuity,
    ) -> Result<(), StoreError> {
        let name = database.name();
        let code = REWOUND.code;
        let unchecked = match &continuity {
            Continuity::Unknown(nodes) => Vec::from_iter(nodes.iter().map(String::as_str)).join(", "),
            Continuity::Proven | Continuity::Broken => String::new(),
        };
        let epoch = database.high_water_mark().epoch();
        match rewind::settle_with(database, self.is_in_map(name), claims).await? {
            None if continuity == Continuity::Proven => {
                self.agreement.proven_changes.fetch_add(1, Ordering::Relaxed);
                tracing::info!(database = %name, host = database.host(), "the database's new server has every acknowledged commit");
            }
            // With a new epoch, a peer has declared the rewind first.
            None if !unchecked.is_empty()
                && self.is_in_map(name)
                && database.high_water_mark().epoch() == epoch =>
            {
                self.agreement.assumed_changes.fetch_add(1, Ordering::Relaxed);
                let cause = &CONTINUITY_ASSUMED;
                tracing::warn!(code = cause.code, database = %name, nodes = %unchecked, remedy = cause.remedy, "{}", cause.what);
            }
            None => {
                tracing::info!(database = %name, host = database.host(), "the database's server has been checked")
            }
            Some(rewind) if rewind.cause == Cause::Return => {
                let is_diverged = self.store.rewind_summary().is_diverged();
                tracing::warn!(code, database = %name, is_diverged, "the newer database has returned");
            }
            Some(rewind) => {
                if !unchecked.is_empty() {
                    tracing::warn!(code, database = %name, nodes = %unchecked, "cannot tell whether the database has the last commits of these nodes");
                }
                let cause = rewind.cause.name();
                tracing::error!(code, database = %name, cause, intact_until_unix_ms = rewind.intact_ms, "{}", REWOUND.what);
            }
        }
        self.settled.notify_one();
        Ok(())
    }

    /// Advances a database's high-water mark. Of the nodes that write, one is enough. Never returns.
    #[crate::boxed]
    pub(super) async fn advance_high_water_marks(&self, name: &DatabaseName) {
        Periodic::new(&self.registry, "high-water mark", MARK_INTERVAL)
            .subject(name)
            .delayed()
            .run_with(HighWaterMark::default(), |previous, task| {
                self.advance_mark(name, previous, task)
            })
            .await;
    }

    #[crate::boxed]
    async fn advance_mark(
        &self,
        name: &DatabaseName,
        previous: &mut HighWaterMark,
        task: &mut Periodic<'_>,
    ) -> Result<(), Report> {
        let Ok(database) = self.store.database(name) else {
            return Ok(());
        };
        let mut result = Ok(());
        if (*previous == HighWaterMark::default() || database.high_water_mark() == *previous)
            && self.error_at(name).is_none()
        {
            result = rewind::advance_high_water_mark(&database).await.map(drop);
        }
        if rewind::has_old_receipts(&database) && self.error_at(name).is_none() {
            result = result.and(rewind::raise_high_water_mark(&database).await.map(drop));
        }
        *previous = database.high_water_mark();
        task.set_interval(match database.timeline() {
            Some(row) if crate::clock::wall_ms() < row.switchover_until_ms => SWITCHOVER_MARK_INTERVAL,
            _ => MARK_INTERVAL,
        });
        result.map_err(|error| error.report())
    }
}
