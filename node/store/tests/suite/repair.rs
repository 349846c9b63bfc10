//! Damage costs only what is damaged, and a repair gives up nothing else.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tim_core::conversation::{EntryKind, RoomOperation, SentMessages};
use tim_core::id::{ConversationId, Mid, Seq};
use tim_store::erase::{self, RoomErasure};
use tim_store::packing::{self, Policy};
use tim_store::repair::{self, Findings, Options};
use tim_store::{Database, Deletion, append, attachment};

use crate::packing::{log_of, pack, say};
use crate::room::Room;
use crate::support::{EPOCH, Engine, Fresh, Pair, account, on_every_engine};

on_every_engine!(
    repair_gives_up_exactly_the_lost_entries_of_either_form,
    erasure_passes_over_damage_and_reports_it_until_it_is_repaired,
    damaged_message_refuses_only_its_own_revocation,
    deleted_room_is_erased_with_its_damage,
    other_rows_are_deleted_only_on_request,
);

pub(crate) async fn repair(database: &Database, options: Options) -> Findings {
    let mut findings = Findings::default();
    repair::run(database, options, &mut findings).await.unwrap();
    findings
}

pub(crate) async fn damage(fresh: &Fresh, table: &str, condition: &str) {
    let text =
        format!("UPDATE tim_{table} SET sealed = SUBSTR(sealed, 1, LENGTH(sealed) - 1) WHERE {condition}");
    fresh.sql(&text).await;
}

async fn repair_gives_up_exactly_the_lost_entries_of_either_form(engine: Engine) {
    const HEAD: u64 = 24;
    for seed in 0..if engine == Engine::Sqlite { 12 } else { 2 } {
        let mut random = StdRng::seed_from_u64(seed);
        let fresh = Fresh::new(engine).await;
        let database = &fresh.node().await;
        let pair = Pair::new("alice", "bob");
        pair.befriend(database).await;
        say(database, &pair, HEAD as usize - 2).await;
        let before = log_of(database, EPOCH, pair.id).await.unwrap();
        let packed = 3 * random.random_range(0..HEAD / 3);
        let policy = Policy {
            before_ns: before[packed as usize].timestamp_ns,
            kept_rows: 1,
            block_entries: 3,
        };
        assert_eq!(packing::pack_all(database, &policy).await.unwrap(), packed);
        let mut lost = BTreeSet::new();
        // The missing entries before the first stored one leave no tombstones.
        let mut trimmed = 0;
        for last in (1..=HEAD).filter(|seq| *seq > packed || seq % 3 == 0) {
            let (table, column, first) = if last > packed {
                ("message", "seq", last)
            } else {
                ("message_block", "last_seq", last - 2)
            };
            let condition = format!("{column} = {last}");
            match random.random_range(0..5) {
                0 => damage(&fresh, table, &condition).await,
                1 => {
                    fresh
                        .sql(&format!("DELETE FROM tim_{table} WHERE {condition}"))
                        .await;
                    trimmed = if first == trimmed + 1 { last } else { trimmed };
                }
                _ => continue,
            }
            lost.extend(first..=last);
        }

        for (is_dry_run, expected) in [(true, lost.len()), (false, lost.len()), (false, 0)] {
            let found = repair(
                database,
                Options {
                    is_dry_run,
                    all: false,
                },
            )
            .await;
            let expected = Findings {
                lost_messages: expected as u64,
                ..Findings::default()
            };
            assert_eq!(found, expected, "seed {seed}");
        }
        say(database, &pair, 1).await;
        pack(database).await;
        let after = log_of(database, EPOCH, pair.id).await.unwrap();
        assert_eq!(after.len() as u64, HEAD + 1 - trimmed, "seed {seed}");
        for (old, new) in before[trimmed as usize..].iter().zip(&after) {
            if lost.contains(&old.seq.0) {
                assert_eq!(
                    (new.seq, new.kind),
                    (old.seq, EntryKind::Tombstone),
                    "seed {seed}"
                );
            } else {
                assert_eq!(new, old, "seed {seed}");
            }
        }
    }
}

/// Returns a room with `count` messages of Bob, and the position of the first.
pub(crate) async fn room_with(database: &Database, count: usize) -> (Room, u64) {
    let mut room = Room::named("room");
    room.ask(database, "alice", "alice", RoomOperation::Create)
        .await
        .unwrap();
    let joined = room
        .ask(database, "alice", "bob", RoomOperation::Pull)
        .await
        .unwrap();
    let bob = account("bob");
    let messages = (0..count).map(|_| room.submission(&bob, &bob, RoomOperation::Message, "text".into()));
    let messages = messages.collect();
    room.run(database, messages).await;
    (room, joined.0 + 1)
}

