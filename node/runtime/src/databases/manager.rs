//! One task per database: reads its DSN, opens and migrates it until that works, and then probes its health.
//!
//! A changed DSN replaces the pool only after it has passed the same checks.

use super::health::Evidence;
use super::{Databases, stats};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, storage as causes};
use tim_config::secrets::{Outbound, files_in_dsn};
use tim_core::id::DatabaseName;
use tim_store::connection::within;
use tim_store::{Content, Database, Engine, Limits, Retry, StoreError, journal, migration, probe, rewind};

/// How often the DSN file is read and a healthy database is probed. With it, `tim status` reports an outage
/// of an idle database within five seconds.
const HEALTHY_INTERVAL: Duration = Duration::from_secs(2);

/// A database that responds to neither the probe nor any request for this long is reported as timed out.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The pause before an empty database is read again, while it is unknown whether it is new.
const UNDECIDED_INTERVAL: Duration = Duration::from_millis(100);

/// Why a database cannot be used, and how certain that is.
type Finding = (Report, Evidence);

/// A handle, and the DSN that it was created from.
#[derive(Debug, Clone)]
struct Opened {
    dsn: String,
    database: Database,
    /// Whether the DSN is the last working copy, not that of the file.
    is_fallback: bool,
}

/// The result of checking a new DSN.
enum Replacement {
    /// It leads to the same data.
    Same,
    /// It leads to another copy, and no peer stays with the current one.
    Copy,
}

/// Returns whether no statement may reach the database, because it is not the cluster's.
fn is_refusal(error: &StoreError) -> bool {
    error.retry() == Retry::AfterRemedy
        || matches!(
            error,
            StoreError::Empty { .. }
                | StoreError::HeldData { .. }
                | StoreError::ServersDiffer { .. }
                | StoreError::SequenceBehind { .. }
        )
}

/// Closing waits for running statements.
fn close_later(database: Database) {
    tokio::spawn(async move { database.close().await });
}

/// What is at the path of a SQLite database. Its connections would keep writing to a file that has left it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FileState {
    Inode(u64),
    Missing,
    /// The database is no file, or its directory cannot be read.
    Unknown,
}

impl FileState {
    fn of(database: &Database) -> Self {
        if database.engine() != Engine::Sqlite {
            return Self::Unknown;
        }
        match std::fs::metadata(database.place()) {
            Ok(metadata) => Self::Inode(metadata.ino()),
            Err(error) if error.kind() == ErrorKind::NotFound => Self::Missing,
            Err(_) => Self::Unknown,
        }
    }

    fn has_lost(self, opened: Self) -> bool {
        match (self, opened) {
            (Self::Missing, _) => true,
            (Self::Inode(now), Self::Inode(before)) => now != before,
            _ => false,
        }
    }
}

/// The connection manager of one database.
#[derive(Debug)]
pub(super) struct Manager {
    pub(super) name: DatabaseName,
    pub(super) dsn_file: Outbound,
    pub(super) retry_interval: Duration,
    pub(super) limits: Limits,
    pub(super) databases: Arc<Databases>,
}

impl Manager {
    fn read_dsn(&self) -> Result<String, Report> {
        let text = tim_config::text::read(&self.dsn_file).map_err(|error| {
            let observed = format!(
                "database {}: cannot read the DSN from {}: {error}",
                self.name,
                self.dsn_file.display()
            );
            Report::new(&causes::SECRET_MISSING, observed)
        })?;
        if text.trim().is_empty() {
            let observed = format!("database {}: {} is empty", self.name, self.dsn_file.display());
            return Err(Report::new(&causes::SECRET_MISSING, observed));
        }
        Ok(text.trim().to_owned())
    }

    /// Returns the handle for a DSN. It reuses `held`, whose pool then keeps its backoff.
    fn handle(&self, dsn: String, held: Option<Opened>) -> Result<Opened, StoreError> {
        if let Some(held) = held.filter(|held| held.dsn == dsn) {
            return Ok(held);
        }
        let database = migration::unchecked(self.databases.store().detached(
            self.name.clone(),
            &dsn,
            self.limits,
        )?);
        Ok(Opened {
            dsn,
            database,
            is_fallback: false,
        })
    }

