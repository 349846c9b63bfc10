//! The rules of an import, on a conversation in memory.

mod order;
mod restrictions;

use super::*;
use crate::conversation::{EntryKind, MAX_WINDOWS, Relations, RoomProfile, Standing};
use crate::fixture::account;
use crate::id::{DeviceClass, Mid, RoomId};
use crate::inbox::Scan;
use Verdict::{Created, Expired, Kept, Refused, Unchanged, Updated};

const SECOND: i64 = 1_000_000_000;

#[derive(Default)]
struct Conversation {
    found: Found,
    rules: Rules,
    log: Vec<Entry>,
}

fn key(id: u8) -> MessageKey {
    MessageKey::imported([id; 16], &id.to_string())
}

fn entry(key: MessageKey, sender: &str, timestamp_ns: i64) -> Entry {
    Entry {
        seq: Seq(0),
        mid: None,
        kind: EntryKind::Message,
        key,
        sender: account(sender),
        sender_class: DeviceClass(0),
        client_id: None,
        timestamp_ns,
        audience: Vec::new(),
        body: bytes::Bytes::new(),
    }
}

fn message(id: u8, sender: &str, second: i64) -> Change {
    Change::Message {
        entry: entry(key(id), sender, second * SECOND),
        reply_to: None,
        lacks_file: false,
        reactions: Default::default(),
    }
}

fn read(first_unread: Option<u8>) -> Change {
    Change::Read {
        account: account("me"),
        first_unread: first_unread.map(key),
        last_cleared: None,
    }
}

fn relation(wanted: WantedRelation) -> Change {
    Change::Relation {
        account: account("me"),
        peer: account("peer"),
        wanted,
        since_ns: 1,
    }
}

fn room(topic: &str) -> Change {
    let profile = RoomProfile {
        topic: Some(topic.to_owned()),
        ..RoomProfile::default()
    };
    Change::Room {
        room: Box::new(RoomCreation {
            id: RoomId::new("room").unwrap(),
            private: false,
            profile,
        }),
        founder: account("founder"),
        created_ns: 1,
        settings: Default::default(),
    }
}

fn member(name: &str, role: Role) -> Change {
    let account = account(name);
    Change::Member {
        account,
        role,
        restrictions: Restrictions::default(),
    }
}

impl Conversation {
    fn import(&mut self, changes: &[Change]) -> Vec<Verdict> {
        let rules = Rules {
            members_max: 3,
            ..self.rules
        };
        let decision = decide(self.found.clone(), changes, rules);
        for numbered in decision.messages {
            let Change::Message { entry, .. } = &changes[numbered.index] else {
                panic!("not a message");
            };
            let seq = numbered.seq;
            let timestamp_ns = numbered.timestamp_ns;
            self.found.known.insert(entry.key, (seq, timestamp_ns));
            self.log.push(Entry {
                seq,
                timestamp_ns,
                ..entry.clone()
            });
        }
        if let Some(state) = decision.state {
            assert_eq!(state.version, self.found.state.version.next());
            self.found.state = state;
        }
        let members = decision.members.into_iter();
        self.found
            .members
            .extend(members.map(|row| (row.account.clone(), row)));
        for (account, state) in decision.readers {
            let stored = MemberState::decode(&state.encode()).unwrap();
            self.found.readers.insert(account, stored);
        }
        decision.verdicts
    }

    /// Appends an entry directly after the newest one.
    fn send_here(&mut self) {
        self.append(EntryKind::Message, self.found.state.last_timestamp_ns + 1);
    }

    fn append(&mut self, kind: EntryKind, timestamp_ns: i64) {
        let state = &mut self.found.state;
        state.head = state.head.next();
        state.last_timestamp_ns = timestamp_ns;
        if kind.is_message() {
            self.found.sent_here_ns = timestamp_ns;
        }
        self.log.push(Entry {
            seq: state.head,
            kind,
            ..entry(MessageKey::default(), "peer", timestamp_ns)
        });
    }

    fn runs(&self) -> Runs {
        Runs::of(self.found.members.get(&AccountId::system()))
    }

