//! Drives sessions: feeds them client frames and carries out their effects.

use bytes::Bytes;
use rand::Rng;
use tim_core::conversation::{Operation, RoomOperation, Submission};
use tim_core::delivery::Push;
use tim_core::engine::Input;
use tim_core::id::{AccountId, ContentHash, ConversationId, Generation, MessageKey, SessionId};
use tim_core::placement;
use tim_core::presence::{Registration, SessionEntry};
use tim_core::session::{self, Effect, Session};

use std::collections::VecDeque;

use crate::event::{
    ClientFrame, ClientIndex, ClientSubmission, DatabaseReply, Event, Listed, Member, NodeFrame, NodeIndex,
    RoomPosition, Statement,
};
use crate::node::{NodeSession, Search};
use crate::options::Mutation;
use crate::world::World;

/// Simulated bodies have only a few bytes. This limit is small enough that batches often reach it.
const OFFLINE_BATCH_BYTES: usize = 1_200;

impl World {
    pub(crate) fn client_frame(
        &mut self,
        node: NodeIndex,
        boot: u64,
        session: SessionId,
        frame: ClientFrame,
    ) {
        let kept = frame.clone();
        if !self.is_awake(node, boot, || Event::FromClient {
            node,
            boot,
            session,
            frame: kept,
        }) {
            return;
        }
        self.trace.note(&[4, self.now, node as u64, session.0]);
        self.trace.line(self.now, || {
            format!("n{node} <- s{:04x} {frame:?}", session.0 & 0xffff)
        });
        if let ClientFrame::Login { client } = frame {
            self.log_in(node, session, client);
            return;
        }
        if let ClientFrame::Receipt(sync_id) = frame {
            self.session_event(node, session, session::Event::Confirmed(sync_id));
            return;
        }
        let event = if self.options.has_load() {
            session::Event::FrameUnderLoad
        } else {
            session::Event::Frame
        };
        self.session_event(node, session, event);
        let Some(held) = self.nodes[node].sessions.get_mut(&session) else {
            return;
        };
        if held.enlisting.is_some() {
            held.waiting_frames.push_back(frame);
            return;
        }
        self.frame(node, session, frame);
    }

    fn frame(&mut self, node: NodeIndex, session: SessionId, frame: ClientFrame) {
        match frame {
            ClientFrame::Login { .. } | ClientFrame::Ping | ClientFrame::Receipt(_) => {}
            ClientFrame::Confirm(sync_id) => {
                self.session_event(node, session, session::Event::Confirmed(sync_id));
            }
            ClientFrame::AskOffline => self.session_event(node, session, session::Event::OfflineRequested),
            ClientFrame::Say(said)
                if said.vouched
                    || matches!(said.operation, Operation::AddFriend | Operation::BlockAccount) =>
            {
                let Some(held) = self.nodes[node].sessions.get_mut(&session) else {
                    return;
                };
                let account = held.member.account;
                held.enlisting = Some((said, vec![account, said.peer]));
                self.enlist(node, session, account, said.peer, account);
                self.enlist(node, session, account, said.peer, said.peer);
            }
            ClientFrame::Say(said) => self.submit(node, session, said),
        }
    }

    fn log_in(&mut self, node: NodeIndex, session: SessionId, client: ClientIndex) {
        let now = self.moment();
        let member = self.clients[client].member;
        let class = self.clients[client].device;
        let account = self.accounts[member.account].clone();
        let mutations = self.options.core_mutations();
        let mut config = session::Config {
            mutations,
            offline_batch_bytes: OFFLINE_BATCH_BYTES,
            ..session::Config::default()
        };
        if !self.options.reads_journals() {
            config.search_ms = 0;
        }
        let login_ns = self.wall_ns(node);
        self.nodes[node].dispatcher.open(session, account.clone());
        self.nodes[node].sessions.insert(
            session,
            NodeSession {
                machine: Session::new(config, account.clone(), now, login_ns),
                client,
                member,
                account: account.clone(),
                last_sent: 0,
                unwritten: VecDeque::new(),
                timer: None,
                enlisting: None,
                waiting_frames: VecDeque::new(),
            },
        );
        self.checker
            .logged_in(self.now, session, member, class, self.clients[client].confirms());
        let entry = SessionEntry {
            session,
            node: self.names[node].clone(),
            class,
            generation: Generation(1),
            logged_in_ms: self.now,
            sessions_max: 0,
            foreign: None,
        };
        let registration = Registration { account, entry };
        self.post(node, Input::SessionOpened(registration));
        self.write(node, session, NodeFrame::LoggedIn);
        self.schedule_session(node, session);
    }

