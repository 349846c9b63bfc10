//! A node's reaction to a rewind, and the marks that the control group keeps outside the databases; see [`tim_core::rewind`].

use crate::layers::Layers;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::REWOUND;
use tim_core::control::{Command, ControlState};
use tim_core::id::DatabaseName;
use tim_core::rewind::{Cause, Mark, Summary};
use tim_core::slots::Slots;
use tim_node_runtime::engine::Input;
use tim_node_runtime::health::{Component, Effect};
use tim_store::Store;

/// Starts the name of the setting that holds a database's mark.
const MARK_SETTING: &str = "mark.";
/// How often the leader copies the marks to the control group.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// How often a pending repair is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Makes the store refuse a database that is behind its mark in the control group.
pub(crate) fn expect_marks(store: &Store, state: &ControlState) {
    for (name, value) in &state.settings {
        if let Some(name) = name.strip_prefix(MARK_SETTING)
            && let (Ok(name), Ok(mark)) = (DatabaseName::new(name), value.parse())
        {
            store.expect_mark(&name, Mark(mark));
        }
    }
}

/// Adopts the control group's marks, and saves its own there while this node leads. Never returns.
pub(crate) async fn exchange_marks(node: Arc<Layers>) {
    let (mut view, mut interval) = (node.control.view(), tokio::time::interval(SAVE_INTERVAL));
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        expect_marks(node.databases.store(), &view.borrow_and_update().state);
        tokio::select! {
            Ok(()) = view.changed() => continue,
            _ = interval.tick() => {}
        }
        for name in node.databases.migrated() {
            let Ok(database) = node.databases.store().database(&name) else {
                continue;
            };
            let (name, value) = (format!("{MARK_SETTING}{name}"), database.mark().0.to_string());
            let is_saved = node.control.view().borrow().state.settings.get(&name) == Some(&value);
            let is_leader = node.control.status().borrow().is_leader;
            if is_leader
                && !is_saved
                && let Err(error) = node.control.propose(Command::Set { name, value }).await
            {
                tracing::debug!(%error, "a mark cannot be saved yet");
            }
        }
    }
}

/// Discards what the node holds of the lost history, and reports the repair until it is complete. Never returns.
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
    let events = summary.databases.iter().map(|(name, rewind)| match rewind.cause {
        Cause::Restore => format!("database {name} was restored; "),
        Cause::LostCommits => format!("database {name} has lost commits; "),
        Cause::Failover => format!("database {name} has failed over and may have lost commits; "),
    });
    Report::new(&REWOUND, events.collect::<String>() + "the repair is in progress")
}
