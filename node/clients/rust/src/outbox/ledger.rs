//! The writes that only one of an address's hosts is known to have. No I/O.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tim_wire::extension::{TimOutbox, TimOutboxEvent, TimRequest, op};
use tim_wire::{Encoding, TimNodes, WireStruct};

use super::Waiting;
use crate::messenger::Chat;

/// Beyond this, a write is listed as waiting, but cannot be handed over.
const BYTES_MAX: usize = 1 << 20;
const ENTRIES_MAX: usize = 1024;
const REPEATS_MAX: usize = 64;
/// A host gives up on its peer after the same time.
const AGE_MS_MAX: u64 = 30 * 24 * 3_600_000;

/// A host between two rewinds. Positions in a log are valid only there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Place {
    /// The standby's URL, or empty for the home.
    pub(super) url: String,
    pub(super) epoch: i64,
}

/// A write that is no event. It is safe to repeat.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Repeat {
    Call(Box<TimRequest>),
    Profile(Box<TimNodes>),
}

impl Repeat {
    /// Gives it the checkpoint that has followed its original, unless it has one. With an empty one, it
    /// yields to every other change.
    pub(super) fn dated(mut self, checkpoint: Option<&str>) -> Self {
        let own = match &mut self {
            Self::Call(request) => &mut request.checkpoint,
            Self::Profile(nodes) => &mut nodes.checkpoint,
        };
        own.get_or_insert_with(|| checkpoint.unwrap_or_default().to_owned());
        self
    }

    /// Repeating such a write would also cover the messages that have arrived since.
    pub(super) fn lacks_position(&self) -> bool {
        matches!(self, Self::Call(request) if request.op == op::HIDE && request.mid.is_none())
    }

    pub(super) fn removes_device(&self) -> bool {
        matches!(self, Self::Call(request) if request.op == op::REMOVE_DEVICE)
    }

    /// Whether `earlier` has no effect once this is repeated.
    fn replaces(&self, earlier: &Self) -> bool {
        let (Self::Call(new), Self::Call(old)) = (self, earlier) else {
            return false;
        };
        (&new.op, &new.device) == (&old.op, &old.device)
            && new.mid >= old.mid
            && new.pinned.is_some() >= old.pinned.is_some()
            && new.muted.is_some() >= old.muted.is_some()
            && new.marked_unread.is_some() >= old.marked_unread.is_some()
    }
}

/// A write that a host has just confirmed.
#[derive(Clone, Copy)]
pub(super) enum Confirmed<'a> {
    New(&'a Repeat),
    /// It may be older than the writes that the device has made at this host.
    HandedOver(&'a Repeat),
}

impl<'a> Confirmed<'a> {
    pub(super) const fn repeat(self) -> &'a Repeat {
        match self {
            Self::New(repeat) | Self::HandedOver(repeat) => repeat,
        }
    }
}

/// The writes of one place, in one conversation or in the account.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Entry {
    pub(super) place: Place,
    pub(super) chat: Option<Chat>,
    /// When it last grew, in Unix milliseconds.
    changed_ms: u64,
    pub(super) events: Vec<TimOutboxEvent>,
    pub(super) repeats: Vec<Repeat>,
    /// The host checks with it that it still has these writes.
    pub(super) checkpoint: Option<String>,
}

impl Entry {
    /// The position of the last event, or 0.
    pub(super) fn position(&self) -> i64 {
        self.events.last().map_or(0, |event| event.position)
    }
}

#[derive(Serialize, Deserialize)]
struct StoredLedger {
    entries: Vec<StoredEntry>,
}

/// The stored form of an [`Entry`]. Events and requests are in the protocol's JSON encoding.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredEntry {
    changed_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    checkpoint: Option<String>,
    epoch: i64,
    events: Vec<Value>,
    peer: Option<String>,
    repeats: Vec<Value>,
    room: Option<String>,
    url: String,
}