    /// Closes a session on the node.
    pub(crate) fn socket_gone(&mut self, node: NodeIndex, boot: u64, session: SessionId) {
        if !self.is_awake(node, boot, || Event::SocketGone { node, boot, session }) {
            return;
        }
        if self.nodes[node].sessions.remove(&session).is_some() {
            self.nodes[node].dispatcher.close(session);
            self.trace.note(&[5, self.now, node as u64, session.0]);
            self.trace.line(self.now, || {
                format!("n{node}: s{:04x} is gone", session.0 & 0xffff)
            });
            self.checker.session_dropped(self.now, session);
            self.post(node, Input::SessionClosed(session));
        }
    }

    fn submit(&mut self, node: NodeIndex, session: SessionId, said: ClientSubmission) {
        let Some(held) = self.nodes[node].sessions.get(&session) else {
            return;
        };
        let sender = held.account.clone();
        let peer = self.accounts[said.peer].clone();
        let class = self.clients[held.client].device;
        let held_account = held.member.account;
        let conversation = self.conversation_said(held_account, &said);
        // Clients stand in for administrators. The client that triggers a system operation is not its sender.
        let sender = match said.operation {
            Operation::System | Operation::Room(RoomOperation::Admit | RoomOperation::Dismiss) => {
                AccountId::system()
            }
            _ => sender,
        };
        let key = MessageKey(self.random.random());
        let mut content = [0; 16];
        content[..8].copy_from_slice(&said.tag.to_be_bytes());
        let submission = Submission {
            key,
            conversation,
            sender,
            peer,
            sender_class: class,
            operation: said.operation,
            client_id: said.client_id,
            content_hash: ContentHash(content),
            attempt: 0,
            vouched: match self.options.mutation {
                Some(Mutation::NeverVouch) => false,
                Some(Mutation::AlwaysVouch) => true,
                _ => said.vouched,
            },
            key_epoch: None,
            body: Bytes::copy_from_slice(&said.tag.to_be_bytes()),
            replicated: None,
            federated: None,
            claim: None,
        };
        self.nodes[node].tags.insert(key, (said.tag, session));
        self.post(node, Input::Submit(session, submission));
    }

    fn enlist(&mut self, node: NodeIndex, session: SessionId, account: usize, peer: usize, listed: usize) {
        let conversation = placement::direct_conversation(&self.accounts[account], &self.accounts[peer]);
        let database = self.database_of(self.accounts[listed].as_bytes());
        let statement = Statement::Enlist {
            session,
            account: listed,
            conversation,
        };
        self.ask_database(node, database, statement);
    }

    fn enlisted(
        &mut self,
        node: NodeIndex,
        session: SessionId,
        account: usize,
        conversation: ConversationId,
        done: bool,
    ) {
        let Some(held) = self.nodes[node].sessions.get_mut(&session) else {
            return;
        };
        let Some((said, missing)) = &mut held.enlisting else {
            return;
        };
        if !done {
            let database = self.database_of(self.accounts[account].as_bytes());
            self.ask_database(
                node,
                database,
                Statement::Enlist {
                    session,
                    account,
                    conversation,
                },
            );
            return;
        }
        missing.retain(|other| *other != account);
        if !missing.is_empty() {
            return;
        }
        let said = *said;
        held.enlisting = None;
        let mut frames = std::mem::take(&mut held.waiting_frames);
        self.submit(node, session, said);
        while let Some(frame) = frames.pop_front() {
            self.frame(node, session, frame);
            if let Some(held) = self.nodes[node].sessions.get_mut(&session)
                && held.enlisting.is_some()
            {
                held.waiting_frames = frames;
                return;
            }
        }
    }

