//! Commands 19 and 91: presence. It is forwarded to online sessions and not stored. Only errors get a
//! response, and for command 91 only permanent ones.

use crate::connection::Connection;
use crate::refusal::Refusal;
use tim_core::id::AccountId;
use tim_node_service::presence::Targets;
use tim_node_service::tim;
use tim_wire::{Command, ErrorCode, TimPresence};

/// Maximum targets of one presence message.
const TARGETS_MAX: usize = 1_000;

/// Sends a presence to its targets or, for command 19 without targets, to all friends.
pub(super) fn begin(connection: &mut Connection, command: Command, presence: TimPresence) {
    let targets = match targets(connection, command, &presence) {
        Ok(targets) => targets,
        Err(refusal) => return refusal.answer(connection, command.tim_type()),
    };
    connection.call(
        "presence",
        |service, principal| async move {
            service
                .presence
                .send_presence(&principal, targets, presence)
                .await
        },
        move |connection, sent| {
            let Err(mut refusal) = sent.map_err(Refusal::from) else {
                return;
            };
            // Online targets have been notified. Clients send this command to every friend that comes online,
            // and some exit on an error, so a transient one is not reported.
            if command == Command::Presence && refusal.passes() {
                return refusal.count_as_message(&connection.edge.runtime.metrics);
            }
            refusal.answer(connection, command.tim_type());
        },
    );
}

fn targets(connection: &Connection, command: Command, presence: &TimPresence) -> Result<Targets, Refusal> {
    let listed = presence.to_list.iter().flatten().map(String::as_str);
    let named: Vec<&str> = presence
        .to_tid
        .iter()
        .map(|tid| tid.node.as_str())
        .chain(listed)
        .collect();
    if named.is_empty() {
        return match command {
            Command::BroadcastPresence => Ok(Targets::Friends),
            _ => {
                let detail = "presence.toTid, presence.toList: one of them is required".to_owned();
                Err(Refusal::field(ErrorCode::Account, detail))
            }
        };
    }
    if named.len() > TARGETS_MAX {
        let detail = format!("presence.toList: {} accounts; at most {TARGETS_MAX}", named.len());
        return Err(Refusal::field(ErrorCode::Parameters, detail));
    }
    // An invalid ID gets the same error as an unknown account.
    let accounts = named.into_iter().map(|node| {
        let account = tim::account(&connection.edge.runtime.ids, Some(node), "presence.to");
        account.map_err(|error| Refusal::from(error).with_code(ErrorCode::Account))
    });
    let mut accounts: Vec<AccountId> = accounts.collect::<Result<_, _>>()?;
    accounts.sort();
    accounts.dedup();
    Ok(Targets::Named(accounts))
}
