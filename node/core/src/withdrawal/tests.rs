use std::collections::BTreeSet;

use super::*;
use crate::device::{Constraints, DeviceList, Identity};
use crate::id::DeviceClass;

const A: StreamId = StreamId(1);
const B: StreamId = StreamId(2);

fn segment(start_ms: i64, stream: StreamId) -> SegmentId {
    SegmentId { start_ms, stream }
}

/// Two streams that began at 100 and 110.
fn two_streams() -> Coverage {
    let mut log = Coverage::default();
    log.add(segment(100, A), 10, 100, Some(Mark::Begin(None)));
    log.add(segment(110, B), 10, 110, Some(Mark::Begin(None)));
    log
}

#[test]
fn log_is_complete_only_from_its_start_and_without_an_open_stream() {
    let live = BTreeSet::from([A]);
    let end = |length, is_whole| Mark::End {
        segment: segment(110, B),
        length,
        is_whole,
    };
    for (mark, since_ms, expected) in [
        (None, 99, Some(Gap::BeginsAt(100))),
        (None, 150, Some(Gap::Open(110))),
        (Some(end(10, true)), 150, None),
        (Some(end(11, true)), 150, Some(Gap::Damaged(200))),
        (Some(end(10, false)), 150, Some(Gap::Open(110))),
        (Some(end(11, false)), 201, None),
        (Some(Mark::Missed), 150, Some(Gap::BeginsAt(200))),
    ] {
        let mut log = two_streams();
        log.add(segment(100, A), 20, 200, mark);
        assert_eq!(log.gap(since_ms, &live), expected, "{mark:?}");
        let has_ended = log.has_ended(segment(110, B));
        let live = BTreeSet::from([A, if has_ended { A } else { B }]);
        let from_ms = log.complete_from_ms();
        assert_eq!(log.gap(from_ms, &live), None, "{mark:?}");
        assert_ne!(log.gap(from_ms - 1, &live), None, "{mark:?}");
    }
    // A node that starts again opens its stream.
    let mut log = two_streams();
    log.add(segment(100, A), 20, 200, Some(end(10, true)));
    log.add(
        segment(300, B),
        10,
        300,
        Some(Mark::Begin(Some((segment(110, B), 10)))),
    );
    assert_eq!(log.gap(150, &live), Some(Gap::Open(300)));
    assert_eq!(log.gap(150, &BTreeSet::from([A, B])), None);
}

#[test]
fn trimming_moves_the_start_behind_the_deleted_records() {
    let live = BTreeSet::from([A, B]);
    let mut log = two_streams();
    log.add(segment(100, A), 20, 140, None);
    assert_eq!(log.trimming(30, 140), None);
    let mark = log.trimming(29, 0);
    log.add(
        segment(300, A),
        10,
        300,
        Some(Mark::Begin(Some((segment(100, A), 20)))),
    );
    log.add(segment(300, A), 20, 300, mark);
    assert_eq!(log.remove_trimmed(), [segment(100, A)]);
    assert_eq!(log.gap(139, &live), Some(Gap::BeginsAt(140)));
    assert_eq!(log.gap(140, &live), None);
    let aged = Mark::Trimmed {
        below_ms: 111,
        through_ms: 140,
    };
    assert_eq!(log.trimming(100, 111), Some(aged));
}

#[test]
fn repeated_removal_spares_a_device_that_has_registered_again() {
    let none = BTreeSet::new();
    let constraints = Constraints {
        used: &none,
        reserved: &none,
        online: &none,
    };
    let phone = Identity::explicit("phone", DeviceClass(1), None).unwrap();
    let mut list = DeviceList::default();
    list.register(&phone, constraints, 10);
    let mut restored = list.clone();
    assert_eq!(list.withdrawn_since(&DeviceList::default()), None);
    list.remove("phone", 20);
    let withdrawn = list.withdrawn_since(&restored).unwrap();
    restored.repeat_withdrawal(&withdrawn);
    assert_eq!(restored, list);
    list.register(&phone, constraints, 30);
    let newer = list.clone();
    list.repeat_withdrawal(&withdrawn);
    assert_eq!(list, newer);
}
