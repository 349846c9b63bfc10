//! The rows of feature level 3: invitations, pins, personal views, credentials, resumable uploads and
//! mailboxes.

use aws_lc_rs::digest::{SHA256, digest};
use tim_core::conversation::{Entry, EntryKind, Room, Standing};
use tim_core::device::DeviceList;
use tim_core::device::credential::Purpose;
use tim_core::id::{AccountId, Epoch, Mid, Seq};
use tim_core::mailbox::{Mailbox, MailboxId, Position};
use tim_store::attachment::AttachmentState;
use tim_store::{Database, StandingQuery, account, annotation, mailbox, room, token};

use super::{Released, contains, with_text};

/// The first four are in the announcement room, and the others are private contacts.
pub(super) const NAMES: [&str; 6] = ["ivan", "judy", "kim", "leo", "nina", "oscar"];

const ROOM: &str = "announcement_room";
const DIRECT: &str = "ivan judy";

/// The day on which the generator's clock starts, counted from 1970.
const FIXTURE_DAY: u32 = 20_455;

impl Released {
    pub(super) async fn read_level_3(&mut self) {
        for name in NAMES {
            self.read_bound_account(name).await;
        }
        self.read_announcement_room().await;
        self.read_bot_conversation().await;
        self.read_uploads().await;
        self.read_mailboxes().await;
    }

    async fn read_bound_account(&mut self, name: &str) {
        let id = self.id(name);
        let (database, epoch) = self.place(id.as_bytes());
        let found = account::find(&database, epoch, &id).await.unwrap().unwrap();
        let login_name = [&(name.len() as u64).to_be_bytes(), name.as_bytes()].concat();
        assert_eq!(found.name.unwrap().digest, digest(&SHA256, &login_name).as_ref());
        self.count("tim_account", 1);
        self.read_list(name).await;

        let access = account::device_access(&database, epoch, &id)
            .await
            .unwrap()
            .unwrap();
        check_credentials(name, &access.devices);
        let has_devices = !["kim", "leo"].contains(&name);
        self.count("tim_account_conversation", usize::from(has_devices));

        if let Some(keys) = account::keys(&database, epoch, &id).await.unwrap() {
            assert!(contains(&keys.record, id.as_str()), "{name}");
            self.count("tim_account_keys", 1);
            self.read_mailbox_quota(&id).await;
        }
    }

    /// The number of mailbox tokens that an account got on one day is a row of `tim_token`.
    async fn read_mailbox_quota(&mut self, id: &AccountId) {
        let key = [b"mailbox tokens\0", &FIXTURE_DAY.to_be_bytes()[..], id.as_bytes()].concat();
        let (database, epoch) = self.place(&key);
        let counter = token::find(&database, epoch, &key, 0).await.unwrap().unwrap();
        assert!((1..=64).contains(&u32::from_be_bytes(counter.try_into().unwrap())));
        self.count("tim_token", 1);
    }

    async fn read_announcement_room(&mut self) {
        let (state, entries) = self.read_conversation(ROOM).await;
        assert_eq!(
            self.outline(
                entries
                    .iter()
                    .filter(|entry| entry.kind != EntryKind::Unannounced)
            ),
            "RoomPassed/ivan RoomPassed/kim RoomMessage/ivan RoomReaction/judy Tombstone/kim RoomReaction/kim"
        );
        check_room(&state.room.unwrap(), &self.id("ivan"), &self.id("judy"));
        let agenda = with_text(&entries, "agenda");
        let draft = with_text(&entries, "draft");
        assert!(contains(&agenda.body, "tim.mentions") && contains(&agenda.body, &self.facts["judy"]));
        assert_eq!(self.read_pins(ROOM).await, [agenda.mid()]);
        self.read_reactions(agenda.seq, &entries).await;

        for name in &NAMES[..4] {
            self.read_cursors(ROOM, name).await;
            let member = self.read_member(ROOM, name).await.unwrap();
            assert_eq!(member.standing == Standing::INVITED, *name == "leo", "{name}");
            assert_eq!(member.standing.is_member(), *name != "leo", "{name}");
            let is_muted = *name == "kim";
            assert_eq!(
                (member.muted_until_ms > 0, member.is_mute_locked),
                (is_muted, is_muted)
            );
            if *name == "leo" {
                assert_eq!(member.invited_at, Seq(4));
            }
            let state = self.read_state(ROOM, name).await.unwrap_or_default();
            if *name == "kim" {
                let positions = (state.read, state.cleared.end(), state.hidden.end());
                assert_eq!(positions, (draft.mid(), agenda.mid(), draft.mid()));
                assert!(state.hidden_ns >= draft.timestamp_ns);
            }
        }
    }

    /// Judy's reaction stands, and a leader has removed Kim's.
    async fn read_reactions(&mut self, message: Seq, entries: &[Entry]) {
        let conversation = self.conversation(ROOM);
        let (database, epoch) = self.place(&conversation.0);
        let found = annotation::read(&database, &[((conversation, message), epoch)], 0).await;
        let reactions = found.unwrap().remove(0).unwrap().unwrap().annotations.reactions;
        assert_eq!(
            reactions[&self.id("judy")].seq,
            Some(with_text(entries, "🎉").seq)
        );
        assert!(contains(&reactions[&self.id("judy")].body, "🎉"));
        assert!(!contains(&reactions[&self.id("kim")].body, "🎉"));
        self.count("tim_annotation", 1);
    }

