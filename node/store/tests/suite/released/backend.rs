//! The archives `backend-ENGINE`: blocks, declared names, mentions and storage budgets. The node's
//! `released_backend` serves the one on SQLite.

use tim_core::border::account::profile::declared_name;
use tim_core::budget::Usage;
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::Mid;
use tim_core::inbox::{Mentioned, Visibility};
use tim_store::history::{self, MentionQuery};
use tim_store::{account, budget};
use tim_test_support::fixture;

use super::{Released, contains, with_text};
use crate::support::{Engine, on_every_engine};

on_every_engine!(released_blocks_names_and_mentions_are_read_whole);

/// The tables that the main scenario leaves empty.
pub(super) const TABLES: [&str; 1] = ["tim_message_block"];

const ROOM: &str = "ticket_room";
const DIRECT: &str = "ivy judy";

async fn released_blocks_names_and_mentions_are_read_whole(engine: Engine) {
    for release in fixture::releases_with("backend-sqlite").unwrap() {
        let mut released = Released::open(&release, "backend-", engine).await;
        released.read_blocks().await;
        released.read_declarations().await;
        released.read_reminders().await;
        released.read_budgets().await;
    }
}

/// Stands in for the node, which decodes the bodies. Only the release's index then tells the accounts apart.
fn mention_of_everyone(entry: &Entry) -> Option<Mentioned> {
    let edited = if contains(&entry.body, "tim.mentions") {
        None
    } else if entry.kind == EntryKind::RoomEdit && contains(&entry.body, "tim.added_mentions") {
        // The scenario's edit follows its message directly.
        Some(Mid(entry.mid().0 - 1))
    } else {
        return None;
    };
    let list = Mentioned::EVERYONE.to_owned();
    Some(Mentioned { list, edited })
}

impl Released {
    /// The room has two blocks, and the direct conversation has one.
    async fn read_blocks(&mut self) {
        assert_eq!(self.rows_in("tim_message_block").await, 3);
        let (_, direct) = self.read_conversation(DIRECT).await;
        let (_, room) = self.read_conversation(ROOM).await;
        for (entries, prefix, count) in [(&direct, "direct", 8), (&room, "line", 256)] {
            let series = Vec::from_iter(entries.iter().filter(|entry| contains(&entry.body, prefix)));
            assert_eq!(series.len(), count);
            for (number, entry) in series.iter().enumerate() {
                assert!(contains(&entry.body, &format!("{prefix} {number}")), "{entry:?}");
            }
        }
        let reaction = with_text(&room, "👍");
        assert_eq!(
            (reaction.kind, &reaction.sender),
            (EntryKind::RoomReaction, &self.id("judy"))
        );
        assert_eq!(with_text(&room, "corrected").sender, self.id("ivy"));
        assert_eq!(with_text(&room, "notes").mid(), self.mid("old_file"));
        for erased in ["typo", "regretted"] {
            assert!(
                !room.iter().any(|entry| contains(&entry.body, erased)),
                "{erased}"
            );
        }
    }

    async fn read_declarations(&mut self) {
        for (user, name) in [
            ("ivy", "user-42"),
            ("judy", "user-43"),
            ("kim", "kim@example.org"),
        ] {
            let id = self.id(user);
            let (database, epoch) = self.place(id.as_bytes());
            let found = account::find(&database, epoch, &id).await.unwrap().unwrap();
            assert_eq!(declared_name(&found.profile).as_deref(), Some(name));
        }
        let (state, entries) = self.read_conversation(ROOM).await;
        let room = state.room.unwrap();
        assert_eq!(room.profile.topic.as_deref(), Some("Ticket 7"));
        assert_eq!((room.founder(), room.private, room.members), (None, true, 3));

        // Kim has joined after the file was sent, and is muted.
        let kim = self.read_member(ROOM, "kim").await.unwrap();
        assert!(kim.muted_until_ms > 0 && kim.is_mute_locked);
        let visibility = Visibility::of(&room, &kim);
        let is_shown = |text| visibility.shows(with_text(&entries, text));
        assert!(!is_shown("notes") && is_shown("line 0"));
    }

    async fn read_reminders(&mut self) {
        for store in &self.stores {
            store.find_mentions_with(mention_of_everyone);
        }
        let conversation = self.conversation(ROOM);
        let (database, epoch) = self.place(&conversation.0);
        let edit = self
            .entries(ROOM)
            .await
            .into_iter()
            .rfind(|entry| contains(&entry.body, "to Judy"));
        let [old, everyone] = ["old_mention", "everyone_mention"].map(|name| self.mid(name));
        for (user, expected) in [
            ("judy", vec![edit.unwrap().mid(), everyone, old]),
            ("kim", vec![everyone]),
        ] {
            let query = MentionQuery {
                account: &self.id(user),
                visibility: &Visibility::all(),
                is_replicated: false,
                after: Mid(0),
                up_to: Mid(1_000),
                limit: 100,
            };
            let page = history::mentions(&database, epoch, &conversation, query)
                .await
                .unwrap();
            let positions = Vec::from_iter(page.mentions.iter().map(|mention| mention.position));
            assert_eq!(positions, expected, "{user}");
        }
        assert!(
            self.read_state(DIRECT, "judy")
                .await
                .unwrap()
                .marked_unread
                .is_set
        );
    }

    /// Kim has sent nothing.
    async fn read_budgets(&self) {
        for (user, has_usage) in [("ivy", true), ("judy", true), ("kim", false)] {
            let id = self.id(user);
            let (database, epoch) = self.place(id.as_bytes());
            let usage = budget::storage_usage(&database, epoch, &id).await.unwrap();
            assert_eq!(usage != Usage::default(), has_usage, "{user}");
            if user == "ivy" {
                assert_eq!(usage.counted().to_string(), self.facts["ivy_used_bytes"]);
            }
        }
    }

    fn mid(&self, fact: &str) -> Mid {
        Mid(self.facts[fact].parse().unwrap())
    }
}
