//! Drives the node's [`Dispatcher`], and posts its events to the sessions.

use super::{Input, Mailbox, SessionTable, Traces};
use crate::health::HealthRegistry;
use crate::periodic::Periodic;
use std::sync::Arc;
use std::time::Duration;
use tim_core::conversation::Windows;
use tim_core::delivery::Push;
use tim_core::dispatch::{Dispatcher, Posts, TICK_MS};
use tim_core::id::{ConversationId, MessageKey, Seq, SessionId};
use tim_core::session::Event;
use tim_store::Position;

impl SessionTable {
    /// Posts entries to the local sessions that they are for.
    pub fn deliver(&self, pushes: Vec<Push>, traces: &Traces) {
        self.dispatch(traces, |dispatcher, posts| {
            for push in pushes {
                dispatcher.route(push, posts);
            }
        });
    }

    /// Repairs lost deliveries and paces searches. Never returns.
    #[crate::boxed]
    pub(crate) async fn repair(&self, health: &HealthRegistry) {
        Periodic::new(health, "delivery repair", Duration::from_millis(TICK_MS))
            .delayed()
            .run_sync(|| self.dispatch(&Traces::new(), Dispatcher::tick))
            .await;
    }

    fn dispatch(&self, traces: &Traces, step: impl FnOnce(&mut Dispatcher, &mut Posts)) {
        let mut posts = Posts::new();
        step(&mut self.dispatcher.lock(), &mut posts);
        for (session, event) in posts {
            let input = match event {
                Event::Pushed {
                    conversation,
                    entries,
                    cursor,
                } => {
                    let is_pushed =
                        |(key, _): &&(MessageKey, _)| entries.iter().any(|entry| entry.key == *key);
                    let traces = traces.iter().filter(is_pushed).copied().collect();
                    Input::Pushed {
                        conversation,
                        entries,
                        cursor,
                        traces,
                    }
                }
                other => Input::Core(Box::new(other)),
            };
            // The session may have ended.
            let _ = self.post(session, input);
        }
    }
}

/// The session for which positions are read.
#[derive(Debug)]
pub struct Requester {
    pub table: Arc<SessionTable>,
    pub id: SessionId,
    pub mailbox: Arc<Mailbox>,
}

impl Requester {
    /// See [`Dispatcher::reading`].
    pub(crate) fn reading(&self, conversation: ConversationId) {
        self.table.dispatcher.lock().reading(self.id, conversation);
    }

    /// See [`Dispatcher::found`].
    pub(crate) fn found(&self, conversation: ConversationId, position: &Position) {
        let room = position
            .windows
            .as_ref()
            .map(|windows| (windows, position.room_head));
        self.found_in(conversation, room);
    }

    /// [`Self::found`], given the account's windows and the newest entry if it is a room.
    pub(crate) fn found_in(&self, conversation: ConversationId, room: Option<(&Windows, Seq)>) {
        self.table.dispatch(&Traces::new(), |dispatcher, posts| {
            dispatcher.found(self.id, conversation, room, posts)
        });
    }
}
