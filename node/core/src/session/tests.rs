mod backlog;
mod checks;
mod cost;
mod echoes;
mod extensions;
mod long_backlog;
mod lost_commits;
mod outage;
mod settled;
mod shared_cursor;
mod too_large;

use bytes::Bytes;

use super::*;
use crate::conversation::EntryKind;
use crate::fixture::account;
use crate::id::{DeviceClass, MessageKey, Mid};
use crate::time::Moment;

const CHAT: ConversationId = ConversationId([1; 16]);
const OTHER: ConversationId = ConversationId([2; 16]);
/// The size of a fetch before the client has acknowledged anything.
const FIRST: u32 = 16;
/// An entry's timestamp is its `seq`.
const LOGIN_NS: i64 = 1_000;

fn from(sender: &str, seq: u64) -> Arc<Entry> {
    Arc::new(Entry {
        seq: Seq(seq),
        mid: None,
        kind: EntryKind::Message,
        key: MessageKey([seq as u8; 16]),
        sender: account(sender),
        sender_class: DeviceClass(1),
        client_id: None,
        timestamp_ns: seq as i64,
        audience: Vec::new(),
        body: Bytes::new(),
    })
}

fn entry(seq: u64) -> Arc<Entry> {
    from("peer", seq)
}

fn position(conversation: ConversationId, cursor: u64, head: u64) -> Position {
    Position {
        conversation,
        cursor: Seq(cursor),
        floor: Seq(0),
        head: Seq(head),
        settled: SettledNotices::default(),
    }
}

struct Rig {
    session: Session,
    now: u64,
}

impl Rig {
    fn new(config: Config) -> Self {
        Self {
            session: Session::new(config, account("me"), Moment(0), LOGIN_NS),
            now: 0,
        }
    }

    /// Returns a session whose first search has completed and whose wait for an offline request has ended.
    fn ready(config: Config, positions: &[(ConversationId, u64, u64)]) -> (Self, Vec<Effect>) {
        let mut rig = Self::new(config);
        assert_eq!(
            rig.event(Event::Registered),
            [Effect::FetchUndelivered { all: true }]
        );
        rig.undelivered(positions);
        let effects = rig.at(config.offline_wait_ms);
        (rig, effects)
    }

    fn event(&mut self, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.session.handle(Moment(self.now), event, &mut effects);
        effects
    }

    fn at(&mut self, now: u64) -> Vec<Effect> {
        self.now = now;
        self.event(Event::Timer)
    }

    fn undelivered(&mut self, positions: &[(ConversationId, u64, u64)]) -> Vec<Effect> {
        self.searched(positions, true)
    }

    fn searched(&mut self, positions: &[(ConversationId, u64, u64)], complete: bool) -> Vec<Effect> {
        let positions = positions.iter().copied();
        let positions = positions
            .map(|(conversation, cursor, head)| position(conversation, cursor, head))
            .collect();
        self.event(Event::Undelivered { positions, complete })
    }

    fn push(&mut self, seqs: std::ops::RangeInclusive<u64>, cursor: u64) -> Vec<Effect> {
        let entries = seqs.map(entry).collect();
        self.event(Event::Pushed {
            conversation: CHAT,
            entries,
            cursor: Some(Seq(cursor)),
        })
    }

    fn fetched(&mut self, entries: Vec<Arc<Entry>>, cursor: u64, head: u64) -> Vec<Effect> {
        self.event(Event::Fetched {
            position: position(CHAT, cursor, head),
            entries,
            skip: None,
        })
    }

    fn confirm(&mut self, sync_id: u32) -> Vec<Effect> {
        let mut effects = self.event(Event::Frame);
        effects.extend(self.event(Event::Confirmed(sync_id)));
        effects
    }
}

/// Returns the `seq` and sync ID of every entry that was written on its own.
fn written(effects: &[Effect]) -> Vec<(u64, Option<u32>)> {
    effects
        .iter()
        .filter_map(|effect| match effect {
            Effect::SendEntry { sync_id, entry, .. } => Some((entry.seq.0, *sync_id)),
            _ => None,
        })
        .collect()
}

fn moved(from: u64, to: u64) -> Effect {
    Effect::MoveCursor {
        conversation: CHAT,
        from: Seq(from),
        to: Seq(to),
    }
}

fn fetch(after: u64, limit: u32) -> Effect {
    Effect::FetchEntries {
        conversation: CHAT,
        after: Some(Seq(after)),
        limit,
    }
}

