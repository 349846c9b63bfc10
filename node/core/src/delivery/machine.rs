//! Lookups that are in flight or waiting for a retry.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::backoff::Backoff;
use crate::conversation::starting_cursor;
use crate::delivery::locations::Locations;
use crate::delivery::{Addressee, Committed, Config, Effect, Event, Push, goes_to_nodes};
use crate::id::{AccountId, NodeName, SessionId};
use crate::placement;
use crate::presence::{Lookup, SessionEntry};
use crate::time::{Moment, earliest};
use crate::view::View;

/// How long the planted bug caches an offline result, in milliseconds.
const NOBODY_CACHE_MS: u64 = 30_000;

/// One recipient whose entries are waiting for a lookup.
#[derive(Debug, Clone)]
struct Item {
    account: AccountId,
    committed: Arc<Committed>,
    asks: u32,
    /// Sessions that already got the entries, from an uncertain result or from the cache.
    served: SmallVec<[SessionId; 2]>,
    /// The lookup follows a delivery from the cache.
    is_deferred: bool,
}

impl Item {
    /// Returns `false` for a room's members. One large room would evict all other accounts, and its lookups
    /// are large batches anyway.
    fn is_cacheable(&self) -> bool {
        self.committed.members.is_empty()
    }
}

#[derive(Debug)]
struct PendingLookup {
    to: NodeName,
    until: Moment,
    /// Sorted by account. The request names each account once.
    items: Vec<Item>,
}

/// Items grouped by presence primary. They are moved rather than copied, because a large room has very many.
#[derive(Default)]
struct LookupsByOwner {
    by_owner: BTreeMap<NodeName, Vec<Item>>,
    ownerless: Vec<Item>,
}

/// The deliveries for the conversations whose home is this node.
#[derive(Debug)]
pub struct Delivery {
    config: Config,
    name: NodeName,
    view: Arc<View>,
    locations: Locations,
    asked: BTreeMap<u64, PendingLookup>,
    waiting: Vec<(Moment, Item)>,
    /// Accounts in `asked` and `waiting`.
    pending: usize,
    last_request: u64,
    scan_at: Option<Moment>,
    /// Only for the planted bug.
    nobody_until: BTreeMap<AccountId, Moment>,
}

impl Delivery {
    #[must_use]
    pub fn new(config: Config, name: NodeName, view: Arc<View>) -> Self {
        Self {
            config,
            name,
            view,
            locations: Locations::new(config.locations),
            asked: BTreeMap::new(),
            waiting: Vec::new(),
            pending: 0,
            last_request: 0,
            scan_at: None,
            nobody_until: BTreeMap::new(),
        }
    }

    /// Handles an event and appends its effects.
    pub fn handle(&mut self, now: Moment, event: Event, effects: &mut Vec<Effect>) {
        match event {
            Event::Committed(all) => self.committed(now, all, effects),
            Event::Answered { request, lookups } => self.answered(now, request, lookups, effects),
            Event::AskFailed { request } => {
                if let Some(asked) = self.asked.remove(&request) {
                    self.again(now, asked.items);
                }
            }
            Event::ViewChanged(view) => {
                self.view = view;
                // Many clients are about to reconnect.
                self.locations = Locations::new(self.config.locations);
                // Repeat the lookups that were sent to nodes which have left the view.
                let gone: Vec<PendingLookup> = self
                    .asked
                    .extract_if(.., |_, asked| !self.view.contains(&asked.to))
                    .map(|(_, asked)| asked)
                    .collect();
                for asked in gone {
                    self.ask(now, asked.items, effects);
                }
            }
            Event::Timer => self.timer(now, effects),
        }
    }