    /// Migrates a database unless it lacks data that it should hold. Returns `false` while that is unknown.
    async fn prepare(&self, database: &Database) -> Result<bool, StoreError> {
        let mut content = migration::content(database).await?;
        if content == Content::Empty {
            let is_new = self.databases.is_new(database).await;
            if !matches!(is_new, Ok(true)) {
                // Only a read after the verdict proves a loss: a peer may have filled the database meanwhile.
                content = migration::content(database).await?;
                if content == Content::Empty {
                    return is_new;
                }
            }
        }
        match content {
            Content::Partial(table) => Err(migration::empty(
                database,
                &format!("is incomplete: table {table} is missing or still being loaded"),
            )),
            content => {
                if !matches!(content, Content::Empty) {
                    let stored = rewind::stored_epoch(database).await;
                    match stored {
                        Ok(Some((epoch, true))) => self.check_whole_restore(epoch).await?,
                        // An old schema has no timeline.
                        Err(error) if !matches!(content, Content::Outdated) => return Err(error),
                        _ => {}
                    }
                }
                // First, so that a refusal leaves even the schema unchanged.
                self.databases.reach_floor(database).await?;
                migration::prepare(database).await?;
                journal::check_hidden_sequence(database).await.map(|()| true)
            }
        }
    }

    /// Refuses a restore that is new to the cluster while another DSN leads to data from before it. Its epoch
    /// starts no repair.
    #[crate::boxed]
    async fn check_whole_restore(&self, epoch: u64) -> Result<(), StoreError> {
        if epoch <= self.databases.rewind_epoch() {
            return Ok(());
        }
        for other in self.databases.declared() {
            if other != self.name
                && self
                    .epoch_behind_dsn(&other)
                    .await
                    .is_some_and(|found| found < epoch)
            {
                return Err(StoreError::ServersDiffer {
                    database: self.name.clone(),
                    reason: format!(
                        "its DSN leads to a restored backup, but that of {other} leads to data from before that restore; \
                         change the DSNs of all databases or of none"
                    ),
                });
            }
        }
        Ok(())
    }

    /// Returns the epoch of the data that a database's DSN file now leads to, if that can be read.
    async fn epoch_behind_dsn(&self, name: &DatabaseName) -> Option<u64> {
        let file = self.databases.agreement.dsn_files.lock().get(name).cloned()?;
        let dsn = tim_config::text::read(&file).ok()?;
        let database = self
            .databases
            .store()
            .detached(name.clone(), dsn.trim(), self.limits)
            .ok()?;
        let content = migration::content(&database).await.ok();
        let stored = match content {
            None | Some(Content::Empty) => None,
            Some(_) => rewind::stored_epoch(&database).await.ok().flatten(),
        };
        close_later(database);
        stored.map(|(epoch, _)| epoch)
    }

    /// Refuses a copy that has run as another cluster, as long as `current` works. Nothing of it may have
    /// been adopted yet.
    #[crate::boxed]
    async fn refuse_clone(&self, current: &Database, candidate: &Database) -> Result<(), StoreError> {
        let Some(theirs) = rewind::ancestry(candidate).await? else {
            return Ok(());
        };
        let Some(Ok(Some(own))) = within(SILENCE_MAX, rewind::ancestry(current)).await else {
            return Ok(());
        };
        let Some(part) = theirs.foreign_part(&own, self.databases.rewind_epoch()) else {
            return Ok(());
        };
        // If a peer has adopted the candidate, its mark outdates the current database.
        self.databases.other_user(&self.name).await;
        if !matches!(rewind::is_intact(current, true).await, Ok(true)) {
            return Ok(());
        }
        Err(StoreError::ServersDiffer {
            database: self.name.clone(),
            reason: format!(
                "its new DSN leads to a copy at {} with {part} that this cluster has never had, such as a staging copy; \
                 correct the DSN, or stop the current database to use the copy",
                candidate.place()
            ),
        })
    }

    /// [`Self::refuse_clone`] for a node that starts with a changed DSN.
    async fn refuse_clone_at_start(&self, candidate: &Opened) -> Result<(), StoreError> {
        let saved = || self.databases.agreement.volume.get()?.dsn(&candidate.database);
        let dsn = self.fallback_dsn().or_else(saved);
        let dsn = dsn.filter(|dsn| *dsn != candidate.dsn && !self.databases.is_open(&self.name));
        let Some(previous) = dsn.and_then(|dsn| self.handle(dsn, None).ok()) else {
            return Ok(());
        };
        let checked = self.refuse_clone(&previous.database, &candidate.database).await;
        close_later(previous.database);
        checked
    }

    /// [`Self::prepare`] for a database that replaces an open one.
    async fn prepare_again(&self, database: &Database) -> Result<(), StoreError> {
        if self.prepare(database).await? {
            Ok(())
        } else {
            Err(migration::empty(database, "is empty, and may have held a range"))
        }
    }

