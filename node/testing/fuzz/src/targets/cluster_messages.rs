//! Shipments, comparisons, signals and accounts from other clusters, chosen by the first byte. Every
//! signature counts as valid.

use tim_core::account_keys::KeyHistory;
use tim_core::border::account::{AccountRecord, AccountState, LiveAccount};
use tim_federation::{Arrival, ClusterId, Network, Rules};
use tim_peer::federation::{is_ciphertext, receive};
use tim_peer::shipments::{Claim, Signal, encode_heads, encode_name};
use tim_proto::bounded::{self, Bounded};
use tim_proto::federation::v1 as proto;

use super::federation::AcceptAll;

pub(super) fn check(input: &[u8]) {
    let Some((kind, bytes)) = input.split_first() else {
        return;
    };
    match kind % 4 {
        0 => shipment(decode(bytes)),
        1 => {
            let comparison: proto::Comparison = decode(bytes);
            if let Some(claim) = Claim::of_comparison(comparison.clone()) {
                assert_eq!(Some(encode_name(claim.conversation)), comparison.conversation);
                assert_eq!(encode_heads(&claim.heads), comparison.heads);
            }
        }
        3 => account(bytes),
        _ => {
            if let Some(signal) = Signal::decode(&decode(bytes)) {
                assert_eq!(Signal::decode(&signal.encode()), Some(signal));
            }
        }
    }
}

/// Returns an empty message for bytes that a link refuses.
fn decode<M: Bounded>(bytes: &[u8]) -> M {
    let decoded = bounded::check::<M>(bytes).map(|()| M::decode(bytes).unwrap_or_default());
    decoded.unwrap_or_default()
}

/// An address's other host must not be able to change more than profile, devices and keys.
fn account(bytes: &[u8]) {
    if let Some(history) = KeyHistory::decode(bytes) {
        assert_eq!(KeyHistory::decode(&history.encode()), Some(history));
    }
    let Ok(AccountRecord {
        id,
        state: AccountState::Live(theirs),
    }) = AccountRecord::decode(bytes)
    else {
        return;
    };
    let ours = AccountRecord::new(id.clone(), 1, "hash".to_owned(), Vec::new());
    let state = AccountState::Live(theirs.shared_between_hosts(1));
    let merged = ours.merge(&AccountRecord { id, state });
    let is_harmless = |(after, before): (&LiveAccount, &LiveAccount)| {
        after.password_hash == before.password_hash && after.blocked_until_ms() == 0 && !after.revokes(before)
    };
    assert!(merged.live().zip(ours.live()).is_some_and(is_harmless));
}

fn shipment(shipment: proto::Shipment) {
    let Some(claim) = Claim::of_shipment(shipment) else {
        return;
    };
    let network = Network {
        name: "fuzz",
        verifier: &AcceptAll,
    };
    let rules = Rules::new(network, is_ciphertext);
    for event in claim
        .transfers
        .iter()
        .filter_map(|transfer| rules.verify(transfer).ok())
    {
        let arrival = Arrival {
            peer: ClusterId([0; 32]),
            records: event.record().cloned().into_iter().collect(),
            invitees: claim.invitees.clone(),
            open_requests: Vec::new(),
        };
        let submission = receive(&event, arrival);
        assert_eq!(submission.conversation, event.header().conversation().id());
        assert_eq!(submission.sender, event.header().sender.account());
    }
}
