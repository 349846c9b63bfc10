//! Follows the journals, and drives the node's dispatcher.

use tim_core::dispatch::{Dispatcher, Posts, TICK_MS};
use tim_core::id::{ConversationId, SessionId};
use tim_core::journal::{Query, Reader, Row, Update};
use tim_core::slots::Slots;

use crate::event::{DatabaseIndex, Event, NodeIndex, RoomPosition, Statement};
use crate::options::{MILLISECOND, SECOND};
use crate::world::World;

/// A node's position in one database's journal.
#[derive(Clone)]
pub(crate) struct Follower {
    pub(super) reader: Reader,
    /// `None` while a read is running.
    pub(super) due: Option<u64>,
}

impl World {
    pub(crate) fn tick(&mut self, node: NodeIndex, boot: u64) {
        if !self.is_awake(node, boot, || Event::Tick { node, boot }) {
            return;
        }
        self.later(TICK_MS * MILLISECOND, Event::Tick { node, boot });
        self.dispatch(node, Dispatcher::tick);
        if self.options.has_cutoffs() {
            self.reachability_tick(node);
        }
        if !self.options.reads_journals() {
            return;
        }
        let now = self.now;
        for database in 0..self.databases.len() {
            if self.nodes[node].journals[database]
                .due
                .take_if(|due| *due <= now)
                .is_some()
            {
                self.read_journal(node, database);
            }
        }
    }

    fn read_journal(&mut self, node: NodeIndex, database: DatabaseIndex) {
        let query = self.nodes[node].journals[database].reader.query(self.moment());
        self.ask_database(node, database, Statement::Journal(database, query));
    }

    pub(super) fn journal_read(
        &mut self,
        node: NodeIndex,
        database: DatabaseIndex,
        page: Option<(Query, Vec<Row>)>,
    ) {
        let now = self.moment();
        let held = &mut self.nodes[node];
        if let Some((query, rows)) = page {
            match held.journals[database].reader.accept(now, &query, 0, rows) {
                None => return self.read_journal(node, database),
                Some(Update::Changed(record)) => held.dispatcher.changed(&record),
                Some(Update::Reset) => held.dispatcher.reset(&Slots::all()),
            }
        }
        held.journals[database].due = Some(self.now + SECOND);
    }

    pub(super) fn dispatch(&mut self, node: NodeIndex, step: impl FnOnce(&mut Dispatcher, &mut Posts)) {
        let mut posts = Posts::new();
        step(&mut self.nodes[node].dispatcher, &mut posts);
        for (session, event) in posts {
            self.session_event(node, session, event);
        }
    }

    pub(super) fn position_found(
        &mut self,
        node: NodeIndex,
        session: SessionId,
        conversation: ConversationId,
        room: &RoomPosition,
    ) {
        let room = room.as_ref().map(|(windows, head)| (windows, *head));
        self.dispatch(node, |dispatcher, posts| {
            dispatcher.found(session, conversation, room, posts)
        });
    }
}
