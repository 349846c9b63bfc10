//! Sends tags to the owners of an account's presence shard, and looks them up there.

use super::PasswordCache;
use super::tag::Tag;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::time::Duration;
use tim_core::id::{AccountId, NodeName};
use tim_core::placement;
use tim_core::view::View;
use tim_node_runtime::Runtime;
use tim_node_runtime::peers::ToPeer;
use tim_peer::passwords::{TAGS_MAX, TagBytes};
use tim_telemetry::{Kind, Span, attribute, names};
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior};

/// How long a login waits for the owners before it hashes the password, which takes a tenth of this.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(150);
/// Maximum queued tags. Further ones are not sent.
const WAITING_MAX: usize = 16_384;
/// How long tags are batched before they are sent.
const GATHER: Duration = Duration::from_millis(20);
/// Batch size and pause for resending the tags of live sessions: 2,000 per second.
const REPEATED_AT_ONCE: usize = 200;
const REPEAT_PAUSE: Duration = Duration::from_millis(100);
/// Tags are resent twice per lifetime, but no more often than this.
const REPEAT_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The tags that have yet to be sent to their owners.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    tags: Mutex<Vec<(AccountId, Tag)>>,
    come: Notify,
}

impl Waiting {
    fn push(&self, account: &AccountId, tag: Tag) {
        let mut tags = self.tags.lock();
        if tags.len() < WAITING_MAX {
            tags.push((account.clone(), tag));
            drop(tags);
            self.come.notify_one();
        }
    }

    fn take(&self) -> Vec<(AccountId, Tag)> {
        std::mem::take(&mut *self.tags.lock())
    }
}

/// Caches a verified password locally, and queues its tag for the owners.
pub(in crate::accounts) fn publish(cache: &PasswordCache, account: &AccountId, tag: Tag) {
    if !cache.is_off {
        cache.insert(account, tag);
        cache.waiting.push(account, tag);
    }
}

/// Returns whether any node has recently verified the password, and if so caches it locally.
#[crate::boxed]
pub(in crate::accounts) async fn look_up(
    runtime: &Runtime,
    cache: &PasswordCache,
    account: &AccountId,
    tag: Tag,
) -> bool {
    if cache.is_off {
        return false;
    }
    let mut span = Span::root(&names::PASSWORD_LOOKUP, Kind::Internal);
    let known = query_owners(runtime, cache, account, &tag.bytes()).await;
    let source = if known { "owners" } else { "hash" };
    span.set(attribute(&names::PASSWORD_SOURCE, source));
    if known {
        // An owner may be new after a view change.
        publish(cache, account, tag);
    }
    known
}

async fn query_owners(runtime: &Runtime, cache: &PasswordCache, account: &AccountId, tag: &TagBytes) -> bool {
    if cache.holds_for_peers(tag) {
        return true;
    }
    let Ok(_place) = cache.lookups.try_acquire() else {
        return false;
    };
    let members = runtime.members.borrow().clone();
    let others = owners(account, members.view()).filter(|owner| **owner != runtime.name);
    let mut answers: FuturesUnordered<_> = others
        .map(|owner| runtime.peers.remembers_password(owner, tag))
        .collect();
    let one_does = async {
        while let Some(does) = answers.next().await {
            if does {
                return true;
            }
        }
        false
    };
    tokio::time::timeout(LOOKUP_TIMEOUT, one_does)
        .await
        .unwrap_or(false)
}

/// `view` is gossip's, without cutoffs, because holding tags needs no database.
fn owners<'a>(account: &AccountId, view: &'a View) -> impl Iterator<Item = &'a NodeName> + use<'a> {
    let owners = placement::shard_owners_of(account, view);
    // A single node has the tag in its own cache already.
    let are_two = owners.follower.is_some();
    let both = [owners.primary, owners.follower].into_iter().flatten();
    both.filter(move |_| are_two)
}

/// Sends new tags to their owners and resends those of live sessions, until the process ends.
#[crate::boxed]
pub(crate) async fn run(runtime: &Runtime, cache: &PasswordCache) {
    tokio::join!(publish_queued(runtime, cache), repeat(runtime, cache));
}

async fn publish_queued(runtime: &Runtime, cache: &PasswordCache) {
    let waiting = &cache.waiting;
    loop {
        waiting.come.notified().await;
        tokio::time::sleep(GATHER).await;
        let members = runtime.members.borrow().clone();
        send(runtime, cache, waiting.take(), |account| {
            owners(account, members.view()).collect()
        });
    }
}

/// Resends the tags of live sessions: to new owners after a view change, and to all owners before the tags
/// expire.
async fn repeat(runtime: &Runtime, cache: &PasswordCache) {
    let mut members = runtime.members.clone();
    let mut previous = members.borrow_and_update().clone();
    let interval = (cache.lifetime / 2).max(REPEAT_INTERVAL_MIN);
    let mut whole_at = Instant::now() + interval;
    loop {
        let whole = tokio::select! {
            changed = members.changed() => match changed {
                Ok(()) => false,
                // The node is shutting down.
                Err(_) => std::future::pending().await,
            },
            () = tokio::time::sleep_until(whole_at) => true,
        };
        let present = members.borrow_and_update().clone();
        if whole {
            whole_at = Instant::now() + interval;
        } else if present.view().hash() == previous.view().hash() {
            continue;
        }
        let has_tag = |account: &AccountId, owner: &NodeName| {
            !whole && owners(account, previous.view()).any(|before| before == owner)
        };
        let missing = |account: &AccountId| {
            let owners = owners(account, present.view());
            owners.filter(|owner| !has_tag(account, owner)).collect()
        };
        resend(runtime, cache, missing).await;
        previous = present;
    }
}

async fn resend<'a>(runtime: &Runtime, cache: &PasswordCache, to: impl Fn(&AccountId) -> Vec<&'a NodeName>) {
    let mut pace = tokio::time::interval(REPEAT_PAUSE);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut after: Option<AccountId> = None;
    loop {
        pace.tick().await;
        let ids = runtime.local_accounts.list(after.as_ref(), REPEATED_AT_ONCE);
        after = ids.last().map(|last| last.account.clone());
        if after.is_none() {
            return;
        }
        let tagged = ids.into_iter().filter_map(|online| {
            let tag = cache.renew(&online.account)?;
            Some((online.account, tag))
        });
        send(runtime, cache, tagged.collect(), &to);
    }
}

/// Best effort: a lost tag costs one hash.
fn send<'a>(
    runtime: &Runtime,
    cache: &PasswordCache,
    tagged: Vec<(AccountId, Tag)>,
    to: impl Fn(&AccountId) -> Vec<&'a NodeName>,
) {
    let mut by_owner: HashMap<&NodeName, Vec<TagBytes>> = HashMap::new();
    for (account, tag) in &tagged {
        for owner in to(account) {
            by_owner.entry(owner).or_default().push(tag.bytes());
        }
    }
    for (owner, tags) in by_owner {
        if *owner == runtime.name {
            cache.store_for_peers(tags);
            continue;
        }
        for tags in tags.chunks(TAGS_MAX) {
            let tags = tags.to_vec();
            runtime.peers.send(owner, ToPeer::RememberPasswords { tags });
        }
    }
}
