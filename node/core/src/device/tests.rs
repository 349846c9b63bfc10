use proptest::prelude::*;

use super::credential::{AccessVersion, Credential, Lookup, Purpose};
use super::*;

static NONE: BTreeSet<DeviceClass> = BTreeSet::new();

fn unconstrained() -> Constraints<'static> {
    Constraints {
        used: &NONE,
        reserved: &NONE,
        online: &NONE,
    }
}

fn named(id: &str) -> Identity {
    Identity::explicit(id, DeviceClass(1), None).unwrap()
}

fn register(list: &mut DeviceList, id: &str, now_ms: i64) -> Assignment {
    list.register(&named(id), unconstrained(), now_ms).unwrap()
}

#[test]
fn device_keeps_its_class_and_is_rewritten_once_a_day() {
    let mut list = DeviceList::default();
    let class = register(&mut list, "phone", 10).class;
    assert_ne!(register(&mut list, "laptop", 11).class, class);
    assert_eq!(list.up_to_date(&named("phone"), REFRESH_MS), Some(class));
    assert_eq!(list.up_to_date(&named("phone"), REFRESH_MS + 10), None);
    assert_eq!(register(&mut list, "phone", REFRESH_MS + 10).class, class);
    assert_eq!(list.devices()[0].0, class);
    assert_eq!(list.termtyp_of(class), DeviceClass(1));
    assert_eq!(list.termtyp_of(DeviceClass(3)), DeviceClass(3));
}

#[test]
fn identity_is_bounded() {
    for id in ["", "a\nb", &"x".repeat(ID_BYTES_MAX + 1)] {
        assert_eq!(Identity::explicit(id, DeviceClass(0), None), None);
    }
    let long = Identity::implicit(DeviceClass(-128), Some(&"語".repeat(100)));
    assert_eq!(long.resource.unwrap().len(), 126);
    assert_ne!(
        long.id,
        Identity::implicit(DeviceClass(-128), Some(&"語".repeat(99))).id
    );
}

#[test]
fn least_recently_used_offline_device_is_evicted() {
    let mut list = DeviceList::default();
    let classes: Vec<DeviceClass> = (0..DEVICES_MAX)
        .map(|index| register(&mut list, &format!("d{index}"), index as i64).class)
        .collect();
    let constraints = Constraints {
        online: &BTreeSet::from([classes[0]]),
        ..unconstrained()
    };
    let assigned = list.register(&named("new"), constraints, 100).unwrap();
    assert_eq!(assigned.evicted, [classes[1]]);
    assert!(!classes.contains(&assigned.class));
    assert!(list.was_removed("d1") && !list.was_removed("d0") && !list.was_removed("unknown"));
    assert_eq!(list.devices().len(), DEVICES_MAX);
}

#[test]
fn classes_of_unnamed_clients_and_shared_cursors_are_skipped() {
    let constraints = Constraints {
        used: &(64..=100).map(DeviceClass).collect(),
        reserved: &(102..=127).map(DeviceClass).collect(),
        online: &NONE,
    };
    let mut list = DeviceList::default();
    let first = list.register(&named("a"), constraints, 1).unwrap();
    assert_eq!((first.class, first.is_reused), (DeviceClass(101), false));
    let second = list.register(&named("b"), constraints, 2).unwrap();
    assert_eq!((second.class, second.is_reused), (first.class, true));
    assert_eq!(second.evicted, [first.class]);
    let full = Constraints {
        used: &CLASSES.map(DeviceClass).collect(),
        ..unconstrained()
    };
    assert_eq!(DeviceList::default().register(&named("a"), full, 1), None);
}

#[test]
fn removal_wins_a_merge_even_if_the_clock_went_back() {
    let mut here = DeviceList::default();
    let class = register(&mut here, "phone", 1_000).class;
    let mut there = here.clone();
    assert_eq!(there.remove("phone", 5), [class]);
    let merged = here.merge(&there);
    assert_eq!(merged.released_since(&here), [class]);
    assert!(merged.was_removed("phone"));
}

const VERSION: AccessVersion = AccessVersion {
    revocations: 1,
    name: None,
};

fn issue(list: &mut DeviceList, id: &str, token: u8, now_ms: i64) -> bool {
    list.issue(&Credential {
        digest: [token; 32],
        device: id.to_owned(),
        purpose: Purpose::Login,
        issued_ms: now_ms,
        expires_ms: i64::MAX,
        version: VERSION,
    })
}

fn accepts(list: &DeviceList, token: u8) -> bool {
    matches!(list.find_credential(&[token; 32], &VERSION), Lookup::Found(..))
}