#[test]
fn offline_batch_is_sorted_by_time_across_conversations() {
    for (first, second) in [(CHAT, OTHER), (OTHER, CHAT)] {
        let mut rig = Rig::new(Config::default());
        rig.event(Event::Registered);
        rig.event(Event::OfflineRequested);
        rig.undelivered(&[(first, 0, 3), (second, 1, 2)]);
        let mut effects = Vec::new();
        for conversation in [CHAT, OTHER] {
            let (cursor, entries) = if conversation == first {
                (0, vec![entry(1), entry(2), entry(3)])
            } else {
                (1, vec![entry(2)])
            };
            effects = rig.event(Event::Fetched {
                position: position(conversation, cursor, entries.last().unwrap().seq.0),
                entries,
                skip: None,
            });
        }
        let [Effect::SendOffline { entries, .. }] = &effects[..] else {
            panic!("{effects:?}");
        };
        let times: Vec<i64> = entries.iter().map(|(_, entry)| entry.timestamp_ns).collect();
        assert_eq!(times, [1, 2, 2, 3]);
    }
}

#[test]
fn live_messages_are_sent_once_and_acknowledged() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 4, 4)]);
    assert_eq!(written(&rig.push(5..=6, 4)), [(5, Some(1)), (6, Some(2))]);
    assert_eq!(rig.push(5..=6, 4), []);
    assert_eq!(rig.confirm(2), []);
    assert_eq!(rig.confirm(1), [moved(4, 6)]);
    assert!(!rig.session.is_settled());
    rig.event(Event::CursorMoved {
        conversation: CHAT,
        cursor: Seq(6),
    });
    assert!(rig.session.is_settled());
}

#[test]
fn gap_is_fetched_and_early_entries_are_held() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 4, 4)]);
    assert_eq!(rig.push(7..=7, 4), [fetch(4, FIRST)]);
    let effects = rig.fetched(vec![entry(5), entry(6)], 4, 7);
    assert_eq!(
        written(&effects).iter().map(|(seq, _)| *seq).collect::<Vec<_>>(),
        [5, 6, 7]
    );
}

#[test]
fn pushed_cursor_is_ignored_before_the_first_search() {
    let mut rig = Rig::new(Config::default());
    rig.event(Event::Registered);
    let effects = rig.push(5..=5, 4);
    assert_eq!(
        effects,
        [Effect::FetchEntries {
            conversation: CHAT,
            after: None,
            limit: FIRST
        }]
    );
    assert_eq!(written(&rig.fetched(vec![], 5, 5)), []);
    assert_eq!(rig.session.position(&CHAT), Some(Seq(5)));
}

#[test]
fn unlisted_conversation_without_a_cursor_starts_at_its_first_entry() {
    let (mut rig, _) = Rig::ready(Config::default(), &[]);
    assert_eq!(written(&rig.push(1..=1, 0)), [(1, Some(1))]);
    let effects = rig.event(Event::Pushed {
        conversation: OTHER,
        entries: vec![entry(3)],
        cursor: Some(Seq(0)),
    });
    let after = Some(Seq(0));
    assert_eq!(
        effects,
        [Effect::FetchEntries {
            conversation: OTHER,
            after,
            limit: FIRST - 1
        }]
    );
}

#[test]
fn the_backlog_is_pushed_when_the_client_does_not_ask() {
    let (mut rig, effects) = Rig::ready(Config::default(), &[(CHAT, 1, 3)]);
    assert_eq!(effects, [fetch(1, FIRST)]);
    rig.push(4..=4, 1);
    let effects = rig.fetched(vec![entry(2), entry(3)], 1, 3);
    assert_eq!(written(&effects), [(2, Some(1)), (3, Some(2)), (4, Some(3))]);
}

#[test]
fn offline_batches_follow_each_other_and_end() {
    let config = Config {
        offline_batch: 2,
        ..Config::default()
    };
    let mut rig = Rig::new(config);
    rig.event(Event::Registered);
    rig.event(Event::OfflineRequested);
    assert_eq!(rig.undelivered(&[(CHAT, 0, 3), (OTHER, 5, 5)]), [fetch(0, 3)]);
    // Live messages of the conversation wait behind its backlog.
    assert_eq!(rig.push(4..=4, 0), []);
    let effects = rig.fetched(vec![entry(1), entry(2)], 0, 4);
    assert!(matches!(&effects[..], [Effect::SendOffline { sync_id: 1, entries }] if entries.len() == 2));
    assert_eq!(rig.confirm(1), [moved(0, 2), fetch(2, 2)]);
    let effects = rig.fetched(vec![entry(3), entry(4)], 2, 4);
    assert!(matches!(&effects[0], Effect::SendOffline { sync_id: 2, entries } if entries.len() == 1));
    // The live entry that waited for the batch follows it.
    assert_eq!(written(&effects), [(4, Some(3))]);
    assert!(rig.confirm(2).contains(&Effect::SendOfflineEnd));
}

