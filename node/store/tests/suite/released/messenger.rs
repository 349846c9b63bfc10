//! The rows of the messenger extension, end-to-end encryption and push.

use tim_core::conversation::{Entry, EntryKind};
use tim_core::push::Provider;
use tim_store::{account, device, grant, push};

use super::{Released, contains, with_text};
use crate::annotations::annotations_of;
use crate::support::account;

pub(super) const NAMES: [&str; 3] = ["frank", "grace", "heidi"];

/// The number of these entries depends on the timing of `tim chat` and retention.
const UNCOUNTED: [EntryKind; 4] = [
    EntryKind::FriendRequest,
    EntryKind::FriendAccepted,
    EntryKind::FriendRepeated,
    EntryKind::Unannounced,
];

/// As [`super::CONVERSATIONS`], with the other member. Entries of the kinds in [`UNCOUNTED`] are left out.
const CONVERSATIONS: [(&str, &str, &str); 4] = [
    (
        "frank heidi",
        "heidi",
        "Message/frank Edit/frank Reaction/heidi Message/frank Message/heidi",
    ),
    (
        "moderated_room",
        "heidi",
        "RoomPulled/frank RoomMessage/frank RoomEdit/frank RoomReaction/heidi RoomApplication/frank",
    ),
    ("frank grace", "grace", "Message/frank Message/grace"),
    ("encrypted_room", "grace", "RoomPulled/frank RoomMessage/frank"),
];

impl Released {
    pub(super) async fn read_messenger(&mut self) {
        for name in NAMES {
            self.read_messenger_account(name).await;
        }
        for (name, other, expected) in CONVERSATIONS {
            let (state, mut entries) = self.read_conversation(name).await;
            entries.retain(|entry| !UNCOUNTED.contains(&entry.kind));
            assert_eq!(self.outline(&entries), expected, "{name}");
            let is_encrypted = other == "grace";
            assert_eq!(state.key_epoch != 0, is_encrypted, "{name}");
            self.count("tim_key_epoch", usize::from(is_encrypted));
            if !is_encrypted {
                self.read_annotations(name, &entries).await;
            }
            for member in ["frank", other] {
                assert!(self.read_cursors(name, member).await.is_some(), "{name}");
                self.read_member_state(name, member, &entries).await;
                if let Some(room) = &state.room {
                    let muted_until_ms = self.read_member(name, member).await.unwrap().muted_until_ms;
                    assert_eq!(muted_until_ms > 0, member == "heidi", "{name}");
                    assert_eq!(room.settings.history_hidden, !is_encrypted, "{name}");
                }
            }
        }
        self.read_grants("frank grace", "direct_sessions").await;
        self.read_grants("encrypted_room", "room_sessions").await;
        self.read_attachment().await;
    }

    async fn read_messenger_account(&mut self, name: &str) {
        let id = self.id(name);
        let (database, epoch) = self.place(id.as_bytes());
        let found = account::find(&database, epoch, &id).await.unwrap().unwrap();
        assert_eq!(contains(&found.profile, "Frank the Explorer"), name == "frank");
        self.count("tim_account", 1);
        let conversations = self.read_list(name).await;
        assert_eq!(conversations.len(), if name == "frank" { 4 } else { 2 }, "{name}");

        let accounts = [(id.clone(), epoch)];
        let devices = device::lists(&database, &accounts)
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        let tablet = devices.class_of(&format!("{name}-tablet")).unwrap();
        self.count("tim_account_conversation", 1);

        let keys = account::keys(&database, epoch, &id).await.unwrap();
        assert_eq!(keys.is_some(), name != "heidi");
        if let Some(keys) = keys {
            assert!(
                contains(&keys.record, id.as_str()) && !keys.vault.is_empty(),
                "{name}"
            );
            self.count("tim_account_keys", 1);
        }

        let mut registrations = push::registrations(&database, &accounts, 0).await.unwrap();
        for (device, registration) in registrations.remove(0).unwrap() {
            assert_eq!((device.class, registration.provider), (tablet, Provider::Web));
            assert!(registration.address.ends_with(name), "{name}");
            self.count("tim_push", 1);
        }
    }

    async fn read_annotations(&mut self, name: &str, entries: &[Entry]) {
        let conversation = self.conversation(name);
        let (database, epoch) = self.place(&conversation.0);
        // Since 0.3.0, an edit also replaces the text in the message's own row.
        let text = if self.level >= 3 { "meet at 9" } else { "meet at 8" };
        let seq = with_text(entries, text).seq.0;
        let found = annotations_of(&database, epoch, conversation, seq).await;
        let (edit, reaction) = found.rsplit_once(&format!("{}:", self.facts["heidi"])).unwrap();
        assert!(edit.contains("meet at 9") && reaction.contains('👍'), "{found}");
        self.count("tim_annotation", 1);
    }

    async fn read_member_state(&mut self, name: &str, member: &str, entries: &[Entry]) {
        let state = self.read_state(name, member).await;
        if (name, member) == ("frank heidi", "heidi") {
            let state = state.unwrap();
            assert_eq!(state.read, with_text(entries, "the map").mid());
            assert!(state.pinned.is_set && !state.muted.is_set);
        }
    }

    /// Both members have a grant for each session that the fact lists, and a room has a member list.
    async fn read_grants(&mut self, name: &str, fact: &str) {
        let conversation = self.conversation(name);
        let (database, epoch) = self.place(&conversation.0);
        let sessions = self.facts[fact].split(' ').map(|it| it.split_once(':').unwrap());
        let sessions: Vec<_> = sessions
            .map(|(sender, session)| (account(sender), session.to_owned()))
            .collect();
        for member in ["frank", "grace"] {
            let id = self.id(member);
            let grants = grant::list(&database, epoch, &conversation, &id, &sessions)
                .await
                .unwrap();
            assert_eq!(grants.len(), sessions.len(), "{name}");
            assert!(grants.iter().all(|grant| contains(&grant.header, &grant.session)));
        }
        // A header and two boxes.
        self.count("tim_grant", 3 * sessions.len());
        if let Some(members) = grant::member_list(&database, epoch, &conversation).await.unwrap() {
            assert!(contains(&members.list, &self.facts["grace"]));
            self.count("tim_grant", 1);
        }
    }

    async fn read_attachment(&mut self) {
        let attachment = self.attachment("map.png").await;
        assert_eq!(attachment.size, 66_000);
        let entries = self.entries("frank heidi").await;
        assert_eq!(attachment.carriers()[0].key, with_text(&entries, "the map").key);
    }
}
