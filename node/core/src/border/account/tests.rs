use proptest::prelude::*;

use super::CredentialChange::{Lock, Password, Rehash, Reset, Unlock};
use super::*;

/// All kinds of change, in order of precedence.
const KINDS: [CredentialChange; 5] = [Reset, Lock, Password, Unlock, Rehash];

fn created(created_ns: i64, password_hash: &str) -> AccountRecord {
    let id = AccountId::new("alice").unwrap();
    AccountRecord::new(id, created_ns, password_hash.to_owned(), Vec::new())
}

fn at(data_center: u8, now_ms: u64) -> Writer {
    let data_center = DataCenterNumber(data_center);
    Writer { data_center, now_ms }
}

#[derive(Debug, Clone)]
enum Change {
    Credential(CredentialChange, u8),
    Revoke,
    Profile(u8),
    Block(i64),
    Class(i8),
    FirstLogin(u8),
    /// A login proves a domain.
    Domain(&'static str),
    AssignName(u8),
    Delete(SentMessages),
}

fn changed(record: &AccountRecord, change: &Change, writer: Writer) -> AccountRecord {
    let mut record = record.clone();
    let AccountState::Live(account) = &mut record.state else {
        return record;
    };
    match *change {
        Change::Credential(kind, hash) => {
            account.password_hash = hash.to_string();
            account.stamps.change_credential(kind, writer);
        }
        Change::Revoke => account.stamps.revoke(writer),
        Change::Profile(profile) => {
            account.profile = vec![profile];
            account.stamps.change_profile(writer);
        }
        Change::Block(until_ms) => account.stamps.block(until_ms, writer),
        Change::Class(class) => _ = account.classes.insert(DeviceClass(class)),
        Change::FirstLogin(name) => {
            let first = NameBinding::first([name; 32], writer.now_ms.cast_signed());
            account.name.get_or_insert(first);
        }
        Change::Domain(domain) => {
            let now_ms = writer.now_ms.cast_signed();
            account.name.get_or_insert(NameBinding::first([0; 32], now_ms));
            record_domain((&mut account.name, &mut account.domain), domain, now_ms);
        }
        Change::AssignName(name) => {
            let now_ms = writer.now_ms.cast_signed();
            account.name = Some(NameBinding::assigned(account.name, [name; 32], now_ms));
        }
        Change::Delete(sent) => record.state = AccountState::Deleted(sent),
    }
    record
}

fn change() -> impl Strategy<Value = Change> {
    let kind = prop::sample::select(KINDS.to_vec());
    let sent = prop::sample::select(vec![SentMessages::Kept, SentMessages::Erased]);
    prop_oneof![
        20 => (kind, 0..4_u8).prop_map(|(kind, hash)| Change::Credential(kind, hash)),
        5 => Just(Change::Revoke),
        10 => (0..4_u8).prop_map(Change::Profile),
        10 => (0..4_i64).prop_map(Change::Block),
        5 => (0..4_i8).prop_map(Change::Class),
        5 => (0..4_u8).prop_map(Change::FirstLogin),
        5 => prop::sample::select(vec!["", "bank", "shop"]).prop_map(Change::Domain),
        3 => (0..4_u8).prop_map(Change::AssignName),
        1 => sent.prop_map(Change::Delete),
    ]
}

proptest! {
    /// Each step changes the account in one data centre, whose clock is arbitrary, and then delivers any
    /// earlier record to it.
    #[test]
    fn data_centers_converge(
        creations in prop::array::uniform3(1..3_i64),
        steps in prop::collection::vec((0..3_u8, 0..5_u64, change(), any::<prop::sample::Index>()), 0..30),
    ) {
        let mut held = creations.map(|ns| created(ns, &ns.to_string()));
        let mut sent = held.to_vec();
        for (number, now_ms, change, delivered) in steps {
            let record = &mut held[usize::from(number)];
            let after = changed(record, &change, at(number + 1, now_ms));
            prop_assert_eq!(&after.merge(record), &after, "a change overrides the state that it has seen");
            if let Some((before, after)) = record.live().zip(after.live()) {
                prop_assert!(after.stamps.progress()[0] >= before.stamps.progress()[0]);
            }
            *record = after.merge(delivered.get(&sent));
            sent.push(after);
        }
        let [east, west, north] = &held;
        let all = east.merge(west).merge(north);
        prop_assert_eq!(&north.merge(west).merge(east), &all);
        prop_assert_eq!(&west.merge(&north.merge(east)), &all);
        for record in &sent {
            prop_assert_eq!(&all.merge(record), &all);
        }
        prop_assert_eq!(AccountRecord::decode_with_additions(&all.encode(), &all.encode_additions()), Ok(all));
    }

    #[test]
    fn damaged_record_is_refused_or_stays_valid(place: prop::sample::Index, byte: u8, cut: prop::sample::Index) {
        let whole = created(7, "hash").encode();
        prop_assert!(AccountRecord::decode(&whole[..cut.index(whole.len())]).is_err());
        let mut damaged = whole.clone();
        damaged[place.index(whole.len())] = byte;
        if let Ok(record) = AccountRecord::decode(&damaged) {
            let merged = created(8, "other").merge(&record);
            prop_assert_eq!(AccountRecord::decode(&merged.encode()), Ok(merged));
        }
    }
}

#[test]
fn stronger_change_outranks_any_number_of_later_concurrent_ones() {
    let change = |record: &AccountRecord, kind, writer: Writer| {
        changed(record, &Change::Credential(kind, writer.data_center.0), writer)
    };
    let reset = change(&created(1, "old"), Reset, at(1, 50));
    for before in [created(1, "old"), reset] {
        for (place, winner) in KINDS.into_iter().enumerate() {
            let earlier = change(&before, winner, at(1, 100));
            for loser in &KINDS[place + 1..] {
                let later = (200..203).fold(before.clone(), |record, now_ms| {
                    change(&record, *loser, at(2, now_ms))
                });
                assert_eq!(later.merge(&earlier), earlier, "{winner:?} and {loser:?}");
            }
        }
        for kind in [Reset, Password] {
            let later = change(&before, kind, at(1, 200));
            assert_eq!(change(&before, kind, at(2, 100)).merge(&later), later);
        }
    }
}

#[test]
fn new_password_revokes_even_behind_a_later_revocation_and_a_rehash_does_not() {
    let before = changed(&created(1, "old"), &Change::Revoke, at(2, 200));
    let revokes = |kind| {
        let elsewhere = changed(&created(1, "old"), &Change::Credential(kind, 1), at(1, 100));
        let merged = before.merge(&elsewhere);
        merged.live().unwrap().revokes(before.live().unwrap())
    };
    assert_eq!(KINDS.map(revokes), [true, true, true, true, false]);
}

#[test]
fn assigned_name_outranks_the_first_login_which_outranks_later_ones() {
    let bound = |change, now_ms| changed(&created(1, ""), &change, at(1, now_ms));
    let ranked = [
        bound(Change::FirstLogin(2), 200),
        bound(Change::FirstLogin(1), 100),
        bound(Change::AssignName(4), 50),
        bound(Change::AssignName(3), 300),
    ];
    for (loser, winner) in ranked.iter().zip(&ranked[1..]) {
        assert_eq!(&loser.merge(winner), winner);
        assert!(winner.live().unwrap().revokes(loser.live().unwrap()));
        assert_eq!(
            winner.encode(),
            created(1, "").encode(),
            "the record has no further field"
        );
    }
}

#[test]
fn duplicate_name_is_blocked_until_a_password_is_set_after_the_merge() {
    let until = |record: &AccountRecord| record.live().unwrap().blocked_until_ms();
    let first = created(1, "first");
    let second = created(2, "second");
    let both = first.merge(&second);
    assert_eq!(until(&both), DUPLICATE_BLOCKED_UNTIL_MS);
    assert_eq!(
        until(&changed(&both, &Change::Block(0), at(1, 50))),
        DUPLICATE_BLOCKED_UNTIL_MS
    );

    let unaware = changed(&second, &Change::Credential(Password, 2), at(2, 900));
    assert_eq!(until(&both.merge(&unaware)), DUPLICATE_BLOCKED_UNTIL_MS);
    let resolved = changed(&both, &Change::Credential(Password, 1), at(1, 100));
    assert_eq!(until(&resolved), 0);
    assert_eq!(resolved.merge(&unaware), resolved);
    assert_eq!(
        until(&resolved.merge(&created(3, "third"))),
        DUPLICATE_BLOCKED_UNTIL_MS
    );

    assert_eq!(until(&created(1, "").merge(&created(2, ""))), 0);
    assert_eq!(until(&created(1, "").merge(&second)), DUPLICATE_BLOCKED_UNTIL_MS);
}

#[test]
fn other_host_of_an_address_changes_only_profile_and_devices() {
    let ours = created(5, "ours");
    let mut theirs = created(3, "theirs");
    let changes = [
        Change::Credential(Password, 9),
        Change::Revoke,
        Change::Block(7),
        Change::Profile(1),
        Change::Class(2),
    ];
    for change in &changes {
        theirs = changed(&theirs, change, at(2, 100));
    }
    theirs.state = AccountState::Live(theirs.live().unwrap().clone().shared_between_hosts(5));
    let expected = changes[3..].iter().fold(ours.clone(), |record, change| {
        changed(&record, change, at(2, 100))
    });
    assert_eq!(ours.merge(&theirs), expected);
}

#[test]
fn other_host_of_an_address_can_remove_a_device_but_not_erase_it() {
    use crate::device::{Constraints, Identity};

    let none = std::collections::BTreeSet::new();
    let constraints = Constraints {
        used: &none,
        reserved: &none,
        online: &none,
    };
    let phone = Identity::explicit("phone", crate::id::DeviceClass(1), None).unwrap();
    let mut theirs = created(3, "theirs").live().unwrap().clone();
    theirs.devices.register(&phone, constraints, 10).unwrap();
    theirs.devices.remove("phone", 20);
    theirs.devices.mark_removed_by_other("phone");
    assert!(theirs.devices.was_removed_by_other("phone"));
    let shared = theirs.shared_between_hosts(5).devices;
    assert!(shared.was_removed("phone") && !shared.was_removed_by_other("phone"));
}

#[test]
fn domain_follows_the_additions_that_older_versions_read() {
    let name = Some(NameBinding::first([1; 32], 5));
    let older = created(1, "hash").with_name(name);
    let newer = older
        .clone()
        .with_domain(Some("shop".to_owned()))
        .encode_additions();
    assert!(newer.starts_with(&older.encode_additions()));
    let (read, _) = postcard::from_bytes::<(Option<NameBinding>, Credentials)>(&newer).unwrap();
    assert_eq!(read, name);
    assert!(
        !record_domain((&mut None, &mut None), "", 5),
        "the default domain needs no write"
    );
}

#[test]
fn registration_survives_every_merge_until_it_is_adopted() {
    let of = |provenance| created(1, "hash").with_provenance(provenance);
    let registered = of(Provenance::Registration);
    for (other, expected) in [
        (Provenance::Unknown, &registered),
        (Provenance::Import, &registered),
        (Provenance::Issuer, &registered),
        (Provenance::Administrator, &registered),
        (Provenance::Adopted, &of(Provenance::Adopted)),
    ] {
        let sent = of(other);
        let received =
            AccountRecord::decode_with_additions(&sent.encode(), &sent.encode_additions()).unwrap();
        assert_eq!(received, sent);
        assert_eq!(registered.merge(&received), *expected);
        assert_eq!(received.merge(&registered), *expected);
    }
}

#[test]
fn separate_creations_without_passwords_are_blocked_only_for_different_names() {
    let created = |created_ns, name| {
        AccountRecord::new(
            AccountId::new("alice").unwrap(),
            created_ns,
            String::new(),
            Vec::new(),
        )
        .with_name(Some(NameBinding::first([name; 32], created_ns)))
    };
    let writer = Writer {
        data_center: DataCenterNumber(1),
        now_ms: 5,
    };
    let blocked_until_ms = |other| {
        created(1, 1)
            .merge_as(&other, writer)
            .live()
            .unwrap()
            .blocked_until_ms()
    };
    assert_eq!(blocked_until_ms(created(2, 1)), 0);
    assert_eq!(blocked_until_ms(created(1, 2)), 0, "one account was renamed");
    assert_eq!(blocked_until_ms(created(2, 2)), COLLISION_BLOCKED_UNTIL_MS);
}
