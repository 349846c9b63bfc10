//! A node's reaction to a rewind, and the high-water marks that the control group keeps outside the
//! databases; see [`tim_core::rewind`].

use crate::layers::Layers;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::REWOUND;
use tim_cluster::control::ProposeError;
use tim_core::control::{Command, ControlState, MAX_SETTING_BYTES};
use tim_core::id::{DatabaseName, Slot};
use tim_core::rewind::{Cause, HighWaterMark, Ledger, Summary};
use tim_core::slots::Slots;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::engine::Input;
use tim_node_runtime::health::{Component, Effect};
use tim_node_runtime::periodic::Periodic;
use tokio::time::Instant;

/// Starts the name of the setting that holds a database's high-water mark.
const MARK_SETTING: &str = "mark.";
/// The same for the records of its rewinds.
const RECORDS_SETTING: &str = "rewinds.";
/// How often the grace periods are checked.
const GRACE_INTERVAL: Duration = Duration::from_secs(10);
/// How often the leader copies the high-water marks to the control group.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// How often a pending repair is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Makes the node refuse a database that lacks what the control group knows of it.
pub(crate) fn expect(databases: &Databases, state: &ControlState) {
    databases.expect_data(state);
    // The records come first, because they decide what a lower mark means.
    for (_, value) in state
        .settings
        .iter()
        .filter(|(name, _)| name.starts_with(RECORDS_SETTING))
    {
        databases.store().adopt_ledger(&Ledger::parse(value));
    }
    for (name, value) in &state.settings {
        if let Some(name) = name.strip_prefix(MARK_SETTING)
            && let (Ok(name), Ok(mark)) = (DatabaseName::new(name), value.parse())
        {
            databases
                .store()
                .expect_high_water_mark(&name, HighWaterMark(mark));
        }
    }
}

/// Adopts the control group's high-water marks and records, and saves its own there. Never returns.
#[tim_macros::boxed]
pub(crate) async fn exchange_high_water_marks(node: Arc<Layers>) {
    let mut view = node.control.view();
    let mut interval = tokio::time::interval(SAVE_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut ledger = node.databases.store().rewind_ledger();
    loop {
        expect(&node.databases, &view.borrow_and_update().state);
        tokio::select! {
            Ok(()) = view.changed() => continue,
            // The probes write the records to the databases.
            Ok(()) = ledger.changed() => node.databases.probe_now(),
            () = node.databases.until_settled() => {}
            _ = interval.tick() => {}
        }
        if let Err(error) = save(&node).await {
            tracing::debug!(%error, "a mark cannot be saved yet");
        }
    }
}

/// Every node saves records that the group lacks, and only the leader saves high-water marks.
#[tim_macros::boxed]
async fn save(node: &Layers) -> Result<(), ProposeError> {
    let store = node.databases.store();
    let saved = |name: &str| {
        node.control
            .view()
            .borrow()
            .state
            .settings
            .get(name)
            .cloned()
            .unwrap_or_default()
    };
    for database in node.databases.declared() {
        let name = format!("{RECORDS_SETTING}{database}");
        let known = store.rewind_summary().ledger;
        let held = Ledger::parse(&saved(&name));
        let records: Ledger = known.of(&database).chain(held.records()).cloned().collect();
        let value = records.to_string();
        // Otherwise only the databases hold them.
        if records != held && value.len() <= MAX_SETTING_BYTES {
            node.control.propose(Command::Set { name, value }).await?;
        }
        let name = format!("{MARK_SETTING}{database}");
        let mark = store.high_water_mark_of(&database).0;
        let is_leader = node.control.status().borrow().is_leader;
        if is_leader && saved(&name).parse().unwrap_or(0_u64) < mark {
            let value = mark.to_string();
            node.control.propose(Command::Set { name, value }).await?;
        }
    }
    Ok(())
}

/// Confirms the rewinds whose grace period has ended. Never returns.
#[tim_macros::boxed]
pub(crate) async fn confirm_after_grace(node: &Layers) {
    tokio::time::sleep(GRACE_INTERVAL).await;
    let at_start = node.databases.rewind_epoch();
    let grace_days = node.config.storage.rewind_grace_days;
    Periodic::new(&node.health, "rewind grace", GRACE_INTERVAL)
        .run_with(BTreeMap::new(), |first_seen, _| {
            confirm_due(&node.databases, grace_days, at_start, first_seen)
        })
        .await;
}

/// An epoch after `at_start` also waits from when this node first saw it, because a slow clock may have dated
/// it.
#[tim_macros::boxed]
async fn confirm_due(
    databases: &Databases,
    grace_days: u32,
    at_start: u64,
    first_seen: &mut BTreeMap<u64, Instant>,
) -> Result<(), Report> {
    let map = databases.map();
    let ledger = databases.store().rewind_summary().ledger;
    first_seen.retain(|epoch, _| ledger.unconfirmed().any(|record| record.rewind.epoch == *epoch));
    for record in ledger.records() {
        let Some(end) = record.confirms_at(grace_days) else {
            continue;
        };
        let code = REWOUND.code;
        let epoch = record.rewind.epoch;
        let waited = first_seen.entry(epoch).or_insert_with(Instant::now).elapsed();
        if epoch > at_start && waited.as_secs() < end - epoch {
            continue;
        }
        // A wrong clock must not end the grace period.
        if databases.expiry_ms(&map.range_of(Slot(0)).database).await? / 1_000 >= end.cast_signed() {
            databases.confirm_rewinds(epoch).await?;
            tracing::warn!(
                code,
                epoch,
                "the grace period has ended, so the rewind is confirmed"
            );
        }
    }
    Ok(())
}

/// Discards what the node holds of the lost history, and reports the repair until it is complete. Never
/// returns.
#[tim_macros::boxed]
pub(crate) async fn follow(node: Arc<Layers>) {
    let store = node.databases.store();
    let mut rewinds = store.rewinds();
    rewinds.mark_changed();
    let mut handled = 0;
    while rewinds.changed().await.is_ok() {
        loop {
            let summary = store.rewind_summary();
            if std::mem::replace(&mut handled, summary.repair.epoch) != summary.repair.epoch {
                node.databases.probe_now();
                node.databases.need_map.notify_one();
                node.engine.post(Input::Rewound);
                node.sessions.dispatcher.lock().reset(&Slots::all());
            }
            // An epoch from the control group alone may have been repaired long ago.
            if !summary.repair.is_pending() {
                break;
            } else if !node.databases.migrated().is_empty() {
                node.health
                    .raise(Component::Rewind, Effect::Told, report(&summary));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        node.health.clear(&Component::Rewind);
        // The lists have regained conversations.
        node.sessions.dispatcher.lock().search(&Slots::all());
    }
}

fn report(summary: &Summary) -> Report {
    let databases = crate::status::rewind::rewound(summary);
    let events = databases.iter().map(|(name, rewind)| match rewind.cause {
        Cause::Restore => format!("database {name} was restored; "),
        Cause::LostCommits => format!("database {name} has lost commits; "),
        Cause::Failover => format!("database {name} has failed over and may have lost commits; "),
        Cause::Return => format!("the newer database {name} has returned; "),
    });
    Report::new(&REWOUND, events.collect::<String>() + "the repair is in progress")
}