    pub(crate) fn pushed(&mut self, node: NodeIndex, pushes: Vec<Push>) {
        for push in pushes {
            self.dispatch(node, |dispatcher, posts| dispatcher.route(push, posts));
        }
    }

    pub(crate) fn session_event(&mut self, node: NodeIndex, session: SessionId, event: session::Event) {
        let now = self.moment();
        let Some(held) = self.nodes[node].sessions.get_mut(&session) else {
            return;
        };
        let member = held.member;
        let mut effects = Vec::new();
        held.machine.handle(now, event, &mut effects);
        for effect in effects {
            self.session_effect(node, session, member, effect);
        }
        self.schedule_session(node, session);
    }

    fn session_effect(&mut self, node: NodeIndex, session: SessionId, member: Member, effect: Effect) {
        match effect {
            Effect::SendEntry {
                sync_id,
                conversation,
                entry,
            } => {
                self.write(
                    node,
                    session,
                    NodeFrame::Entry {
                        sync_id,
                        conversation,
                        entry,
                    },
                );
            }
            Effect::SendCopy {
                sync_id,
                conversation,
                entry,
            } => {
                self.write(
                    node,
                    session,
                    NodeFrame::Copy {
                        sync_id,
                        conversation,
                        entry,
                    },
                );
            }
            Effect::SendOffline { sync_id, entries } => {
                self.write(node, session, NodeFrame::Offline { sync_id, entries });
            }
            Effect::SendOfflineEnd => self.write(node, session, NodeFrame::OfflineEnd),
            Effect::FetchEntries {
                conversation,
                after,
                limit,
            } => {
                let database = self.database_of(&conversation.0);
                self.nodes[node].dispatcher.reading(session, conversation);
                let statement = Statement::Fetch {
                    session,
                    member,
                    conversation,
                    after,
                    limit,
                };
                self.ask_database(node, database, statement);
            }
            Effect::MoveCursor {
                conversation,
                from,
                to,
            } => {
                let database = self.database_of(&conversation.0);
                let statement = Statement::MoveCursor {
                    session,
                    member,
                    conversation,
                    from,
                    to,
                };
                self.ask_database(node, database, statement);
            }
            Effect::FetchUndelivered { all } => self.search(node, session, member, all),
            // The simulated databases have no rewind epoch.
            Effect::ReportLoss(_) => {}
        }
    }

    fn search(&mut self, node: NodeIndex, session: SessionId, member: Member, all: bool) {
        let held = self.nodes[node].sessions.get(&session).filter(|_| !all);
        let caught_up = held
            .into_iter()
            .flat_map(|held| held.machine.caught_up())
            .collect();
        self.nodes[node].last_search += 1;
        let number = self.nodes[node].last_search;
        let search = Search {
            session,
            member,
            remaining: 0,
            positions: Vec::new(),
            caught_up,
            is_new: false,
            complete: true,
        };
        self.nodes[node].searches.insert(number, search);
        let database = self.database_of(self.accounts[member.account].as_bytes());
        let statement = Statement::List {
            search: number,
            member,
        };
        self.ask_database(node, database, statement);
    }

