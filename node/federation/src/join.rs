//! The proof that a local account may act as an address.

use bytes::Bytes;

use crate::{Address, ClusterId, Error, MAX_RECORD_BYTES, Network, Signer};

const PURPOSE: &str = "join";

/// A master key's signature over a cluster and one of its accounts. It never leaves that cluster.
#[derive(Debug, Clone, Copy)]
pub struct JoinProof;

impl JoinProof {
    /// Returns the signed proof.
    #[must_use]
    pub fn sign(network: Network<'_>, cluster: ClusterId, account: &str, master: &dyn Signer) -> Bytes {
        network.sign(PURPOSE, &(cluster, account), master)
    }

    /// Checks that `address` has signed a proof for this cluster and account.
    ///
    /// # Errors
    /// If the proof is malformed, has another signer, or is for another cluster or account.
    pub fn verify(
        network: Network<'_>,
        bytes: &[u8],
        address: &Address,
        cluster: ClusterId,
        account: &str,
    ) -> Result<(), Error> {
        if bytes.len() > MAX_RECORD_BYTES {
            return Err(Error::TooLarge(MAX_RECORD_BYTES));
        }
        let document = network.parse::<(ClusterId, String)>(PURPOSE, bytes)?;
        if !network.is_signed_by(&document, &address.0) {
            return Err(Error::Signature);
        }
        let is_for_caller = document.value.0 == cluster && document.value.1 == account;
        is_for_caller
            .then_some(())
            .ok_or(Error::Record("expected a proof for this cluster and account"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Ed25519, Ed25519Key};

    #[test]
    fn proof_is_valid_for_one_address_cluster_account_and_network() {
        let network = |name| Network {
            name,
            verifier: &Ed25519,
        };
        let [master, other] = [1, 2].map(|seed| Ed25519Key::from_seed(&[seed; 32]));
        let address = Address(master.public_key());
        let cluster = ClusterId([7; 32]);
        let proof = JoinProof::sign(network("a"), cluster, "alice", &master);
        let accepts = |name, address, cluster, account| {
            JoinProof::verify(network(name), &proof, &address, cluster, account).is_ok()
        };
        assert!(accepts("a", address, cluster, "alice"));
        assert!(!accepts("b", address, cluster, "alice"));
        assert!(!accepts("a", Address(other.public_key()), cluster, "alice"));
        assert!(!accepts("a", address, ClusterId([8; 32]), "alice"));
        assert!(!accepts("a", address, cluster, "bob"));
    }
}