    /// Returns the pinned messages, which are in the member row of the system account.
    async fn read_pins(&mut self, name: &str) -> Vec<Mid> {
        let conversation = self.conversation(name);
        let (database, epoch) = self.place(&conversation.0);
        let query = StandingQuery {
            conversation,
            epoch,
            account: AccountId::system(),
        };
        let row = room::standings(&database, &[query])
            .await
            .unwrap()
            .remove(0)
            .unwrap();
        self.count("tim_room_member", 1);
        row.unwrap().pins.messages().collect()
    }

    async fn read_bot_conversation(&mut self) {
        let (_, entries) = self.read_conversation(DIRECT).await;
        assert_eq!(
            self.outline(&entries),
            "FriendRequest/ivan FriendAccepted/judy Message/ivan Unannounced/ivan Message/ivan"
        );
        let whole = with_text(&entries, "streamed whole");
        let part = with_text(&entries, "streamed in part");
        assert_eq!((whole.client_id, part.client_id), (Some(-1), Some(-2)));
        assert!(contains(&part.body, "tim.incomplete") && !contains(&whole.body, "tim.incomplete"));
        assert_eq!(self.read_pins(DIRECT).await, [whole.mid()]);
        for member in ["ivan", "judy"] {
            self.read_cursors(DIRECT, member).await;
            self.read_state(DIRECT, member).await;
        }
    }

    async fn read_uploads(&mut self) {
        let partial = self.attachment("partial.txt").await;
        let complete = self.attachment("notes.txt").await;
        let AttachmentState::Partial(parts) = &partial.state else {
            panic!("{partial:?} is not partial")
        };
        assert_eq!((partial.size, parts.received, parts.ids.len()), (14, 7, 1));
        assert!(!parts.is_assembled);
        let entries = self.entries(DIRECT).await;
        assert!(complete.is_carried_by(with_text(&entries, "notes").key));
        assert_eq!(complete.received(), 14);
    }

    async fn read_mailboxes(&mut self) {
        let mut found = Vec::new();
        for database in self.databases.clone() {
            found.extend(mailbox::scan(&database, None).await.unwrap().mailboxes);
        }
        // Nina and Oscar have one each. The others are the open and the withdrawn invitation.
        let mut states = Vec::from_iter(found.iter().map(|(_, it)| (it.is_deleted(), it.entries > 0)));
        states.sort_unstable();
        assert_eq!(
            states,
            [(false, false), (false, true), (false, true), (true, false)]
        );
        self.count("tim_mailbox", found.len());
        for (id, mailbox) in found {
            let (database, epoch) = self.place(&id.0);
            let entries = read_mailbox(&database, epoch, id, &mailbox).await;
            self.count("tim_mailbox_entry", entries);
        }
    }
}

/// Checks that a mailbox's entries add up to its stored totals, and returns their number.
pub(super) async fn read_mailbox(
    database: &Database,
    epoch: Epoch,
    id: MailboxId,
    mailbox: &Mailbox,
) -> usize {
    let pages = mailbox::read(database, &[((id, Position::default()), epoch)]).await;
    let entries = pages.unwrap().remove(0).unwrap().unwrap().entries;
    let bytes: usize = entries.iter().map(|entry| entry.data.len()).sum();
    assert_eq!(
        (entries.len(), bytes as u64),
        (mailbox.entries as usize, mailbox.bytes)
    );
    entries.len()
}

/// An administrator has handed the room to Ivan, revoked its links, and closed it as an announcement room.
pub(super) fn check_room(room: &Room, ivan: &AccountId, judy: &AccountId) {
    assert_eq!(
        (&room.founder, &room.managers[..], room.members),
        (ivan, std::slice::from_ref(judy), 3)
    );
    assert_eq!(room.profile.label.as_deref(), Some("weekly"));
    let settings = room.settings;
    let locks = room.settings.locks;
    assert_eq!(
        [settings.announcement, settings.closed, settings.history_hidden],
        [true, true, false]
    );
    assert_eq!(
        [locks.announcement, locks.closed, locks.history_hidden],
        [true, true, false]
    );
    assert_ne!(settings.link_epoch, 0);
}

/// Ivan has a bot and a removed tablet, and Judy's tablet stays logged in.
pub(super) fn check_credentials(name: &str, devices: &DeviceList) {
    let classes = devices.devices().into_iter().map(|(class, _)| class);
    let credentials = classes.filter_map(|class| devices.credential_of(class));
    let found = Vec::from_iter(credentials.map(|it| (it.device.as_str(), it.purpose)));
    let expected = match name {
        "ivan" => Some(("helper", Purpose::Bot)),
        "judy" => Some(("judy-tablet", Purpose::Login)),
        _ => None,
    };
    assert_eq!(found, expected.as_slice(), "{name}");
    assert_eq!(devices.was_removed("ivan-tablet"), name == "ivan", "{name}");
}