    pub(crate) fn reply(&mut self, node: NodeIndex, boot: u64, reply: DatabaseReply) {
        let kept = reply.clone();
        if !self.is_awake(node, boot, || Event::Reply {
            node,
            boot,
            reply: kept,
        }) {
            return;
        }
        self.trace.note(&[6, self.now, node as u64]);
        self.trace
            .line(self.now, || format!("n{node} <- database {reply:?}"));
        match reply {
            DatabaseReply::Journal(database, page) => self.journal_read(node, database, page),
            DatabaseReply::Loaded { request, found } => self.post(node, Input::Loaded(request, found)),
            DatabaseReply::Batch { request, result } => self.post(node, Input::BatchDone(request, result)),
            DatabaseReply::Fetched {
                session,
                conversation,
                found,
            } => {
                if let Some(found) = &found {
                    self.position_found(node, session, conversation, &found.room);
                }
                let event = match found {
                    Some(found) => session::Event::Fetched {
                        position: found.position,
                        entries: found.entries,
                        skip: found.skip,
                    },
                    None => session::Event::FetchFailed(conversation),
                };
                self.session_event(node, session, event);
            }
            DatabaseReply::CursorMoved {
                session,
                conversation,
                cursor,
            } => {
                let event = match cursor {
                    Some(cursor) => session::Event::CursorMoved { conversation, cursor },
                    None => session::Event::CursorFailed(conversation),
                };
                self.session_event(node, session, event);
            }
            DatabaseReply::Listed { search, found } => self.listed(node, search, found),
            DatabaseReply::ClassListed { search, done } => {
                if let Some(running) = self.nodes[node].searches.get_mut(&search) {
                    running.is_new = false;
                    running.complete = done;
                }
                self.search_progressed(node, search);
            }
            DatabaseReply::Positions { search, positions } => self.positioned(node, search, positions),
            DatabaseReply::Enlisted {
                session,
                account,
                conversation,
                done,
            } => {
                self.enlisted(node, session, account, conversation, done);
            }
        }
    }

    fn positioned(
        &mut self,
        node: NodeIndex,
        search: u64,
        positions: Option<Vec<(session::Position, RoomPosition)>>,
    ) {
        let Some(running) = self.nodes[node].searches.get_mut(&search) else {
            return;
        };
        running.remaining -= 1;
        running.complete &= positions.is_some();
        let session = running.session;
        let mut found = positions.unwrap_or_default();
        found.retain(|(one, _)| {
            running
                .caught_up
                .get(&one.conversation)
                .is_none_or(|known| one.head > *known)
        });
        running
            .positions
            .extend(found.iter().map(|(position, _)| *position));
        for (position, room) in found.iter().filter(|(_, room)| room.is_some()) {
            self.position_found(node, session, position.conversation, room);
        }
        self.search_progressed(node, search);
    }

    /// Handles the account's list by querying every database that holds one of its conversations.
    fn listed(&mut self, node: NodeIndex, search: u64, found: Option<Listed>) {
        let Some(found) = found else {
            if let Some(failed) = self.nodes[node].searches.remove(&search) {
                self.session_event(node, failed.session, session::Event::UndeliveredFailed);
            }
            return;
        };
        let mut by_database: Vec<Vec<ConversationId>> = vec![Vec::new(); self.databases.len()];
        let Some(running) = self.nodes[node].searches.get(&search) else {
            return;
        };
        // Every account has a system conversation, which is not on its list.
        let of_system = placement::system_conversation(&self.accounts[running.member.account]);
        let session = running.session;
        for conversation in found.conversations.into_iter().chain([of_system]) {
            if self.rooms.contains(&conversation) {
                self.nodes[node].dispatcher.reading(session, conversation);
            }
            by_database[self.database_of(&conversation.0)].push(conversation);
        }
        let Some(running) = self.nodes[node].searches.get_mut(&search) else {
            return;
        };
        running.is_new = found.is_new;
        running.remaining = by_database.iter().filter(|listed| !listed.is_empty()).count();
        let member = running.member;
        let is_new = running.is_new;
        for (database, conversations) in by_database.into_iter().enumerate() {
            if !conversations.is_empty() {
                self.ask_database(
                    node,
                    database,
                    Statement::Positions {
                        search,
                        member,
                        is_new,
                        conversations,
                    },
                );
            }
        }
    }

    fn search_progressed(&mut self, node: NodeIndex, search: u64) {
        let Some(running) = self.nodes[node].searches.get(&search) else {
            return;
        };
        if running.remaining > 0 {
            return;
        }
        if running.is_new && running.complete {
            let member = running.member;
            let database = self.database_of(self.accounts[member.account].as_bytes());
            return self.ask_database(node, database, Statement::ListClass { search, member });
        }
        if let Some(found) = self.nodes[node].searches.remove(&search) {
            let event = session::Event::Undelivered {
                positions: found.positions,
                complete: found.complete,
            };
            self.session_event(node, found.session, event);
        }
    }
}
