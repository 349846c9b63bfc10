//! Repairs a peer's registers by sending it this data centre's. The peer's own sweep does the reverse.

use crate::datacenters::shipping::send_one;
use rand::seq::SliceRandom as _;
use std::collections::HashSet;
use tim_core::border::shipping::{Answer, Shipment};
use tim_core::border::sweep::{Digest, unmatched};
use tim_core::id::ConversationId;
use tim_node_runtime::Runtime;
use tim_node_runtime::datacenters::Member;
use tim_store::owed::Subject;
use tim_store::replication::digest::DigestPage;

/// The most conversations per comparison. Most differences are events on their way, and the next pass finds
/// the others again.
const CONVERSATIONS_MAX: usize = 32;

/// Sends the registers of the conversations in `page` that differ from the peer's. Returns the number of
/// those that it has sent, and of their parts.
#[crate::boxed]
pub(super) async fn repair(
    runtime: &Runtime,
    peer: &Member,
    page: &DigestPage,
    theirs: &[Digest],
) -> (u64, usize) {
    let known: HashSet<_> = theirs.iter().map(|digest| digest.key).collect();
    let mut differing = unmatched(&page.digests, theirs);
    differing.retain(|digest| known.contains(&digest.key));
    differing.shuffle(&mut rand::rng());
    let mut n_conversations = 0;
    let mut n_parts = 0;
    for subject in page.subjects(&differing).into_iter().take(CONVERSATIONS_MAX) {
        if let Subject::Conversation(conversation) = subject {
            let sent = send(runtime, peer, conversation).await;
            n_conversations += u64::from(sent > 0);
            n_parts += sent;
        }
    }
    (n_conversations, n_parts)
}

/// Returns the number of parts sent. It stops at a failure, or once the peer lacks an event.
#[crate::boxed]
async fn send(runtime: &Runtime, peer: &Member, conversation: ConversationId) -> usize {
    let mut after = None;
    let mut sent = 0;
    // `Databases` reports the error.
    while let Some(data_centers) = &runtime.data_centers
        && let Ok(page) = runtime.databases.registers(&conversation, after).await
    {
        for (events, heads) in [(Vec::new(), page.heads), (page.parts, Vec::new())] {
            let shipment = Shipment {
                conversation,
                events,
                heads,
            };
            if send_one(data_centers, peer, &shipment).await != Answer::Present {
                return sent;
            }
            sent += shipment.events.len();
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    sent
}
