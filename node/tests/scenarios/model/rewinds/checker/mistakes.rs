//! Points a DSN at a wrong database, and back.

use super::{PROBE_DELAY, REDELIVERY, Runner, while_receiving};
use crate::model::action::{Action, Call, Marker, Role, USERS, User};
use crate::model::checker::{Checked, Violation, check};
use crate::model::driver::{Received, text};
use crate::model::rewinds::event::{Database, Event, Meanwhile, Mistake, Stage, Wrong};
use crate::model::rewinds::placement::Zone;
use crate::model::rewinds::repartition::file;
use crate::model::rewinds::world::World;
use crate::support::rewind::{await_repaired, await_scanned};
use crate::support::{raw, sqlite};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tim_wire::{Command, Encoding};
use tokio::time::{sleep, timeout};

/// All nodes use or refuse a new DSN within this time.
const ADOPTION: Duration = Duration::from_secs(6);
/// Within this further time, they have repaired a copy, and would have deleted the accounts that it lacks.
const REACTION: Duration = Duration::from_secs(8);
/// How long a user waits for a response while a DSN is wrong.
const ATTEMPT: Duration = Duration::from_secs(1);

/// What has acknowledged a message while a DSN was wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Taker {
    Nobody,
    /// The copy, or a repartition's source that stands in because the copy lacks the range.
    Copy,
    Real,
}

type Attempt = (Marker, Call, Taker);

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
        let is_copy = matches!(wrong, Wrong::Dump | Wrong::FirstCopy);
        self.pass(if is_copy { ADOPTION } else { PROBE_DELAY }).await;
        if let Some(repartition) = before.repartition.filter(|_| meanwhile >= Meanwhile::Chat) {
            Box::pin(self.mover.proceed(repartition)).await;
        }
        self.pass(if is_copy { REACTION } else { PROBE_DELAY }).await;
        let copies = if is_copy { &files[..] } else { &[] };
        let attempts = Box::pin(self.attempt(before, (first, mistake), copies)).await;
        if meanwhile >= Meanwhile::Chat {
            for user in (0..USERS).filter(|user| !before.model.deleted.contains(user)) {
                Box::pin(self.claim_name(user, !is_copy || before.has_traces(user, &databases))).await?;
            }
        }
        check!(
            wrong != Wrong::Empty || rows(&files, "sqlite_master") == 0,
            "nodes do not write to an empty database that should hold a range",
            "it has tables"
        );
        // A stand-in counts as a write.
        let is_quiet = meanwhile == Meanwhile::Nothing
            && before.stage() != Stage::CuttingOver
            && self.mover.holder().await == before.holder;
        for database in databases {
            self.point(database, &file(self.cluster, database));
        }
        let rewind = Box::pin(self.recover(before)).await?;
        check!(
            !is_quiet || rewind["state"].as_str() == is_copy.then_some("undone"),
            "a mistake without writes leaves no alarm",
            "{rewind}"
        );
        Box::pin(self.repeat(attempts, &rewind)).await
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

    async fn call(&mut self, marker: Marker, call: Call) -> (u16, Value) {
        Box::pin(
            self.checker
                .driver
                .call(&self.world.model, marker, Role::Admin, call),
        )
        .await
    }

    async fn attempt(
        &mut self,
        before: &World,
        (first, mistake): (Marker, Mistake),
        copies: &[PathBuf],
    ) -> Vec<Attempt> {
        let may_stand_in = !copies.is_empty() && before.databases(mistake.0).contains(&before.holder);
        let mut attempts = Vec::new();
        for (marker, call) in before.posts(first, mistake) {
            let entries = rows(copies, "tim_message");
            let is_moving = before.placement.of_chat(self.world.chats[&marker]) == Zone::Moving;
            let taker = match timeout(ATTEMPT, self.call(marker, call)).await {
                Err(_) | Ok((300.., _)) => Taker::Nobody,
                _ if rows(copies, "tim_message") > entries || (may_stand_in && is_moving) => Taker::Copy,
                _ => Taker::Real,
            };
            attempts.push((marker, call, taker));
            self.checker.driver.receive().await;
        }
        attempts
    }

    /// A stranger tries to register a user's name. That may succeed only if no database knows of the user.
    pub(super) async fn claim_name(&mut self, user: User, is_known: bool) -> Checked {
        let auth = raw::auth(&self.checker.driver.names[user], "a stranger's");
        let post = raw::post(
            self.cluster.port(user % 2),
            Command::Register,
            Encoding::Thrift,
            &auth,
        );
        let response = timeout(ATTEMPT, Box::pin(post)).await;
        check!(
            !(is_known && response.is_ok_and(|ack| ack.ok)),
            "a name stays taken until its loss is confirmed",
            "a stranger has registered that of user {user}"
        );
        self.checker.driver.receive().await;
        Ok(())
    }

    /// Waits until the nodes have settled, and acknowledges the rewind, if there was one. Returns its status
    /// before that. Either database may then serve the moving range.
    async fn recover(&mut self, before: &World) -> Result<Value, Violation> {
        self.pass(ADOPTION).await;
        if let Some(repartition) = before.repartition {
            Box::pin(self.mover.proceed(repartition)).await;
        }
        let cluster = self.cluster;
        let driver = &mut self.checker.driver;
        let rewind = async || Box::pin(cluster.status(0)).await["rewind"].take();
        let mut status = Value::Null;
        if rewind().await["epoch"]
            .as_u64()
            .is_some_and(|epoch| epoch != self.epoch)
        {
            while_receiving(driver, Box::pin(await_scanned(cluster, self.epoch))).await;
            status = rewind().await;
            self.epoch = while_receiving(driver, Box::pin(await_repaired(cluster, self.epoch))).await;
        }
        while_receiving(driver, Box::pin(self.mover.await_cleanup())).await?;
        self.pass(REDELIVERY).await;
        self.world.holder = self.mover.holder().await;
        self.check_epochs().map(|()| status)
    }

    /// Looks for the acknowledged messages, sends all again with their IDs, and returns to the model's
    /// checks.
    async fn repeat(&mut self, attempts: Vec<Attempt>, rewind: &Value) -> Checked {
        let mut absent = Vec::new();
        let mut overtaken = Vec::new();
        for (marker, call, taker) in attempts {
            let (_, page) = self
                .call(marker, Call::ReadMessages(self.world.chats[&marker]))
                .await;
            let is_there = page.to_string().contains(&text(marker));
            if is_there {
                overtaken.append(&mut absent);
            } else {
                absent.push(marker);
            }
            let may_lack = taker == Taker::Nobody || (taker == Taker::Copy && rewind["diverged"] == true);
            check!(
                may_lack || is_there,
                "an acknowledged message is there, or the status says that the copy has it",
                "{call:?} was taken by {taker:?}, and the status was {rewind}"
            );
            let (status, body) = self.call(marker, call).await;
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
        Box::pin(self.checker.sync_outdated_lists()).await?;
        // The model orders search results by step, so it cannot keep a message that was stored after a later
        // one.
        for marker in overtaken {
            let erasure = Action::Api(Role::Admin, Call::DeleteMessage(marker));
            self.world = self.world.after(Event::Step(marker, erasure)).unwrap();
            Box::pin(self.checker.steps(std::iter::once((marker, erasure)))).await?;
        }
        Ok(())
    }
}