    /// Tries to open the database. Until one `is_hidden`, requests get its connection errors, but pass no
    /// fence.
    #[crate::boxed]
    async fn open(&self, held: &mut Option<Opened>, is_hidden: &mut bool) -> Result<Option<Opened>, Finding> {
        let dsn = self
            .read_dsn()
            .or_else(|report| held.as_ref().map(|held| held.dsn.clone()).ok_or(report));
        let opened = self.handle(dsn.map_err(|report| (report, Evidence::Certain))?, held.take());
        let opened = opened.map_err(|error| (error.report(), Evidence::Certain))?;
        *held = Some(opened.clone());
        if !*is_hidden {
            self.databases.store().insert(opened.database.clone());
        }
        let prepared = match self.refuse_clone_at_start(&opened).await {
            Ok(()) => self.prepare(&opened.database).await,
            Err(error) => Err(error),
        };
        let checked = match prepared {
            Ok(true) => self.databases.settle(&opened.database).await,
            Ok(false) => return Ok(None),
            Err(error) => Err(error),
        };
        self.databases
            .store()
            .note_loss(&self.name, checked.as_ref().err());
        let Err(error) = checked else {
            return Ok(Some(opened));
        };
        if is_refusal(&error) {
            self.databases.store().remove(&self.name);
            *is_hidden = true;
            // The next handle opens the file or server that is there by then.
            *held = self.handle(opened.dsn, None).ok();
            close_later(opened.database);
        }
        let evidence = match Evidence::of(&error) {
            Some(Evidence::Transient) => Evidence::Transient,
            _ => Evidence::Certain,
        };
        Err((error.report(), evidence))
    }

    /// Returns the last working DSN, with the copies of its changed files, if it differs from the present
    /// one.
    fn fallback_dsn(&self) -> Option<String> {
        let text = self.dsn_file.read_copy(tim_config::text::read)?;
        let mut dsn = text.trim().to_owned();
        for file in files_in_dsn(&text) {
            if let Some(copy) = self.dsn_file.file(file).copy()
                && std::fs::read(file).ok() != std::fs::read(&copy).ok()
            {
                dsn = dsn.replace(file, &copy.to_string_lossy());
            }
        }
        (self.read_dsn().ok().as_ref() != Some(&dsn)).then_some(dsn)
    }

    /// Opens the database with the last working DSN if the node has not had it open yet, and its `attempt`
    /// with the file's DSN has failed. [`Self::monitor`] then retries the file's DSN like any other
    /// replacement.
    #[crate::boxed]
    async fn fall_back(&self, attempt: &Result<Option<Opened>, Finding>) -> Option<Opened> {
        let dsn = self
            .fallback_dsn()
            .filter(|_| !self.databases.is_open(&self.name))?;
        let refusal = match attempt {
            // Opening does not need the privileges to store a message.
            Ok(opened) => probe::run(&opened.as_ref()?.database).await.err()?.report(),
            Err((report, _)) => report.clone(),
        };
        let opened = self.handle(dsn, None).ok()?;
        if self.prepare_again(&opened.database).await.is_err()
            || self.databases.settle(&opened.database).await.is_err()
        {
            close_later(opened.database);
            return None;
        }
        self.databases.observe_dsn(&self.name, Some(refusal));
        Some(Opened {
            is_fallback: true,
            ..opened
        })
    }

    /// `held` is the handle to try first when the database is opened again.
    async fn open_until_ready(&self, mut held: Option<Opened>) -> Opened {
        let mut is_hidden = self.databases.is_open(&self.name);
        loop {
            let mut attempt = self.open(&mut held, &mut is_hidden).await;
            if let Some(opened) = self.fall_back(&attempt).await {
                attempt = Ok(Some(opened));
            }
            match attempt {
                Ok(Some(opened)) => {
                    self.databases.store().note_loss(&self.name, None);
                    self.databases.store().insert(opened.database.clone());
                    return opened;
                }
                Ok(None) => {
                    self.databases.health.answered(&self.name, false);
                    tokio::time::sleep(UNDECIDED_INTERVAL).await;
                }
                Err((report, evidence)) => {
                    self.databases.end_raise_after(&self.name, &report);
                    self.databases.record_failure(&self.name, report, evidence);
                    self.databases.request_connections(&self.name).await;
                    tokio::time::sleep(self.retry_interval).await;
                }
            }
        }
    }

