//! The list's sync token. A long one usually changes at its end, so it is stored in pieces.

use std::sync::Arc;

use crate::Result;
use crate::store::{Kind, Scope, Store};

const PIECE_BYTES_MAX: usize = 512;

/// The stored pieces, by the number of their row. Up to 0.8.0, the first one was the whole token.
#[derive(Default)]
pub(crate) struct SyncToken(Vec<Arc<str>>);

impl SyncToken {
    pub(crate) fn read(store: &Store) -> Result<Self> {
        let pieces: Vec<String> = store.all(Kind::SyncToken)?;
        Ok(Self(pieces.into_iter().map(Arc::from).collect()))
    }

    pub(crate) fn text(&self) -> Option<String> {
        (!self.0.is_empty()).then(|| self.0.concat())
    }

    /// Writes the pieces of `text` that differ from this token's, and returns the new token.
    pub(crate) fn write(&self, store: &Store, mut text: &str) -> Result<Self> {
        let mut pieces: Vec<Arc<str>> = Vec::new();
        while !text.is_empty() {
            let (piece, rest) = text.split_at(text.floor_char_boundary(PIECE_BYTES_MAX));
            match self.0.get(pieces.len()) {
                Some(stored) if **stored == *piece => pieces.push(Arc::clone(stored)),
                _ => {
                    store.put(Kind::SyncToken, Scope::default(), pieces.len() as i64, &piece)?;
                    pieces.push(Arc::from(piece));
                }
            }
            text = rest;
        }
        if pieces.len() < self.0.len() {
            store.remove(Kind::SyncToken, Scope::default(), pieces.len() as i64..=i64::MAX)?;
        }
        Ok(Self(pieces))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_token_replaces_any_other_and_the_single_row_of_a_released_store() {
        let directory = tempfile::TempDir::new().unwrap();
        let store = Store::open(&directory.path().join("store"), &[0; 32]).unwrap();
        let released = "a".repeat(2000);
        store
            .put(Kind::SyncToken, Scope::default(), 0, &released)
            .unwrap();
        let mut token = SyncToken::read(&store).unwrap();
        assert_eq!(token.text(), Some(released.clone()));
        for text in [released + "b", "€".repeat(400), "c".repeat(512), "d".to_owned()] {
            token = token.write(&store, &text).unwrap();
            assert_eq!(token.text(), Some(text));
            assert_eq!(SyncToken::read(&store).unwrap().text(), token.text());
        }
        token.write(&store, "").unwrap();
        assert_eq!(SyncToken::read(&store).unwrap().text(), None);
    }
}
