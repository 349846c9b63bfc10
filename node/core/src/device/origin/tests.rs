use proptest::prelude::*;

use super::*;
use crate::device::credential::{AccessVersion, Credential};
use crate::device::{Constraints, Identity};

const IDS: [&str; 3] = ["phone", "laptop", "terminal"];

fn register(list: &mut DeviceList, id: &str, now_ms: i64) {
    let none = &BTreeSet::new();
    let constraints = Constraints {
        used: none,
        reserved: none,
        online: none,
    };
    let identity = Identity::explicit(id, DeviceClass(0), None).unwrap();
    list.register(&identity, constraints, now_ms).unwrap();
}

fn issue(owner: &mut DeviceList, id: &str, purpose: Purpose, now_ms: i64) -> OwnerLogin {
    register(owner, id, now_ms);
    let credential = Credential {
        digest: [now_ms as u8; 32],
        device: id.to_owned(),
        purpose,
        issued_ms: now_ms,
        expires_ms: i64::MAX,
        version: AccessVersion {
            revocations: 0,
            name: None,
        },
    };
    assert!(owner.issue(&credential));
    OwnerLogin {
        proof: Proof::Credential,
        stamp: 0,
        device: Some(id.to_owned()),
        credential: Some(credential.digest),
    }
}

#[derive(Default)]
struct Home {
    owner: DeviceList,
    address: DeviceList,
}

impl Home {
    fn log_in(&mut self, parent: &str, id: &str, now_ms: i64) -> OwnerLogin {
        let login = issue(&mut self.owner, parent, Purpose::Login, now_ms);
        register(&mut self.address, id, now_ms);
        self.address.record_origin(id, &login, now_ms);
        login
    }

    fn apply(&mut self, removals: &Removals, now_ms: i64) {
        for id in &removals.of_owner {
            self.owner.remove(id, now_ms);
        }
        removals.apply_to_address(&mut self.address, now_ms);
    }

    fn align(&mut self, now_ms: i64) {
        self.apply(&Removals::outstanding(&self.owner, &self.address), now_ms);
    }
}

fn ids(list: &DeviceList) -> BTreeSet<&str> {
    list.live()
        .map(|(_, device)| device.identity.id.as_str())
        .collect()
}

#[derive(Debug, Clone, Copy)]
enum Step {
    LogIn {
        parent: usize,
        device: usize,
    },
    Remove(usize),
    /// As when a provider ends a sign-on.
    RemoveFromOwner(usize),
    /// As when the other host removes it.
    RemoveFromAddress(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let id = || 0..IDS.len();
    prop_oneof![
        3 => (id(), id()).prop_map(|(parent, device)| Step::LogIn { parent, device }),
        1 => id().prop_map(Step::Remove),
        1 => id().prop_map(Step::RemoveFromOwner),
        1 => id().prop_map(Step::RemoveFromAddress),
    ]
}

proptest! {
    #[test]
    fn removal_ends_both_logins_of_a_device_and_no_other(steps in prop::collection::vec(step(), 1..30)) {
        let mut home = Home::default();
        let mut owner = BTreeSet::new();
        let mut parents = BTreeMap::new();
        for (index, step) in steps.into_iter().enumerate() {
            let now_ms = 10 * (index as i64 + 1);
            match step {
                Step::LogIn { parent, device } => {
                    home.log_in(IDS[parent], IDS[device], now_ms);
                    owner.insert(IDS[parent]);
                    parents.insert(IDS[device], IDS[parent]);
                }
                Step::Remove(id) => {
                    home.apply(&Removals::of_device(IDS[id], &home.owner, &home.address), now_ms);
                    owner.remove(IDS[id]);
                    if let Some(parent) = parents.remove(IDS[id]) {
                        owner.remove(parent);
                    }
                }
                Step::RemoveFromOwner(id) => {
                    home.owner.remove(IDS[id], now_ms);
                    owner.remove(IDS[id]);
                }
                Step::RemoveFromAddress(id) => {
                    home.address.remove(IDS[id], now_ms);
                    if let Some(parent) = parents.remove(IDS[id]) {
                        owner.remove(parent);
                        owner.remove(IDS[id]);
                    }
                }
            }
            parents.retain(|_, parent| owner.contains(parent));
            home.align(now_ms);
            prop_assert_eq!(&ids(&home.owner), &owner);
            prop_assert_eq!(ids(&home.address), parents.keys().copied().collect::<BTreeSet<_>>());
            prop_assert!(Removals::outstanding(&home.owner, &home.address).is_empty());
        }
    }
}

#[test]
fn late_removal_ends_an_older_credential_that_was_used_since_but_not_a_newer_one() {
    for (is_renewed, remaining) in [(false, 0), (true, 1)] {
        let mut home = Home::default();
        home.log_in("phone", "phone", 10);
        let mut standby = home.address.clone();
        standby.remove("phone", 20);
        register(&mut home.owner, "phone", 30);
        if is_renewed {
            issue(&mut home.owner, "phone", Purpose::Login, 30);
        }
        home.address = home.address.merge(&standby);
        home.align(40);
        assert_eq!(ids(&home.owner).len(), remaining);
    }
}

#[test]
fn other_host_cannot_remove_a_bot_or_lock_a_device_out_with_a_future_removal() {
    let mut home = Home::default();
    home.log_in("phone", "phone", 10);
    issue(&mut home.owner, "bot", Purpose::Bot, 11);
    register(&mut home.address, "bot", 12);
    home.address.remove("bot", i64::MAX / 2);
    home.address.remove("phone", i64::MAX / 2);
    home.align(20);
    assert_eq!(ids(&home.owner), BTreeSet::from(["bot"]));
    issue(&mut home.owner, "phone", Purpose::Login, 30);
    home.align(40);
    assert_eq!(ids(&home.owner), BTreeSet::from(["bot", "phone"]));
}

#[test]
fn ended_origin_invalidates_the_recorded_login_unless_the_device_has_a_newer_origin() {
    let mut home = Home::default();
    let login = home.log_in("phone", "phone", 10);
    let class = home.address.class_of("phone").unwrap();
    let origin = home.address.origin_of("phone", &home.owner, 0).unwrap();
    let mut renewed = home.address.clone();
    renewed.record_origin("phone", &login, 15);
    renewed.end_origin("phone", &origin, 20);
    assert!(!renewed.has_changed_since(class, 10) && renewed.has_origin("phone", &login, 20));

    home.address.end_origin("phone", &origin, 20);
    assert!(home.address.has_changed_since(class, 10) && !home.address.has_origin("phone", &login, 20));
    assert_eq!(home.address.class_of("phone"), Some(class));
}

#[test]
fn device_without_a_record_depends_on_the_owners_credential_of_the_same_id_or_lapses() {
    let mut home = Home::default();
    let login = issue(&mut home.owner, "phone", Purpose::Login, 10);
    register(&mut home.address, "phone", 10);
    register(&mut home.address, "terminal", 10);
    let origin = |id| home.address.origin_of(id, &home.owner, 0).unwrap();
    assert_eq!(origin("phone").login, login);
    let end_ms = 10 + UNCHECKED_LIFETIME_MS;
    assert!(!origin("phone").has_lapsed(end_ms));
    assert!(!origin("terminal").has_lapsed(end_ms - 1) && origin("terminal").has_lapsed(end_ms));
}
