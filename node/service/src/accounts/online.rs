//! Lists, pings and logs out sessions across the cluster. Every node is queried, because each is
//! authoritative for its own sessions.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::{AccountId, NodeName, SessionId};
use tim_node_runtime::Runtime;
use tim_node_runtime::session::{Input, part_of};
use tim_peer::online::OnlinePart;
use tim_wire::Tid;
use tokio::sync::oneshot;

/// Timeout for a request to another node.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a client's ping response: longer than a mobile connection needs to wake up.
const PING_TIMEOUT_MS: u64 = 10_000;

/// The addresses of an account's devices, by node.
pub type Devices = BTreeMap<NodeName, Vec<Arc<Tid>>>;

/// A page of the online accounts.
#[derive(Debug, Default)]
pub struct OnlinePage {
    pub accounts: Vec<(AccountId, Devices)>,
    /// Whether more accounts may follow.
    pub more: bool,
    /// Nodes that did not respond. Their sessions are missing.
    pub missing: Vec<NodeName>,
}

/// The result of a forced logout.
#[derive(Debug, Default)]
pub struct LoggedOut {
    pub sessions: u64,
    /// Nodes that did not respond. Their sessions may still be open.
    pub missing: Vec<NodeName>,
}

/// Pings the accounts' clients on this node. Returns their number.
pub fn probe_here(runtime: &Runtime, accounts: &[AccountId]) -> usize {
    let sessions = accounts
        .iter()
        .flat_map(|account| runtime.local_accounts.sessions_of(account));
    let probe = || Input::Probe {
        answer_limit_ms: PING_TIMEOUT_MS,
    };
    // Some sessions may have closed already.
    let asked = sessions.filter(|session| runtime.sessions.post(*session, probe()).is_ok());
    asked.count()
}

/// Pings the accounts' clients on every node. Sessions whose clients do not respond are closed soon after.
#[crate::boxed]
pub async fn probe(runtime: &Runtime, accounts: &[AccountId]) {
    probe_here(runtime, accounts);
    let asked = others(runtime).into_iter().map(|name| async move {
        within_limit(runtime.peers.probe_accounts(&name, accounts)).await;
    });
    futures::future::join_all(asked).await;
}

/// The result of sending a message on behalf of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SentAs {
    /// The session accepted the message.
    Taken,
    /// No node has the session.
    NoSuchSession,
    /// Some nodes did not respond, and none of the others has the session.
    Unknown,
}

/// Passes a frame to a local session as if its client had sent it. Returns whether the session exists.
#[crate::boxed]
pub async fn send_as_here(runtime: &Runtime, session: SessionId, frame: Bytes) -> bool {
    let (taken, done) = oneshot::channel();
    let posted = runtime.sessions.post(session, Input::SendAs { frame, taken });
    // The session may close before it handles the frame.
    posted.is_ok() && done.await.is_ok()
}

/// Passes a frame to a session on any node as if its client had sent it.
#[crate::boxed]
pub async fn send_as(runtime: &Runtime, session: SessionId, frame: Bytes) -> SentAs {
    let here = async { Some(send_as_here(runtime, session, frame.clone()).await) };
    if within_limit(here).await == Some(true) {
        return SentAs::Taken;
    }
    let asked = others(runtime).into_iter().map(|name| {
        let frame = frame.clone();
        async move { within_limit(runtime.peers.send_as(&name, session, frame)).await }
    });
    let answers = futures::future::join_all(asked).await;
    if answers.contains(&Some(true)) {
        SentAs::Taken
    } else if answers.contains(&None) {
        SentAs::Unknown
    } else {
        SentAs::NoSuchSession
    }
}

/// Lists up to `limit` online accounts that follow `after`.
#[crate::boxed]
pub async fn list(runtime: &Runtime, after: Option<&AccountId>, limit: usize) -> OnlinePage {
    let asked = others(runtime).into_iter().map(|name| async move {
        let asking = runtime.peers.list_online(&name, after, limit);
        (within_limit(asking).await, name)
    });
    let mut answers = futures::future::join_all(asked).await;
    let own = OnlinePart::new(runtime.local_accounts.list(after, limit), limit);
    answers.push((Some(own), runtime.name.clone()));
    merge(answers, limit)
}

