use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

const END: Slot = Slot(SLOT_COUNT);

fn digest(slot: u32, version: u64) -> Digest {
    Digest {
        slot: Slot(slot),
        key: u128::from(slot).to_be_bytes(),
        hash: version,
        versions: vec![version],
    }
}

fn compare(kind: Kind, from: u32, until: u32) -> Step<'static> {
    let from = Slot(from);
    let until = Slot(until);
    Step::Compare(Range { kind, from, until })
}

proptest! {
    #[test]
    fn differing_buckets_hold_every_difference(
        common in prop::collection::btree_map(0..1_000_u32, 0..3_u64, 0..200),
        changed in prop::collection::btree_map(0..1_000_u32, 0..3_u64, 0..4),
    ) {
        let digests = |items: &BTreeMap<u32, u64>| -> Vec<Digest> {
            items.iter().map(|(slot, version)| digest(*slot, *version)).collect()
        };
        let own = digests(&common);
        let other = digests(&common.into_iter().chain(changed).collect());
        let buckets = BucketHashes::of(&own).differing(&BucketHashes::of(&other));
        let differences = [unmatched(&own, &other), unmatched(&other, &own)].concat();
        prop_assert!(differences.iter().all(|digest| buckets.contains(digest)));
        prop_assert!(buckets.0.count_ones() as usize <= differences.len());
    }
}

#[test]
fn marking_pass_visits_every_kind_and_never_waits() {
    let mut sweep = Sweep::marking();
    for kind in [
        Kind::Accounts,
        Kind::Lists,
        Kind::Conversations,
        Kind::MemberStates,
        Kind::Registers,
        Kind::Cursors,
    ] {
        assert_eq!(sweep.step(), compare(kind, 0, SLOT_COUNT));
        sweep.compared(Slot(10), vec![digest(3, 1)]);
        assert_eq!(sweep.step(), compare(kind, 10, SLOT_COUNT));
        sweep.compared(END, Vec::new());
    }
    assert_eq!(sweep.step(), Step::Done);
}

#[test]
fn pass_is_clean_only_after_the_differences_have_arrived() {
    let mut sweep = Sweep::until_clean();
    sweep.compared(END, Vec::new());
    sweep.compared(END, Vec::new());
    let found = [digest(3, 1), digest(9, 1)];
    sweep.compared(END, found.to_vec());
    sweep.arrived(0);
    assert_eq!(sweep.step(), Step::Await(Kind::Conversations, &found));
    sweep.arrived(1);
    assert_eq!(sweep.step(), Step::Await(Kind::Conversations, &found[1..]));
    sweep.arrived(1);
    for _ in [Kind::MemberStates, Kind::Registers, Kind::Cursors] {
        sweep.compared(END, Vec::new());
    }
    assert_eq!(sweep.step(), Step::Done);
}

#[test]
fn recheck_awaits_the_peers_current_version_and_backs_off() {
    let mut sweep = Sweep::until_clean();
    sweep.compared(END, vec![digest(3, 1), digest(5, 1), digest(9, 1)]);
    for _ in 0..POLLS_BEFORE_RECHECK {
        sweep.arrived(0);
    }
    assert_eq!(sweep.step(), compare(Kind::Accounts, 3, 10));
    sweep.compared(Slot(9), vec![digest(4, 1), digest(5, 7)]);
    for _ in 0..POLLS_BEFORE_RECHECK {
        sweep.arrived(0);
    }
    let awaited = [digest(5, 7), digest(9, 1)];
    assert_eq!(sweep.step(), Step::Await(Kind::Accounts, &awaited));
}

#[test]
fn scan_pauses_while_too_much_is_awaited() {
    let mut sweep = Sweep::until_clean();
    let count = AWAITED_MAX as u32;
    sweep.compared(Slot(count), (0..count).map(|slot| digest(slot, 1)).collect());
    assert!(matches!(sweep.step(), Step::Await(_, batch) if batch.len() == AWAIT_BATCH));
    sweep.arrived(1);
    assert_eq!(sweep.step(), compare(Kind::Accounts, count, SLOT_COUNT));
}

#[test]
fn account_has_arrived_when_every_stamp_is_reached() {
    let account = |versions: [u64; 2]| Digest {
        versions: versions.to_vec(),
        ..digest(1, 0)
    };
    assert!(account([5, 9]).has_reached(&account([5, 2])));
    assert!(!account([4, 9]).has_reached(&account([5, 2])));
    assert!(!digest(1, 5).has_reached(&digest(2, 5)));
}

#[test]
fn unreachable_peer_is_skipped_only_after_an_active_one() {
    use PeerProgress::{CleanWithActive, CleanWithInactive, Comparing, Unreachable};
    assert!(is_synced(&[]));
    assert!(is_synced(&[CleanWithActive, Unreachable]));
    assert!(is_synced(&[CleanWithInactive, CleanWithInactive]));
    assert!(!is_synced(&[Unreachable]));
    assert!(!is_synced(&[CleanWithInactive, Unreachable]));
    assert!(!is_synced(&[CleanWithActive, Comparing]));
}

#[test]
fn encryption_differs_only_once_it_is_hashed() {
    let mut plain = [Digest::of_registers(Slot(1), [1; 16], &[])];
    let mut encrypted = plain.clone();
    encrypted[0].mark_encrypted();
    assert_eq!(BucketHashes::of(&encrypted), BucketHashes::of(&plain));
    assert_eq!(unmatched(&encrypted, &plain), []);
    plain[0].hash_encryption();
    encrypted[0].hash_encryption();
    assert_ne!(BucketHashes::of(&encrypted), BucketHashes::of(&plain));
    assert_eq!(unmatched(&encrypted, &plain), encrypted);
}
