use proptest::prelude::*;

use super::*;
use crate::id::Epoch;

const NOW_MS: i64 = 1_800_000_000_000;

fn server(id: &str, is_synchronous: bool) -> Server {
    let id = id.to_owned();
    Server { id, is_synchronous }
}

fn name(index: usize) -> DatabaseName {
    DatabaseName::new(format!("d{index}")).unwrap()
}

fn known(mark: u64) -> Known {
    Known {
        database: name(0),
        ledger: Ledger::default(),
        mark: HighWaterMark(mark),
        repair: Repair::default(),
        has_fences: true,
        is_in_map: true,
        continuity: Continuity::default(),
        now_ms: NOW_MS,
    }
}

#[test]
fn receipts_overrule_the_kind_of_server_but_not_the_mark_or_a_declaration() {
    let cases = [
        ("7 1", Continuity::Proven, 5, None),
        ("8 1", Continuity::Proven, 5, None),
        (COPIED, Continuity::Proven, 5, None),
        (COPIED, Continuity::default(), 5, Some(Cause::Restore)),
        ("7 1", Continuity::Broken, 5, Some(Cause::LostCommits)),
        ("7 1", Continuity::Proven, 6, Some(Cause::LostCommits)),
        ("8 1", Continuity::Proven, 0, Some(Cause::Restore)),
        (RESTORED, Continuity::Proven, 5, Some(Cause::Restore)),
        (INCOMPLETE, Continuity::Proven, 5, Some(Cause::LostCommits)),
    ];
    for (stored, continuity, mark, cause) in cases {
        let known = Known {
            continuity,
            ..known(mark)
        };
        for is_synchronous in [false, true] {
            let row = Timeline {
                server: server(stored, is_synchronous),
                ..row_at(5)
            };
            let rewind = row.settled(&server("7 2", false), &known).rewind;
            assert_eq!(rewind.map(|rewind| rewind.cause), cause, "{row:?} {known:?}");
        }
    }
}

#[test]
fn without_a_proof_only_a_synchronous_failover_with_its_mark_is_lossless() {
    let cases = [
        (server("7 1", false), "7 1", 5, None),
        (server("7 1", false), "7 1", 6, Some(Cause::LostCommits)),
        (server("7 1", false), "7 2", 5, Some(Cause::Failover)),
        (server("7 1", true), "7 2", 5, None),
        (server("7 1", true), "7 2", 0, Some(Cause::Failover)),
        (server("7 1", true), "7 2", 6, Some(Cause::LostCommits)),
        (server("7 1", true), "8 1", 5, Some(Cause::Restore)),
        (server(RESTORED, true), "7 1", 5, Some(Cause::Restore)),
    ];
    for (stored, now, mark, cause) in cases {
        let row = Timeline {
            mark: HighWaterMark(5),
            ..Timeline::new(stored, Repair::default())
        };
        let settled = row.settled(&server(now, false), &known(mark));
        assert_eq!(
            settled.rewind.map(|rewind| rewind.cause),
            cause,
            "{row:?} on {now} after {mark}"
        );
        assert_eq!(settled.repair.is_pending(), cause.is_some());
    }
}

#[test]
fn empty_database_is_rewound_only_if_it_failed_over_and_was_in_use() {
    let row = Timeline::new(server("7 1", false), Repair::default());
    let cases = [
        ("7 1", true, 9, false),
        ("7 2", false, 1, false),
        ("7 2", true, 1, true),
        ("7 2", false, 9, true),
    ];
    for (now, is_in_map, mark, is_rewound) in cases {
        let known = Known {
            has_fences: false,
            is_in_map,
            ..known(mark)
        };
        let settled = row.settled(&server(now, false), &known);
        assert_eq!(settled.rewind.is_some(), is_rewound);
        assert_eq!(row.is_blank(&server(now, false), &known), now == "7 1");
        assert!(settled.is_intact(&server(now, false), known.mark));
    }
}

#[test]
fn failover_soon_after_a_restore_still_shows_the_restore() {
    let row = Timeline::restored(&name(0), server("7 1", false), NOW_MS.unsigned_abs() / 1_000, 5);
    let after = |millis| {
        let known = Known {
            now_ms: NOW_MS + millis,
            ..known(1)
        };
        let rewind = row.settled(&server("7 2", false), &known).rewind.unwrap();
        (rewind.cause, rewind.intact_ms)
    };
    assert_eq!(after(600_000), (Cause::Restore, 5));
    assert_eq!(after(REPAIR_SETTLES_MS), (Cause::Failover, NOW_MS));
}

