//! A cluster's identity in its databases, and the owner's record in an attachment store.

use tim_blobs::Owner;
use tim_store::identity::Identity;

pub(super) fn check(bytes: &[u8]) {
    if let Some(identity) = Identity::decode(bytes) {
        assert_eq!(Identity::decode(&identity.encode()), Some(identity));
    }
    let Some(owner) = Owner::parse(bytes) else {
        return;
    };
    assert!(!owner.shown().contains(char::is_control));
    // No cluster ID is empty or ends with a space.
    if owner.cluster.ends_with(|last: char| !last.is_whitespace()) {
        assert_eq!(Owner::parse(owner.line().as_bytes()), Some(owner));
    }
}