/// Returns an entry with a body of this size.
fn sized(seq: u64, bytes: usize) -> Arc<Entry> {
    Arc::new(Entry {
        body: Bytes::from(vec![b'x'; bytes]),
        ..(*entry(seq)).clone()
    })
}

#[test]
fn offline_batch_stays_within_its_byte_limit() {
    let mut rig = Rig::new(Config::default());
    rig.event(Event::Registered);
    rig.event(Event::OfflineRequested);
    assert_eq!(rig.undelivered(&[(CHAT, 0, 5)]), [fetch(0, 10)]);
    let waiting: Vec<_> = [3_000, 3_000, 3_000, 50_000, 100]
        .into_iter()
        .zip(1..)
        .map(|(bytes, seq)| sized(seq, bytes))
        .collect();
    let mut batches = Vec::new();
    let mut effects = rig.fetched(waiting, 0, 5);
    for sync_id in 1..=4 {
        let Some(Effect::SendOffline { entries, .. }) = effects.last() else {
            panic!("no batch: {effects:?}");
        };
        batches.push(entries.iter().map(|(_, entry)| entry.seq.0).collect::<Vec<_>>());
        effects = rig.confirm(sync_id);
    }
    assert_eq!(effects, [Effect::SendOfflineEnd]);
    assert_eq!(batches, [vec![1, 2], vec![3], vec![4], vec![5]]);
}

#[test]
fn unwritten_frames_are_not_resent() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    assert_eq!(written(&rig.push(1..=3, 0)).len(), 3);
    // The first frame has been written, and the others are still queued.
    let mut blocked_at = |now| {
        rig.now = now;
        rig.event(Event::Unwritten(2));
        written(&rig.event(Event::Timer))
    };
    assert_eq!(blocked_at(13_000), [(1, Some(4))]);
    for turn in 2..=20 {
        // The resent copy is queued behind them.
        assert_eq!(blocked_at(3_000 + turn * 10_000), []);
    }
    rig.confirm(1);
    // They have been written, so their timeout starts.
    assert_eq!(written(&rig.at(212_999)), []);
    assert_eq!(written(&rig.at(213_000)), [(2, Some(5)), (3, Some(6))]);
}

#[test]
fn offline_ends_at_once_when_there_is_nothing_and_when_nothing_is_confirmed() {
    let mut rig = Rig::new(Config::default());
    rig.event(Event::Registered);
    rig.event(Event::OfflineRequested);
    assert_eq!(rig.undelivered(&[]), [Effect::SendOfflineEnd]);
    rig.event(Event::OfflineRequested);
    rig.undelivered(&[(CHAT, 0, 1)]);
    let effects = rig.fetched(vec![entry(1)], 0, 1);
    assert!(matches!(effects[..], [Effect::SendOffline { .. }]));
    assert!(matches!(
        rig.at(10_000)[..],
        [Effect::SendOffline { sync_id: 2, .. }]
    ));
    assert!(matches!(
        rig.at(20_000)[..],
        [Effect::SendOffline { sync_id: 3, .. }]
    ));
    assert_eq!(rig.at(30_000), [Effect::SendOfflineEnd]);
    assert_eq!(rig.session.position(&CHAT), Some(Seq(0)));
}

