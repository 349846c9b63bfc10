use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;
use std::sync::LazyLock;

use super::*;
use crate::{Ed25519, Ed25519Key};

const NETWORK: Network<'static> = Network {
    name: "test",
    verifier: &Ed25519,
};
const CLUSTER: u8 = 1;
const OWNER: u8 = 2;
const THIEF: u8 = 3;

fn key(seed: u8) -> Ed25519Key {
    Ed25519Key::from_seed(&[seed; 32])
}

fn id(seed: u8) -> ClusterId {
    ClusterId(key(seed).public_key())
}

fn certificate(root: u8, signing_key: u8, version: u64) -> KeyCertificate {
    KeyCertificate::issue(NETWORK, &key(root), (id(CLUSTER), id(signing_key)), version).unwrap()
}

/// The certificates that a holder of the identity key can present. Two of the owner's have the same version.
static PRESENTED: LazyLock<Vec<Option<KeyCertificate>>> = LazyLock::new(|| {
    let issued = [
        (OWNER, 1),
        (OWNER, 2),
        (OWNER, 2),
        (OWNER, 3),
        (THIEF, 1),
        (THIEF, u64::MAX),
    ];
    let issued = (10..).zip(issued);
    let issued = issued.map(|(signing_key, (root, version))| Some(certificate(root, signing_key, version)));
    issued.chain([None]).collect()
});
static ROOT: LazyLock<ClusterId> = LazyLock::new(|| id(OWNER));

proptest! {
    #[test]
    fn peer_keeps_its_root_key_and_never_returns_to_an_older_key(
        links in proptest::collection::vec(0..7_usize, 1..20),
        is_configured: bool,
    ) {
        let configured = is_configured.then(|| *ROOT);
        let links: Vec<_> = links.into_iter().map(|index| PRESENTED[index].as_ref()).collect();
        let root = configured.or(links.iter().flatten().next().map(|first| first.root()));
        let mut newest = None;
        let mut admitted = Vec::new();
        for presented in links.iter().copied() {
            newest = KeyCertificate::newest([newest.as_ref(), presented], configured);
            if KeyCertificate::admit(presented, newest.as_ref(), configured).is_ok() {
                prop_assert_eq!(presented.map(KeyCertificate::root), presented.and(root).or(configured));
                admitted.push(presented);
            }
        }
        admitted.dedup();
        let version = |one: &Option<&KeyCertificate>| one.map(|one| one.record().version);
        prop_assert!(admitted.is_sorted_by_key(version));
        prop_assert!(admitted.iter().all(|one| admitted.iter().filter(|other| *other == one).count() == 1));
        // The root key's newest certificate wins in any order, and is admitted.
        let mut of_root: Vec<_> = links.into_iter().filter(|one| one.map(KeyCertificate::root) == root).collect();
        of_root.reverse();
        prop_assert_eq!(of_root.iter().filter_map(version).max(), version(&newest.as_ref()));
        prop_assert_eq!(&KeyCertificate::newest(of_root, None), &newest);
        prop_assert_eq!(admitted.last().copied().flatten(), newest.as_ref());
    }

    #[test]
    fn arbitrary_input_is_no_proof_and_no_rotated_key_file(
        lines in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..200), 0..4),
    ) {
        let bytes = [&[0; 64][..], &[1], &lines.concat()].concat();
        prop_assert!(KeyProof::verify(NETWORK, *ROOT, [0; 32], &bytes).is_err());
        let text = Vec::from_iter(lines.iter().map(|line| STANDARD.encode(line))).join("\n");
        let signing_key = KeyFile::parse(&text).and_then(|file| file.signing_key(NETWORK));
        prop_assert!(!matches!(signing_key, Ok(Some(_))));
    }
}

#[test]
fn configured_root_key_replaces_a_thiefs_pin() {
    let stolen = certificate(THIEF, 10, u64::MAX);
    let own = certificate(OWNER, 11, 1);
    let refusal = KeyRefusal::OtherRoot {
        presented: id(OWNER),
        pinned: id(THIEF),
    };
    assert_eq!(
        KeyCertificate::admit(Some(&own), Some(&stolen), None),
        Err(refusal)
    );
    assert_eq!(
        KeyCertificate::newest([Some(&stolen), Some(&own)], Some(*ROOT)),
        Some(own)
    );
}

#[test]
fn proof_needs_the_signing_key_and_holds_for_one_connection_and_cluster() {
    let proof = KeyProof {
        certificate: certificate(OWNER, 10, 1),
        record: Bytes::from_static(b"record"),
    };
    let verify = |signer, cluster, binding| {
        let signed = proof.sign(NETWORK, [7; 32], &key(signer));
        KeyProof::verify(NETWORK, id(cluster), [binding; 32], &signed).ok()
    };
    assert_eq!(verify(10, CLUSTER, 7).as_ref(), Some(&proof));
    let forged = [
        verify(CLUSTER, CLUSTER, 7),
        verify(10, THIEF, 7),
        verify(10, CLUSTER, 8),
    ];
    assert_eq!(forged, [None, None, None]);
}

#[test]
fn record_of_the_signing_key_replaces_any_of_an_earlier_key() {
    let record = |signer, version| {
        let record = ClusterRecord {
            cluster: id(signer),
            version,
            border: "border.example:5084".to_owned(),
            directory: String::new(),
            client_url: String::new(),
            protocols: vec![1],
        };
        Signed::<ClusterRecord>::verify(NETWORK, &record.sign(NETWORK, &key(signer))).unwrap()
    };
    let stolen = record(CLUSTER, u64::MAX);
    let first = record(10, 1);
    let second = record(10, 2);
    assert!(first.replaces(Some(&stolen), id(10)) && second.replaces(Some(&first), id(10)));
    assert!(!first.replaces(Some(&second), id(10)) && !stolen.replaces(None, id(10)));
}

#[test]
fn rotation_keeps_the_id_and_needs_the_same_root_key() {
    let rotate = |text: &str, root, seed, now_ms| {
        KeyFile::parse(text)?.rotate(NETWORK, &key(root), &[seed; 32], now_ms)
    };
    let first = rotate(&STANDARD.encode([CLUSTER; 32]), OWNER, 10, 500).unwrap();
    // The clock is behind at the second rotation.
    let second = KeyFile::parse(&rotate(&first, OWNER, 11, 0).unwrap()).unwrap();
    let (signing_key, issued) = second.signing_key(NETWORK).unwrap().unwrap();
    assert_eq!(
        (second.cluster(), signing_key.public_key()),
        (id(CLUSTER), id(11).0)
    );
    assert_eq!(issued, certificate(OWNER, 11, 501));
    assert_eq!(
        rotate(&first, THIEF, 11, 0).err(),
        Some(KeyFileError::OtherRoot(*ROOT))
    );

    let other_key = first.replace(&STANDARD.encode([10; 32]), &STANDARD.encode([12; 32]));
    for (text, expected) in [
        ("se#cret", "not base64"),
        ("c2Vj\n", "3 bytes; expected 32"),
        ("", "0 lines"),
        (&other_key, "does not match"),
    ] {
        let error = rotate(text, OWNER, 11, 0).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
