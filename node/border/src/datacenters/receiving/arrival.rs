//! Decodes and validates a shipment.

use crate::shared::shipments::{decode_conversation, decode_heads};
use tim_core::border::shipping::Answer;
use tim_core::conversation::{EventRef, MalformedEvent, Operation, SentMessages, Submission, Write};
use tim_core::id::{AccountId, ConversationId};
use tim_core::placement;
use tim_node_runtime::engine::Traced;
use tim_proto::border::v1 as proto;
use tim_telemetry::TraceContext;

/// A conversation has about one head per data centre.
const HEADS_MAX: usize = 1_024;

/// A shipment on its way to the conversation's home.
#[derive(Debug)]
pub(super) struct Arrival {
    pub(super) conversation: ConversationId,
    /// The events before the first malformed one.
    pub(super) events: Vec<Traced>,
    pub(super) heads: Vec<EventRef>,
    /// The answer that applies if all of `events` are stored.
    pub(super) answer: Answer,
}

impl Arrival {
    pub(super) fn decode(shipment: &proto::Shipment) -> Self {
        let mut arrival = Self {
            conversation: ConversationId::default(),
            events: Vec::with_capacity(shipment.events.len()),
            heads: Vec::new(),
            answer: Answer::Present,
        };
        if let Err(error) = arrival.fill(shipment) {
            arrival.answer = Answer::Refused(error.to_string());
        }
        arrival
    }

    fn fill(&mut self, shipment: &proto::Shipment) -> Result<(), MalformedEvent> {
        let conversation = decode_conversation(&shipment.conversation);
        self.conversation = conversation.ok_or(MalformedEvent("invalid conversation"))?;
        let heads = decode_heads(&shipment.heads).filter(|heads| heads.len() <= HEADS_MAX);
        self.heads = heads.ok_or(MalformedEvent("invalid heads"))?;
        for event in &shipment.events {
            let submission = Submission::decode_replicated(&event.submission)?;
            if submission.body.len() > tim_store::MAX_BODY_BYTES {
                return Err(MalformedEvent("body too large"));
            }
            if submission.conversation != self.conversation || !fits_conversation(&submission) {
                return Err(MalformedEvent("belongs to another conversation"));
            }
            self.events.push((
                submission,
                TraceContext::parse(&event.traceparent, &event.tracestate),
            ));
        }
        Ok(())
    }

    /// Submits none of the events.
    pub(super) fn fail(&mut self, answer: Answer) {
        self.events.clear();
        self.answer = answer;
    }

    /// Returns the accounts that the events name, each once.
    pub(super) fn accounts(&self) -> Vec<AccountId> {
        let named = self
            .events
            .iter()
            .flat_map(|(submission, _)| accounts_of(submission));
        let mut accounts: Vec<AccountId> = named.filter(|account| !account.is_reserved()).collect();
        accounts.sort_unstable();
        accounts.dedup();
        accounts
    }

    pub(super) fn remove_accounts(&mut self, deleted: &[(AccountId, SentMessages)]) {
        for (account, sent) in deleted {
            for (submission, _) in &mut self.events {
                if accounts_of(submission).any(|named| named == *account) {
                    *submission = submission.without_account(account, *sent);
                }
            }
        }
    }
}

fn accounts_of(submission: &Submission) -> impl Iterator<Item = AccountId> {
    let audience = submission
        .event()
        .into_iter()
        .flat_map(|(_, header)| &header.audience);
    let writes = submission
        .replicated
        .iter()
        .flat_map(|replicated| replicated.writes());
    let written = writes.flat_map(|write| write.member().into_iter().chain(write.leaders()));
    [&submission.sender, &submission.peer]
        .into_iter()
        .chain(audience)
        .chain(written)
        .cloned()
        .chain(submission.grant_accounts())
}

/// Returns whether the conversation's ID follows from the event's accounts or room, as far as it still names
/// them.
fn fits_conversation(submission: &Submission) -> bool {
    let conversation = submission.conversation;
    let sender = &submission.sender;
    let peer = &submission.peer;
    let mut writes = submission
        .replicated
        .iter()
        .flat_map(|replicated| replicated.writes());
    match submission.operation {
        Operation::Room(_) => writes.all(|write| match write {
            Write::Creation(room) => placement::room_conversation(&room.id) == conversation,
            _ => true,
        }),
        _ if peer.is_reserved() => true,
        Operation::System => placement::system_conversation(peer) == conversation,
        _ => sender.is_reserved() || placement::direct_conversation(sender, peer) == conversation,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::shipments::encode_shipment;
    use bytes::Bytes;
    use std::sync::Arc;
    use tim_core::border::shipping::Shipment;
    use tim_core::conversation::{EntryKind, EventHeader, Replicated};
    use tim_core::id::{ContentHash, DeviceClass, MessageKey, Mid};

    fn message() -> Submission {
        let [sender, peer] = ["alice", "bob"].map(|name| AccountId::new(name).unwrap());
        let header = EventHeader {
            mid: Mid(Mid::FIRST_EVENT.0 + 1),
            deps: Vec::new(),
            kind: EntryKind::Message,
            audience: Vec::new(),
            target: None,
            writes: Vec::new(),
        };
        Submission {
            key: MessageKey([1; 16]),
            conversation: placement::direct_conversation(&sender, &peer),
            sender,
            peer,
            sender_class: DeviceClass(1),
            operation: Operation::Message,
            client_id: None,
            content_hash: ContentHash::default(),
            attempt: 1,
            vouched: false,
            key_epoch: None,
            body: Bytes::from_static(b"text"),
            replicated: Some(Arc::new(Replicated::Event(header))),
            federated: None,
            claim: None,
        }
    }

    #[test]
    fn shipment_is_cut_at_its_first_malformed_event() {
        type Damage = fn(&mut Submission);
        let cases: [(Damage, &str); 4] = [
            (|event| event.replicated = None, "unknown format"),
            (
                |event| event.conversation.0[0] ^= 1,
                "belongs to another conversation",
            ),
            (
                |event| event.peer = AccountId::new("eve").unwrap(),
                "belongs to another conversation",
            ),
            (
                |event| event.body = vec![0; tim_store::MAX_BODY_BYTES + 1].into(),
                "body too large",
            ),
        ];
        for (damage, reason) in cases {
            let mut shipment = Shipment {
                conversation: message().conversation,
                events: vec![message(); 3],
                heads: Vec::new(),
            };
            damage(&mut shipment.events[1]);
            let arrival = Arrival::decode(&encode_shipment(&shipment, |_| None));
            assert_eq!(arrival.events, [(message(), None)]);
            assert_eq!(
                arrival.answer,
                Answer::Refused(format!("malformed event: {reason}"))
            );
        }
    }
}
