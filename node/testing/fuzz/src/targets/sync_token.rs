//! Sync tokens of the conversation list. Random bytes rarely pass the checksum, so the input also describes a
//! valid token.

use tim_core::id::AccountId;
use tim_core::inbox::{Item, Key, MAX_CONVERSATIONS, Token};

pub(super) fn check(bytes: &[u8]) {
    let account = AccountId::new("alice").expect("a name");
    let mut token = Token::decode(bytes, &account).unwrap_or_default();
    let entries = bytes.as_chunks::<{ Token::ENTRY_BYTES }>().0;
    let item = |&[key @ .., a, b, c, d]: &[u8; Token::ENTRY_BYTES]| Item {
        key: Key(key),
        fingerprint: u32::from_be_bytes([a, b, c, d]),
        pinned: a % 2 == 1,
        timestamp_ns: b.into(),
    };
    let mut items: Vec<Item> = entries.iter().take(MAX_CONVERSATIONS).map(item).collect();
    items.sort_by_key(|item| item.key);
    items.dedup_by_key(|item| item.key);
    for index in token.reconcile(&items).pending {
        token.cover(&items[index]);
    }
    let mut again = Token::decode(&token.encode(&account), &account).expect("its own token");
    let changes = again.reconcile(&items);
    assert!(changes.pending.is_empty() && changes.removed.is_empty());
}
