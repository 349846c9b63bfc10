//! Decides the answer to a received shipment.

use tim_core::border::shipping::Answer;
use tim_core::conversation::{EventRef, Refusal};
use tim_core::id::ConversationId;
use tim_core::submit::Outcome;
use tim_node_runtime::databases::Databases;

/// A shipment's answer before its heads have been looked for.
pub(crate) struct Awaited {
    pub(crate) conversation: ConversationId,
    /// The heads that are not among its events.
    pub(crate) heads: Vec<EventRef>,
    pub(crate) answer: Answer,
}

/// Returns the final answers: a shipment is present only if its heads are stored too.
pub(crate) async fn look_for_heads(databases: &Databases, shipments: Vec<Awaited>) -> Vec<Answer> {
    let mut answers = Vec::new();
    let mut places = Vec::new();
    let mut wanted = Vec::new();
    for (place, shipment) in shipments.into_iter().enumerate() {
        if shipment.answer == Answer::Present && !shipment.heads.is_empty() {
            places.push(place);
            wanted.push((shipment.conversation, shipment.heads));
        }
        answers.push(shipment.answer);
    }
    if wanted.is_empty() {
        return answers;
    }
    let found = databases.has_events(&wanted).await.unwrap_or_default();
    for (index, place) in places.into_iter().enumerate() {
        answers[place] = match found.get(index) {
            Some(true) => Answer::Present,
            Some(false) => Answer::Missing,
            None => Answer::Unavailable,
        };
    }
    answers
}

/// Returns the answer if the event is not stored.
pub(crate) fn failure(outcome: &Outcome) -> Option<Answer> {
    match outcome {
        Outcome::Stored { .. } | Outcome::Refused(Refusal::AlreadyReplicated) => None,
        Outcome::Refused(Refusal::MissingDependency) => Some(Answer::Missing),
        // This is the refusal of a home that has not learnt yet that the data centre replicates.
        Outcome::Refused(Refusal::NotAllowed) | Outcome::Busy => Some(Answer::Unavailable),
        Outcome::Refused(Refusal::Deferred | Refusal::TooManyRequests | Refusal::DiskFull) => {
            Some(Answer::Unavailable)
        }
        Outcome::Refused(_) => Some(Answer::Refused(
            "it does not fit the stored conversation".to_owned(),
        )),
    }
}