#[test]
fn failover_repeats_the_replay_of_a_restore_only_if_the_standby_lacks_it() {
    let from_ms = |row: &Timeline, millis| {
        let known = Known {
            now_ms: NOW_MS + millis,
            ..known(1)
        };
        let ledger = row.settled(&server("7 2", false), &known).ledger;
        assert_eq!(Ledger::parse(&ledger.to_string()), ledger);
        ledger.records().last().unwrap().replay_from_ms
    };
    let mut row = Timeline::restored(&name(0), server("7 1", false), NOW_MS.unsigned_abs() / 1_000, 5);
    assert_eq!(from_ms(&row, REPAIR_SETTLES_MS), 5);
    let replayed = row.ledger.records()[0].after_replay();
    row.ledger.merge(&[replayed]);
    assert_eq!(from_ms(&row, 600_000), NOW_MS);
}

fn row_at(mark: u64) -> Timeline {
    Timeline {
        mark: HighWaterMark(mark),
        marked_ms: mark.cast_signed(),
        ..Timeline::new(server("7 1", false), Repair::default())
    }
}

/// Settles `row` on the server `id`, two hours after `current` became the database.
fn replace(current: &Timeline, row: &Timeline, id: &str) -> Timeline {
    let known = Known {
        ledger: current.ledger.clone(),
        repair: current.repair,
        now_ms: current.marked_ms.max(NOW_MS) + 2 * REPAIR_SETTLES_MS,
        ..known(current.mark.0)
    };
    row.settled(&server(id, false), &known)
}

fn history(row: &Timeline) -> Vec<String> {
    let shown = |record: &Record| format!("{} {}", record.rewind.cause.name(), record.state.name());
    row.ledger.records().iter().map(shown).collect()
}

#[test]
fn announcement_covers_one_switchover_that_has_the_mark() {
    let row = Timeline {
        switchover_until_ms: NOW_MS + 1,
        ..row_at(5)
    };
    let cause = |row: &Timeline, id, known: Known| {
        row.settled(&server(id, false), &known)
            .rewind
            .map(|one| one.cause)
    };
    assert_eq!(cause(&row, "7 2", known(6)), Some(Cause::LostCommits));
    assert_eq!(cause(&row, "8 1", known(5)), Some(Cause::Restore));
    assert_eq!(
        history(&replace(&row, &row, "7 2")),
        ["failover unconfirmed"],
        "expired"
    );
    let promoted = row.settled(&server("7 2", false), &known(5));
    assert_eq!((promoted.rewind, promoted.repair), (None, row.repair));
    assert!(!row.is_intact(&row.server, promoted.mark), "the former primary");
    assert_eq!(cause(&promoted, "7 3", known(5)), Some(Cause::Failover));
}

#[test]
fn only_the_whole_abandoned_branch_undoes_a_rewind() {
    let real = row_at(9);
    let copy = replace(&real, &row_at(5), "8 1");
    let after = |mark, id| history(&replace(&copy, &row_at(mark), id));
    assert_eq!(after(9, "7 1"), ["restore undone", "return undone"]);
    assert_eq!(
        after(8, "7 1"),
        ["restore unconfirmed", "lostCommits unconfirmed"]
    );
    assert_eq!(after(9, "9 1"), ["restore unconfirmed", "restore unconfirmed"]);

    let second = replace(&copy, &row_at(7), "9 1");
    let back = replace(&second, &real, "7 1");
    assert_eq!(
        history(&back),
        ["restore undone", "restore undone", "return undone"]
    );
    assert!(back.repair.is_pending() && back.mark > second.mark);
    let again = replace(&back, &copy, "8 1");
    assert_eq!(history(&again)[3], "restore unconfirmed");
    assert_eq!(again.rewind.unwrap().intact_ms, 5);

    let mut confirmed = copy.clone();
    confirmed.ledger.confirm(copy.repair.epoch);
    let late = replace(&confirmed, &real, "7 1");
    assert_eq!(history(&late), ["restore confirmed", "lostCommits unconfirmed"]);
}

#[test]
fn writes_on_the_copy_or_a_stand_in_keep_the_gate_closed_until_confirmed() {
    for is_stand_in in [false, true] {
        let mut copy = replace(&row_at(9), &row_at(5), "8 1");
        if is_stand_in {
            copy.ledger.note_stand_in(&name(0), &name(1), Epoch(3));
        } else {
            copy.ledger.note_writes(&name(0), copy.repair.epoch);
        }
        assert!(!copy.ledger.reclaims(&name(0), &name(1), Epoch(3)));
        let Timeline {
            ledger, mut repair, ..
        } = replace(&copy, &row_at(9), "7 1");
        let reclaims = [3, 4].map(|epoch| ledger.reclaims(&name(0), &name(1), Epoch(epoch)));
        assert_eq!(reclaims, [is_stand_in, false]);
        let record = &ledger.records()[1];
        assert_eq!(record.confirms_at(7), None, "it awaits its replay");
        let ends = [0, 7].map(|days| record.after_replay().confirms_at(days));
        assert_eq!(ends, [None, Some(repair.epoch + 604_800)]);
        repair.completed = repair.epoch;
        let mut summary = Summary {
            repair,
            ledger,
            ..Summary::default()
        };
        summary.ledger.confirm(repair.epoch - 1);
        assert!(summary.is_diverged() && !summary.trusts_absence());
        summary.ledger.confirm(repair.epoch);
        assert!(summary.trusts_absence() && summary.is_acknowledged());
    }
}