#[test]
fn credential_survives_logins_and_ends_with_its_replacement_or_its_account_version() {
    let mut list = DeviceList::default();
    assert!(!issue(&mut list, "phone", 1, 0));
    register(&mut list, "phone", 0);
    assert!(issue(&mut list, "phone", 1, 0));
    register(&mut list, "phone", 2 * REFRESH_MS);
    assert!(accepts(&list, 1));
    let revoked = AccessVersion {
        revocations: 2,
        ..VERSION
    };
    assert_eq!(list.find_credential(&[1; 32], &revoked), Lookup::Revoked);
    let before = list.clone();
    issue(&mut list, "phone", 2, 0);
    let merged = before.merge(&list);
    assert_eq!((accepts(&merged, 1), accepts(&merged, 2)), (false, true));
    list.credentials.revoke_all();
    assert!(!accepts(&merged.merge(&list), 2));
}

#[test]
fn only_a_marked_removal_makes_a_device_erase_its_data_and_only_until_its_next_login() {
    let mut list = DeviceList::default();
    register(&mut list, "phone", 0);
    issue(&mut list, "phone", 1, 0);
    list.mark_removed_by_other("phone");
    assert!(accepts(&list, 1));
    list.remove("phone", 10);
    assert_eq!(list.find_credential(&[1; 32], &VERSION), Lookup::Revoked);
    let unmarked = list.clone();
    list.mark_removed_by_other("phone");
    assert!(list.was_removed_by_other_since("phone", 10) && !list.was_removed_by_other_since("phone", 11));
    // Users are advised to change the password next.
    let revoked = AccessVersion {
        revocations: 2,
        ..VERSION
    };
    for merged in [list.merge(&unmarked), unmarked.merge(&list)] {
        assert_eq!(merged.find_credential(&[1; 32], &revoked), Lookup::RemovedByOther);
    }
    register(&mut list, "phone", 20);
    assert!(!list.was_removed_by_other("phone"));
    list.remove("phone", 30);
    assert!(!list.was_removed_by_other("phone"));
}

#[test]
fn unmarked_states_are_encoded_as_in_the_last_release() {
    for (state, is_removed) in [(State::Live, false), (State::Removed, true)] {
        assert_eq!(
            postcard::to_extend(&state, Vec::<u8>::new()).unwrap(),
            postcard::to_extend(&is_removed, Vec::<u8>::new()).unwrap()
        );
    }
}

#[test]
fn removed_credential_is_revived_by_no_later_login() {
    let mut uninformed = DeviceList::default();
    register(&mut uninformed, "phone", 0);
    let mut there = uninformed.clone();
    issue(&mut there, "phone", 1, 10);
    for mut here in [there.clone(), uninformed] {
        here.remove("phone", 20);
        let mut refreshed = there.clone();
        register(&mut refreshed, "phone", 2 * REFRESH_MS);
        assert!(!accepts(&here.merge(&refreshed), 1));
        register(&mut here, "phone", 30);
        assert!(!accepts(&here.merge(&there), 1));
        issue(&mut here, "phone", 2, 30);
        assert!(accepts(&here.merge(&refreshed), 2));
    }
}

#[test]
fn device_with_a_credential_is_evicted_after_those_without() {
    let mut list = DeviceList::default();
    register(&mut list, "bot", 0);
    issue(&mut list, "bot", 1, 0);
    for index in 0..2 * DEVICES_MAX {
        register(&mut list, &index.to_string(), 100);
    }
    assert!(accepts(&list, 1));
}

fn lists() -> impl Strategy<Value = DeviceList> {
    proptest::collection::vec((0..80_u8, any::<bool>(), 0..20_i64), 0..60).prop_map(|steps| {
        let mut list = DeviceList::default();
        for (id, removes, now_ms) in steps {
            if removes {
                drop(list.remove(&id.to_string(), now_ms));
            } else {
                register(&mut list, &id.to_string(), now_ms);
                if id.is_multiple_of(2) {
                    issue(&mut list, &id.to_string(), id, now_ms);
                }
            }
        }
        list
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn merges_converge_and_the_next_new_device_restores_the_limit(a in lists(), b in lists(), c in lists()) {
        prop_assert_eq!(a.merge(&b), b.merge(&a));
        prop_assert_eq!(a.merge(&a), a.clone());
        let mut merged = a.merge(&b).merge(&c);
        prop_assert_eq!(&merged, &a.merge(&b.merge(&c)));
        register(&mut merged, "new", 30);
        prop_assert!(merged.is_valid() && merged.devices().len() <= DEVICES_MAX);
    }
}