impl StoredEntry {
    fn new(entry: &Entry) -> Self {
        let (peer, room) = match entry.chat.clone() {
            Some(Chat::Peer(peer)) => (Some(peer), None),
            Some(Chat::Room(room)) => (None, Some(room)),
            None => (None, None),
        };
        let repeats = entry.repeats.iter().map(|repeat| match repeat {
            Repeat::Call(request) => encode(&**request),
            Repeat::Profile(nodes) => encode(&**nodes),
        });
        Self {
            changed_ms: entry.changed_ms,
            checkpoint: entry.checkpoint.clone(),
            epoch: entry.place.epoch,
            events: entry.events.iter().map(encode).collect(),
            peer,
            repeats: repeats.collect(),
            room,
            url: entry.place.url.clone(),
        }
    }

    fn into_entry(self) -> Option<Entry> {
        let repeats = self.repeats.iter().map(|value| match value.get("op") {
            Some(_) => decode(value).map(Box::new).map(Repeat::Call),
            None => decode(value).map(Box::new).map(Repeat::Profile),
        });
        Some(Entry {
            place: Place {
                url: self.url,
                epoch: self.epoch,
            },
            chat: Chat::named(self.peer, self.room),
            changed_ms: self.changed_ms,
            events: self.events.iter().map(decode).collect::<Option<_>>()?,
            repeats: repeats.collect::<Option<_>>()?,
            checkpoint: self.checkpoint,
        })
    }
}

fn encode(value: &impl WireStruct) -> Value {
    serde_json::from_slice(&value.encode_payload(Encoding::Json)).unwrap_or_default()
}

fn decode<T: WireStruct>(value: &Value) -> Option<T> {
    T::decode_payload(&value.to_string().into(), Encoding::Json).ok()
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Ledger {
    /// Oldest first.
    pub(super) entries: Vec<Entry>,
}

impl Ledger {
    /// Returns `None` if the bytes are damaged.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Self::default());
        }
        let stored: StoredLedger = serde_json::from_slice(bytes).ok()?;
        let entries = stored.entries.into_iter().map(StoredEntry::into_entry);
        Some(Self {
            entries: entries.collect::<Option<_>>()?,
        })
    }

    /// An empty ledger has no bytes.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        if self.entries.is_empty() {
            return Vec::new();
        }
        let entries = self.entries.iter().map(StoredEntry::new).collect();
        // All keys are strings, so this cannot fail.
        serde_json::to_vec(&StoredLedger { entries }).unwrap_or_default()
    }

    /// Returns a copy of an entry, which may be empty.
    pub(super) fn held(&self, place: &Place, chat: Option<&Chat>) -> Entry {
        let found = self.index(place, chat).map(|index| self.entries[index].clone());
        found.unwrap_or_else(|| Entry {
            place: place.clone(),
            chat: chat.cloned(),
            changed_ms: 0,
            events: Vec::new(),
            repeats: Vec::new(),
            checkpoint: None,
        })
    }

    /// Applies a host's response. It releases only what was `held` before the request.
    pub(super) fn update(&mut self, held: &Entry, outbox: TimOutbox, now_ms: u64) {
        let events = self.entries.iter().flat_map(|entry| &entry.events);
        let mut bytes: usize = events.map(size).sum();
        self.change(held, |entry| {
            // A response that another has overtaken has an older checkpoint.
            let is_latest = entry.checkpoint == held.checkpoint;
            if outbox.lost == Some(true) {
                // No host has a negative epoch, so the entry is handed over.
                if is_latest {
                    entry.place.epoch = -now_ms.cast_signed();
                }
                return;
            }
            if is_latest || (outbox.events.last()).is_some_and(|last| last.position > entry.position()) {
                entry.checkpoint = outbox.checkpoint;
            }
            let is_owed = |position| outbox.first.is_some_and(|first| position >= first);
            (entry.events).retain(|event| event.position > held.position() || is_owed(event.position));
            (entry.repeats).retain(|repeat| outbox.lacks_state || !held.repeats.contains(repeat));
            for mut event in outbox.events {
                if event.position <= entry.position() {
                    continue;
                }
                entry.changed_ms = now_ms;
                bytes += size(&event);
                event.data = event.data.filter(|_| bytes <= BYTES_MAX);
                match entry.events.last_mut() {
                    Some(last) if last.data.is_none() && event.data.is_none() => {
                        last.position = event.position
                    }
                    _ => entry.events.push(event),
                }
            }
        });
    }

    /// Keeps a write if the other host lacks it. `outbox` is the first response after the write.
    pub(super) fn add(&mut self, held: &Entry, write: Confirmed<'_>, outbox: &TimOutbox, now_ms: u64) {
        if !outbox.lacks_state {
            return;
        }
        let is_new = matches!(write, Confirmed::New(_));
        let repeat = write.repeat().clone().dated(outbox.checkpoint.as_deref());
        self.change(held, |entry| {
            entry.changed_ms = now_ms;
            let is_outdated = |earlier: &Repeat| *earlier == repeat || (is_new && repeat.replaces(earlier));
            entry.repeats.retain(|earlier| !is_outdated(earlier));
            entry.repeats.push(repeat);
            entry
                .repeats
                .drain(..entry.repeats.len().saturating_sub(REPEATS_MAX));
        });
    }

    /// Changes the stored counterpart of `held`, and deletes it once it is empty.
    pub(super) fn change(&mut self, held: &Entry, change: impl FnOnce(&mut Entry)) {
        let index = self.index(&held.place, held.chat.as_ref()).unwrap_or_else(|| {
            self.entries.push(self.held(&held.place, held.chat.as_ref()));
            self.entries.len() - 1
        });
        change(&mut self.entries[index]);
        (self.entries).retain(|entry| !(entry.events.is_empty() && entry.repeats.is_empty()));
        self.entries
            .drain(..self.entries.len().saturating_sub(ENTRIES_MAX));
    }

    pub(super) fn expire(&mut self, now_ms: u64) {
        (self.entries).retain(|entry| now_ms.saturating_sub(entry.changed_ms) < AGE_MS_MAX);
    }

    pub(super) fn waiting(&self) -> Vec<Waiting> {
        let mut all = Vec::<Waiting>::new();
        for Entry { chat, events, .. } in &self.entries {
            let first_mid = events.first().map(|event| event.mid);
            match all.iter_mut().find(|known| known.chat == *chat) {
                Some(known) => known.first_mid = known.first_mid.into_iter().chain(first_mid).min(),
                None => all.push(Waiting {
                    chat: chat.clone(),
                    first_mid,
                }),
            }
        }
        all
    }

    fn index(&self, place: &Place, chat: Option<&Chat>) -> Option<usize> {
        (self.entries.iter()).position(|entry| entry.place == *place && entry.chat.as_ref() == chat)
    }
}

