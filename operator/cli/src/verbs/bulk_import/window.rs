//! A bounded part of an input, arranged into batches.
//!
//! History usually alternates between thousands of conversations. A batch in that order would lock, read and write a conversation
//! for each message, so a window's messages are grouped by conversation. Each conversation keeps its order.

use super::input::Items;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::ops::Range;
use tim_import_format::{Id, LINE_BYTES_MAX, Message, Record};

const WINDOW_RECORDS_MAX: usize = 50_000;
const WINDOW_BYTES_MAX: usize = 16 << 20;
/// A batch holds its conversations' locks while chat continues, and must finish within `admin.request_timeout_millis`.
const BATCH_WEIGHT_MAX: usize = 4_000;
const BATCH_BYTES_MAX: usize = 2 << 20;
/// An account may need a password hash, and a file must not expire before its batch is sent.
const ACCOUNT_WEIGHT: usize = 4;
const FILE_WEIGHT: usize = 200;

/// The types of records, in import order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Account,
    Friendship,
    Block,
    Room,
    Member,
    Message,
    Read,
}

impl Kind {
    /// The `type` of each, by its number.
    pub(super) const NAMES: [&'static str; 7] = [
        "account",
        "friendship",
        "block",
        "room",
        "member",
        "message",
        "read",
    ];

    pub(super) fn of(record: &Record) -> Self {
        match record {
            Record::Account(_) => Self::Account,
            Record::Friendship(_) => Self::Friendship,
            Record::Block(_) => Self::Block,
            Record::Room(_) => Self::Room,
            Record::Member(_) => Self::Member,
            Record::Message(_) => Self::Message,
            Record::Read(_) => Self::Read,
        }
    }
}

/// Where a record is in its input.
#[derive(Debug)]
pub(super) struct Place {
    /// Its index in the window, as read.
    pub(super) index: usize,
    pub(super) text: String,
}

/// A message's file.
#[derive(Debug)]
pub(super) struct Upload {
    pub(super) path: String,
    /// The record without its content, as a line.
    pub(super) record: Vec<u8>,
}

/// An encoded record.
#[derive(Debug)]
pub(super) struct Line {
    pub(super) place: Place,
    pub(super) kind: Kind,
    pub(super) bytes: Vec<u8>,
    pub(super) upload: Option<Box<Upload>>,
    conversation: Conversation,
}

/// A message's conversation, as far as its record shows it.
#[derive(Debug, Clone, Copy, Default)]
struct Conversation {
    hash: u64,
    /// One bit for each way in which its accounts are written, and likewise for its room.
    spellings: [u8; 2],
}

/// Returns a hash, and a bit for the spelling. Equal accounts of one spelling have equal hashes.
fn fingerprint(id: &Id) -> (u64, u8) {
    let text = |text: &str| {
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        hasher.finish()
    };
    match id {
        // The cluster may ignore the domain.
        Id::Name { name, .. } => (text(name), 1),
        Id::Number(number) => (number.cast_unsigned(), 2),
        Id::Text(id) => match id.parse::<i128>() {
            Ok(number) => (number as u64, 2),
            Err(_) => (text(id), 4),
        },
    }
}

impl Conversation {
    fn of(message: &Message) -> Self {
        let Some((to, of_to)) = message.to.as_ref().map(fingerprint) else {
            let (hash, of_room) = message.room.as_ref().map(fingerprint).unwrap_or_default();
            let spellings = [0, of_room];
            return Self { hash, spellings };
        };
        let (from, of_from) = fingerprint(&message.from);
        Self {
            hash: from.min(to).rotate_left(32) ^ from.max(to),
            spellings: [of_from | of_to, 0],
        }
    }
}

impl Line {
    fn new(place: Place, record: Record) -> Self {
        let mut line = Self {
            place,
            kind: Kind::of(&record),
            bytes: record.to_line(),
            upload: None,
            conversation: Conversation::default(),
        };
        if let Record::Message(mut message) = record {
            line.conversation = Conversation::of(&message);
            if let Some(path) = message.file.as_ref().map(|file| file.path.clone()) {
                (message.text, message.data, message.extend, message.extra) = (None, None, None, None);
                let record = Record::Message(message).to_line();
                line.upload = Some(Box::new(Upload { path, record }));
            }
        }
        line
    }

