//! Checks the rows in the databases.

use crate::model::action::{Chat, Marker, User};
use crate::model::checker::{Checked, Checker, POLL_INTERVAL, Violation, check};
use crate::model::driver::markers;
use crate::support::Wait;
use tim_core::conversation::ConversationState;
use tim_core::id::{AccountId, ConversationId, RoomId, Seq};
use tim_core::placement;
use tim_store::{EntriesAfter, annotation, load};
use tokio::time::sleep;

impl Checker<'_> {
    /// Whether some sites hold the same events of a conversation.
    pub(crate) async fn have_same_events(&self, sites: impl IntoIterator<Item = usize>, chat: Chat) -> bool {
        let mut heads = Vec::new();
        for site in sites {
            let state = self.state(site, chat).await;
            heads.push((state.head, state.last_timestamp_ns));
        }
        heads.iter().all(|head| *head == heads[0])
    }

    /// Waits until both data centres hold the same events of a conversation.
    pub(crate) async fn await_events(&self, chat: Chat) -> Checked {
        let mut wait = Wait::start();
        while self.is_replicated() && !self.have_same_events([0, 1], chat).await {
            check!(wait.continues(), "convergence", "the events of {chat:?} differ");
            sleep(2 * POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// A text that was refused, erased or replaced is in no entry and no annotation. A room that has ended
    /// keeps its rows.
    pub(crate) async fn check_rows(&self, exists: impl Fn(Marker) -> bool) -> Checked {
        let sites = &self.driver.subject.sites[usize::from(!self.is_replicated())..];
        for (site, chat) in sites.iter().flat_map(|site| {
            Chat::all()
                .filter(|chat| !self.model.has_ended(*chat))
                .map(move |chat| (site, chat))
        }) {
            let conversation = self.conversation(chat);
            let (database, epoch) = site.databases.borrow().at(&conversation.0);
            let query = EntriesAfter {
                conversation,
                epoch,
                after: Seq(0),
                limit: 500,
                max_bytes: 1 << 24,
            };
            let entries = load::entries_after(&database, query).await.unwrap();
            let places: Vec<_> = entries
                .iter()
                .map(|entry| ((conversation, entry.seq), epoch))
                .collect();
            let annotated = annotation::read(&database, &places, 1 << 24)
                .await
                .unwrap()
                .into_iter()
                .flatten()
                .flatten();
            let reactions = annotated.flat_map(|one| one.annotations.reactions.into_values());
            let bodies = reactions
                .map(|reaction| reaction.body)
                .chain(entries.into_iter().map(|entry| entry.body));
            let mut found = bodies.flat_map(|body| markers(&body));
            let stale = found.find(|marker| !exists(*marker));
            check!(stale.is_none(), "erasure", "text {stale:?} is stored in {chat:?}");
        }
        Ok(())
    }

    fn conversation(&self, chat: Chat) -> ConversationId {
        let account = |user: User| AccountId::new(&self.driver.accounts[user]).unwrap();
        match chat {
            Chat::Direct(one, other) => placement::direct_conversation(&account(one), &account(other)),
            Chat::Room(room) => placement::room_conversation(&RoomId::new(&self.driver.rooms[room]).unwrap()),
        }
    }

    async fn state(&self, site: usize, chat: Chat) -> ConversationState {
        let conversation = self.conversation(chat);
        let (database, epoch) = self.driver.subject.sites[site]
            .databases
            .borrow()
            .at(&conversation.0);
        let mut states = load::open_conversations(&database, &[(conversation, epoch)])
            .await
            .unwrap();
        states.remove(0).unwrap()
    }

    pub(crate) async fn head(&self, chat: Option<Chat>) -> Option<Seq> {
        Some(self.state(0, chat?).await.head)
    }
}