/// Erases Bob, and returns the number of pages with damage.
async fn erase_bob(database: &Database, conversation: &ConversationId) -> usize {
    let deletion = Deletion {
        account: account("bob"),
        begun_ms: 1,
        sent: SentMessages::Erased,
        foreign: false,
        is_lost: false,
    };
    let mut damaged = 0;
    let mut next = Some(Seq(0));
    while let Some(behind) = next {
        let page = erase::entries(database, EPOCH, conversation, &deletion, behind)
            .await
            .unwrap();
        damaged += usize::from(page.damage.is_some());
        next = page.next;
    }
    damaged
}

async fn kind_at(database: &Database, room: &Room, seq: u64) -> Option<EntryKind> {
    let entry = attachment::entry_at(database, EPOCH, &room.conversation, Seq(seq)).await;
    entry.ok().flatten().map(|entry| entry.kind)
}

async fn erasure_passes_over_damage_and_reports_it_until_it_is_repaired(engine: Engine) {
    for is_indexed_before in [false, true] {
        let fresh = Fresh::new(engine).await;
        let database = &fresh.node().await;
        let (mut room, _) = room_with(database, 800).await;
        room.ask(database, "bob", "bob", RoomOperation::React(Mid(10)))
            .await
            .unwrap();
        let policy = Policy {
            kept_rows: 200,
            ..Policy::before(i64::MAX)
        };
        packing::pack_all(database, &policy).await.unwrap();
        if is_indexed_before {
            crate::jobs::index(database).await;
        }
        damage(&fresh, "annotation", "seq = 10").await;
        damage(&fresh, "message_block", "last_seq = 512").await;
        damage(&fresh, "message", "seq = 700").await;

        for _ in 0..2 {
            assert_eq!(erase_bob(database, &room.conversation).await, 3);
        }
        assert!(append::recent_damage(database).is_some());
        for seq in [10, 256, 513, 699, 701, 800] {
            assert_eq!(
                kind_at(database, &room, seq).await,
                Some(EntryKind::Tombstone),
                "{seq}"
            );
        }
        let found = repair(database, Options::default()).await;
        assert_eq!((found.lost_messages, found.repaired_rows), (257, 1));
        assert_eq!(erase_bob(database, &room.conversation).await, 0);
    }
}

async fn damaged_message_refuses_only_its_own_revocation(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = &fresh.node().await;
    let (mut room, first) = room_with(database, 2).await;
    room.ask(database, "bob", "bob", RoomOperation::React(Mid(first + 1)))
        .await
        .unwrap();
    damage(&fresh, "message", &format!("seq = {first}")).await;
    damage(&fresh, "annotation", "1 = 1").await;
    for (mid, is_revoked) in [(first, false), (first + 1, true)] {
        let verdict = room
            .ask(database, "bob", "bob", RoomOperation::Revoke(Mid(mid)))
            .await;
        assert_eq!(verdict.is_ok(), is_revoked, "{verdict:?}");
    }
    assert_eq!(
        kind_at(database, &room, first + 1).await,
        Some(EntryKind::Tombstone)
    );
    assert!(append::recent_damage(database).is_some());
}

async fn deleted_room_is_erased_with_its_damage(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = &fresh.node().await;
    let (mut room, first) = room_with(database, 12).await;
    pack(database).await;
    room.ask(database, "alice", "bob", RoomOperation::Kick)
        .await
        .unwrap();
    room.ask(database, "alice", "alice", RoomOperation::Cancel)
        .await
        .unwrap();
    damage(&fresh, "message_block", "last_seq = 6").await;
    let mut step = RoomErasure::Continues(Seq(0));
    while let RoomErasure::Continues(behind) = step {
        step = erase::room_content(database, EPOCH, &room.conversation, behind, i64::MAX)
            .await
            .unwrap();
    }
    assert_eq!(step, RoomErasure::Done);
    for seq in first..first + 12 {
        assert_eq!(
            kind_at(database, &room, seq).await,
            Some(EntryKind::Tombstone),
            "{seq}"
        );
    }
}

async fn other_rows_are_deleted_only_on_request(engine: Engine) {
    let fresh = Fresh::new(engine).await;
    let database = &fresh.node().await;
    room_with(database, 6).await;
    pack(database).await;
    damage(&fresh, "room_member", "1 = 1").await;
    fresh
        .sql("UPDATE tim_message_block SET fingerprints = sealed WHERE last_seq = 6")
        .await;
    for (all, expected) in [(false, (1, 2)), (true, (2, 0)), (true, (0, 0))] {
        let found = repair(
            database,
            Options {
                is_dry_run: false,
                all,
            },
        )
        .await;
        assert_eq!(
            (found.lost_messages, (found.repaired_rows, found.remaining_rows)),
            (0, expected)
        );
    }
}
