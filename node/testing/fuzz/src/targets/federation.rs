//! Addresses, invitations, cluster IDs, proofs, records, member states and signed events. Every signature
//! counts as valid, because a peer can sign anything.

use tim_core::conversation::MemberState;
use tim_federation::{
    Address, ClusterId, ClusterRecord, HostRecord, JoinProof, Network, Rules, Signed, Verifier,
};
use tim_peer::invitation::Invitation;

pub(super) struct AcceptAll;

impl Verifier for AcceptAll {
    fn verify(&self, _: &[u8; 32], _: &[u8], _: &[u8; 64]) -> bool {
        true
    }
}

pub(super) fn check(input: &[u8]) {
    let network = Network {
        name: "fuzz",
        verifier: &AcceptAll,
    };
    if let Ok(text) = str::from_utf8(input)
        && let Ok(address) = text.parse::<Address>()
    {
        assert_eq!(address.account().as_str(), text);
    }
    if let Ok(text) = str::from_utf8(input)
        && let Ok(cluster) = text.parse::<ClusterId>()
    {
        assert_eq!(cluster.to_string(), text);
    }
    if let Ok(text) = str::from_utf8(input)
        && let Ok(invitation) = text.parse::<Invitation>()
    {
        assert_eq!(invitation.to_string().parse(), Ok(invitation));
    }
    let is_proof =
        |account| JoinProof::verify(network, input, &Address([1; 32]), ClusterId([2; 32]), account).is_ok();
    assert!(!(is_proof("alice") && is_proof("bob")));
    if let Some(state) = MemberState::decode(input) {
        assert_eq!(MemberState::decode(&state.encode()), Some(state));
    }
    if let Ok(record) = Signed::<HostRecord>::verify(network, input) {
        assert!((1..=2).contains(&record.hosts.len()) && !record.supersedes(Some(&record)));
    }
    if let Ok(record) = Signed::<ClusterRecord>::verify(network, input) {
        assert_eq!(record.bytes(), input);
    }
    let rules = Rules::new(network, |_, _| true);
    if let Ok(event) = rules.verify(input) {
        let relayed = rules
            .verify(&event.transfer().encode())
            .expect("a relayed event stays valid");
        assert_eq!((relayed.id(), relayed.header()), (event.id(), event.header()));
    }
}
