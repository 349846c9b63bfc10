//! Single statements: reads, cursors, lists.

use tim_core::conversation::Shown;
use tim_core::home::Load;
use tim_core::id::{ConversationId, Epoch, Seq, SessionId, Version};
use tim_core::journal::Query;
use tim_core::placement;
use tim_core::session::Position;

use crate::database::fence::Key;
use crate::event::{
    DatabaseIndex, DatabaseReply, Event, Fetched, Listed, Member, Requester, RoomPosition, Statement,
};
use crate::options::{MILLISECOND, Mutation, SECOND};
use crate::world::World;

impl World {
    pub(crate) fn execute(&mut self, database: DatabaseIndex, asker: Requester, statement: Statement) {
        if self.nodes[asker.node].boot != asker.boot {
            return;
        }
        let down = self.is_unreachable(asker.node, database);
        // During a storm, the response to an executed statement is sometimes lost.
        let lost = self.storm && self.chance(0.005);
        if down {
            let after = self.between(5 * MILLISECOND, SECOND);
            self.answer(asker, failure(statement), after);
            return;
        }
        let (keys, writes) = self.accessed(&statement);
        let admits = |key: &Key| self.databases[database].admits(*key, None, writes).is_ok();
        if !keys.iter().all(admits) {
            let after = self.between(5 * MILLISECOND, 50 * MILLISECOND);
            self.answer(asker, failure(statement), after);
            return;
        }
        for key in keys.into_iter().filter(|_| writes) {
            let is_marked = self.databases[database].is_marked(key);
            self.record_write(database, key, is_marked);
        }
        let failed = lost.then(|| failure(statement.clone()));
        let reply = self.run(database, statement);
        let after = self.database_latency(database);
        self.answer(asker, failed.unwrap_or(reply), after);
    }

    /// Returns the keys whose fences must admit a statement, and whether it may write to them.
    fn accessed(&self, statement: &Statement) -> (Vec<Key>, bool) {
        match statement {
            // A load reports a refusal for each conversation.
            Statement::Load { .. } | Statement::Journal(..) => (Vec::new(), false),
            Statement::Fetch {
                member,
                conversation,
                after,
                ..
            } => (
                vec![Key::Conversation(*conversation)],
                after.is_none() && self.is_new(*member),
            ),
            Statement::MoveCursor { conversation, .. } => (vec![Key::Conversation(*conversation)], true),
            Statement::Positions {
                is_new,
                conversations,
                ..
            } => (
                conversations.iter().copied().map(Key::Conversation).collect(),
                *is_new,
            ),
            Statement::List { member, .. } => (vec![self.account_key(member.account)], false),
            Statement::ListClass { member, .. } => (vec![self.account_key(member.account)], true),
            Statement::Enlist { account, .. } => (vec![self.account_key(*account)], true),
        }
    }

    pub(super) fn answer(&mut self, asker: Requester, reply: DatabaseReply, after: u64) {
        self.later(
            after,
            Event::Reply {
                node: asker.node,
                boot: asker.boot,
                reply,
            },
        );
    }

    fn run(&mut self, database: DatabaseIndex, statement: Statement) -> DatabaseReply {
        match statement {
            Statement::Journal(_, query) => self.journal_page(database, query),
            Statement::Load {
                request,
                conversations,
            } => {
                let found = Some(self.load(database, &conversations));
                DatabaseReply::Loaded { request, found }
            }
            Statement::List { search, member } => {
                let listed = self.databases[database].lists.get(&member.account);
                let found = Some(Listed {
                    conversations: listed.into_iter().flatten().copied().collect(),
                    is_new: self.is_new(member),
                });
                DatabaseReply::Listed { search, found }
            }
            Statement::ListClass { search, member } => {
                if self.databases[database].classes.insert(member) {
                    self.checker.class_listed(self.now, member);
                }
                DatabaseReply::ClassListed { search, done: true }
            }
            Statement::Positions {
                search,
                member,
                is_new,
                conversations,
            } => {
                let positions = Some(self.positions(database, member, is_new, conversations));
                DatabaseReply::Positions { search, positions }
            }
            Statement::Enlist {
                session,
                account,
                conversation,
            } => {
                self.databases[database].enlist(account, conversation);
                DatabaseReply::Enlisted {
                    session,
                    account,
                    conversation,
                    done: true,
                }
            }
            Statement::Fetch {
                session,
                member,
                conversation,
                after,
                limit,
            } => {
                let found = Some(self.fetch(database, member, conversation, after, limit));
                DatabaseReply::Fetched {
                    session,
                    conversation,
                    found,
                }
            }
            Statement::MoveCursor {
                session,
                member,
                conversation,
                from,
                to,
            } => {
                let cursor = self.move_cursor(database, member, conversation, from, to);
                self.cursor_reply(session, conversation, (to, cursor))
            }
        }
    }

    fn journal_page(&self, database: DatabaseIndex, query: Query) -> DatabaseReply {
        let rows = query.select(&self.databases[database].journal);
        DatabaseReply::Journal(database, Some((query, rows)))
    }

    fn positions(
        &mut self,
        database: DatabaseIndex,
        member: Member,
        is_new: bool,
        conversations: Vec<ConversationId>,
    ) -> Vec<(Position, RoomPosition)> {
        let of_system = placement::system_conversation(&self.accounts[member.account]);
        let of = |conversation| self.position(database, member, is_new, conversation);
        let positions = conversations.into_iter().map(of);
        // Omit an empty system conversation, as real nodes do.
        let told = |(position, _): &(Position, RoomPosition)| {
            position.conversation != of_system || position.head > Seq(0)
        };
        positions.filter(told).collect()
    }