#[test]
fn entry_is_sent_three_times_and_then_waits_for_the_next_search() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    assert_eq!(written(&rig.push(1..=2, 0)), [(1, Some(1)), (2, Some(2))]);
    assert_eq!(written(&rig.at(13_000)), [(1, Some(3)), (2, Some(4))]);
    // The acknowledgement of any copy counts.
    assert_eq!(rig.confirm(1), [moved(0, 1)]);
    rig.event(Event::CursorMoved {
        conversation: CHAT,
        cursor: Seq(1),
    });
    rig.at(23_000);
    // The client acknowledges other entries, so only this one is abandoned.
    assert_eq!(rig.at(33_000), []);
    assert_eq!(written(&rig.push(3..=3, 0)), [(3, Some(6))]);
    for now in [43_000, 53_000, 63_000] {
        rig.at(now);
    }
    // From here on the client acknowledges nothing.
    assert_eq!(written(&rig.push(4..=4, 0)), []);
    assert_eq!(rig.session.entries_in_memory(), 1);
    let effects = rig.undelivered(&[(CHAT, 1, 4)]);
    assert_eq!(effects, [fetch(2, 1)]);
    // The window is 1 until the client acknowledges.
    assert_eq!(written(&rig.fetched(vec![entry(3)], 1, 4)), [(3, Some(9))]);
}

#[test]
fn unacknowledged_message_does_not_block_later_ones() {
    let config = Config::default();
    let (mut rig, _) = Rig::ready(config, &[(CHAT, 0, 0)]);
    let begun = rig.now;
    let first = written(&rig.push(1..=1, 0));
    assert_eq!(first.len(), 1);
    let mut sends = 1;
    let mut last = 1;
    for step in 1..=4 * u64::from(config.max_sends) {
        let again = rig.at(begun + step * config.confirm_timeout_ms);
        sends += written(&again).iter().filter(|(place, _)| *place == 1).count();
        // Other entries are sent at once, and acknowledged.
        last += 1;
        let [(place, Some(sync_id))] = written(&rig.push(last..=last, 0))[..] else {
            panic!("message {last} waits")
        };
        assert_eq!(place, last);
        assert_eq!(
            rig.confirm(sync_id),
            [],
            "the first message stays undelivered until the next login"
        );
    }
    assert_eq!(sends, config.max_sends as usize);
    assert_eq!(
        (rig.session.unsaved().count(), rig.session.entries_in_memory()),
        (0, 0)
    );
}

#[test]
fn abandoned_message_is_returned_by_a_request_for_offline_messages() {
    let config = Config::default();
    let (mut rig, _) = Rig::ready(config, &[(CHAT, 0, 0)]);
    let begun = rig.now;
    rig.push(1..=2, 0);
    rig.at(begun + config.confirm_timeout_ms);
    rig.confirm(2);
    for step in 2..=u64::from(config.max_sends) {
        rig.at(begun + step * config.confirm_timeout_ms);
    }
    assert_eq!(rig.session.entries_in_memory(), 0, "message 1 is abandoned");
    rig.event(Event::OfflineRequested);
    assert_eq!(rig.undelivered(&[(CHAT, 0, 2)]), [fetch(0, 10)]);
    let effects = rig.fetched(vec![entry(1), entry(2)], 0, 2);
    let [Effect::SendOffline { sync_id, entries }] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(entries[0].1, entry(1));
    assert_eq!(rig.confirm(*sync_id), [moved(0, 2), Effect::SendOfflineEnd]);
}

#[test]
fn abandoned_entry_frees_a_window_of_one() {
    let config = Config::default();
    let (mut rig, _) = Rig::ready(config, &[(CHAT, 0, 0)]);
    let wait = |rig: &mut Rig| {
        let begun = rig.now;
        let times = 1..=u64::from(config.max_sends);
        times
            .map(|time| rig.at(begun + time * config.confirm_timeout_ms))
            .last()
    };
    rig.push(1..=1, 0);
    wait(&mut rig);
    assert_eq!(written(&rig.push(2..=2, 0)), [], "it confirms nothing");
    assert_eq!(rig.undelivered(&[(CHAT, 0, 2)]), [fetch(0, 1)]);
    assert_eq!(written(&rig.fetched(vec![entry(1)], 0, 2)).len(), 1);
    let [(2, Some(sync_id))] = written(&wait(&mut rig).unwrap())[..] else {
        panic!("the second message waits")
    };
    assert_eq!(
        rig.confirm(sync_id),
        [],
        "the first message stays undelivered until the next login"
    );
    // A revoked entry need not be delivered.
    let erased = Event::Erased {
        conversation: CHAT,
        mid: Mid(1),
    };
    assert_eq!(rig.event(erased), [moved(0, 2)]);
}

