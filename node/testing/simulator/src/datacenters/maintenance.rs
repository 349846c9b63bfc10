//! Periodic work in each data centre: cursors, account deletion and retention.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::Rng;
use tim_core::conversation::{CursorPosition, Operation, RoomOperation, SentMessages};
use tim_core::id::{AccountId, Seq};

use super::database::{CursorId, SiteIndex};
use super::world::{Step, World};
use crate::options::{Mutation, SECOND};

#[derive(Debug, Clone, Copy)]
pub(super) enum Job {
    Gossip,
    Cleanup,
    Repair,
}

/// A message between data centres that carries no events.
#[derive(Debug)]
pub(super) enum Notice {
    Deleted(BTreeMap<AccountId, SentMessages>),
    /// Cursors with their values at the sender.
    Cursors(Vec<(CursorId, Seq, CursorPosition)>),
    CursorsMerged(Vec<(CursorId, Seq)>),
}

impl World {
    pub(super) fn start_jobs(&mut self, site: SiteIndex) {
        for job in [Job::Gossip, Job::Cleanup, Job::Repair] {
            let delay = self.random.random_range(0..SECOND);
            self.after(delay, Step::Work(site, job));
        }
    }

    pub(super) fn work(&mut self, site: SiteIndex, job: Job) {
        if self.sites[site].is_lost() {
            return;
        }
        let mut pause = SECOND;
        match job {
            Job::Repair => pause = self.repair(site),
            _ if !self.sites[site].accepts_events() => {}
            Job::Gossip => self.gossip(site),
            Job::Cleanup => {
                self.continue_deletions(site);
                self.trim(site);
            }
        }
        self.after(pause, Step::Work(site, job));
    }

    fn gossip(&mut self, site: SiteIndex) {
        for peer in self.sites[site].gateways.keys().copied().collect::<Vec<_>>() {
            let database = &self.sites[site].database;
            let owed = database
                .debts
                .get(&peer)
                .into_iter()
                .flat_map(|debt| &debt.cursors);
            let cursors = owed.filter_map(|(id, cursor)| {
                let log = database.logs.get(&id.0)?;
                let position = match self.options.mutation {
                    Some(Mutation::CursorsAsNumbers) => CursorPosition::Seq(*cursor),
                    _ => log.cursor_position(&id.1),
                };
                Some((id.clone(), *cursor, position))
            });
            let cursors: Vec<_> = cursors.collect();
            let deleted = database.deleted.clone();
            if !cursors.is_empty() {
                self.transmit(site, peer, Step::Notify(site, peer, Notice::Cursors(cursors)));
            }
            if !deleted.is_empty() {
                self.transmit(site, peer, Step::Notify(site, peer, Notice::Deleted(deleted)));
            }
        }
    }

    pub(super) fn notified(&mut self, from: SiteIndex, site: SiteIndex, notice: Notice) {
        match notice {
            _ if !self.sites[site].accepts_events() => {}
            Notice::Deleted(accounts) => {
                for (account, sent) in accounts {
                    self.delete_account(site, &account, sent);
                }
            }
            Notice::Cursors(mut cursors) => {
                cursors.retain(|(id, _, position)| self.merge_cursor(from, site, id, position));
                let merged = cursors.into_iter().map(|(id, cursor, _)| (id, cursor)).collect();
                self.transmit(
                    site,
                    from,
                    Step::Notify(site, from, Notice::CursorsMerged(merged)),
                );
            }
            Notice::CursorsMerged(merged) => {
                if let Some(debt) = self.sites[site].database.debts.get_mut(&from) {
                    debt.cursors
                        .retain(|id, cursor| !merged.contains(&(id.clone(), *cursor)));
                }
            }
        }
    }

    /// Returns `false` if the cursor must be sent again.
    fn merge_cursor(
        &mut self,
        from: SiteIndex,
        site: SiteIndex,
        id: &CursorId,
        position: &CursorPosition,
    ) -> bool {
        let (conversation, account) = id;
        let database = &self.sites[site].database;
        if database.deleted.contains_key(account) {
            return true;
        }
        let Some(log) = database.logs.get(conversation) else {
            return matches!(position, CursorPosition::Seq(_));
        };
        let Some(cursor) = log.translate(account, position) else {
            return false;
        };
        if cursor > log.cursor(account) {
            self.trace.line(self.now, || {
                format!("{site} cursor {id:?} to {cursor} by {from}: {position:?}")
            });
            self.checker.skipped(site, id, &log.unread(account, cursor));
            self.coverage.cursors += 1;
            self.set_cursor(site, id, cursor, Some(from));
        }
        true
    }

    /// Stores a cursor and marks it as owed to all peers but its source.
    pub(super) fn set_cursor(
        &mut self,
        site: SiteIndex,
        id: &CursorId,
        cursor: Seq,
        source: Option<SiteIndex>,
    ) {
        let site = &mut self.sites[site];
        if let Some(log) = site.database.logs.get_mut(&id.0) {
            log.cursors.insert(id.1.clone(), cursor);
            for peer in site.gateways.keys().filter(|peer| Some(**peer) != source) {
                let debt = site.database.debts.entry(*peer).or_default();
                debt.cursors.insert(id.clone(), cursor);
            }
        }
    }

    /// Marks an account as deleted and starts the task that removes it from its conversations.
    pub(super) fn delete_account(&mut self, site: SiteIndex, account: &AccountId, sent: SentMessages) {
        let database = &mut self.sites[site].database;
        if database.deleted.insert(account.clone(), sent).is_none() {
            self.trace.line(self.now, || {
                format!("{site} deletes {account}, messages {sent:?}")
            });
            self.checker.deleted(account, sent);
            let steps = self
                .clients
                .conversations_of(account)
                .map(|id| (account.clone(), id));
            database.deletion_steps.extend(steps);
        }
    }

    fn continue_deletions(&mut self, site: SiteIndex) {
        for step in self.sites[site].database.deletion_steps.clone() {
            let (account, conversation) = &step;
            let database = &mut self.sites[site].database;
            let (Some(sent), true) = (database.deleted.get(account), self.random.random_bool(0.7)) else {
                continue;
            };
            let log = database.logs.get_mut(conversation);
            self.trace
                .line(self.now, || format!("{site} {conversation} removes {account}"));
            if log.is_some_and(|log| log.remove_account(account, *sent)) {
                // The task may crash here, and then repeats the step.
                if self.random.random_bool(0.3) {
                    continue;
                }
                let system = AccountId::system();
                let restate = Operation::Room(RoomOperation::Restate);
                let submission = self.submission(*conversation, (&system, &system), restate);
                self.commit(site, &[Arc::new(submission)]);
                self.coverage.successions += 1;
            }
            self.sites[site].database.deletion_steps.remove(&step);
        }
    }

    fn trim(&mut self, site: SiteIndex) {
        let Some(entries_max) = self.setup.entries_max else {
            return;
        };
        let database = &mut self.sites[site].database;
        let limits: Vec<Seq> = database
            .logs
            .keys()
            .map(|id| database.acknowledged(*id))
            .collect();
        for ((conversation, log), limit) in database.logs.iter_mut().zip(limits) {
            let up_to = Seq(log.state.head.0.saturating_sub(entries_max)).min(limit);
            let events = log.trim(up_to);
            if !events.is_empty() {
                self.trace
                    .line(self.now, || format!("{site} {conversation} trims to {up_to}"));
                self.coverage.expired += events.len() as u64;
                self.checker.expired(*conversation, &events);
            }
        }
    }
}
