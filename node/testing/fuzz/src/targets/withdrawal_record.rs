//! Decrypted records of the withdrawal log, and the names of its segments.

use std::collections::BTreeSet;

use tim_core::withdrawal::{Coverage, SegmentId, StreamId};
use tim_store::withdrawals::Item;

use super::mutation::bounded;

pub(super) fn check(bytes: &[u8]) {
    if let Some(id) = SegmentId::parse(&String::from_utf8_lossy(bytes)) {
        assert_eq!(id.name().as_bytes(), bytes);
    }
    let Some((at_ms, item)) = bounded(bytes.len(), || Item::decode(bytes)) else {
        return;
    };
    let plain = item.encode(at_ms).expect("plain data");
    assert_eq!(Item::decode(&plain), Some((at_ms, item.clone())));
    let mark = match item {
        Item::Mark(mark) => Some(mark),
        Item::Withdrawal(withdrawal) => {
            let _ = (withdrawal.slot(), withdrawal.payers());
            None
        }
        Item::Excess(_) => None,
    };
    let stream = StreamId(1);
    let mut log = Coverage::default();
    log.add(SegmentId { start_ms: 1, stream }, 10, at_ms, mark);
    let _ = (log.trimming(0, at_ms), log.remove_trimmed());
    let from_ms = log.complete_from_ms();
    assert!(from_ms == i64::MAX || log.gap(from_ms, &BTreeSet::from([stream])).is_none());
}
