//! A versioned session list: the original on its node, or a gateway's copy.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Bound::{Excluded, Included};

use super::{Change, Config, Delta, Page, Session};
use crate::id::SessionId;

/// The sessions that an update removed and added.
#[derive(Debug, Default)]
pub(super) struct Difference {
    pub(super) opened: Vec<Session>,
    pub(super) closed: Vec<SessionId>,
}

#[derive(Debug, Default)]
pub(super) struct List {
    pub(super) version: u64,
    /// Logouts up to this version have been dropped.
    pub(super) floor: u64,
    /// While a snapshot is loaded, the end of the last page.
    pub(super) cursor: Option<u64>,
    /// By the version of their login.
    sessions: BTreeMap<u64, Session>,
    versions: HashMap<SessionId, u64>,
    logouts: VecDeque<(u64, SessionId)>,
}

impl List {
    pub(super) fn sessions(&self) -> impl ExactSizeIterator<Item = &Session> {
        self.sessions.values()
    }

    /// Appends a change to the original.
    pub(super) fn record(&mut self, change: Change, config: &Config) {
        let version = self.version + 1;
        let unused = &mut Difference::default();
        match change {
            Change::Opened(session) if !self.versions.contains_key(&session.id) => {
                self.open(version, session, config, unused);
            }
            Change::Closed(id) if self.versions.contains_key(&id) => self.close(version, id, config, unused),
            Change::Opened(_) | Change::Closed(_) => return,
        }
        self.version = version;
    }

    /// Returns the next changes after a version, if there are any and all are known.
    pub(super) fn delta(&self, after: u64, config: &Config) -> Option<Delta> {
        if self.cursor.is_some() || !(self.floor..self.version).contains(&after) {
            return None;
        }
        let through = self.version.min(after.saturating_add(config.page_max as u64));
        let first = self.logouts.partition_point(|(version, _)| *version <= after);
        let closed = self.logouts.range(first..).copied();
        Some(Delta {
            after,
            through,
            opened: self.between(after, through).collect(),
            closed: closed.take_while(|(version, _)| *version <= through).collect(),
        })
    }

    /// Returns a page of the snapshot at `version`, if this copy has reached that version.
    pub(super) fn page(&self, version: u64, after: u64, config: &Config) -> Option<Page> {
        if self.cursor.is_some() || version > self.version || after >= version {
            return None;
        }
        let sessions: Vec<_> = self.between(after, version).take(config.page_max).collect();
        let last = sessions.last().filter(|_| sessions.len() == config.page_max);
        Some(Page {
            version,
            after,
            through: last.map_or(version, |(version, _)| *version),
            sessions,
        })
    }

    /// Returns `None` for a delta that has nothing new or would leave a gap.
    pub(super) fn apply_delta(&mut self, delta: Delta, config: &Config) -> Option<Difference> {
        if self.cursor.is_some() || !(delta.after..delta.through).contains(&self.version) {
            return None;
        }
        let new = self.version + 1..=delta.through;
        let mut difference = Difference::default();
        for (version, id) in delta.closed {
            if new.contains(&version) {
                self.close(version, id, config, &mut difference);
            }
        }
        for (version, session) in delta.opened {
            if new.contains(&version) {
                self.open(version, session, config, &mut difference);
            }
        }
        self.version = delta.through;
        Some(difference)
    }

    /// Replaces the page's range, so that sessions which stay open never disappear. Returns `None` for an
    /// unexpected page.
    pub(super) fn apply_page(&mut self, page: Page, config: &Config) -> Option<Difference> {
        let starts = page.after == 0 && page.version > self.version;
        let continues = self.cursor == Some(page.after) && page.version == self.version;
        if !(starts || continues) || page.after >= page.through || page.through > page.version {
            return None;
        }
        self.version = page.version;
        self.floor = page.version;
        self.logouts.clear();
        self.cursor = (page.through < page.version).then_some(page.through);
        let range = page.after + 1..=page.through;
        let mut difference = Difference::default();
        let listed: BTreeMap<u64, Session> = page.sessions.into_iter().collect();
        let stale = self
            .sessions
            .extract_if(range.clone(), |version, _| !listed.contains_key(version));
        for (_, session) in stale {
            self.versions.remove(&session.id);
            difference.closed.push(session.id);
        }
        for (version, session) in listed {
            if range.contains(&version) {
                self.open(version, session, config, &mut difference);
            }
        }
        Some(difference)
    }

    fn between(&self, after: u64, through: u64) -> impl Iterator<Item = (u64, Session)> {
        let sessions = self.sessions.range((Excluded(after), Included(through)));
        sessions.map(|(version, session)| (*version, session.clone()))
    }

    fn open(&mut self, version: u64, session: Session, config: &Config, difference: &mut Difference) {
        if self.sessions.contains_key(&version) || self.sessions.len() >= config.sessions_max {
            return;
        }
        self.remove(session.id, difference);
        self.versions.insert(session.id, version);
        self.sessions.insert(version, session.clone());
        difference.opened.push(session);
    }

    fn close(&mut self, version: u64, id: SessionId, config: &Config, difference: &mut Difference) {
        self.remove(id, difference);
        self.logouts.push_back((version, id));
        if self.logouts.len() > config.logouts_max
            && let Some((dropped, _)) = self.logouts.pop_front()
        {
            self.floor = dropped;
        }
    }

    fn remove(&mut self, id: SessionId, difference: &mut Difference) {
        if let Some(version) = self.versions.remove(&id) {
            self.sessions.remove(&version);
            difference.closed.push(id);
        }
    }
}
