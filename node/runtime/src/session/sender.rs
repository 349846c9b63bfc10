//! The sender details that receivers see. They accompany every message of a session, so their size is
//! limited.

use std::collections::BTreeMap;
use std::sync::Arc;
use tim_wire::Tid;

/// Maximum length of the domain and of each device field, in bytes.
const TEXT_BYTES_MAX: usize = 256;
/// Limits for the device's `extend` map: its entries, and the bytes of all keys and values.
const EXTEND_ENTRIES_MAX: usize = 16;
const EXTEND_BYTES_MAX: usize = 4_096;

/// A session's identity as receivers see it.
#[derive(Debug, Clone)]
pub struct Sender {
    /// Account, domain and device. Shared with the list of online accounts.
    pub tid: Arc<Tid>,
}

impl Sender {
    pub fn new(tid: Tid) -> Self {
        Self {
            tid: Arc::new(Self::bounded(tid)),
        }
    }

    /// Removes the fields of an address that exceed the limits.
    pub fn bounded(tid: Tid) -> Tid {
        let fits = |text: &String| text.len() <= TEXT_BYTES_MAX;
        Tid {
            domain: tid.domain.filter(|domain| !domain.is_empty() && fits(domain)),
            resource: tid.resource.filter(fits),
            extend: tid.extend.filter(extend_fits),
            ..tid
        }
    }
}

fn extend_fits(map: &BTreeMap<String, String>) -> bool {
    let bytes: usize = map.iter().map(|(key, value)| key.len() + value.len()).sum();
    map.len() <= EXTEND_ENTRIES_MAX && bytes <= EXTEND_BYTES_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_oversized_fields_are_removed() {
        let long = || Some("x".repeat(TEXT_BYTES_MAX + 1));
        let extend = |bytes| Some(BTreeMap::from([("k".to_owned(), "v".repeat(bytes - 1))]));
        let whole = Tid {
            domain: Some("tlnet.top".to_owned()),
            resource: Some("android".to_owned()),
            termtyp: Some(1),
            extend: extend(EXTEND_BYTES_MAX),
            ..Tid::of("alice")
        };
        assert_eq!(Sender::bounded(whole.clone()), whole);
        let too_long = Tid {
            domain: long(),
            resource: long(),
            extend: extend(EXTEND_BYTES_MAX + 1),
            ..whole
        };
        let left = Tid {
            termtyp: Some(1),
            ..Tid::of("alice")
        };
        assert_eq!(Sender::bounded(too_long), left);
    }
}
