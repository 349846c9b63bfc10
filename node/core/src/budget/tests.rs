use proptest::collection::vec;
use proptest::prelude::*;

use super::{
    Ceiling, Charge, FRESH_MS, Lease, Local, Purpose, RESERVE_BYTES, ROW_BYTES, Shortage, Usage, entry_bytes,
};
use crate::conversation::{EntryKind, Operation, RoomOperation};
use crate::id::Mid;
use crate::time::Moment;

const LIMIT: u64 = 1 << 20;
const NODES: usize = 3;

/// An account's true size, its counter, and the nodes.
#[derive(Default)]
struct World {
    stored: u64,
    usage: Usage,
    nodes: [Local; NODES],
}

impl World {
    /// Acts like a node, and returns whether the charge is admitted.
    fn admit(&mut self, node: usize, purpose: Purpose, bytes: u64) -> bool {
        if self.nodes[node].spend(bytes) {
            return true;
        }
        let charge = Charge { purpose, bytes };
        let mut lease = self.usage.lease(charge, LIMIT);
        if !matches!(lease, Lease::Granted { .. }) {
            let before = self.usage;
            self.usage.record_count(&before, self.stored);
            lease = self.usage.lease(charge, LIMIT);
        }
        assert_ne!(lease, Lease::Uncertain, "a count decides");
        let Lease::Granted { credit, .. } = lease else {
            return false;
        };
        self.nodes[node].keep(credit);
        true
    }
}

proptest! {
    #[test]
    fn only_stored_data_causes_refusals_and_the_overshoot_is_bounded(
        steps in vec((0..8_u8, 0..NODES, 0..18_u32, any::<u64>()), 0..400),
    ) {
        let mut world = World::default();
        let mut begun = Vec::new();
        for (step, node, bits, random) in steps {
            let bytes = 1 + random % (1_u64 << bits);
            match step {
                0 => world.stored = world.stored.saturating_sub(bytes),
                1 => world.nodes[node] = Local::default(),
                2 => begun.push((world.usage, world.stored)),
                // Counts end in any order.
                3 if !begun.is_empty() => {
                    let (before, stored) = begun.swap_remove(random as usize % begun.len());
                    world.usage.record_count(&before, stored);
                }
                // Step 4 is refused by the conversation, or is a retry.
                _ if world.admit(node, Purpose::Content, bytes) => {
                    world.stored += if step == 4 { 0 } else { bytes };
                }
                _ => prop_assert!(world.stored + bytes > LIMIT),
            }
            prop_assert!(world.stored <= LIMIT + NODES as u64 * LIMIT / 1_024);
        }
    }
}

#[test]
fn protection_has_a_bounded_reserve_however_far_over_the_limit() {
    for stored in [LIMIT, 10 * LIMIT] {
        let mut world = World {
            stored,
            ..World::default()
        };
        world.usage.record_count(&Usage::default(), stored);
        let mut blocks = 0;
        while blocks < 10_000 && world.admit(0, Purpose::Protection, 1_024) {
            assert!(!world.admit(0, Purpose::Content, 1));
            blocks += 1;
            world.stored += 1_024;
        }
        let used = world.stored - stored;
        assert!((RESERVE_BYTES..=2 * RESERVE_BYTES).contains(&used), "{used}");
    }
}

#[test]
fn small_messages_share_a_lease_and_a_count_begins_at_half() {
    let mut usage = Usage::default();
    let charge = Charge::new(Operation::Message, 100);
    let granted = |needs_count| Lease::Granted {
        credit: (1 << 20) - charge.bytes,
        needs_count,
    };
    for number in 1..=1_024 {
        assert_eq!(usage.lease(charge, 1 << 30), granted(number > 512));
    }
    assert_eq!(usage.lease(charge, 1 << 30), Lease::Uncertain);
}

#[test]
fn erasing_leaving_and_blocking_are_not_content() {
    let purpose = |operation, bytes| Charge::new(operation, bytes).purpose;
    let in_room = Operation::Room;
    for operation in [Operation::Revoke(Mid(1)), in_room(RoomOperation::Leave)] {
        assert_eq!(purpose(operation, 0), Purpose::Removal);
    }
    for operation in [Operation::BlockAccount, in_room(RoomOperation::Modify)] {
        assert_eq!(purpose(operation, 100), Purpose::Protection);
    }
    for operation in [Operation::Edit(Mid(1)), in_room(RoomOperation::Modify)] {
        assert_eq!(purpose(operation, 2_000), Purpose::Content);
    }
    let erased = entry_bytes(EntryKind::Tombstone, 70) + entry_bytes(EntryKind::Revoke, ROW_BYTES);
    assert!(erased < entry_bytes(EntryKind::Message, 71));
}

#[test]
fn counts_do_not_overlap_and_pause_in_proportion() {
    let mut local = Local::default();
    assert_eq!(local.begin_count(Moment(0)), Some(0));
    assert_eq!(local.begin_count(Moment(1)), None);
    assert_eq!(local.wait_ms(Moment(1_000)), Some(4_000));
    assert_eq!(local.wait_ms(Moment(6_000)), Some(0));
    local.end_count(Moment(7_000), 6_000, true);
    assert!(local.is_fresh(Moment(7_000)) && !local.is_fresh(Moment(7_000 + FRESH_MS)));
    local.note_erasure();
    assert!(!local.is_fresh(Moment(7_000)));
    assert_eq!(local.begin_count(Moment(8_000)), Some(59_000));
    local.end_count(Moment(70_000), 0, false);
    assert!(!local.is_counted() && local.wait_ms(Moment(70_000)).is_none());
}

#[test]
fn nodes_share_the_space_below_a_ceiling() {
    let mut ceiling = Ceiling::default();
    ceiling.record_measurement(&Ceiling::default(), 400);
    assert_eq!(ceiling.reserve(601, 1_000, 2), Err(Shortage::Full));
    assert_eq!(ceiling.reserve(600, 1_000, 2), Ok(()));
    assert_eq!(ceiling.reserve(1, 1_000, 2), Err(Shortage::ShareUsed));
    ceiling.settle(600, false);
    assert_eq!(ceiling.reserve(200, 1_000, 2), Ok(()));
    ceiling.settle(200, true);
    let before = ceiling;
    // The measurement may miss this write.
    assert_eq!(ceiling.reserve(100, 1_000, 2), Ok(()));
    ceiling.settle(100, true);
    ceiling.record_measurement(&before, 600);
    assert_eq!(ceiling.reserve(101, 1_000, 2), Err(Shortage::ShareUsed));
    assert_eq!(ceiling.reserve(100, 1_000, 2), Ok(()));
}