/// Returns a device as tim's admin APIs list it: with a `termtyp` even if its client sent none.
pub fn listed(device: &Tid) -> Tid {
    Tid {
        termtyp: Some(device.termtyp.unwrap_or_default()),
        ..device.clone()
    }
}

fn merge(answers: Vec<(Option<OnlinePart>, NodeName)>, limit: usize) -> OnlinePage {
    let mut page = OnlinePage::default();
    let mut all: BTreeMap<(u64, AccountId), Devices> = BTreeMap::new();
    // A node's accounts after the end of its partial response are unknown, so the page must end there.
    let mut known_to: Option<(u64, AccountId)> = None;
    for (answer, name) in answers {
        let Some(part) = answer else {
            page.missing.push(name);
            continue;
        };
        page.more |= part.more;
        let key = |account: &AccountId| (part_of(account), account.clone());
        if let Some(last) = part.accounts.last().filter(|_| part.more) {
            let last = key(&last.account);
            known_to = Some(match known_to {
                Some(known) => known.min(last),
                None => last,
            });
        }
        for online in part.accounts {
            let devices = all.entry(key(&online.account)).or_default();
            devices.insert(name.clone(), online.devices);
        }
    }
    page.more |= all.len() > limit;
    page.accounts = all
        .into_iter()
        .take_while(|(key, _)| known_to.as_ref().is_none_or(|known_to| key <= known_to))
        .take(limit)
        .map(|((_, account), devices)| (account, devices))
        .collect();
    page
}

pub(super) fn others(runtime: &Runtime) -> Vec<NodeName> {
    let members = runtime.members.borrow();
    // Includes leaving nodes, which have sessions until they have left.
    let names = members.nodes().keys().filter(|name| **name != runtime.name);
    names.cloned().collect()
}

pub(super) async fn within_limit<T>(asking: impl Future<Output = Option<T>>) -> Option<T> {
    tokio::time::timeout(RESPONSE_TIMEOUT, asking)
        .await
        .ok()
        .flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_peer::online::OnlineAccount;

    #[test]
    fn merged_pages_list_every_online_account_once() {
        let name = |number: usize| NodeName::new(format!("chat-{number}")).unwrap();
        let account = |number: usize| AccountId::new(format!("account{number}")).unwrap();
        let mut held: Vec<Vec<AccountId>> = (0..3)
            .map(|node| {
                (0..90)
                    .filter(|number| number % 4 == node || number % 4 == 3)
                    .map(account)
                    .collect()
            })
            .collect();
        for accounts in &mut held {
            accounts.sort_by_key(|account| (part_of(account), account.clone()));
        }
        let mut seen: Vec<(AccountId, usize)> = Vec::new();
        loop {
            let after = seen
                .last()
                .map(|(account, _)| (part_of(account), account.clone()));
            let answers = held.iter().enumerate().map(|(node, accounts)| {
                // One node's devices are so large that fewer fit in a response.
                let most = if node == 0 { 2 } else { 5 };
                let page = accounts
                    .iter()
                    .filter(|account| {
                        after
                            .as_ref()
                            .is_none_or(|after| (part_of(account), (*account).clone()) > *after)
                    })
                    .take(most)
                    .map(|account| OnlineAccount {
                        account: account.clone(),
                        devices: vec![Arc::new(Tid::of(account.as_str()))],
                    });
                (Some(OnlinePart::new(page.collect(), most)), name(node))
            });
            let page = merge(answers.collect(), 5);
            seen.extend(
                page.accounts
                    .into_iter()
                    .map(|(account, devices)| (account, devices.len())),
            );
            if !page.more {
                break;
            }
        }
        let mut names: Vec<_> = seen.iter().map(|(account, _)| account.clone()).collect();
        names.sort();
        names.dedup();
        assert_eq!((names.len(), seen.len()), (90, 90));
        assert_eq!(seen.iter().filter(|(_, nodes)| *nodes == 3).count(), 22);
        let nobody = OnlinePart::new(Vec::new(), 5);
        let away = merge(vec![(None, name(0)), (Some(nobody), name(1))], 5);
        assert_eq!((away.missing, away.more), (vec![name(0)], false));
    }
}
