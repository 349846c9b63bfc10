//! Commands 19 and 91: presence. Passed on to who is online, not stored, not answered unless something is wrong, which with
//! 91 does not pass by itself.

use crate::connection::Connection;
use crate::refusal::Refusal;
use tim_core::id::AccountId;
use tim_node_service::presence::Targets;
use tim_node_service::tim;
use tim_wire::{Command, ErrorCode, TimPresence};

/// Most accounts that one presence names.
const TARGETS_MAX: usize = 1_000;

/// Takes a presence: for those it names, or of command 19 without names for all friends.
pub(super) fn begin(connection: &mut Connection, command: Command, presence: TimPresence) {
    let targets = match targets(connection, command, &presence) {
        Ok(targets) => targets,
        Err(refusal) => return refusal.answer(connection, command.tim_type()),
    };
    connection.call(
        |service, principal| async move { service.send_presence(&principal, targets, presence).await },
        move |connection, sent| {
            let Err(refusal) = sent.map_err(Refusal::from) else {
                return;
            };
            // Who is online has been told. With this command clients greet every friend that comes, and some in the field end
            // their process over a no: one that would pass by itself is not worth that.
            if command == Command::Presence && refusal.passes() {
                return connection.edge.runtime.metrics.rejected_with(refusal.error_type);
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
    // Whom nobody can be is like whom nobody is.
    let accounts = named.into_iter().map(|node| {
        let account = tim::account(&connection.edge.runtime.ids, Some(node), "presence.to");
        account.map_err(|error| Refusal::from(error).with_code(ErrorCode::Account))
    });
    let mut accounts: Vec<AccountId> = accounts.collect::<Result<_, _>>()?;
    accounts.sort();
    accounts.dedup();
    Ok(Targets::Named(accounts))
}
