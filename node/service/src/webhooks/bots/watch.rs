//! Finds in the journal which conversations of this node's bots have changed.

use crate::invalidations::invalidated;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tim_core::id::{AccountId, ConversationId};
use tim_core::journal::{Kind, Update};
use tim_core::placement;
use tim_store::{Listed, ListedConversation};
use tokio::sync::Notify;

/// What a feed has yet to read.
#[derive(Debug, Default)]
pub(super) struct Due {
    pub(super) list: bool,
    pub(super) entries: HashSet<ConversationId>,
    /// The conversations in which the bot's standing may have changed.
    pub(super) standings: HashSet<ConversationId>,
}

impl Due {
    pub(super) fn is_empty(&self) -> bool {
        !self.list && self.entries.is_empty() && self.standings.is_empty()
    }
}

#[derive(Default)]
struct Inbox {
    due: Mutex<Due>,
    filled: Notify,
}

/// A conversation, or with `None` the bot's list.
type Watched = (Option<ConversationId>, Arc<Inbox>);

/// What all feeds watch.
#[derive(Default)]
pub(super) struct Watches {
    /// By the hash of the ID, and the number of the [`Watch`].
    index: Mutex<BTreeMap<(u64, u64), Watched>>,
    next_number: AtomicU64,
}

impl Watches {
    pub(super) fn apply(&self, update: &Update) {
        let index = self.index.lock();
        let wake = |hashes: RangeInclusive<u64>, is_membership: bool| {
            for (_, (conversation, inbox)) in index.range((*hashes.start(), 0)..=(*hashes.end(), u64::MAX)) {
                let mut due = inbox.due.lock();
                due.list |= is_membership && conversation.is_none();
                due.entries.extend(*conversation);
                due.standings.extend(conversation.filter(|_| is_membership));
                inbox.filled.notify_one();
            }
        };
        if index.is_empty() {
            return;
        }
        invalidated(update, Kind::Entries).for_each(|hashes| wake(hashes, false));
        invalidated(update, Kind::Membership).for_each(|hashes| wake(hashes, true));
        if let Update::Changed(record) = update {
            for delivery in &record.deliveries {
                let hash = placement::hash(&delivery.conversation.0);
                wake(hash..=hash, false);
            }
        }
    }
}

/// One bot's conversations, which are watched until this is dropped.
pub(super) struct Watch {
    all: Arc<Watches>,
    number: u64,
    inbox: Arc<Inbox>,
    bot_hash: u64,
    /// It is in no list.
    pub(super) system: ConversationId,
    listed: HashMap<ConversationId, Listed>,
    pub(super) due: Due,
}

impl Watch {
    pub(super) fn new(all: &Arc<Watches>, bot: &AccountId) -> Self {
        let mut watch = Self {
            all: Arc::clone(all),
            number: all.next_number.fetch_add(1, Ordering::Relaxed),
            inbox: Arc::default(),
            bot_hash: placement::hash(bot.as_bytes()),
            system: placement::system_conversation(bot),
            listed: HashMap::new(),
            due: Due::default(),
        };
        watch.add(None);
        watch.add(Some(watch.system));
        watch.make_all_due();
        watch
    }

    fn key(&self, conversation: Option<ConversationId>) -> (u64, u64) {
        (
            conversation.map_or(self.bot_hash, |id| placement::hash(&id.0)),
            self.number,
        )
    }

    fn add(&self, conversation: Option<ConversationId>) {
        let watched = (conversation, Arc::clone(&self.inbox));
        self.all.index.lock().insert(self.key(conversation), watched);
    }

    fn remove(&self, conversation: Option<ConversationId>) {
        self.all.index.lock().remove(&self.key(conversation));
    }

    /// Replaces the list. Its new conversations become due.
    pub(super) fn set_list(&mut self, list: Vec<ListedConversation>) {
        let mut old = std::mem::take(&mut self.listed);
        for ListedConversation { conversation, what } in list {
            if old.remove(&conversation).is_none() {
                self.add(Some(conversation));
                self.due.entries.insert(conversation);
                self.due.standings.insert(conversation);
            }
            self.listed.insert(conversation, what);
        }
        for conversation in old.into_keys() {
            self.remove(Some(conversation));
        }
        self.due.list = false;
    }

    /// Returns the list's entries for some conversations.
    pub(super) fn listed(&self, conversations: &HashSet<ConversationId>) -> Vec<ListedConversation> {
        let entry = |&conversation: &ConversationId| {
            let what = self.listed.get(&conversation)?.clone();
            Some(ListedConversation { conversation, what })
        };
        let mut listed: Vec<_> = conversations.iter().filter_map(entry).collect();
        listed.sort_unstable();
        listed
    }

    pub(super) fn make_all_due(&mut self) {
        self.due.list = true;
        self.due.entries.extend(self.listed.keys().chain([&self.system]));
        self.due.standings.extend(self.listed.keys());
    }

    /// Adds the journal's changes to [`Self::due`].
    pub(super) fn collect(&mut self) {
        let new = std::mem::take(&mut *self.inbox.due.lock());
        self.due.list |= new.list;
        self.due.entries.extend(new.entries);
        self.due.standings.extend(new.standings);
    }

    /// Waits until there may be something to collect.
    pub(super) async fn changed(&self) {
        self.inbox.filled.notified().await;
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.set_list(Vec::new());
        self.remove(Some(self.system));
        self.remove(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::journal::Record;

    #[test]
    fn only_new_and_invalidated_conversations_become_due() {
        let all = Arc::<Watches>::default();
        let bot = AccountId::new("bot").unwrap();
        let list = ["alice", "bob", "carol"].map(|name| {
            let peer = AccountId::new(name).unwrap();
            ListedConversation {
                conversation: placement::direct_conversation(&bot, &peer),
                what: Listed::Direct(peer),
            }
        });
        let mut watch = Watch::new(&all, &bot);
        watch.set_list(list[..2].to_vec());
        watch.due = Due::default();

        let mut record = Record::default();
        record.invalidate(Kind::Activity, &list[0].conversation.0);
        record.invalidate(Kind::Entries, &list[1].conversation.0);
        record.invalidate(Kind::Membership, bot.as_bytes());
        all.apply(&Update::Changed(record));
        watch.collect();
        assert!(watch.due.list);
        watch.set_list(list.to_vec());
        assert_eq!(
            watch.due.entries,
            HashSet::from([list[1].conversation, list[2].conversation])
        );

        all.apply(&Update::Reset);
        watch.collect();
        assert_eq!(watch.due.entries.len(), 4);
        drop(watch);
        assert!(all.index.lock().is_empty());
    }
}
