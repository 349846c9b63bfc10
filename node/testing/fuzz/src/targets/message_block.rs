//! Decrypted blocks of packed history.

use tim_store::packing::Block;

use super::mutation::bounded;

pub(super) fn check(bytes: &[u8]) {
    let Some(block) = bounded(bytes.len(), || Block::decode(bytes)) else {
        return;
    };
    let encoded = block.encode().expect("a decoded block is within the limits");
    assert_eq!(Block::decode(&encoded), Some(block));
}