    fn load(&self, database: DatabaseIndex, conversations: &[(ConversationId, Epoch)]) -> Vec<Load> {
        let rows = &self.databases[database].rows;
        let load = |(conversation, epoch): &(ConversationId, Epoch)| {
            let key = Key::Conversation(*conversation);
            if let Err(refusal) = self.databases[database].admits(key, Some(*epoch), false) {
                return Load::Fenced(refusal);
            }
            let Some(row) = rows.get(conversation) else {
                return Load::Version(Version(0));
            };
            let Some(room) = &row.state.room else {
                return Load::Version(row.state.version);
            };
            let members = row.standings.values().filter(|row| row.standing.is_member());
            Load::Room {
                version: row.state.version,
                members: members.map(|row| row.account.clone()).collect(),
                members_since: room.members_since,
            }
        };
        conversations.iter().map(load).collect()
    }

    fn fetch(
        &mut self,
        database: DatabaseIndex,
        member: Member,
        conversation: ConversationId,
        after: Option<Seq>,
        limit: u32,
    ) -> Fetched {
        // A session that has no position yet also reads the account's list.
        let is_new = after.is_none() && self.is_new(member);
        let cursor = self.cursor(database, member, is_new, conversation);
        let account = &self.accounts[member.account];
        let row = self.databases[database].rows.entry(conversation).or_default();
        let from = after.unwrap_or(cursor);
        // In a room, return only the entries within the account's windows.
        let shown = match (row.windows(account), &row.state.room) {
            (Some(windows), Some(room)) => {
                Shown::in_room(from, &windows, &room.quiet_for(account), row.state.head)
            }
            _ => Shown::all_behind(from),
        };
        let entries = row
            .entries
            .iter()
            .skip(shown.after.0 as usize)
            .take(limit as usize)
            .filter(|entry| entry.seq <= shown.until)
            .cloned()
            .collect();
        Fetched {
            entries,
            room: row.room_position(account),
            skip: (shown.after > from).then_some((from, shown.after)),
            position: Position {
                conversation,
                cursor,
                floor: row.floor(account),
                head: row.head_for(account),
                settled: row.settled(member, &self.accounts),
            },
        }
    }

    fn position(
        &mut self,
        database: DatabaseIndex,
        member: Member,
        is_new: bool,
        conversation: ConversationId,
    ) -> (Position, RoomPosition) {
        let cursor = self.cursor(database, member, is_new, conversation);
        let account = &self.accounts[member.account];
        let row = self.databases[database].rows.entry(conversation).or_default();
        let position = Position {
            conversation,
            cursor,
            floor: row.floor(account),
            head: row.head_for(account),
            settled: row.settled(member, &self.accounts),
        };
        (position, row.room_position(account))
    }

    /// Returns whether a device class has never logged in.
    fn is_new(&self, member: Member) -> bool {
        let home = self.database_of(self.accounts[member.account].as_bytes());
        // The planted bug: every class is treated as new.
        let forgets = self.options.mutation == Some(Mutation::ForgetClasses);
        forgets || !self.databases[home].classes.contains(&member)
    }

    /// Returns the member's cursor, and creates its row if the class is new.
    fn cursor(
        &mut self,
        database: DatabaseIndex,
        member: Member,
        is_new: bool,
        conversation: ConversationId,
    ) -> Seq {
        let row = self.databases[database].rows.entry(conversation).or_default();
        let (cursor, made) = row.cursor(member, is_new, &self.accounts);
        if made {
            self.checker
                .cursor_began(self.now, conversation, member, cursor.0);
        }
        cursor
    }

    /// Builds the response to a session that requested a cursor move to `to`.
    fn cursor_reply(
        &mut self,
        session: SessionId,
        conversation: ConversationId,
        (to, cursor): (Seq, Seq),
    ) -> DatabaseReply {
        self.checker
            .saved(self.now, session, conversation, to.min(cursor).0);
        DatabaseReply::CursorMoved {
            session,
            conversation,
            cursor: Some(cursor),
        }
    }

    /// Moves the cursor if it equals `from` (compare-and-swap), and returns its current value.
    fn move_cursor(
        &mut self,
        database: DatabaseIndex,
        member: Member,
        conversation: ConversationId,
        from: Seq,
        to: Seq,
    ) -> Seq {
        let row = self.databases[database].rows.entry(conversation).or_default();
        // The member has no row yet, so it starts at the session's position.
        let cursor = *row.members.entry(member).or_insert_with(|| {
            self.checker.cursor_began(self.now, conversation, member, from.0);
            from
        });
        if cursor != from || to <= from {
            return cursor;
        }
        row.members.insert(member, to);
        self.checker.cursor_moved(self.now, conversation, member, to.0);
        to
    }
}

fn failure(statement: Statement) -> DatabaseReply {
    match statement {
        Statement::Journal(database, _) => DatabaseReply::Journal(database, None),
        Statement::Load { request, .. } => DatabaseReply::Loaded { request, found: None },
        Statement::Fetch {
            session,
            conversation,
            ..
        } => DatabaseReply::Fetched {
            session,
            conversation,
            found: None,
        },
        Statement::MoveCursor {
            session,
            conversation,
            ..
        } => DatabaseReply::CursorMoved {
            session,
            conversation,
            cursor: None,
        },
        Statement::List { search, .. } => DatabaseReply::Listed { search, found: None },
        Statement::ListClass { search, .. } => DatabaseReply::ClassListed { search, done: false },
        Statement::Positions { search, .. } => DatabaseReply::Positions {
            search,
            positions: None,
        },
        Statement::Enlist {
            session,
            account,
            conversation,
        } => DatabaseReply::Enlisted {
            session,
            account,
            conversation,
            done: false,
        },
    }
}