    /// Probes the database until it must be reopened, because it is refused, its file is gone, or its DSN
    /// leads to another copy. Returns the next handle.
    async fn monitor(&self, mut current: Opened) -> Option<Opened> {
        let mut candidate = None;
        let mut saved = None;
        let mut file = FileState::of(&current.database);
        loop {
            if FileState::of(&current.database).has_lost(file) {
                self.await_file(&current).await;
                return self.handle(current.dsn, None).ok();
            }
            self.save_dsn(&current, &mut saved).await;
            self.databases.resize_pool(&current.database);
            let requested = self.databases.need_probe.notified();
            if let Err(error) = self.probe(&current.database).await
                && is_refusal(&error)
            {
                self.databases.store().note_loss(&self.name, Some(&error));
                close_later(current.database);
                return self.handle(current.dsn, None).ok();
            }
            self.databases.settle_account_rule().await;
            self.databases.request_connections(&self.name).await;
            let interval = match self.databases.error_at(&self.name) {
                Some(_) => self.retry_interval,
                None => HEALTHY_INTERVAL,
            };
            let _ = tokio::time::timeout(interval, requested).await;
            match self.replacement(&current, &mut candidate).await {
                Some((Replacement::Same, opened)) => {
                    self.databases.store().insert(opened.database.clone());
                    tracing::info!(database = %self.name, "database reopened");
                    current = opened;
                    file = FileState::of(&current.database);
                }
                Some((Replacement::Copy, opened)) => {
                    let error = StoreError::ServerChanged {
                        database: self.name.clone(),
                    };
                    self.databases
                        .record_failure(&self.name, error.report(), Evidence::Transient);
                    return Some(opened);
                }
                None => {}
            }
        }
    }

    /// Closes a database whose file is gone, and waits for a file or another DSN. Opening it would create an
    /// empty file, and delete a write-ahead log that was left behind.
    #[crate::boxed]
    async fn await_file(&self, gone: &Opened) {
        self.databases.store().remove(&self.name);
        close_later(gone.database.clone());
        let observed = format!(
            "database {}: {} was moved, deleted or replaced",
            self.name,
            gone.database.place()
        );
        loop {
            let report = Report::new(&causes::DATABASE_FILE_GONE, observed.as_str());
            self.databases
                .record_failure(&self.name, report, Evidence::Certain);
            tokio::time::sleep(self.retry_interval).await;
            if FileState::of(&gone.database) != FileState::Missing
                || self.read_dsn().is_ok_and(|dsn| dsn != gone.dsn)
            {
                return;
            }
        }
    }

    /// Keeps the DSN in use for [`Self::refuse_clone_at_start`]. `saved` is the last one, with the generation
    /// of its key.
    #[crate::boxed]
    async fn save_dsn(&self, current: &Opened, saved: &mut Option<(String, u32)>) {
        let wanted = Some((current.dsn.clone(), rewind::dsn_key_generation(&current.database)));
        if *saved != wanted
            && let Some(volume) = self.databases.agreement.volume.get()
        {
            volume.save_dsn(&current.database, &current.dsn).await;
            *saved = wanted;
        }
    }

    /// Returns the handle of a changed DSN once it may be used. Until then it is reported, and kept in
    /// `candidate`.
    #[crate::boxed]
    async fn replacement(
        &self,
        current: &Opened,
        candidate: &mut Option<Opened>,
    ) -> Option<(Replacement, Opened)> {
        let held = candidate.take();
        let dsn = self.read_dsn();
        let unreadable = dsn.clone().err().filter(|_| current.is_fallback);
        let dsn = dsn.ok().filter(|dsn| *dsn != current.dsn);
        let checked = match dsn.map(|dsn| self.handle(dsn, held)).transpose() {
            Ok(Some(opened)) => match self.check(&current.database, &opened.database).await {
                Ok(replacement) => Ok(Some((replacement, opened))),
                Err(error) => {
                    if is_refusal(&error) {
                        close_later(opened.database);
                    } else {
                        *candidate = Some(opened);
                    }
                    Err(error)
                }
            },
            other => other.map(|_| None),
        };
        if !matches!(
            checked,
            Ok(Some((Replacement::Copy, _))) | Err(StoreError::ServersDiffer { .. })
        ) {
            self.databases.set_leaving(&self.name, false);
        }
        // The previous server is gone, and the new one is empty.
        let is_gone = self
            .databases
            .health
            .refuses_reads(&self.name, crate::clock::now());
        self.databases
            .store()
            .note_loss(&self.name, checked.as_ref().err().filter(|_| is_gone));
        self.databases.observe_dsn(
            &self.name,
            checked.as_ref().err().map(StoreError::report).or(unreadable),
        );
        checked.ok().flatten()
    }

