//! Formats and limits, with real signatures. The simulator tests the admission rules.

use std::num::NonZeroU32;

use bytes::Bytes;
use tim_core::conversation::{EntryKind, EventRef, MalformedEvent, Operation, Part, RoomOperation, Write};
use tim_core::id::{ConversationId, DeviceClass, MessageKey, Mid};
use tim_core::time::Moment;

use crate::*;

const NETWORK: Network<'static> = Network {
    name: "example",
    verifier: &Ed25519,
};

fn key(seed: u8) -> Ed25519Key {
    Ed25519Key::from_seed(&[seed; 32])
}

#[test]
fn address_has_exactly_one_spelling() {
    let address = Address(*b"0123456789abcdefghijklmnopqrstuv");
    let text = "tim1gaytemzugu3doobzmfrggzdfmztwq2lknnwg23tpobyxe43uov3a";
    assert_eq!((address.to_string().as_str(), text.parse()), (text, Ok(address)));
    for invalid in [
        &text[..55],
        &text.to_uppercase(),
        &text.replace("v3a", "v3b"),
        "alice",
    ] {
        assert_eq!(invalid.parse::<Address>(), Err(Error::Address), "{invalid}");
    }
}

#[test]
fn host_records_are_ordered_and_need_the_master_key() {
    let record = |master: u8, version, hosts: &[u8], signer: u8| {
        let record = HostRecord {
            address: Address(key(master).public_key()),
            version,
            hosts: hosts.iter().map(|host| ClusterId([*host; 32])).collect(),
        };
        Signed::<HostRecord>::verify(NETWORK, &record.sign(NETWORK, &key(signer)))
    };
    let [old, new, rival] =
        [(1, 1), (2, 1), (2, 2)].map(|(version, host)| record(1, version, &[host], 1).unwrap());
    assert!(new.supersedes(Some(&old)) && !old.supersedes(Some(&new)) && !new.supersedes(Some(&new)));
    assert_ne!(new.supersedes(Some(&rival)), rival.supersedes(Some(&new)));
    assert!(!record(2, 9, &[1], 2).unwrap().supersedes(Some(&old)));
    assert_eq!(record(1, 3, &[1], 2), Err(Error::Signature));
    for hosts in [&[][..], &[1, 1], &[1, 2, 3]] {
        assert!(matches!(record(1, 3, hosts, 1), Err(Error::Record(_))));
    }
    assert_eq!([next_version(5, 3), next_version(5, 9)], [6, 9]);
}

#[test]
fn cluster_record_is_limited_in_size() {
    let verify = |client_url: String| {
        let record = ClusterRecord {
            cluster: ClusterId(key(1).public_key()),
            version: 1,
            border: "192.0.2.9:5084".into(),
            directory: "192.0.2.10:5085".into(),
            client_url,
            protocols: vec![1],
        };
        Signed::<ClusterRecord>::verify(NETWORK, &record.sign(NETWORK, &key(1)))
            .map(|signed| *signed == record)
    };
    assert_eq!(verify("wss://chat.example/tim".into()), Ok(true));
    assert_eq!(verify("x".repeat(1_000)), Err(Error::TooLarge(MAX_RECORD_BYTES)));
}

#[test]
fn largest_content_header_fits_300_bytes_and_is_bound_to_its_network() {
    let founder = Address([7; 32]);
    let body = Bytes::from(vec![0; 20_000]);
    let target = EventRef {
        mid: Mid(Mid::MAX.0 - 256),
        id: MessageKey([1; 16]),
    };
    let header = Header {
        origin: ClusterId(key(1).public_key()),
        sender: founder,
        scope: Scope::Room(RoomName {
            founder,
            suffix: [1; 5],
        }),
        mid: Mid::MAX,
        deps: vec![target],
        operation: Operation::Room(RoomOperation::React(target.mid)),
        kind: EntryKind::RoomReaction,
        target: Some(target),
        writes: Vec::new(),
        sender_class: DeviceClass(1),
        client_id: Some(i64::MIN),
        body_hash: Header::hash_body(&body),
        record: None,
    };
    let transfer = Transfer {
        header: header.sign(NETWORK, &key(1)),
        body: Body::Present(body.clone()),
    };
    let bytes = transfer.encode();
    println!("bytes beside the body: {}", bytes.len() - body.len());
    assert_eq!(bytes.len() - body.len(), 289);
    let verify = |name, bytes: &[u8]| {
        let event = Rules::new(Network { name, ..NETWORK }, |_, _| true).verify(bytes);
        event.map(|event| event.header().clone())
    };
    assert_eq!(verify("example", &bytes), Ok(header));
    assert_eq!(verify("other", &bytes), Err(Error::Signature));
    assert_eq!(
        verify("example", &[&bytes[..], &[0]].concat()),
        Err(Error::Encoding)
    );
}