    fn weight(&self) -> usize {
        match self.kind {
            _ if self.upload.is_some() => FILE_WEIGHT,
            Kind::Account => ACCOUNT_WEIGHT,
            _ => 1,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Window {
    pub(super) lines: Vec<Line>,
    /// The steps to send in order. Each has two lanes of batches, which share no conversation and may run at once.
    pub(super) steps: Vec<[Vec<Range<usize>>; 2]>,
    /// The parts of the input that are not records, with the cause.
    pub(super) invalid: Vec<(Place, String)>,
}

impl Window {
    /// Reads the next window, which is empty at the end. It blocks.
    pub(super) fn read(items: &mut Items) -> io::Result<Self> {
        let (mut window, mut bytes) = (Self::default(), 0);
        for (index, item) in items.by_ref().take(WINDOW_RECORDS_MAX).enumerate() {
            let item = item?;
            let place = Place {
                index,
                text: item.place,
            };
            match item.record {
                Ok(record) => {
                    let line = Line::new(place, record);
                    bytes += line.bytes.len();
                    match line.bytes.len() <= LINE_BYTES_MAX {
                        true => window.lines.push(line),
                        false => window
                            .invalid
                            .push((line.place, format!("larger than {LINE_BYTES_MAX} bytes"))),
                    }
                }
                Err(cause) => window.invalid.push((place, cause)),
            }
            if bytes >= WINDOW_BYTES_MAX {
                break;
            }
        }
        window.arrange();
        Ok(window)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lines.is_empty() && self.invalid.is_empty()
    }

    /// Groups each long run of messages. All other records keep their places, because later ones may refer to them.
    fn arrange(&mut self) {
        let (mut planned, mut start) = (0, 0);
        while start < self.lines.len() {
            let rest = &mut self.lines[start..];
            let length = rest.iter().take_while(|line| line.kind == Kind::Message).count();
            if let Some(middle) = group(&mut rest[..length]) {
                let (middle, end) = (start + middle, start + length);
                self.steps.push([self.batches(planned..start), Vec::new()]);
                self.steps
                    .push([self.batches(start..middle), self.batches(middle..end)]);
                planned = end;
            }
            start += length + 1;
        }
        self.steps
            .push([self.batches(planned..self.lines.len()), Vec::new()]);
    }

    fn batches(&self, range: Range<usize>) -> Vec<Range<usize>> {
        let (mut batches, mut start, mut weight, mut bytes) = (Vec::new(), range.start, 0, 0);
        let mut has_definition = false;
        for index in range.clone() {
            let line = &self.lines[index];
            let is_full =
                weight + line.weight() > BATCH_WEIGHT_MAX || bytes + line.bytes.len() > BATCH_BYTES_MAX;
            // A file is uploaded before its batch, and its sender and room must exist by then.
            if index > start && (is_full || (has_definition && line.upload.is_some())) {
                batches.push(start..index);
                (start, weight, bytes, has_definition) = (index, 0, 0, false);
            }
            has_definition |= matches!(line.kind, Kind::Account | Kind::Room);
            (weight, bytes) = (weight + line.weight(), bytes + line.bytes.len());
        }
        batches.extend((start < range.end).then_some(start..range.end));
        batches
    }
}

/// Sorts messages by conversation, and returns a boundary between two near the middle. It leaves a short run as it is, and one
/// with several spellings, in which two records of one conversation could have different hashes.
fn group(messages: &mut [Line]) -> Option<usize> {
    let has_one_spelling = |part: usize| {
        let spellings = messages.iter().map(|line| line.conversation.spellings[part]);
        spellings.fold(0_u8, |all, one| all | one).count_ones() <= 1
    };
    if messages.len() <= BATCH_WEIGHT_MAX || !has_one_spelling(0) || !has_one_spelling(1) {
        return None;
    }
    messages.sort_by_cached_key(|line| line.conversation.hash);
    let middle = messages[messages.len() / 2].conversation.hash;
    Some(messages.partition_point(|line| line.conversation.hash < middle))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use tim_import_format::Lines;

    /// Returns an account, messages in seven conversations, and a read position. One message names its recipient as `other`.
    fn window(other: &str) -> Window {
        let mut text = String::from("{\"type\":\"account\",\"account\":0}\n");
        for id in 0_usize..2 * BATCH_WEIGHT_MAX {
            let (from, to) = match id {
                7 => ("0".to_owned(), other.to_owned()),
                _ if id.is_multiple_of(2) => ("0".to_owned(), (id % 7 + 1).to_string()),
                _ => ((id % 7 + 1).to_string(), "0".to_owned()),
            };
            text +=
                &format!(r#"{{"type":"message","id":{id},"from":{from},"to":{to},"sentAt":1715938200123}}"#);
            text.push('\n');
        }
        text += r#"{"type":"read","account":0,"peer":1}"#;
        let mut items: Items = Box::new(Lines::new(Box::new(io::Cursor::new(text.into_bytes()))));
        Window::read(&mut items).unwrap()
    }

    #[test]
    fn conversations_keep_their_order_and_stay_in_one_lane() {
        let window = window("\"1\"");
        let [before, lanes, after] = &window.steps[..] else {
            panic!("{:?}", window.steps);
        };
        assert_eq!(window.lines[before[0][0].start].kind, Kind::Account);
        assert_eq!(window.lines[after[0][0].start].kind, Kind::Read);
        let (mut last, mut count) = (BTreeMap::new(), 0);
        for (lane, batches) in lanes.iter().enumerate() {
            assert!(!batches.is_empty() && batches.iter().all(|batch| batch.len() <= BATCH_WEIGHT_MAX));
            for line in batches.iter().flat_map(|batch| &window.lines[batch.clone()]) {
                let index = line.place.index;
                let previous = last.insert((index - 1) % 7, (lane, index));
                assert!(previous.is_none_or(|previous| previous.0 == lane && previous.1 < index));
                count += 1;
            }
        }
        assert_eq!(count, 2 * BATCH_WEIGHT_MAX);
    }

    #[test]
    fn messages_with_mixed_spellings_are_not_reordered() {
        let window = window(r#"{"name":"one"}"#);
        assert!(window.lines.is_sorted_by_key(|line| line.place.index));
        assert!(window.steps.iter().all(|[_, second]| second.is_empty()));
    }
}