    async fn check(&self, current: &Database, candidate: &Database) -> Result<Replacement, StoreError> {
        self.refuse_clone(current, candidate).await?;
        self.prepare_again(candidate).await?;
        // It needs the privileges to store a message.
        match probe::run(candidate).await {
            Ok(()) | Err(StoreError::ServerChanged { .. }) => {}
            Err(error) => return Err(error),
        }
        let has_data = self.databases.should_hold_data(&self.name);
        if has_data {
            // Only the same database sees the new mark. This fails if the old DSN no longer works.
            let _ = within(SILENCE_MAX, rewind::raise_high_water_mark(current)).await;
        }
        if rewind::is_intact(candidate, has_data).await?
            && (!has_data || rewind::check_all_receipts(candidate).await?)
        {
            return Ok(Replacement::Same);
        }
        self.databases.set_leaving(&self.name, true);
        match self.databases.other_user(&self.name).await {
            // The peer may have adopted this very copy meanwhile.
            Some(user) if !user.is_leaving && !rewind::is_intact(candidate, has_data).await? => {
                Err(user.conflict(candidate))
            }
            _ => Ok(Replacement::Copy),
        }
    }

    /// Probes the database, and handles a change of what its DSN leads to.
    async fn probe_and_settle(&self, database: &Database) -> Result<(), StoreError> {
        let probed = match probe::run(database).await {
            Ok(()) if rewind::is_timeline_outdated(database) => rewind::update_timeline(database).await,
            Ok(()) => return Ok(()),
            Err(error) => Err(error),
        };
        match probed {
            Ok(()) => {}
            Err(StoreError::ServerChanged { .. }) => self.check_again(database).await?,
            Err(error @ (StoreError::Engine { .. } | StoreError::DamagedRow { .. })) => {
                match migration::content(database).await {
                    Ok(Content::Empty) => return Err(migration::empty(database, "has become empty")),
                    Ok(Content::Outdated) => self.check_again(database).await?,
                    _ => return Err(error),
                }
            }
            Err(error) => return Err(error),
        }
        self.databases.need_map.notify_one();
        Ok(())
    }

    #[crate::boxed]
    async fn check_again(&self, database: &Database) -> Result<(), StoreError> {
        // A connection that still leads to the previous server must not be taken for that server's return.
        database.reconnect();
        self.prepare_again(database).await?;
        self.databases.settle(database).await
    }

    /// Runs one probe to its end, so that the pool sees its timeout, but reports silence earlier.
    #[crate::boxed]
    async fn probe(&self, database: &Database) -> Result<(), StoreError> {
        let health = &self.databases.health;
        let before = health.answers(&self.name);
        let mut probe = pin!(self.probe_and_settle(database));
        let result = match within(SILENCE_MAX, probe.as_mut()).await {
            Some(result) => result,
            None => {
                if health.answers(&self.name) == before && health.at(&self.name).is_none() {
                    let name = &self.name;
                    let place = database.place();
                    let seconds = SILENCE_MAX.as_secs();
                    let observed = format!("database {name} ({place}) has not responded for {seconds} s");
                    health.record_failure(name, Report::new(&causes::TIMEOUT, observed), Evidence::Transient);
                }
                probe.await
            }
        };
        health.probed(&self.name, &result, before, crate::clock::now());
        result
    }
}

/// Opens a database and keeps it open until the task is aborted.
pub(super) async fn keep(manager: Manager) {
    let dsn_files = &manager.databases.agreement.dsn_files;
    dsn_files
        .lock()
        .insert(manager.name.clone(), manager.dsn_file.to_path_buf());
    let first = manager.open_until_ready(None).await;
    // Before the database counts as open, so that the status of an open database always has its schema
    // version.
    stats::learn_schema(&manager.databases, &manager.name).await;
    manager.databases.is_open_now(&manager.name);
    let monitoring = async {
        let databases = &manager.databases;
        let mut opened = first;
        loop {
            let next = manager.monitor(opened).await;
            databases.store().remove(&manager.name);
            databases.observe_dsn(&manager.name, None);
            opened = manager.open_until_ready(next).await;
            databases.set_leaving(&manager.name, false);
            databases.need_map.notify_one();
            tracing::info!(database = %manager.name, "database reopened");
        }
    };
    tokio::select! {
        () = stats::follow(&manager.databases, &manager.name) => {}
        () = stats::analyze_outgrown(&manager.databases, &manager.name) => {}
        () = Box::pin(monitoring) => {}
        () = manager.databases.follow_departures() => {}
        () = manager.databases.keep_writers(&manager.name) => {}
        () = manager.databases.advance_high_water_marks(&manager.name) => {}
    }
}