    /// Returns when [`Event::Timer`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Moment> {
        self.scan_at
    }

    /// Returns the number of accounts whose lookup is pending.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.pending
    }

    /// Changes [`Config::max_pending`].
    pub(crate) fn set_max_pending(&mut self, limit: usize) {
        self.config.max_pending = limit;
    }

    fn committed(&mut self, now: Moment, all: Vec<Committed>, effects: &mut Vec<Effect>) {
        let mut questions = LookupsByOwner::default();
        let mut sends = BTreeMap::new();
        for committed in all {
            if !committed.erased.is_empty() {
                self.erase(&committed);
            }
            if self.send_to_nodes(&committed, &mut sends) {
                continue;
            }
            let committed = Arc::new(committed);
            for account in committed.members.iter().chain(&committed.others) {
                if self.pending < self.config.max_pending && !self.believed_absent(now, account) {
                    self.pending += 1;
                    let committed = committed.clone();
                    let item = Item {
                        account: account.clone(),
                        committed,
                        asks: 0,
                        served: SmallVec::new(),
                        is_deferred: false,
                    };
                    if let Some(item) = self.send_from_cache(now, item, &mut sends) {
                        self.sort_in(item, &mut questions);
                    }
                }
            }
        }
        effects.extend(sends.into_iter().map(|(to, pushes)| Effect::Send { to, pushes }));
        self.ask_owners(now, questions, effects);
    }

    /// Adds a copy of a room's entries for every node. Returns `false` if the recipients must be looked up
    /// instead.
    fn send_to_nodes(&self, committed: &Committed, sends: &mut BTreeMap<NodeName, Vec<Push>>) -> bool {
        let members = &committed.members;
        let entries = &committed.entries;
        if !committed.others.is_empty() {
            return false;
        }
        let first = entries.first().map(|(_, origin)| *origin);
        let except = first.filter(|first| entries.iter().all(|(_, origin)| origin == first));
        let to = match committed.removals.clone() {
            Some(removals) if members.len() > self.config.max_named_members => {
                Addressee::Room { removals, except }
            }
            _ if goes_to_nodes(self.view.with_sessions().count(), members.len()) => {
                let accounts = members.iter().cloned().collect();
                Addressee::Accounts { accounts, except }
            }
            _ => return false,
        };
        let push = Push {
            to,
            conversation: committed.conversation,
            entries: entries.iter().map(|(entry, _)| entry.clone()).collect(),
            cursor: None,
        };
        for node in self.view.with_sessions() {
            sends.entry(node.clone()).or_default().push(push.clone());
        }
        true
    }

    /// Serves the account's cached sessions and defers its lookup. Returns the item if it must be looked up
    /// now.
    fn send_from_cache(
        &mut self,
        now: Moment,
        mut item: Item,
        sends: &mut BTreeMap<NodeName, Vec<Push>>,
    ) -> Option<Item> {
        let cached = item
            .is_cacheable()
            .then(|| self.locations.get(now, &item.account));
        let Some(sessions) = cached.flatten() else {
            return Some(item);
        };
        self.send(&mut item, sessions, sends);
        if self.config.mutations.trust_locations() {
            self.pending -= 1;
            return None;
        }
        item.is_deferred = true;
        let due = self.locations.next_lookup(now);
        self.schedule(due);
        self.waiting.push((due, item));
        None
    }

    /// Replaces erased entries in pending deliveries with tombstones, so that a recipient that is found later
    /// does not get them.
    fn erase(&mut self, by: &Committed) {
        let asked = self.asked.values_mut().flat_map(|asked| &mut asked.items);
        let waiting = self.waiting.iter_mut().map(|(_, item)| item);
        // The items of one commit share it, and keep sharing the modified copy.
        let mut last: Option<(Arc<Committed>, Arc<Committed>)> = None;
        for item in asked.chain(waiting) {
            if let Some((before, after)) = &last
                && Arc::ptr_eq(before, &item.committed)
            {
                item.committed = after.clone();
                continue;
            }
            let holds = item.committed.conversation == by.conversation
                && item
                    .committed
                    .entries
                    .iter()
                    .any(|(entry, _)| by.erased.contains(&entry.seq));
            if !holds {
                continue;
            }
            let before = item.committed.clone();
            let committed = Arc::make_mut(&mut item.committed);
            for (entry, _) in &mut committed.entries {
                if by.erased.contains(&entry.seq) {
                    *entry = Arc::new(entry.erased());
                }
            }
            last = Some((before, item.committed.clone()));
        }
    }

    fn ask(&mut self, now: Moment, items: Vec<Item>, effects: &mut Vec<Effect>) {
        let mut questions = LookupsByOwner::default();
        for item in items {
            self.sort_in(item, &mut questions);
        }
        self.ask_owners(now, questions, effects);
    }

    fn sort_in(&self, item: Item, questions: &mut LookupsByOwner) {
        match self.owner_of(&item.account) {
            Some(owner) => questions.by_owner.entry(owner).or_default().push(item),
            None => questions.ownerless.push(item),
        }
    }

    /// Sends one lookup per primary, or several if the size limit requires it.
    fn ask_owners(&mut self, now: Moment, questions: LookupsByOwner, effects: &mut Vec<Effect>) {
        self.again(now, questions.ownerless);
        for (to, mut items) in questions.by_owner {
            if !items.is_sorted_by_key(|item| &item.account) {
                // A stable sort keeps the entries of one conversation in order.
                items.sort_by(|a, b| a.account.cmp(&b.account));
            }
            let mut rest = items.into_iter().peekable();
            while rest.peek().is_some() {
                self.ask_one(now, to.clone(), &mut rest, effects);
            }
        }
    }

    /// Sends one lookup for as many items as fit. The items of one account are never split.
    fn ask_one(
        &mut self,
        now: Moment,
        to: NodeName,
        rest: &mut Peekable<impl ExactSizeIterator<Item = Item>>,
        effects: &mut Vec<Effect>,
    ) {
        let most = self.config.max_accounts_per_ask;
        let mut accounts: Vec<AccountId> = Vec::with_capacity(rest.len().min(most));
        let mut items = Vec::with_capacity(rest.len().min(most));
        let takes = |accounts: &[AccountId], item: &Item| {
            accounts.len() < most || accounts.last() == Some(&item.account)
        };
        while let Some(item) = rest.next_if(|item| takes(&accounts, item)) {
            if accounts.last() != Some(&item.account) {
                accounts.push(item.account.clone());
            }
            items.push(item);
        }
        self.last_request += 1;
        let request = self.last_request;
        let until = now.plus_ms(self.config.ask_timeout_ms);
        self.schedule(until);
        effects.push(Effect::Ask {
            to: to.clone(),
            request,
            view: self.view.hash(),
            accounts,
        });
        self.asked.insert(request, PendingLookup { to, until, items });
    }

    fn owner_of(&self, account: &AccountId) -> Option<NodeName> {
        let owners = placement::shard_owners_of(account, &self.view);
        if self.config.mutations.ask_other_replica() {
            return owners.follower.or(owners.primary).cloned();
        }
        owners.primary.cloned()
    }

    fn answered(&mut self, now: Moment, request: u64, lookups: Vec<Lookup>, effects: &mut Vec<Effect>) {
        let Some(asked) = self.asked.remove(&request) else {
            return;
        };
        let mut sends: BTreeMap<NodeName, Vec<Push>> = BTreeMap::new();
        let mut unknown = Vec::new();
        let mut lookups = lookups.iter();
        let mut answer: Option<(AccountId, Option<&Lookup>)> = None;
        for mut item in asked.items {
            let (_, lookup) = match answer.take() {
                Some(same) if same.0 == item.account => answer.insert(same),
                _ => answer.insert((item.account.clone(), lookups.next())),
            };
            let (entries, certain): (&[SessionEntry], bool) = match lookup {
                Some(Lookup::Found(entries)) => (entries, true),
                Some(Lookup::Nobody) => (&[], true),
                Some(Lookup::Unknown { seen }) => (seen, self.config.mutations.ask_other_replica()),
                None => (&[], self.config.mutations.ask_other_replica()),
            };
            if certain && entries.is_empty() && self.config.mutations.cache_nobody() {
                self.nobody_until
                    .insert(item.account.clone(), now.plus_ms(NOBODY_CACHE_MS));
            }
            if item.is_cacheable() && asked.to != self.name {
                self.locations
                    .set(now, &item.account, if certain { entries } else { &[] });
            }
            self.send(&mut item, entries, &mut sends);
            if certain {
                self.pending -= 1;
            } else {
                unknown.push(item);
            }
        }
        effects.extend(sends.into_iter().map(|(to, pushes)| Effect::Send { to, pushes }));
        self.again(now, unknown);
    }

    /// Adds the pushes for an account's sessions to `sends`.
    fn send(&self, item: &mut Item, sessions: &[SessionEntry], sends: &mut BTreeMap<NodeName, Vec<Push>>) {
        let committed = &item.committed;
        for entry in sessions {
            let own = |origin: &SessionId| *origin == entry.session;
            let only_own = committed.entries.iter().all(|(_, origin)| own(origin));
            // Another data centre delivers to its own sessions, once it has stored the entries.
            let is_there = entry.is_local() && self.view.may_have_sessions(&entry.node);
            // Sessions on nodes outside the view count as absent. A session gets its own entries in their
            // acknowledgements.
            if only_own || item.served.contains(&entry.session) || !is_there {
                continue;
            }
            item.served.push(entry.session);
            let class = self.config.cursor_sets.of(entry.class);
            // A session that only a deferred lookup finds may have replaced one that has moved the cursor
            // since.
            let cursor = (!committed.cursors.is_empty() && !item.is_deferred)
                .then(|| starting_cursor(&committed.cursors, &item.account, class));
            sends.entry(entry.node.clone()).or_default().push(Push {
                to: Addressee::Session(entry.session),
                conversation: committed.conversation,
                entries: committed.entries.iter().map(|(entry, _)| entry.clone()).collect(),
                cursor,
            });
        }
    }

    /// Schedules a retry with backoff, up to [`Config::max_asks`].
    fn again(&mut self, now: Moment, items: Vec<Item>) {
        for mut item in items {
            item.asks += 1;
            if item.asks >= self.config.max_asks {
                self.pending -= 1;
                continue;
            }
            let backoff = Backoff::from_millis(self.config.retry_min_ms, self.config.retry_max_ms);
            let due = now.plus_ms(backoff.delay_ms(item.asks - 1));
            self.schedule(due);
            self.waiting.push((due, item));
        }
    }

    fn timer(&mut self, now: Moment, effects: &mut Vec<Effect>) {
        if self.scan_at.is_none_or(|at| at > now) {
            return;
        }
        self.scan_at = None;
        let (due, waiting): (Vec<_>, Vec<_>) = std::mem::take(&mut self.waiting)
            .into_iter()
            .partition(|(at, _)| *at <= now);
        self.waiting = waiting;
        let late: Vec<PendingLookup> = self
            .asked
            .extract_if(.., |_, asked| asked.until <= now)
            .map(|(_, asked)| asked)
            .collect();
        for asked in late {
            self.again(now, asked.items);
        }
        self.ask(now, due.into_iter().map(|(_, item)| item).collect(), effects);
        let next_wait = self.waiting.iter().map(|(at, _)| *at).min();
        let next_ask = self.asked.values().map(|asked| asked.until).min();
        self.scan_at = earliest(next_wait, next_ask);
    }

    fn believed_absent(&self, now: Moment, account: &AccountId) -> bool {
        self.nobody_until.get(account).is_some_and(|until| *until > now)
    }

    fn schedule(&mut self, at: Moment) {
        self.scan_at = earliest(self.scan_at, Some(at));
    }
}
