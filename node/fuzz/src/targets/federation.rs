//! Addresses, records and signed events from other clusters. Every signature counts as valid, because a peer signs what it likes.

use tim_federation::{Address, ClusterRecord, HostRecord, Network, Rules, Signed, Verifier};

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
