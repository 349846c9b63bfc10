//! The documents that a master key signs for clusters: a signature, a format byte and the value in postcard.

use crate::RecoveryKey;
use crate::crypto::{sha256, verify_message};
use crate::encoding::Key;

const FORMAT: u8 = 1;
const LABEL: &[u8] = b"tim.federation.v1\0";
pub(super) const HOSTS_MAX: usize = 2;

/// The clusters that may act for an address.
pub(super) struct HostRecord {
    pub version: u64,
    pub hosts: Vec<Key>,
}

impl HostRecord {
    pub(super) fn sign(&self, network: &str, key: &RecoveryKey) -> Vec<u8> {
        let mut payload = [[FORMAT].as_slice(), &key.master().0].concat();
        push_varint(&mut payload, self.version);
        push_varint(&mut payload, self.hosts.len() as u64);
        payload.extend(self.hosts.iter().flat_map(|host| host.0));
        sign(network, "hosts", &payload, key)
    }

    /// Returns the record if `master` has signed it for this network.
    pub(super) fn open(network: &str, master: Key, signed: &[u8]) -> Option<Self> {
        let (signature, payload) = signed.split_at_checked(64)?;
        verify_message(master, &message(network, "hosts", payload), signature)?;
        let rest = payload.strip_prefix(&[FORMAT])?.strip_prefix(&master.0)?;
        let (version, rest) = take_varint(rest)?;
        let (count, rest) = rest.split_first()?;
        let (hosts, rest) = rest.as_chunks::<32>();
        let is_valid = rest.is_empty() && hosts.len() == usize::from(*count);
        (is_valid && (1..=HOSTS_MAX).contains(&hosts.len())).then(|| Self {
            version,
            hosts: hosts.iter().copied().map(Key).collect(),
        })
    }
}

/// Returns the proof that the owner of `key` lets a local account of `cluster` log in as its address.
pub(super) fn join_proof(network: &str, cluster: Key, account: &str, key: &RecoveryKey) -> Vec<u8> {
    let mut payload = [[FORMAT].as_slice(), &cluster.0].concat();
    push_varint(&mut payload, account.len() as u64);
    payload.extend_from_slice(account.as_bytes());
    sign(network, "join", &payload, key)
}

fn sign(network: &str, purpose: &str, payload: &[u8], key: &RecoveryKey) -> Vec<u8> {
    let signature = key.sign_message(&message(network, purpose, payload));
    [signature.0.as_slice(), payload].concat()
}

fn message(network: &str, purpose: &str, payload: &[u8]) -> Vec<u8> {
    let network = sha256(network.as_bytes());
    let digest = sha256(&[purpose.as_bytes(), b"\0", &network.0, payload].concat());
    [LABEL, &digest.0].concat()
}

fn push_varint(bytes: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        bytes.push(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    bytes.push(value.to_le_bytes()[0]);
}

fn take_varint(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let last = bytes.iter().take(10).position(|byte| *byte < 0x80)?;
    let (digits, rest) = bytes.split_at(last + 1);
    let value = (digits.iter().rev()).fold(0_u64, |value, byte| value << 7 | u64::from(byte & 0x7f));
    Some((value, rest))
}
