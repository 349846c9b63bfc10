use super::*;
use crate::id::{ConversationId, Epoch, Seq};
use crate::journal::{DeliveryRecord, Invalidation, Recipients, Record};
use crate::map::HomePlacement;

/// A key of each database.
const KEYS: [u64; 2] = [7, u64::MAX];

fn name(number: usize) -> DatabaseName {
    DatabaseName::new(format!("d{number}")).unwrap()
}

fn invalidated(kind: Kind, targets: impl IntoIterator<Item = Target>) -> Update {
    Update::Changed(Record {
        invalidations: targets
            .into_iter()
            .map(|target| Invalidation { kind, target })
            .collect(),
        ..Record::default()
    })
}

impl Index {
    fn of_two_databases() -> Self {
        let databases = [0, 1].map(|number| (name(number), HomePlacement::PerDatabase));
        let mut index = Self::new(Arc::new(PartitionMap::even(&databases).unwrap()));
        index.read_both(&Update::Reset);
        index
    }

    fn read(&mut self, database: usize, update: &Update) {
        let began = self.begin_read();
        self.apply(&name(database), began, update);
    }

    fn read_both(&mut self, update: &Update) {
        (0..2).for_each(|database| self.read(database, update));
    }

    /// Checks the activity of keys for a new request.
    fn check<const N: usize>(&mut self, keys: [u64; N], since: CacheVersion) -> [Option<bool>; N] {
        let request = self.now;
        self.read_both(&invalidated(Kind::Activity, []));
        keys.map(|key| self.has_changed(Kind::Activity, key, since, request))
    }
}

#[test]
fn request_needs_a_read_of_its_own_database_that_began_after_it() {
    let mut index = Index::of_two_databases();
    let nothing = invalidated(Kind::Activity, []);
    let since = index.now;
    let began = index.begin_read();
    let request = index.now;
    let found = |index: &Index| KEYS.map(|key| index.has_changed(Kind::Activity, key, since, request));
    index.apply(&name(0), began, &nothing);
    assert_eq!(found(&index), [None, None]);
    index.read(0, &nothing);
    assert_eq!(found(&index), [Some(false), None]);
}

#[test]
fn invalidation_applies_to_its_kind_and_its_key_or_slot() {
    let mut index = Index::of_two_databases();
    let conversation = ConversationId([1; 16]);
    let key = placement::hash(&conversation.0);
    let keys = [key, member_key(key, u64::MAX), member_key(key, 2), KEYS[0]];
    let mut appended = Record::default();
    appended.deliveries.push(DeliveryRecord {
        conversation,
        seq: Seq(1),
        recipients: Recipients::Members,
    });
    let slot = Target::Slot(placement::slot(&conversation.0));
    for (update, expected) in [
        (Update::Changed(appended), [true, false, false, false]),
        (
            invalidated(Kind::Activity, [Target::Key(keys[1])]),
            [false, true, false, false],
        ),
        (invalidated(Kind::Activity, [slot]), [true, true, true, false]),
        (invalidated(Kind::Membership, [slot]), [false; 4]),
    ] {
        let since = index.now;
        index.read_both(&update);
        assert_eq!(index.check(keys, since), expected.map(Some), "{update:?}");
    }
}

#[test]
fn reset_cutover_and_rewind_discard_what_they_affect() {
    let mut index = Index::of_two_databases();
    let since = index.now;
    index.read(1, &Update::Reset);
    assert_eq!(index.check(KEYS, since), [Some(false), None]);

    let since = index.now;
    let mut ranges = index.map.ranges().to_vec();
    let mut moved = ranges[0].clone();
    moved.from = Slot(SLOT_COUNT - 1);
    moved.epoch = Epoch(2);
    ranges.push(moved);
    let map = Arc::new(PartitionMap::new(ranges, 2).unwrap());
    let after_cutover = index.cache_version(&map, 0);
    assert_eq!(index.check([KEYS[1], 3 << 62], since), [None, Some(false)]);
    assert_eq!(index.check(KEYS, after_cutover), [Some(false); 2]);

    index.cache_version(&map, 1);
    assert_eq!(index.check([KEYS[1], 3 << 62], after_cutover), [None; 2]);
}

#[test]
fn eviction_bounds_memory_and_hides_no_change() {
    const GENERATION: u64 = 8;
    let mut index = Index::of_two_databases();
    let mut cache_versions = Vec::new();
    index.generation_size = GENERATION as usize;
    for newest in 0..50 {
        cache_versions.push(index.now);
        index.read(0, &invalidated(Kind::Activity, [Target::Key(newest)]));
        let Invalidations { young, old, .. } = &index.activity;
        assert!(young.keys.len() + old.keys.len() <= 2 * index.generation_size);
        for (key, since) in (0..).zip(&cache_versions) {
            let found = index.check([key, 100], *since);
            let is_evicted = newest - key > GENERATION && found == [None; 2];
            assert!(
                is_evicted || found == [Some(true), Some(false)],
                "{key}: {found:?}"
            );
        }
    }
}