    /// Returns the unread count of "me", its read position, and the number of visited entries.
    fn scan(&self, with_runs: bool) -> (u32, Mid, usize) {
        let state = self
            .found
            .readers
            .get(&account("me"))
            .copied()
            .unwrap_or_default();
        let mut scan = Scan::new(account("me"), state, Seq(0), self.found.state.head);
        let mut visited = 0;
        while let Some((after, _)) = scan.range(1) {
            scan.visit(&self.log[after.0 as usize]);
            scan.resume_at(after);
            visited += 1;
            if with_runs && scan.needs_imported() {
                scan.skip_imported(self.runs());
            }
        }
        (scan.unread(), scan.with_imported(state).read, visited)
    }
}

#[test]
fn messages_keep_their_times_and_are_stored_once() {
    let mut it = Conversation::default();
    let changes = [message(1, "me", 5), message(2, "me", 5), message(3, "me", 4)];
    assert_eq!(it.import(&changes), [Created; 3]);
    let times = Vec::from_iter(it.log.iter().map(|entry| entry.timestamp_ns));
    assert_eq!(times, [4 * SECOND, 5 * SECOND, 5 * SECOND + 1]);
    let version = it.found.state.version;
    assert_eq!(it.import(&changes), [Unchanged; 3]);
    assert_eq!(
        it.import(&[message(1, "me", 6)]),
        [Refused(Obstacle::OtherMessage)]
    );
    assert_eq!(it.found.state.version, version);

    it.found.known.remove(&key(1));
    it.found.known.remove(&key(2));
    it.found.known.remove(&key(3));
    it.found.trimmed = Seq(3);
    assert_eq!(it.import(&changes), [Expired; 3]);
    assert_eq!(it.import(&[message(4, "me", 6)]), [Created]);

    it.found.obstacle = Some(Obstacle::Encrypted);
    let verdicts = it.import(&[message(4, "me", 6), message(5, "me", 7)]);
    assert_eq!(verdicts, [Unchanged, Refused(Obstacle::Encrypted)]);
}

#[test]
fn history_is_read_and_hides_no_message_that_was_sent_here() {
    let mut it = Conversation::default();
    let history = |ids: std::ops::Range<u8>| Vec::from_iter(ids.map(|id| message(id, "peer", id.into())));
    it.import(&history(1..41));
    assert_eq!(it.scan(true), (0, Mid(40), 1));
    assert_eq!(
        it.import(&[read(Some(38)), read(Some(99))]),
        [Created, Refused(Obstacle::NoMessage)]
    );
    assert_eq!(it.scan(true), (3, Mid(37), 3));

    it.send_here();
    it.import(&history(41..81));
    it.import(&[message(81, "me", 81)]);
    assert_eq!(
        it.scan(true),
        (1, Mid(40), 2),
        "later imports end the unread range"
    );
    assert_eq!(it.scan(false).0, 1);
    it.import(&[read(Some(79))]);
    assert_eq!((it.scan(true).0, it.scan(false).0), (3, 3));
    let unread = it.found.readers[&account("me")].unread_import;
    let skips = [0, 40, 41, 79].map(|place| it.runs().skip_forward(Seq(place), unread).0);
    assert_eq!(skips, [40, 40, 79, 79]);
    assert_eq!(it.import(&[read(None)]), [Updated]);
    assert_eq!(it.scan(true).0, 1);
}

#[test]
fn longest_and_newest_runs_are_kept() {
    let mut it = Conversation::default();
    it.import(&[message(1, "peer", 1), message(2, "peer", 2)]);
    for id in 3..40 {
        it.send_here();
        it.import(&[message(id, "peer", id.into())]);
    }
    let runs = it.runs();
    assert_eq!(runs.to_windows().as_slice().len(), MAX_WINDOWS);
    assert_eq!(runs.skip_forward(Seq(0), Unread::default()), Seq(2));
    assert_eq!((runs.newest(), it.scan(true).0), (it.found.state.head, 37));
}