#[test]
fn rewind_without_a_record_is_confirmed_only_if_it_is_repaired() {
    for (completed, expected) in [(0, "restore unconfirmed"), (7, "restore confirmed")] {
        let mut row = Timeline::restored(&name(0), Server::default(), 7, 0);
        row.ledger = Ledger::default();
        row.repair.completed = completed;
        row.record_own_rewind(&name(0));
        assert_eq!(history(&row), [expected]);
    }
}

/// Valid and damaged lines of a ledger.
const LINES: &str = "((d[01] 1?[0-9] [1-5] -?[0-9] (unconfirmed|confirmed|undone) [0-9] (true|false)( d[23]:[0-9]| acknowledged){0,2}\n){4}[ -~]{0,9}\n){0,9}";

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn ledgers_survive_storage_and_merge_in_any_order(texts in prop::array::uniform3(LINES)) {
        let ledgers = texts.map(|text| Ledger::parse(&text));
        let merged = |order: &[usize]| {
            let mut all = Ledger::default();
            order.iter().for_each(|index| all.merge(ledgers[*index].records()));
            all
        };
        prop_assert_eq!(merged(&[0, 1, 2]), Ledger::parse(&merged(&[2, 0, 1, 2]).to_string()));
    }
}

#[derive(Debug, Clone)]
enum Step {
    Write(usize),
    /// Goes back by this many states, on another server or the same one.
    Rewind(usize, usize, bool),
    Settle(usize),
    Repair,
    /// The clock can also go back.
    Wait(i64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0..2_usize).prop_map(Step::Write),
        (0..2_usize, 1..6_usize, any::<bool>()).prop_map(|(at, back, moves)| Step::Rewind(at, back, moves)),
        (0..2_usize).prop_map(Step::Settle),
        Just(Step::Repair),
        (-5_000..2 * REPAIR_SETTLES_MS).prop_map(Step::Wait),
    ]
}

proptest! {
    #[test]
    fn every_rewind_gets_a_new_epoch_and_a_repair_that_covers_it(steps in prop::collection::vec(step(), 1..40)) {
        let mut servers = [server("1 0", false), server("2 0", false)];
        let mut rows = servers.clone().map(|server| Timeline::new(server, Repair::default()));
        let mut pasts = rows.clone().map(|row| vec![row]);
        let mut seen = rows.clone();
        // The oldest time to which a database has gone back since the last repair.
        let mut now_ms = NOW_MS;
        let mut lost_since = i64::MAX;
        for (number, step) in steps.into_iter().enumerate() {
            let repair = seen[0].repair.merge(seen[1].repair);
            let intact = [0, 1].map(|at| rows[at].is_intact(&servers[at], seen[at].mark));
            match step {
                Step::Write(at) if intact[at] => (rows[at].mark.0, rows[at].marked_ms) = (rows[at].mark.0 + 1, now_ms),
                Step::Rewind(at, back, moves) => {
                    rows[at] = pasts[at][pasts[at].len().saturating_sub(back)].clone();
                    if moves {
                        servers[at].id = format!("{} {}", at + 1, number + 1);
                    }
                }
                Step::Settle(at) => {
                    let ledger = seen.iter().flat_map(|row| row.ledger.records()).cloned().collect();
                    let known = Known { database: name(at), ledger, repair, now_ms, ..known(seen[at].mark.0) };
                    let next = rows[at].settled(&servers[at], &known);
                    prop_assert!(next.is_intact(&servers[at], known.mark));
                    prop_assert_eq!(next.mark.epoch(), next.repair.epoch);
                    prop_assert_eq!(&next.settled(&servers[at], &known), &next);
                    prop_assert_eq!(next.repair.epoch > repair.epoch, !intact[at]);
                    if !intact[at] {
                        lost_since = lost_since.min(rows[at].marked_ms);
                    }
                    rows[at] = next;
                }
                Step::Repair if intact == [true; 2] && rows.iter().all(|row| row.repair.epoch == repair.epoch) => {
                    prop_assert!(lost_since == i64::MAX || (repair.is_pending() && repair.since_ms <= lost_since));
                    rows.iter_mut().for_each(|row| row.repair.completed = repair.epoch);
                    lost_since = i64::MAX;
                }
                Step::Wait(millis) => now_ms += millis,
                Step::Write(_) | Step::Repair => {}
            }
            for at in [0, 1] {
                if rows[at].is_intact(&servers[at], seen[at].mark) {
                    seen[at] = rows[at].clone();
                    pasts[at].push(rows[at].clone());
                }
            }
        }
    }
}
