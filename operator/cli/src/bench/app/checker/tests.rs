use super::super::schedule::Planned;
use super::super::topology::Topology;
use super::*;

const ROOM: Conversation = Conversation::Room(0);
const DIRECT: Conversation = Conversation::Direct(0, 1);
/// The sender, conversation and `mid` of each message.
const MESSAGES: [(usize, Conversation, i64); 5] = [
    (0, ROOM, 11),
    (1, ROOM, 12),
    (0, ROOM, 13),
    (0, DIRECT, 5),
    (0, DIRECT, 6),
];

fn messages(numbers: &[usize]) -> Vec<Numbered> {
    let message = |&number: &usize| Numbered {
        number,
        mid: MESSAGES[number].2,
    };
    numbers.iter().map(message).collect()
}

fn summary(last_mid: i64, last_number: Option<usize>, unread: usize, read: [i64; 2]) -> Summary {
    Summary {
        last_mid,
        last_number,
        unread,
        read_mid: read[0],
        peer_read_mid: read[1],
    }
}

/// Four accounts in one room, and two pairs of friends. All begin with two unread room messages. Account 1
/// reads the first direct message, and account 2 the second room message.
fn correct_run() -> Vec<Record> {
    let record = |pair, acknowledged: &[usize], delivered: &[usize], room, direct| Record {
        before: [
            (ROOM, summary(10, None, 2, [8, 0])),
            (pair, summary(4, None, 0, [0, 0])),
        ]
        .into(),
        after: [(ROOM, room), (pair, direct)].into(),
        acknowledged: messages(acknowledged),
        delivered: messages(delivered),
        ..Record::default()
    };
    let room = |unread, read| summary(13, Some(2), unread, [read, 0]);
    let other = Conversation::Direct(2, 3);
    let unchanged = summary(4, None, 0, [0, 0]);
    let mut records = vec![
        record(
            DIRECT,
            &[0, 2, 3, 4],
            &[1],
            room(0, 8),
            summary(6, Some(4), 0, [0, 5]),
        ),
        record(
            DIRECT,
            &[1],
            &[0, 3, 2, 4],
            room(1, 8),
            summary(6, Some(4), 1, [5, 0]),
        ),
        record(other, &[], &[0, 1, 2], room(1, 12), unchanged),
        record(other, &[], &[0, 1, 2], room(5, 8), unchanged),
    ];
    for (account, conversation, mid) in [(1, DIRECT, 5), (2, ROOM, 12)] {
        records[account].reads.insert(
            conversation,
            Reads {
                requested: mid,
                acknowledged: mid,
            },
        );
    }
    records
}

/// Returns the kinds of faults that the checker finds after a change to the correct run.
fn faults(plant: impl FnOnce(&mut [Record])) -> Vec<&'static str> {
    let schedule = Schedule {
        topology: Topology {
            accounts: 4,
            group_size: 2,
            room_size: 4,
        },
        ends: Vec::new(),
        messages: MESSAGES
            .map(|(sender, conversation, _)| Planned {
                sender,
                conversation,
                typed_at: std::time::Duration::ZERO,
            })
            .into(),
        n_sent: MESSAGES.len(),
    };
    let mut records = correct_run();
    plant(&mut records);
    let verdict = check(&schedule, &records);
    let mismatches = verdict.wrong_conversations + verdict.wrong_read_positions;
    assert_eq!(verdict.first_mismatch.is_some(), mismatches > 0);
    let counts = [
        ("lost", verdict.findings.lost),
        ("duplicated", verdict.findings.duplicated),
        ("reordered", verdict.findings.reordered),
        ("list", verdict.wrong_conversations),
        ("read", verdict.wrong_read_positions),
    ];
    counts
        .into_iter()
        .filter(|(_, count)| *count > 0)
        .map(|(kind, _)| kind)
        .collect()
}

fn entry(record: &mut Record, conversation: Conversation) -> &mut Summary {
    record.after.get_mut(&conversation).unwrap()
}

