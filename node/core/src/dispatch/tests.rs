use bytes::Bytes;

use super::sweep::{PAUSE_FACTOR, SESSIONS_PER_TICK};
use super::*;
use crate::fixture::account;
use crate::id::{DeviceClass, MessageKey};
use crate::journal::Invalidation;

const CHAT: ConversationId = ConversationId([1; 16]);
const A: SessionId = SessionId(1);
const B: SessionId = SessionId(2);
const NONE: [&str; 0] = [];
/// The ticks after which a delivery record is given out.
const GRACE: u64 = 6;

fn entry(seq: u64, kind: EntryKind) -> Arc<Entry> {
    Arc::new(Entry {
        seq: Seq(seq),
        mid: None,
        kind,
        key: MessageKey::default(),
        sender: account("a"),
        sender_class: DeviceClass(1),
        client_id: None,
        timestamp_ns: 1,
        audience: vec![account("a")],
        body: Bytes::new(),
    })
}

fn describe(posts: Posts) -> Vec<String> {
    let describe = |(session, event): (SessionId, Event)| match event {
        Event::Pushed { entries, .. } => {
            format!(
                "{} gets {:?}",
                session.0,
                Vec::from_iter(entries.iter().map(|entry| entry.seq.0))
            )
        }
        Event::Head { seq, .. } => format!("{} reads {}", session.0, seq.0),
        Event::Search(slots) if slots.contains(&CHAT) => "search".to_owned(),
        other => panic!("{other:?}"),
    };
    let mut all = Vec::from_iter(posts.into_iter().map(describe));
    all.sort();
    all
}

struct Rig(Dispatcher);

impl Rig {
    fn new() -> Self {
        let mut dispatcher = Dispatcher::default();
        dispatcher.open(A, account("a"));
        dispatcher.open(B, account("b"));
        Self(dispatcher)
    }

    /// Both sessions are members of a room with five entries.
    fn in_room() -> Self {
        let mut rig = Self::new();
        for session in [A, B] {
            rig.0.reading(session, CHAT);
            assert_eq!(rig.found(session, Some(0), 5), NONE);
        }
        rig
    }

    fn found(&mut self, session: SessionId, joined_after: Option<u64>, head: u64) -> Vec<String> {
        let mut windows = Windows::default();
        let mut posts = Posts::new();
        if let Some(after) = joined_after {
            windows.open(Seq(after));
        }
        self.0
            .found(session, CHAT, Some((&windows, Seq(head))), &mut posts);
        describe(posts)
    }

    fn route(&mut self, to: Addressee, entries: Vec<Arc<Entry>>) -> Vec<String> {
        let conversation = CHAT;
        let cursor = None;
        let mut posts = Posts::new();
        self.0.route(
            Push {
                to,
                conversation,
                entries,
                cursor,
            },
            &mut posts,
        );
        describe(posts)
    }

    fn push(&mut self, seq: u64, kind: EntryKind) {
        self.route(Addressee::Session(B), vec![entry(seq, kind)]);
    }

    fn copy(&mut self, seqs: &[u64], since: u64, removed: &[&str]) -> Vec<String> {
        let entries = seqs.iter().map(|seq| entry(*seq, EntryKind::RoomMessage));
        self.route(room(since, removed), entries.collect())
    }

    /// Journals a delivery record for these accounts, or for the members if there are none.
    fn journal(&mut self, seq: u64, accounts: &[&str]) {
        let recipients = match accounts {
            [] => Recipients::Members,
            _ => Recipients::Accounts(
                accounts
                    .iter()
                    .map(|name| placement::hash(name.as_bytes()))
                    .collect(),
            ),
        };
        let conversation = CHAT;
        let seq = Seq(seq);
        let mut record = Record::default();
        record.deliveries.push(DeliveryRecord {
            conversation,
            seq,
            recipients,
        });
        self.0.changed(&record);
    }

    fn wait(&mut self, ticks: u64) -> Vec<String> {
        let mut posts = Posts::new();
        (0..ticks).for_each(|_| self.0.tick(&mut posts));
        describe(posts)
    }
}

fn room(since: u64, removed: &[&str]) -> Addressee {
    let since = Seq(since);
    let accounts = removed.iter().map(|name| account(name)).collect();
    let removals = Arc::new(Removals { since, accounts });
    Addressee::Room {
        removals,
        except: None,
    }
}

