//! Search tokens. Their checksum is no secret, so changed tokens are also given a valid one. A search must
//! end whatever they hold.

use super::mutation::{bounded, mutated};
use tim_core::id::Mid;
use tim_core::inbox::Key;
use tim_core::inbox::search::{Cursor, Position, Search, Step};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const SEARCH: &[u8] = b"alice|text";
const CONVERSATIONS: [(Key, i64); 3] = [(Key([1; 6]), 30), (Key([2; 6]), 20), (Key([3; 6]), 10)];
const CHECKSUM_BYTES: usize = 4;

pub(super) fn check(input: &[u8]) {
    let mut search = Search::<()>::new(&CONVERSATIONS, None);
    let last = Position {
        timestamp_ns: 15,
        mid: Mid(300),
    };
    search.scanned(Vec::new(), Some(last));
    search.scanned(Vec::new(), None);
    let valid = search.cursor().expect("an unfinished search").encode(SEARCH);
    let content = &valid[..valid.len() - CHECKSUM_BYTES];
    assert_eq!(with_checksum(content), valid);
    assert!(Cursor::decode(&valid, b"bob|text").is_err());
    for token in [
        input.to_vec(),
        with_checksum(input),
        with_checksum(&mutated(content, input)),
    ] {
        if let Ok(cursor) = bounded(token.len(), || Cursor::decode(&token, SEARCH)) {
            assert_eq!(
                Cursor::decode(&cursor.encode(SEARCH), SEARCH).ok().as_ref(),
                Some(&cursor)
            );
            finish(&cursor);
        }
    }
}

fn with_checksum(content: &[u8]) -> Vec<u8> {
    let checksum = xxh3_64_with_seed(content, xxh3_64_with_seed(SEARCH, 0)) as u32;
    [content, &checksum.to_be_bytes()[..]].concat()
}

/// Continues a search whose conversations each end in their next slice.
fn finish(cursor: &Cursor) {
    let mut search = Search::<()>::new(&CONVERSATIONS, Some(cursor));
    let mut is_scanned = [false; CONVERSATIONS.len()];
    while let Some(Step::Scan(index, _)) = search.step() {
        assert!(!std::mem::replace(&mut is_scanned[index], true), "scanned twice");
        search.scanned(Vec::new(), None);
    }
    assert_eq!(search.cursor(), None);
}
