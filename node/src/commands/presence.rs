//! Commands 19 and 91: presence. Passed on to who is online, not stored, not answered unless something is wrong, which with
//! 91 does not pass by itself.

use super::{Refusal, lists, message};
use crate::edge::{Connection, Continuation};
use crate::node::Node;
use crate::session::{Relayed, Whereabouts};
use std::sync::Arc;
use tim_core::id::{AccountId, DeviceClass};
use tim_core::presence::SessionEntry;
use tim_wire::{Command, Encoding, ErrorCode, Tid, TimPresence, WireStruct};

/// Most accounts that one presence names.
const TARGETS_MAX: usize = 1_000;
/// Whom a presence is for.
enum Targets {
    Friends,
    Named(Vec<AccountId>),
}

/// Takes a presence: for those it names, or of command 19 without names for all friends.
pub(super) fn begin(connection: &mut Connection, command: Command, presence: TimPresence) {
    let targets = match targets(connection, command, &presence) {
        Ok(targets) => targets,
        Err(refusal) => return refusal.answer(connection, command.tim_type()),
    };
    let Some(live) = &connection.live else { return };
    let (account, node) = (live.account.clone(), Arc::clone(&connection.node));
    let broadcast = matches!(targets, Targets::Friends);
    let presence = TimPresence {
        id: (!broadcast).then(|| i64::try_from(crate::random::number() >> 1).unwrap_or(1)),
        offline: None,
        from_tid: Some(Tid::clone(&live.sender.tid)),
        to_tid: None,
        to_list: None,
        ..presence
    };
    connection.begin(Box::pin(async move {
        let told = Box::pin(tell(&node, &account, targets, presence)).await;
        let continuation: Continuation = Box::new(move |connection| {
            let Err(refusal) = told else { return };
            // Who is online has been told. With this command clients greet every friend that comes, and some in the field end
            // their process over a no: one that would pass by itself is not worth that.
            if command == Command::Presence && refusal.passes() {
                return connection.node.metrics.rejected_with(refusal.error_type);
            }
            refusal.answer(connection, command.tim_type());
        });
        continuation
    }));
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
        let account = message::account(&connection.node.ids, Some(node), "presence.to");
        account.map_err(|refusal| refusal.with_code(ErrorCode::Account))
    });
    let mut accounts: Vec<AccountId> = accounts.collect::<Result<_, _>>()?;
    accounts.sort();
    accounts.dedup();
    Ok(Targets::Named(accounts))
}

async fn tell(
    node: &Node,
    account: &AccountId,
    targets: Targets,
    presence: TimPresence,
) -> Result<(), Refusal> {
    let named = matches!(targets, Targets::Named(_));
    let accounts = match targets {
        Targets::Friends => lists::friends_of(node, account).await?,
        Targets::Named(accounts) => accounts,
    };
    let mut found = node.look_up_all(accounts).await;
    // Who is online exists; only the others are looked for.
    let absent: Vec<AccountId> = found
        .iter()
        .filter(|(_, sessions)| named && sessions.is_empty())
        .map(|(account, _)| account.clone())
        .collect();
    // A block ends a friendship, but not one that an external user database defines.
    if named || node.accounts.users.refuse_friends().is_err() {
        Box::pin(remove_blockers(node, account, &mut found)).await?;
    }
    send(node, &found, &presence);
    if node.accounts.all_exist(node, absent).await? {
        Ok(())
    } else {
        Err(Refusal::plain(ErrorCode::Account, "no_such_account"))
    }
}

/// Keeps the recipients that are online and have not blocked the sender. The sender gets no error for the others, because some
/// clients exit when a presence fails.
pub(super) async fn remove_blockers(
    node: &Node,
    sender: &AccountId,
    found: &mut Vec<(AccountId, Vec<SessionEntry>)>,
) -> Result<(), Refusal> {
    found.retain(|(_, sessions)| !sessions.is_empty());
    let online: Vec<AccountId> = found.iter().map(|(account, _)| account.clone()).collect();
    let blockers = node.databases.blockers_of(sender, &online).await;
    let blockers = blockers.map_err(|report| Refusal::database(&report))?;
    found.retain(|(account, _)| !blockers.contains(account));
    Ok(())
}

/// One frame per receiver, which names that receiver alone.
fn send(node: &Node, found: &[(AccountId, Vec<SessionEntry>)], presence: &TimPresence) {
    for (account, sessions) in found.iter().filter(|(_, sessions)| !sessions.is_empty()) {
        let sessions: Whereabouts = sessions.iter().cloned().collect();
        let presence = TimPresence {
            to_tid: Some(Tid::of(account.as_str())),
            ..presence.clone()
        };
        let relayed = Relayed::Presence(presence.encode_payload(Encoding::Thrift));
        node.relay(&sessions, &[], &Arc::new(relayed));
    }
}

/// Tells the friends of an account that its last session, of this class, has ended; whether that could be done.
pub(crate) async fn tell_friends_of_absence(
    node: &Node,
    account: &AccountId,
    class: Option<DeviceClass>,
) -> bool {
    let presence = TimPresence {
        id: Some(i64::try_from(crate::random::number() >> 1).unwrap_or(1)),
        offline: Some(true),
        from_tid: Some(Tid {
            termtyp: class.map(|class| class.0),
            ..Tid::of(account.as_str())
        }),
        ..TimPresence::default()
    };
    // A database that does not answer shows elsewhere.
    tell(node, account, Targets::Friends, presence).await.is_ok()
}
