//! Runs a history with rewinds on the model and on real nodes.

mod mistakes;

use super::event::{Event, Loss, Stage};
use super::placement::{HIGH_FROM, Placement};
use super::repartition::{COPY_DELAY, Mover, file};
use super::world::World;
use crate::model::action::{Action, DEVICES, Device, Marker, Policy, User};
use crate::model::checker::{BATCH_PAUSE, Checked, Checker, Violation, check, devices};
use crate::model::driver::Driver;
use crate::model::subject::{Subject, Topology};
use crate::support::raw::{self, Raw};
use crate::support::rewind::{
    Snapshot, acknowledge, await_repaired, await_scanned, await_settled, await_writers,
};
use crate::support::{TestCluster, Wait, eventually, loud_lines, sqlite, virtual_time};
use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::time::Duration;
use tempfile::TempDir;
use tim_wire::{Command, Encoding};
use tokio::time::{sleep, timeout};

/// How often a waiting client reads, and a stranger tries to register.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Every node probes every database within this time.
const PROBE_DELAY: Duration = Duration::from_millis(2_100);
/// The time after a repair in which messages are redelivered and `changed` events are sent.
const REDELIVERY: Duration = Duration::from_millis(2_500);
/// The warnings of each node that a violation shows.
const LOG_LINES_MAX: usize = 12;

struct Runner<'a> {
    cluster: &'a TestCluster,
    checker: Checker<'a>,
    mover: Mover<'a>,
    world: World,
    /// By database.
    snapshots: Vec<Snapshot>,
    first_snapshots: Vec<Snapshot>,
    epoch: u64,
}

pub(super) async fn run(placement: Placement, history: &[Event]) -> Checked {
    let backups = TempDir::new().unwrap();
    let sections = format!(
        "[partitioning]\nlayout = [{{ from = 0, database = \"d0\" }}, {{ from = {HIGH_FROM}, database = \"d1\" }}]\n\
         [backup]\ndirectory = {:?}\n",
        backups.path()
    );
    let subject = Box::pin(Subject::start(Topology::Cluster, Policy::Plain, &sections)).await;
    let cluster = subject.cluster.as_ref().unwrap();
    let mover = Box::pin(Mover::connect(cluster)).await;
    let mut runner = Runner {
        cluster,
        checker: Checker::new(Box::pin(placement.populate(&subject)).await),
        mover,
        world: World::new(placement),
        snapshots: Vec::new(),
        first_snapshots: Vec::new(),
        epoch: 0,
    };
    runner.checker.model = runner.world.model.clone();
    let founders = BTreeSet::from_iter(runner.world.online.iter().map(|online| online.0));
    explained(cluster, "at the start", Box::pin(runner.welcome(founders))).await?;
    runner.first_snapshots = snapshots(cluster).await;
    let mut since = "before any rewind".to_owned();
    for (number, &event) in (1_usize..).zip(history) {
        let Some(next) = runner.world.after(event) else {
            continue;
        };
        let World {
            repartition, holder, ..
        } = runner.world;
        let state = format!("event {number}, {event:?}, with the range in d{holder} and {repartition:?}");
        explained(
            cluster,
            &format!("{state}, {since}"),
            Box::pin(runner.perform(event, next)),
        )
        .await?;
        if matches!(event, Event::Rewind(_) | Event::Mistake(..)) {
            since = format!("after {state}, which lost the users {:?}", runner.world.lost);
        }
    }
    let world = runner.world.clone();
    explained(
        cluster,
        &format!("at the end, {since}"),
        Box::pin(runner.audit(&world)),
    )
    .await
}

async fn snapshots(cluster: &TestCluster) -> Vec<Snapshot> {
    vec![
        Snapshot::take(&file(cluster, 0)).await,
        Snapshot::take(&file(cluster, 1)).await,
    ]
}

/// Adds the place and the nodes' last warnings to a violation. A panic, such as that of a wait, becomes one
/// too, so that it is shrunk.
async fn explained(cluster: &TestCluster, place: &str, task: LocalBoxFuture<'_, Checked>) -> Checked {
    let Violation { rule, detail } = match AssertUnwindSafe(task).catch_unwind().await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(violation)) => violation,
        Err(panic) => {
            let message = panic.downcast_ref::<String>().map(String::as_str);
            let message = message
                .or(panic.downcast_ref::<&str>().copied())
                .unwrap_or_default();
            Violation {
                rule: "no wait times out, and no connection closes",
                detail: message.lines().next().unwrap_or_default().to_owned(),
            }
        }
    };
    let mut detail = format!("{place}: {detail}");
    for (index, node) in cluster.nodes.iter().enumerate() {
        let log = cluster.log(index);
        let lines = loud_lines(&log);
        for line in &lines[lines.len().saturating_sub(LOG_LINES_MAX)..] {
            detail += &format!("\n  {}: {line}", node.name);
        }
    }
    Err(Violation { rule, detail })
}

