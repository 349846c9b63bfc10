//! Reads a message that was sent to two hosts. Each has given it a `mid`, and history lists the lower.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};

use tim_e2ee::{Decrypted, Incoming, Kind, Unreadable};
use tim_wire::TimMessage;
use tim_wire::extension::message::TWIN_MIDS;

use super::message;

const REMEMBERED_MAX: usize = 4096;
/// A message has a twin per host or data centre.
const TWINS_MAX: usize = 8;

/// The `mid`s under which this device has read the latest ciphertexts of addresses.
#[derive(Default)]
pub(super) struct ReadMids {
    hasher: RandomState,
    mids: HashMap<u64, i64>,
    order: VecDeque<u64>,
}

impl ReadMids {
    pub(super) fn note(&mut self, batch: &[Incoming], results: &[Decrypted]) {
        for (incoming, result) in batch.iter().zip(results) {
            if incoming.kind == Kind::Message && matches!(result, Decrypted::Content { .. }) {
                let key = self.hasher.hash_one(&incoming.data);
                self.mids.entry(key).or_insert_with(|| {
                    self.order.push_back(key);
                    incoming.mid
                });
            }
        }
        for oldest in self
            .order
            .drain(..self.order.len().saturating_sub(REMEMBERED_MAX))
        {
            self.mids.remove(&oldest);
        }
    }

    fn get(&self, incoming: &Incoming) -> Option<i64> {
        self.mids.get(&self.hasher.hash_one(&incoming.data)).copied()
    }
}

/// The other `mid`s that the server names for the messages of a page, by their listed ones.
pub(super) type Named = HashMap<i64, Vec<i64>>;

pub(super) fn named<'a>(messages: impl Iterator<Item = &'a TimMessage>) -> Named {
    let entry = |message: &TimMessage| {
        let mids = message::value(message, TWIN_MIDS)?.split(',').take(TWINS_MAX);
        Some((message.mid?, mids.filter_map(|mid| mid.parse().ok()).collect()))
    };
    messages.filter_map(entry).collect()
}

/// Returns the unreadable items of a page, by index, with the `mid` of each possible twin.
///
/// That `mid` is higher, and not in the page. The server can therefore move content only into the past.
pub(super) fn retries(
    batch: &[Incoming],
    results: &[Decrypted],
    named: &Named,
    read: &ReadMids,
) -> Vec<(usize, Incoming)> {
    let mut retries = Vec::new();
    for (index, (incoming, result)) in batch.iter().zip(results).enumerate() {
        let mut mids = match result {
            Decrypted::Unreadable {
                reason: Unreadable::Misplaced,
            } => named.get(&incoming.mid).cloned().unwrap_or_default(),
            Decrypted::Unreadable {
                reason: Unreadable::Replayed,
            } => Vec::from_iter(read.get(incoming)),
            _ => continue,
        };
        mids.retain(|mid| *mid > incoming.mid && batch.iter().all(|other| other.mid != *mid));
        retries.extend(mids.into_iter().map(|mid| {
            (
                index,
                Incoming {
                    mid,
                    ..incoming.clone()
                },
            )
        }));
    }
    retries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn twin_is_later_and_not_in_the_page() {
        let incoming = |mid| Incoming {
            sender: "alice".to_owned(),
            mid,
            kind: Kind::Message,
            epoch: None,
            data: Some(vec![1]),
        };
        let misplaced = Decrypted::Unreadable {
            reason: Unreadable::Misplaced,
        };
        let named = Named::from([(5, vec![4, 7, 9])]);
        let results = [misplaced.clone(), misplaced];
        let found = retries(
            &[incoming(5), incoming(7)],
            &results,
            &named,
            &ReadMids::default(),
        );
        assert_eq!(found, [(0, incoming(9))]);
    }
}