#[test]
fn head_reaches_only_the_sessions_without_its_entry_after_the_grace_period() {
    let mut rig = Rig::new();
    rig.0.accepted(A, CHAT, &entry(3, EntryKind::Message));
    rig.journal(2, &["a", "b", "offline"]);
    rig.journal(3, &["a", "b"]);
    assert_eq!(rig.wait(GRACE - 1), NONE);
    assert_eq!(rig.wait(1), ["2 reads 3"]);

    rig.journal(4, &["a", "b"]);
    rig.push(4, EntryKind::Message);
    rig.0.accepted(A, CHAT, &entry(5, EntryKind::FriendRemoved));
    assert_eq!(
        rig.wait(GRACE),
        ["1 reads 4"],
        "a hidden entry of its own reveals no gap"
    );
}

#[test]
fn late_pushes_lengthen_the_grace_period_while_they_last() {
    let mut rig = Rig::new();
    let mut repairs = Vec::new();
    for seq in 1..=30 {
        rig.journal(seq, &["b"]);
        repairs.extend(rig.wait(3 * GRACE));
        rig.push(seq, EntryKind::Message);
    }
    assert_eq!(repairs, ["2 reads 1", "2 reads 2", "2 reads 3"]);
    rig.wait(30_000 / TICK_MS);
    rig.journal(31, &["b"]);
    assert_eq!(rig.wait(GRACE), ["2 reads 31"]);
}

#[test]
fn copy_for_accounts_skips_other_accounts_and_the_sender() {
    let mut rig = Rig::new();
    rig.0.open(SessionId(3), account("a"));
    let accounts = [account("a"), account("offline")].into();
    let except = Some(A);
    let entries = vec![entry(2, EntryKind::RoomMessage)];
    assert_eq!(
        rig.route(Addressee::Accounts { accounts, except }, entries),
        ["3 gets [2]"]
    );
    assert_eq!(rig.0.sessions_in(CHAT), [(account("a"), SessionId(3))]);
    rig.0.close(SessionId(3));
    rig.journal(3, &[]);
    rig.journal(3, &["a"]);
    assert_eq!(rig.wait(GRACE), ["1 reads 3"]);
}

#[test]
fn copy_for_a_room_reaches_only_certain_members() {
    let mut rig = Rig::in_room();
    assert_eq!(rig.copy(&[6, 7], 5, &["b"]), ["1 gets [6, 7]", "2 reads 7"]);
    assert_eq!(rig.copy(&[8], 6, &[]), ["1 gets [8]", "2 reads 8"]);
    rig.found(B, None, 8);
    rig.journal(8, &[]);
    assert_eq!(rig.wait(GRACE), NONE);
    assert_eq!(
        rig.copy(&[11], 9, &[]),
        ["1 reads 11"],
        "the lost entry 9 removed an account"
    );
    rig.found(A, Some(11), 12);
    assert_eq!(rig.copy(&[11, 12], 9, &[]), ["1 gets [12]"]);
    rig.0.reset(&Slots::all());
    assert_eq!(rig.copy(&[13], 9, &[]), ["1 reads 13"]);
}

#[test]
fn leader_gets_no_join_request_without_its_body() {
    let entries = vec![entry(6, EntryKind::RoomApplied), entry(7, EntryKind::RoomMessage)];
    assert_eq!(
        Rig::in_room().route(room(0, &[]), entries),
        ["1 gets [7]", "2 gets [6, 7]"]
    );
}

#[test]
fn new_member_misses_no_head_despite_an_older_read() {
    let mut rig = Rig::new();
    rig.journal(7, &[]);
    rig.push(6, EntryKind::RoomPulled);
    rig.found(B, None, 5);
    assert_eq!(rig.wait(GRACE), ["2 reads 7"]);

    rig.0.reading(A, CHAT);
    rig.found(A, None, 5);
    assert_eq!(rig.found(A, Some(7), 8), ["1 reads 9"]);
}

#[test]
fn searches_are_paced_and_only_a_reset_skips_the_pause() {
    let mut rig = Rig::new();
    for number in 0..SESSIONS_PER_TICK as u64 {
        rig.0.open(SessionId(10 + number), account("c"));
    }
    let invalidation = |kind| Record {
        invalidations: vec![Invalidation {
            kind,
            target: Target::Key(placement::hash(&CHAT.0)),
        }],
        ..Record::default()
    };
    let sweep = |rig: &mut Rig| [(); 2].map(|()| rig.wait(1).len());
    rig.0.changed(&invalidation(Kind::Activity));
    assert_eq!(sweep(&mut rig), [0, 0]);
    rig.0.changed(&invalidation(Kind::Entries));
    assert_eq!(sweep(&mut rig), [SESSIONS_PER_TICK, 2]);
    rig.0.changed(&invalidation(Kind::Entries));
    assert_eq!(rig.wait(2 * PAUSE_FACTOR - 1), NONE);
    assert_eq!(sweep(&mut rig), [SESSIONS_PER_TICK, 2]);
    rig.0.reset(&Slots::all());
    assert_eq!(sweep(&mut rig), [SESSIONS_PER_TICK, 2]);
}