/// Runs a task while the online devices read and confirm their frames.
async fn while_receiving<T>(driver: &mut Driver<'_>, mut task: LocalBoxFuture<'_, T>) -> T {
    loop {
        if let Ok(done) = timeout(RETRY_INTERVAL, &mut task).await {
            return done;
        }
        Box::pin(driver.receive()).await;
    }
}

/// Registers a name as soon as a node accepts that.
async fn register_when_free(port: u16, name: &str) -> Checked {
    let auth = raw::auth(name, "secret");
    let mut wait = Wait::start();
    loop {
        let ack = Box::pin(raw::post(port, Command::Register, Encoding::Thrift, &auth)).await;
        if ack.ok {
            return Ok(());
        }
        check!(wait.continues(), "an unused name can be registered", "{ack:?}");
        sleep(RETRY_INTERVAL).await;
    }
}

impl Runner<'_> {
    async fn perform(&mut self, event: Event, next: World) -> Checked {
        let before = std::mem::replace(&mut self.world, next);
        let subject = self.checker.driver.subject;
        if before.stage() == Stage::Switched && matches!(event, Event::Advance | Event::Rewind(_)) {
            // The model's reverse copy does not lag.
            sleep(COPY_DELAY).await;
        }
        match event {
            Event::Step(marker, action) => Box::pin(self.step(&before, marker, action)).await?,
            Event::Register(user) => {
                self.checker.model = self.world.model.clone();
                Box::pin(self.register(BTreeSet::from([user]))).await?;
                Box::pin(self.welcome(BTreeSet::from([user]))).await?;
            }
            Event::TrustCaches => {
                while_receiving(&mut self.checker.driver, Box::pin(subject.await_trusted_caches())).await;
            }
            Event::Start(_) | Event::Advance => {
                let repartition = self.world.repartition.unwrap();
                let holder = self.world.holder;
                Box::pin(self.mover.enter(repartition, holder)).await?;
            }
            Event::Switchover => Box::pin(self.switch_over()).await?,
            Event::Snapshot => self.snapshots = snapshots(self.cluster).await,
            Event::Mistake(first, mistake) => Box::pin(self.mistake(&before, first, mistake)).await?,
            Event::Audit => Box::pin(self.audit(&before)).await?,
            Event::Rewind(loss) => Box::pin(self.rewind(&before, loss)).await?,
            Event::Relocate => Box::pin(self.mover.relocate(before.holder)).await?,
        }
        if before.holder != self.world.holder || matches!(event, Event::Rewind(_) | Event::Mistake(..)) {
            subject.reload_fences(0).await;
        }
        Ok(())
    }

    async fn step(&mut self, before: &World, marker: Marker, action: Action) -> Checked {
        if let Action::Connect(user, device) | Action::As(user, device, _) = action {
            Box::pin(self.log_in((user, device), before.due_at_login((user, device)))).await?;
        }
        Box::pin(self.checker.steps(std::iter::once((marker, action)))).await
    }

    /// A device that is offline logs in, gets the messages that are due, and learns the epoch.
    async fn log_in(&mut self, (user, device): (User, Device), due: BTreeSet<Marker>) -> Checked {
        Box::pin(self.checker.driver.connect(user, device)).await;
        let due = BTreeSet::from_iter(due.into_iter().map(|marker| (user, device, marker)));
        let has_arrived = Box::pin(self.checker.until(|received| due.is_subset(&received.markers))).await;
        check!(
            has_arrived,
            "delivery at the next login",
            "missing: {:?}",
            &due - &self.checker.driver.received.markers
        );
        self.check_epochs()
    }

    /// Online devices with the extension know the epoch, and others get neither the event nor the field.
    fn check_epochs(&self) -> Checked {
        let driver = &self.checker.driver;
        for online in driver.online.keys() {
            let expected = (online.1 == Device::Modern && self.epoch > 0).then_some(self.epoch.cast_signed());
            let found = driver.epochs[online];
            check!(
                found == expected,
                "clients learn the rewind epoch",
                "{online:?} has {found:?} instead of {expected:?}"
            );
        }
        Ok(())
    }

    async fn register(&mut self, users: BTreeSet<User>) -> Checked {
        let driver = &mut self.checker.driver;
        for user in users {
            let port = driver.subject.sites[user % 2].client_port;
            let name = driver.names[user].clone();
            while_receiving(driver, Box::pin(register_when_free(port, &name))).await?;
        }
        Ok(())
    }

    /// The devices of new accounts log in, and get no text.
    async fn welcome(&mut self, users: BTreeSet<User>) -> Checked {
        for device in devices().filter(|device| users.contains(&device.0)) {
            Box::pin(self.log_in(device, BTreeSet::new())).await?;
        }
        Box::pin(self.checker.drain(BATCH_PAUSE)).await;
        self.checker.check_visibility(&self.world.model)
    }

    async fn switch_over(&mut self) -> Checked {
        let cluster = self.cluster;
        let switch = async |database| {
            let file = file(cluster, database);
            await_writers(&file, cluster.nodes.len()).await;
            virtual_time::settle();
            sqlite::query(&file, "UPDATE tim_timeline SET server = 'standby'");
            await_settled(&file).await;
        };
        let both = futures::future::join(switch(0), switch(1));
        while_receiving(&mut self.checker.driver, Box::pin(both)).await;
        let rewind = Box::pin(cluster.status(0)).await["rewind"].take();
        check!(
            rewind["epoch"].as_u64().unwrap_or(0) == self.epoch,
            "a server with all commits is no rewind",
            "{rewind}"
        );
        self.check_epochs()
    }

    async fn restore(&mut self, before: &World, loss: Loss) {
        match loss {
            Loss::Failover(database) if self.snapshots[database].has_other_messages() => {
                self.snapshots[database].fail_over()
            }
            Loss::Failover(database) => self.snapshots[database].promote().await,
            Loss::Silent(database) => {
                let snapshot = &self.snapshots[database];
                let noticed = Box::pin(async {
                    eventually("the mark rises after a write", async || snapshot.has_lower_mark()).await;
                    sleep(PROBE_DELAY).await;
                });
                while_receiving(&mut self.checker.driver, noticed).await;
                snapshot.restore_silently().await;
            }
            Loss::All => {
                // In the other order, a node that looks in between would make the last one give up the range.
                let last = before.snapshot.as_ref().unwrap().holder;
                self.snapshots[1 - last].promote().await;
                self.snapshots[last].promote().await;
            }
        }
        if let Some(repartition) = before.repartition {
            self.mover.release(1 - repartition.source);
        }
    }

    async fn rewind(&mut self, before: &World, loss: Loss) -> Checked {
        Box::pin(self.restore(before, loss)).await;
        let lost = self.world.lost.clone();
        let driver = &mut self.checker.driver;
        let mut doomed: Vec<((User, Device), Raw)> = Vec::new();
        for key in lost.iter().flat_map(|user| DEVICES.map(|device| (*user, device))) {
            doomed.extend(driver.online.remove(&key).map(|client| (key, client)));
        }
        driver.online.retain(|key, _| self.world.online.contains(key));
        let epoch = while_receiving(driver, Box::pin(await_scanned(self.cluster, self.epoch))).await;
        let hit = Vec::from_iter([0, 1].into_iter().filter(|database| loss.hits(*database)));
        for &user in lost.iter().filter(|user| before.has_traces(**user, &hit)) {
            Box::pin(self.claim_name(user, true)).await?;
        }
        while_receiving(
            &mut self.checker.driver,
            Box::pin(acknowledge(self.cluster, epoch)),
        )
        .await;
        Box::pin(self.register(lost.clone())).await?;
        for (key, client) in &mut doomed {
            let has_closed = timeout(RETRY_INTERVAL, Box::pin(client.closed())).await.is_ok();
            check!(
                has_closed,
                "a lost account's sessions end before its name is free",
                "{key:?} is still connected"
            );
        }
        let driver = &mut self.checker.driver;
        self.epoch = while_receiving(driver, Box::pin(await_repaired(self.cluster, self.epoch))).await;
        while_receiving(driver, Box::pin(self.mover.await_cleanup())).await?;
        while_receiving(driver, Box::pin(self.mover.await_holder(self.world.holder))).await;
        while_receiving(driver, Box::pin(sleep(REDELIVERY))).await;
        Box::pin(self.checker.drain(Duration::ZERO)).await;
        self.checker.model = self.world.model.clone();
        // Until a node noticed the rewind, it could still resend a lost message.
        self.checker.check_visibility(&before.model)?;
        self.check_epochs()?;
        Box::pin(self.welcome(lost)).await?;
        // A sync token's fingerprints can coincide with those of the lost interval.
        self.checker.lists.clear();
        Box::pin(self.checker.sync_outdated_lists()).await?;
        Box::pin(self.mover.back_up()).await
    }

    /// All devices log in and read everything, and no row holds a lost text.
    async fn audit(&mut self, before: &World) -> Checked {
        if self.world.stage() == Stage::CuttingOver {
            return Ok(());
        }
        for device in devices() {
            if !self.world.model.deleted.contains(&device.0) {
                let due = before.due_at_login(device);
                Box::pin(self.log_in(device, due)).await?;
            }
        }
        self.checker.driver.subject.reload_fences(1).await;
        Box::pin(self.checker.finish()).await
    }
}