#[test]
fn silent_client_resumes_at_its_next_frame() {
    let config = Config::default();
    let (mut rig, _) = Rig::ready(config, &[(CHAT, 0, 0)]);
    let begun = rig.now;
    rig.push(1..=1, 0);
    for step in 1..=u64::from(config.max_sends) {
        rig.at(begun + step * config.confirm_timeout_ms);
    }
    assert_eq!(written(&rig.push(2..=2, 0)), [], "it confirms nothing");
    rig.now += 1;
    assert_eq!(rig.event(Event::Frame), [fetch(0, 1)]);
}

#[test]
fn window_grows_with_acknowledgements() {
    let config = Config {
        max_unconfirmed: 40,
        ..Config::default()
    };
    let (mut rig, _) = Rig::ready(config, &[(CHAT, 0, 0)]);
    let first = u64::from(FIRST);
    assert_eq!(written(&rig.push(1..=first + 9, 0)).len(), 16);
    // All are acknowledged, so the window doubles. Nine of the next entries are already held.
    let mut handed = 16;
    for sync_id in 1..=FIRST {
        handed += written(&rig.confirm(sync_id)).len();
    }
    assert_eq!(handed, 25);
    assert_eq!(written(&rig.push(26..=100, 0)).len(), 32 - 9);
    for sync_id in 17..=25 {
        rig.confirm(sync_id);
    }
    // The window stops at the configured maximum.
    assert!(rig.session.entries_in_memory() <= 40 + config.max_held);
}

#[test]
fn memory_is_bounded_and_the_rest_is_fetched_later() {
    let config = Config {
        max_unconfirmed: 4,
        max_held: 2,
        ..Config::default()
    };
    let (mut rig, _) = Rig::ready(config, &[(CHAT, 0, 0)]);
    for seq in 1..=100 {
        rig.push(seq..=seq, 0);
        assert!(rig.session.entries_in_memory() <= 6);
    }
    rig.confirm(1);
    let effects = rig.confirm(2);
    assert_eq!(written(&effects), [(5, Some(5)), (6, Some(6))]);
    rig.confirm(3);
    let effects = rig.confirm(4);
    assert!(effects.contains(&fetch(6, 2)), "{effects:?}");
}

#[test]
fn invisible_entries_are_skipped_in_one_step() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 5, 5)]);
    // The account was away from the room for a million entries.
    let came = Arc::new(Entry {
        kind: EntryKind::RoomMessage,
        ..(*entry(1_000_006)).clone()
    });
    let pushed = rig.event(Event::Pushed {
        conversation: CHAT,
        entries: vec![came.clone()],
        cursor: None,
    });
    assert!(matches!(
        pushed[..],
        [Effect::FetchEntries {
            after: Some(Seq(5)),
            ..
        }]
    ));
    let effects = rig.event(Event::Fetched {
        position: position(CHAT, 5, 1_000_006),
        entries: vec![came],
        skip: Some((Seq(5), Seq(1_000_005))),
    });
    assert!(effects.contains(&moved(5, 1_000_005)));
    assert_eq!(written(&effects), [(1_000_006, Some(1))]);
    // A fetch that started further on says nothing about the entries before it.
    let (mut late, _) = Rig::ready(Config::default(), &[(CHAT, 5, 9)]);
    late.event(Event::OfflineRequested);
    late.event(Event::Fetched {
        position: position(CHAT, 5, 9),
        entries: Vec::new(),
        skip: Some((Seq(7), Seq(9))),
    });
    assert_eq!(late.session.position(&CHAT), Some(Seq(5)));
}

#[test]
fn invisible_entry_triggers_no_fetch() {
    let (mut rig, _) = Rig::ready(Config::default(), &[]);
    // The account's join request is visible only to the room's leaders.
    let applied = Arc::new(Entry {
        kind: EntryKind::RoomApplied,
        audience: vec![account("founder")],
        ..(*from("me", 7)).clone()
    });
    let effects = rig.event(Event::Accepted {
        conversation: CHAT,
        entry: applied,
        cursor: None,
        repeated: false,
    });
    assert_eq!(effects, []);
}

#[test]
fn own_room_messages_need_an_acknowledgement() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    let own = Arc::new(Entry {
        kind: EntryKind::RoomMessage,
        ..(*from("me", 1)).clone()
    });
    let effects = rig.event(Event::Accepted {
        conversation: CHAT,
        entry: own,
        cursor: None,
        repeated: false,
    });
    assert_eq!(written(&effects), [(1, Some(1))]);
    assert!(rig.confirm(1).contains(&moved(0, 1)));
}

