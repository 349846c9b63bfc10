//! Encodes deliveries. A request carries each entry once, however many sessions it is for.

use crate::{audience, bytes16, class, conversation, kind, to_audience, to_bytes, to_kind};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tim_core::conversation::Entry;
use tim_core::delivery::{Addressee, Push, Removals};
use tim_core::id::{AccountId, ConversationId, MessageKey, Mid, Seq, SessionId};
use tim_proto::peer::v1 as peer;

/// The trace contexts of the messages that have one.
pub type Traces = Vec<(MessageKey, peer::TraceContext)>;

pub(crate) fn to_entry(entry: &Entry, traces: &Traces) -> peer::DeliverEntry {
    let traced = traces
        .iter()
        .find(|(key, _)| *key == entry.key)
        .map(|(_, trace)| trace.clone());
    peer::DeliverEntry {
        seq: entry.seq.0,
        mid: entry.mid.map(|mid| mid.0),
        kind: to_kind(entry.kind).into(),
        message_key: to_bytes(entry.key.0),
        sender: entry.sender.as_str().to_owned(),
        sender_class: i32::from(entry.sender_class.0),
        client_id: entry.client_id,
        timestamp_ns: entry.timestamp_ns,
        audience: to_audience(&entry.audience),
        body: entry.body.clone(),
        trace: traced,
    }
}

pub(crate) fn entry(entry: &peer::DeliverEntry) -> Option<Entry> {
    Some(Entry {
        seq: Seq(entry.seq),
        mid: entry.mid.map(Mid),
        kind: kind(entry.kind)?,
        key: MessageKey(bytes16(&entry.message_key)?),
        sender: AccountId::new(&entry.sender).ok()?,
        sender_class: class(entry.sender_class)?,
        client_id: entry.client_id,
        timestamp_ns: entry.timestamp_ns,
        audience: audience(&entry.audience)?,
        body: entry.body.clone(),
    })
}

fn to_addressee(to: &Addressee) -> (u64, Option<peer::FanOut>) {
    let (accounts, members_since, except) = match to {
        Addressee::Session(session) => return (session.0, None),
        Addressee::Accounts { accounts, except } => (&accounts[..], None, except),
        Addressee::Room { removals, except } => (&removals.accounts[..], Some(removals.since.0), except),
    };
    let fan_out = peer::FanOut {
        accounts: to_audience(accounts),
        members_since,
        except_session: except.map(|session| session.0),
    };
    (0, Some(fan_out))
}

fn addressee(push: &peer::Push) -> Option<Addressee> {
    let Some(fan_out) = &push.fan_out else {
        return Some(Addressee::Session(SessionId(push.session)));
    };
    let accounts = audience(&fan_out.accounts)?;
    let except = fan_out.except_session.map(SessionId);
    Some(match fan_out.members_since.map(Seq) {
        Some(since) => Addressee::Room {
            removals: Arc::new(Removals { since, accounts }),
            except,
        },
        None => Addressee::Accounts {
            accounts: accounts.into(),
            except,
        },
    })
}

/// Splits batches into calls with at most `bytes_max` bytes of entry bodies. A larger entry gets a call of
/// its own.
pub fn in_calls(batches: Vec<(Vec<Push>, Traces)>, bytes_max: usize) -> Vec<Vec<(Vec<Push>, Traces)>> {
    let pushes = batches.iter().flat_map(|(pushes, _)| pushes);
    let entries = pushes.flat_map(|push| &push.entries);
    if !batches.is_empty() && entries.map(|entry| entry.body.len()).sum::<usize>() <= bytes_max {
        return vec![batches];
    }
    let mut parting = CallSplitter {
        bytes_max,
        ..CallSplitter::default()
    };
    for (pushes, traces) in batches {
        for push in pushes {
            parting.add(push, &traces);
        }
        parting.end_batch(traces);
    }
    parting.end_call();
    parting.calls
}

/// The state of splitting batches into calls.
#[derive(Default)]
struct CallSplitter {
    bytes_max: usize,
    calls: Vec<Vec<(Vec<Push>, Traces)>>,
    call: Vec<(Vec<Push>, Traces)>,
    batch: Vec<Push>,
    /// The entries in the current call, each of which counts once.
    carried: HashSet<(ConversationId, Seq)>,
    bytes: usize,
}

impl CallSplitter {
    fn add(&mut self, mut push: Push, traces: &Traces) {
        loop {
            let conversation = push.conversation;
            let too_much = push
                .entries
                .iter()
                .position(|entry| !self.takes(conversation, entry));
            let Some(place) = too_much else {
                return self.batch.push(push);
            };
            let rest = push.entries.split_off(place);
            if !push.entries.is_empty() {
                self.batch.push(push.clone());
            }
            push.entries = rest;
            self.end_batch(traces.clone());
            self.end_call();
        }
    }

    fn takes(&mut self, conversation: ConversationId, entry: &Entry) -> bool {
        let place = (conversation, entry.seq);
        if self.carried.contains(&place) {
            return true;
        }
        let bytes = self.bytes + entry.body.len();
        let fits = self.carried.is_empty() || bytes <= self.bytes_max;
        if fits {
            self.carried.insert(place);
            self.bytes = bytes;
        }
        fits
    }

    fn end_batch(&mut self, traces: Traces) {
        if !self.batch.is_empty() {
            self.call.push((std::mem::take(&mut self.batch), traces));
        }
    }

    fn end_call(&mut self) {
        if !self.call.is_empty() {
            self.calls.push(std::mem::take(&mut self.call));
        }
        self.carried.clear();
        self.bytes = 0;
    }
}

/// Encodes several batches as one request.
pub fn deliver_request(batches: Vec<(Vec<Push>, Traces)>) -> peer::DeliverRequest {
    let mut request = peer::DeliverRequest::default();
    let mut places: HashMap<(ConversationId, Seq), u32> = HashMap::new();
    for (pushes, traces) in batches {
        for push in pushes {
            let mut entries = Vec::with_capacity(push.entries.len());
            for entry in &push.entries {
                let place = *places.entry((push.conversation, entry.seq)).or_insert_with(|| {
                    request.entries.push(to_entry(entry, &traces));
                    u32::try_from(request.entries.len() - 1).unwrap_or(u32::MAX)
                });
                entries.push(place);
            }
            let (session, fan_out) = to_addressee(&push.to);
            request.pushes.push(peer::Push {
                session,
                conversation: to_bytes(push.conversation.0),
                entries,
                cursor: push.cursor.map(|cursor| cursor.0),
                fan_out,
            });
        }
    }
    request
}

/// Decodes a peer's delivery request.
pub fn pushes(request: peer::DeliverRequest) -> Option<(Vec<Push>, Traces)> {
    let mut traces = Traces::new();
    let mut entries = Vec::with_capacity(request.entries.len());
    for message in request.entries {
        let entry = entry(&message)?;
        if let Some(trace) = message.trace {
            traces.push((entry.key, trace));
        }
        entries.push(Arc::new(entry));
    }
    let mut pushes = Vec::with_capacity(request.pushes.len());
    for push in request.pushes {
        let of_push: Option<Vec<Arc<Entry>>> = push
            .entries
            .iter()
            .map(|place| entries.get(usize::try_from(*place).ok()?).cloned())
            .collect();
        pushes.push(Push {
            to: addressee(&push)?,
            conversation: conversation(&push.conversation)?,
            entries: of_push?,
            cursor: push.cursor.map(Seq),
        });
    }
    Some((pushes, traces))
}