#[test]
fn correct_run_has_no_faults() {
    assert_eq!(faults(|_| {}), [""; 0]);
}

#[test]
fn lost_message_is_found() {
    assert_eq!(faults(|run| run[3].delivered = messages(&[0, 2])), ["lost"]);
    assert_eq!(faults(|run| run[1].delivered = messages(&[0, 3, 2])), ["lost"]);
}

#[test]
fn duplicated_message_is_found() {
    for (account, number) in [(3, 2), (0, 0), (3, 4)] {
        let found = faults(|run| run[account].delivered.extend(messages(&[number])));
        assert_eq!(found, ["duplicated"], "message {number} to account {account}");
    }
    assert_eq!(faults(|run| run[3].delivered[2].mid = 14), ["duplicated"]);
}

#[test]
fn redelivery_is_allowed_only_after_a_reconnect() {
    let with_reconnect_at = |index| {
        faults(|run| {
            run[3].delivered.extend(messages(&[2]));
            run[3].reconnected_at = Some(index);
        })
    };
    assert_eq!(with_reconnect_at(3), [""; 0]);
    assert_eq!(with_reconnect_at(4), ["duplicated"]);
}

#[test]
fn reordered_delivery_is_found_across_senders() {
    assert_eq!(faults(|run| run[3].delivered.swap(0, 1)), ["reordered"]);
}

#[test]
fn messages_stored_out_of_order_are_found() {
    let found = faults(|run| {
        let swapped = [Numbered { number: 4, mid: 5 }, Numbered { number: 3, mid: 6 }];
        run[0].acknowledged = [&messages(&[0, 2])[..], &swapped].concat();
        run[1].delivered = [&messages(&[0, 2])[..], &swapped].concat();
        entry(&mut run[0], DIRECT).last_number = Some(3);
        entry(&mut run[1], DIRECT).last_number = Some(3);
    });
    assert_eq!(found, ["reordered"]);
}

#[test]
fn wrong_list_is_found() {
    assert_eq!(faults(|run| entry(&mut run[3], ROOM).last_mid = 12), ["list"]);
    assert_eq!(
        faults(|run| entry(&mut run[3], ROOM).last_number = Some(1)),
        ["list"]
    );
    assert_eq!(faults(|run| entry(&mut run[3], ROOM).unread = 3), ["list"]);
    assert_eq!(faults(|run| entry(&mut run[0], ROOM).unread = 1), ["list"]);
    assert_eq!(faults(|run| run[3].after.retain(|key, _| *key == ROOM)), ["list"]);
    assert_eq!(
        faults(|run| run[3].after.extend([(DIRECT, Summary::default())])),
        ["list"]
    );
}

#[test]
fn unread_count_stops_at_the_limit() {
    let with_unread = |unread| {
        faults(|run| {
            run[3].before.get_mut(&ROOM).unwrap().unread = 99;
            entry(&mut run[3], ROOM).unread = unread;
        })
    };
    assert_eq!((with_unread(100), with_unread(102)), (vec![], vec!["list"]));
}

#[test]
fn wrong_read_position_is_found() {
    assert_eq!(faults(|run| entry(&mut run[2], ROOM).read_mid = 8), ["read"]);
    assert_eq!(faults(|run| entry(&mut run[2], ROOM).read_mid = 13), ["read"]);
    assert_eq!(faults(|run| entry(&mut run[3], ROOM).read_mid = 0), ["read"]);
    assert_eq!(
        faults(|run| entry(&mut run[0], DIRECT).peer_read_mid = 0),
        ["read"]
    );
}

#[test]
fn failed_read_may_or_may_not_have_taken_effect() {
    let with_entry = |read, unread| {
        faults(|run| {
            run[2].reads.get_mut(&ROOM).unwrap().requested = 13;
            *entry(&mut run[2], ROOM) = summary(13, Some(2), unread, [read, 0]);
        })
    };
    assert_eq!((with_entry(12, 1), with_entry(13, 0)), (vec![], vec![]));
    assert_eq!(with_entry(13, 1), ["list"]);
}