#[test]
fn notices_for_the_peer_and_tombstones_are_skipped() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    let notice = Arc::new(Entry {
        kind: EntryKind::FriendRequest,
        ..(*from("me", 1)).clone()
    });
    let tombstone = Arc::new(Entry {
        kind: EntryKind::Tombstone,
        ..(*entry(2)).clone()
    });
    let effects = rig.event(Event::Pushed {
        conversation: CHAT,
        entries: vec![notice, tombstone, entry(3)],
        cursor: Some(Seq(0)),
    });
    assert_eq!(written(&effects), [(3, Some(1))]);
    assert_eq!(rig.confirm(1), [moved(0, 3)]);
}

#[test]
fn skipped_entries_rarely_save_the_cursor() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    let mut written_down = Vec::new();
    for seq in 1..=1_000 {
        let coming = Arc::new(Entry {
            kind: EntryKind::RoomPassed,
            audience: vec![account("somebody")],
            ..(*entry(seq)).clone()
        });
        let effects = rig.event(Event::Pushed {
            conversation: CHAT,
            entries: vec![coming],
            cursor: Some(Seq(0)),
        });
        for effect in effects {
            let Effect::MoveCursor { to, .. } = effect else {
                panic!("{effect:?}");
            };
            written_down.push(to.0);
            rig.event(Event::CursorMoved {
                conversation: CHAT,
                cursor: to,
            });
        }
    }
    assert_eq!(written_down, [256, 512, 768]);
    assert!(rig.session.is_settled(), "a drain does not wait for it");
    let unsaved: Vec<_> = rig.session.unsaved().collect();
    assert_eq!(
        unsaved,
        [(CHAT, Seq(768), Seq(1_000))],
        "the end of the session saves it"
    );
}

#[test]
fn requested_search_is_retried_after_a_failure() {
    let (mut rig, _) = Rig::ready(Config::default(), &[]);
    let again = [Effect::FetchUndelivered { all: false }];
    assert_eq!(rig.event(Event::Search(Arc::new(Slots::all()))), again);
    assert_eq!(rig.event(Event::UndeliveredFailed), []);
    assert_eq!(rig.at(rig.now + 500), again);
}

#[test]
fn unregistered_session_searches_after_a_timeout() {
    let mut rig = Rig::new(Config::default());
    assert_eq!(rig.session.deadline(), Some(Moment(2_000)));
    assert_eq!(rig.at(2_000), [Effect::FetchUndelivered { all: true }]);
}

#[test]
fn unanswered_database_requests_are_retried() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    assert_eq!(rig.push(2..=2, 0), [fetch(0, FIRST)]);
    rig.event(Event::FetchFailed(CHAT));
    assert_eq!(rig.at(rig.now + 500), [fetch(0, FIRST)]);
    rig.fetched(vec![entry(1)], 0, 2);
    assert_eq!(rig.confirm(1), [moved(0, 1)]);
    rig.event(Event::CursorFailed(CHAT));
    rig.confirm(2);
    assert_eq!(rig.at(rig.now + 500), [moved(0, 2)]);
}

#[test]
fn draining_node_sends_no_new_entries() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    rig.push(1..=1, 0);
    rig.event(Event::StopDelivery);
    assert_eq!(rig.push(2..=2, 0), []);
    assert_eq!(rig.confirm(1), [moved(0, 1)]);
    rig.event(Event::CursorMoved {
        conversation: CHAT,
        cursor: Seq(1),
    });
    assert!(rig.session.is_settled());
    // New entries, including the client's own, wait until the drain is cancelled.
    let own = Event::Accepted {
        conversation: CHAT,
        entry: from("me", 3),
        cursor: None,
        repeated: false,
    };
    assert_eq!(rig.event(own), []);
    let resumed = rig.event(Event::ResumeDelivery);
    assert_eq!(written(&resumed), [(2, Some(2)), (3, None)]);
}

#[test]
fn revoked_entry_is_not_resent() {
    let (mut rig, _) = Rig::ready(Config::default(), &[(CHAT, 0, 0)]);
    rig.push(1..=2, 0);
    let erased = rig.event(Event::Erased {
        conversation: CHAT,
        mid: Mid(1),
    });
    assert_eq!(erased, [moved(0, 1)], "it counts as confirmed");
    let due = rig.now + Config::default().confirm_timeout_ms;
    assert_eq!(written(&rig.at(due)), [(2, Some(3))]);
    // An acknowledgement that was in flight changes nothing.
    assert_eq!(rig.confirm(1), []);
}