#[test]
fn relations_follow_the_source_until_they_change_here() {
    let mut it = Conversation::default();
    let both = [
        relation(WantedRelation::Friends),
        relation(WantedRelation::Blocked),
    ];
    assert_eq!(it.import(&both), [Verdict::Overridden, Created]);
    assert_eq!(it.import(&both), [Verdict::Overridden, Unchanged]);
    assert_eq!(it.import(&both[..1]), [Verdict::StillBlocked]);
    let lifted = [both[0].clone(), relation(WantedRelation::None)];
    assert_eq!(it.import(&lifted), [Updated; 2]);
    // A wrong source ends the friendship, and the right one restores it.
    assert_eq!(it.import(&lifted[1..]), [Updated]);
    assert_eq!(it.import(&lifted), [Refused(Obstacle::Contradiction); 2]);
    assert_eq!(it.import(&both[..1]), [Created]);
    assert_eq!(it.found.state.relations, Relations::FRIENDS);
    it.found.state.relations = Relations::default();
    assert_eq!(it.import(&both[..1]), [Kept]);
}

#[test]
fn rooms_and_roles_follow_the_source_until_they_change_here() {
    let mut it = Conversation::default();
    assert_eq!(
        it.import(&[member("me", Role::Member)]),
        [Refused(Obstacle::NoRoom)]
    );
    let first = [
        room("a"),
        member("founder", Role::Manager),
        member("me", Role::Manager),
    ];
    assert_eq!(it.import(&first), [Created, Unchanged, Created]);
    assert_eq!(it.import(&[room("b"), member("me", Role::Member)]), [Updated; 2]);
    assert_eq!(
        it.import(&[member("founder", Role::None)]),
        [Refused(Obstacle::Founder)]
    );

    it.send_here();
    let later = [
        member("late", Role::Member),
        member("over", Role::Member),
        message(1, "me", 1),
    ];
    assert_eq!(it.import(&later), [Created, Refused(Obstacle::RoomFull), Created]);
    assert_eq!(it.found.members[&account("late")].windows.floor(), Seq(1));
    assert_eq!(it.import(&[member("late", Role::Banned)]), [Updated]);
    assert_eq!(
        it.found.members[&account("late")].windows.last_shown(Seq(9)),
        Seq(2)
    );

    let left = it.found.members.get_mut(&account("me")).unwrap();
    left.standing = Standing::default();
    left.applied = None;
    let stored = std::sync::Arc::make_mut(it.found.state.room.as_mut().unwrap());
    assert_eq!((stored.members, stored.managers.len()), (2, 0));
    stored.profile.topic = None;
    assert_eq!(it.import(&[room("c"), member("me", Role::Member)]), [Kept; 2]);
}

#[test]
fn room_setting_follows_its_source_and_stays_as_changed_here() {
    let mut it = Conversation::default();
    let mut archived = room("topic");
    if let Change::Room { settings, .. } = &mut archived {
        settings.closed = true;
    }
    let import = |it: &mut Conversation, change: &Change| {
        let verdict = it.import(std::slice::from_ref(change))[0];
        (verdict, it.found.state.room.as_ref().unwrap().settings.closed)
    };
    assert_eq!(import(&mut it, &archived), (Verdict::Created, true));
    assert_eq!(import(&mut it, &room("topic")), (Verdict::Updated, false));
    assert_eq!(import(&mut it, &archived), (Verdict::Updated, true));
    let mut reopened = it.found.state.room.as_deref().unwrap().clone();
    reopened.settings.closed = false;
    it.found.state.room = Some(reopened.into());
    assert_eq!(import(&mut it, &archived), (Verdict::Unchanged, false));
}

#[test]
fn reactions_beyond_one_row_need_a_store_that_counts_them() {
    let listed_max = crate::conversation::MAX_LISTED_REACTIONS;
    let reaction = |number: usize| (account(&format!("a{number}")), bytes::Bytes::from_static(b"+"));
    let changes = [Change::Message {
        entry: entry(key(1), "me", SECOND),
        reply_to: None,
        lacks_file: false,
        reactions: (0..=listed_max).map(reaction).collect(),
    }];
    for (counts_reactions, expected) in [(false, listed_max), (true, listed_max + 1)] {
        let rules = Rules {
            counts_reactions,
            ..Rules::default()
        };
        let decision = decide(Found::default(), &changes, rules);
        assert_eq!(decision.verdicts, [Created]);
        assert_eq!(decision.annotations[&Seq(1)].reactions.len(), expected);
    }
}
