//! Points a DSN at a wrong database, and back.

use super::{PROBE_DELAY, REDELIVERY, Runner, while_receiving};
use crate::model::action::{Call, Marker, Role, USERS};
use crate::model::checker::{Checked, Violation, check};
use crate::model::driver::Received;
use crate::model::rewinds::event::{Database, Meanwhile, Mistake, Wrong};
use crate::model::rewinds::repartition::file;
use crate::model::rewinds::world::World;
use crate::support::rewind::await_repaired;
use crate::support::{raw, sqlite};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tim_wire::{Command, Encoding};
use tokio::time::{sleep, timeout};

/// Within this time, the nodes have done all that they do about a new DSN, including the deletion of accounts.
const REACTION: Duration = Duration::from_secs(12);
/// How long a user waits for a response while a DSN is wrong.
const ATTEMPT: Duration = Duration::from_secs(1);

/// Adds up a table's rows in those of the files that exist.
fn rows(files: &[PathBuf], table: &str) -> usize {
    let count = |file: &PathBuf| sqlite::query(file, &format!("SELECT 1 FROM {table}")).len();
    files.iter().filter(|file| file.exists()).map(count).sum()
}

impl Runner<'_> {
    pub(super) async fn mistake(&mut self, before: &World, first: Marker, mistake: Mistake) -> Checked {
        let Mistake(side, wrong, meanwhile) = mistake;
        for (user, device) in &before.online - &self.world.online {
            self.checker.driver.disconnect(user, device).await;
        }
        if wrong == Wrong::FirstCopy {
            // The mark rises, and the nodes see it.
            self.pass(2 * PROBE_DELAY).await;
        }
        let databases = before.databases(side);
        let files = Vec::from_iter(
            databases
                .iter()
                .map(|database| self.prepare(*database, wrong, first)),
        );
        for (database, file) in databases.iter().zip(&files) {
            self.point(*database, file);
        }
        self.pass(PROBE_DELAY).await;
        if let Some(repartition) = before.repartition.filter(|_| meanwhile >= Meanwhile::Chat) {
            Box::pin(self.mover.proceed(repartition)).await;
        }
        let is_copy = matches!(wrong, Wrong::Dump | Wrong::FirstCopy);
        self.pass(if is_copy { REACTION } else { PROBE_DELAY }).await;
        let copies = if is_copy { &files[..] } else { &[] };
        let repeats = Box::pin(self.attempt(before.posts(first, mistake), copies)).await;
        if meanwhile >= Meanwhile::Chat {
            Box::pin(self.check_names()).await?;
        }
        check!(
            wrong != Wrong::Empty || rows(&files, "sqlite_master") == 0,
            "nodes do not write to an empty database that should hold a range",
            "it has tables"
        );
        for database in databases {
            self.point(database, &file(self.cluster, database));
        }
        Box::pin(self.recover(before)).await?;
        Box::pin(self.repeat(repeats)).await
    }

    async fn pass(&mut self, time: Duration) {
        while_receiving(&mut self.checker.driver, Box::pin(sleep(time))).await;
    }

    /// Returns the file that a wrong DSN leads to.
    fn prepare(&self, database: Database, wrong: Wrong, number: Marker) -> PathBuf {
        let new = self
            .cluster
            .directory
            .path()
            .join(format!("wrong-{number}-d{database}.db"));
        match wrong {
            Wrong::Dump => self.snapshots[database].load_into(&new),
            Wrong::FirstCopy => self.first_snapshots[database].copy_to(&new),
            Wrong::Empty => {}
            Wrong::Sibling => return file(self.cluster, 1 - database),
        }
        new
    }

    fn point(&self, database: Database, file: &Path) {
        self.cluster.point_dsn(&format!("d{database}"), file);
    }

    /// Sends messages, and returns those that no real database has acknowledged.
    async fn attempt(&mut self, posts: Vec<(Marker, Call)>, copies: &[PathBuf]) -> Vec<(Marker, Call)> {
        let mut left = Vec::new();
        for (marker, call) in posts {
            let entries = rows(copies, "tim_message");
            let post = self
                .checker
                .driver
                .call(&self.world.model, marker, Role::Admin, call);
            let response = timeout(ATTEMPT, Box::pin(post)).await;
            if !matches!(response, Ok((200..300, _))) || rows(copies, "tim_message") > entries {
                left.push((marker, call));
            }
            self.checker.driver.receive().await;
        }
        left
    }

    pub(super) async fn check_names(&mut self) -> Checked {
        for user in (0..USERS).filter(|user| !self.world.model.deleted.contains(user)) {
            let auth = raw::auth(&self.checker.driver.names[user], "a stranger's");
            let post = raw::post(
                self.cluster.port(user % 2),
                Command::Register,
                Encoding::Thrift,
                &auth,
            );
            let response = timeout(ATTEMPT, Box::pin(post)).await;
            check!(
                !response.is_ok_and(|ack| ack.ok),
                "a name stays taken until its loss is confirmed",
                "a stranger has registered that of user {user}"
            );
            self.checker.driver.receive().await;
        }
        Ok(())
    }

    /// Waits until the nodes have settled. Either database may then serve the moving range.
    async fn recover(&mut self, before: &World) -> Checked {
        self.pass(2 * PROBE_DELAY).await;
        if let Some(repartition) = before.repartition {
            Box::pin(self.mover.proceed(repartition)).await;
        }
        let driver = &mut self.checker.driver;
        let epoch = Box::pin(self.cluster.status(0)).await["rewind"]["epoch"].as_u64();
        if epoch.is_some_and(|epoch| epoch != self.epoch) {
            self.epoch = while_receiving(driver, Box::pin(await_repaired(self.cluster, self.epoch))).await;
        }
        while_receiving(driver, Box::pin(self.mover.await_cleanup())).await?;
        self.pass(REDELIVERY).await;
        self.world.holder = self.mover.holder().await;
        self.check_epochs()
    }

    /// Sends messages again with their IDs, and returns to the model's checks.
    async fn repeat(&mut self, posts: Vec<(Marker, Call)>) -> Checked {
        for (marker, call) in posts {
            let post = self
                .checker
                .driver
                .call(&self.world.model, marker, Role::Admin, call);
            let (status, body) = Box::pin(post).await;
            check!(
                status < 300,
                "chat resumes after a corrected mistake",
                "{call:?}: {body}"
            );
        }
        Box::pin(self.checker.drain(ATTEMPT)).await;
        // A copy still had the texts that were erased after it.
        self.checker.driver.received = Received::default();
        self.checker.driver.subject.webhooks.take_events();
        self.checker.model = self.world.model.clone();
        self.checker.lists.clear();
        Box::pin(self.checker.sync_outdated_lists()).await
    }
}