fn size(event: &TimOutboxEvent) -> usize {
    event.data.as_ref().map_or(0, bytes::Bytes::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOME: Place = Place {
        url: String::new(),
        epoch: 7,
    };

    fn bob() -> Chat {
        Chat::Peer("bob".to_owned())
    }

    fn owed(first: Option<i64>, positions: impl IntoIterator<Item = i64>, bytes: usize) -> TimOutbox {
        let event = |position| TimOutboxEvent {
            position,
            mid: 100 + position,
            data: Some(vec![1; bytes].into()),
        };
        TimOutbox {
            events: positions.into_iter().map(event).collect(),
            first,
            ..TimOutbox::default()
        }
    }

    fn read(mid: i64) -> Repeat {
        Repeat::Call(Box::new(TimRequest {
            mid: Some(mid),
            checkpoint: Some("c".to_owned()),
            ..bob().request("read")
        }))
    }

    fn add(ledger: &mut Ledger, chat: Option<&Chat>, write: Confirmed<'_>, checkpoint: &str) {
        let outbox = TimOutbox {
            lacks_state: true,
            checkpoint: Some(checkpoint.to_owned()),
            ..TimOutbox::default()
        };
        ledger.add(&ledger.held(&HOME, chat), write, &outbox, 9);
    }

    #[test]
    fn write_keeps_its_first_checkpoint_and_only_a_new_one_replaces_others() {
        let preferences = |muted, marked_unread| {
            Repeat::Call(Box::new(TimRequest {
                muted,
                marked_unread,
                ..bob().request(op::PREFERENCES)
            }))
        };
        let mark = preferences(None, Some(true));
        let mute = preferences(Some(true), None);
        let unmute = preferences(Some(false), None);
        let old = mute.clone().dated(Some("0"));
        let mut ledger = Ledger::default();
        for (write, checkpoint) in [
            (Confirmed::New(&mark), "1"),
            (Confirmed::New(&mute), "2"),
            (Confirmed::New(&unmute), "3"),
            (Confirmed::HandedOver(&old), "4"),
        ] {
            add(&mut ledger, Some(&bob()), write, checkpoint);
        }
        let expected = [mark.dated(Some("1")), unmute.dated(Some("3")), old];
        assert_eq!(ledger.entries[0].repeats, expected);
    }

    #[test]
    fn late_response_releases_only_what_was_held_before_its_request() {
        let mut ledger = Ledger::default();
        ledger.update(&ledger.held(&HOME, Some(&bob())), owed(Some(1), 1..3, 1), 0);
        let before = ledger.held(&HOME, Some(&bob()));
        ledger.update(&before, owed(Some(2), 3..4, 1), 0);
        add(&mut ledger, Some(&bob()), Confirmed::New(&read(5)), "c");
        assert_eq!(ledger.waiting()[0].first_mid, Some(102));
        ledger.update(&before, owed(None, [], 1), 0);
        assert_eq!(ledger.waiting()[0].first_mid, Some(103));
        assert_eq!(ledger.entries[0].repeats, [read(5)]);
        ledger.update(&ledger.held(&HOME, Some(&bob())), owed(None, [], 1), 0);
        assert_eq!(ledger.to_bytes(), b"");
    }

    #[test]
    fn writes_beyond_the_limit_stay_listed_until_they_expire() {
        let mut ledger = Ledger::default();
        let held = ledger.held(&HOME, Some(&bob()));
        ledger.update(&held, owed(Some(1), 1..100, BYTES_MAX / 2), 0);
        let kept = ledger.entries[0].events.iter();
        let kept = Vec::from_iter(kept.map(|event| (event.position, event.data.is_some())));
        assert_eq!(kept, [(1, true), (2, true), (99, false)]);
        ledger.update(&ledger.held(&HOME, Some(&bob())), owed(Some(50), [], 0), 0);
        assert_eq!(ledger.waiting()[0].first_mid, Some(103));
        ledger.expire(AGE_MS_MAX);
        assert_eq!(ledger.waiting(), []);
    }

    #[test]
    fn stored_form_keeps_events_and_the_latest_requests() {
        let mut ledger = Ledger::default();
        ledger.update(&ledger.held(&HOME, Some(&bob())), owed(Some(1), 1..3, 4), 9);
        for mid in [1, 3, 2] {
            add(&mut ledger, Some(&bob()), Confirmed::New(&read(mid)), "c");
        }
        let profile = Repeat::Profile(Box::default());
        add(&mut ledger, None, Confirmed::New(&profile), "c");
        assert_eq!(ledger.entries[0].repeats, [read(3), read(2)]);
        let stored = concat!(
            r#"{"entries":[{"changedMs":9,"epoch":7,"events":[{"data":"AQEBAQ==","mid":101,"position":1},"#,
            r#"{"data":"AQEBAQ==","mid":102,"position":2}],"peer":"bob","repeats":["#,
            r#"{"checkpoint":"c","id":0,"mid":3,"op":"read","peer":"bob"},"#,
            r#"{"checkpoint":"c","id":0,"mid":2,"op":"read","peer":"bob"}],"#,
            r#""room":null,"url":""},{"changedMs":9,"epoch":7,"events":[],"peer":null,"#,
            r#""repeats":[{"checkpoint":"c","ntype":0}],"room":null,"url":""}]}"#,
        );
        assert_eq!(String::from_utf8(ledger.to_bytes()).unwrap(), stored);
        assert_eq!(Ledger::parse(&ledger.to_bytes()), Some(ledger));
        assert_eq!(Ledger::parse(b"{\"entries\": [{}]}"), None);
    }
}