#[test]
fn writes_that_the_release_cannot_decode_are_refused() {
    let founder = Address([7; 32]);
    let other = Address([8; 32]).account();
    let suffix = [1; 5];
    let verify = |write| {
        let header = Header {
            origin: ClusterId(key(1).public_key()),
            sender: founder,
            scope: Scope::Room(RoomName { founder, suffix }),
            mid: Mid::MAX,
            deps: Vec::new(),
            operation: Operation::Room(RoomOperation::Modify),
            kind: EntryKind::Unannounced,
            target: None,
            writes: vec![write],
            sender_class: DeviceClass(1),
            client_id: None,
            body_hash: Header::hash_body(&[]),
            record: None,
        };
        let transfer = Transfer {
            header: header.sign(NETWORK, &key(1)),
            body: Body::Present(Bytes::new()),
        };
        Rules::new(NETWORK, |_, _| true).verify(&transfer.encode()).err()
    };
    assert_eq!(verify(Write::Part(other.clone(), Part::Member)), None);
    for write in [
        Write::Part(other.clone(), Part::Invited),
        Write::Announcement(true),
        Write::LinkEpoch(1),
        Write::Founder(other.clone()),
        Write::Managers(vec![other.clone()]),
        Write::Manager(other, true),
    ] {
        let refusal = Error::Malformed(MalformedEvent("unknown write"));
        assert_eq!(verify(write.clone()), Some(refusal), "{write:?}");
    }
}

#[test]
fn quotas_are_per_peer_and_evict_only_idle_peers() {
    let limits = Limits {
        events_per_second: NonZeroU32::new(2).unwrap(),
        bytes_per_second: NonZeroU32::new(1 << 19).unwrap(),
    };
    let mut quotas = Quotas::new(limits, 2);
    let [one, other] = [1, 2].map(|id| Peer::Known(ClusterId([id; 32])));
    let wait = |wait_ms| Err(OverQuota::Rate { wait_ms });
    assert_eq!(
        [0; 3].map(|_| quotas.charge(one, 1, Moment(0))),
        [Ok(()), Ok(()), wait(500)]
    );
    assert_eq!(quotas.charge(one, 1, Moment(500)), Ok(()));
    let large = [0; 2].map(|_| quotas.charge(Peer::Unknown, MAX_EVENT_BYTES, Moment(500)));
    assert_eq!(large, [Ok(()), wait(2_000)]);
    assert_eq!(quotas.charge(other, 1, Moment(500)), Err(OverQuota::Peers));
    assert_eq!(quotas.charge(other, 1, Moment(2_000)), Ok(()));
}

#[test]
fn ring_neighbours_are_mutual_and_skip_unreachable_clusters() {
    let clusters: Vec<_> = (0..40).map(|id| ClusterId([id; 32])).collect();
    let rings = Rings::new(ConversationId([1; 16]), &[&clusters[..], &clusters[..]].concat());
    let is_up = |cluster: &ClusterId| cluster.0[0] < 20;
    for local in &clusters[..20] {
        let neighbours = rings.neighbours(*local, is_up);
        assert!((2..=6).contains(&neighbours.len()) && !neighbours.contains(local));
        assert!(
            neighbours
                .iter()
                .all(|one| is_up(one) && rings.neighbours(*one, is_up).contains(local))
        );
    }
}
