//! Verifies a shipment, and writes the records, accounts and conversation lists that must precede its events.

use super::{Shared, storage};
use crate::federation::Federation;
use crate::federation::access::{Access, Evidence, consents, is_hosted_here, refused, unavailable};
use crate::shared::answers::Awaited;
use bytes::Bytes;
use tim_core::border::shipping::Answer;
use tim_core::conversation::{Operation, Part, Submission, Write};
use tim_core::id::{ConversationId, Mid, Seq};
use tim_federation::{Address, ClusterId, Conversation, Error, Event, MAX_OPEN_REQUESTS, RoomName, Rules};
use tim_node_runtime::databases::Reservation;
use tim_peer::federation::{is_ciphertext, receive};
use tim_peer::shipments::Claim;
use tim_store::{HostingState, Listed, ListedConversation};

/// A shipment on its way to the conversation's home.
pub(super) struct Prepared {
    /// The events before the first that is invalid or exceeds a quota.
    pub(super) submissions: Vec<Submission>,
    /// One per submission.
    pub(super) reservations: Vec<Reservation>,
    /// The number of the other events.
    pub(super) skipped: usize,
    pub(super) awaited: Awaited,
}

#[crate::boxed]
pub(super) async fn shipment(shared: &Shared, peer: ClusterId, mut claim: Claim) -> Prepared {
    let (events, verdict) = verify(&shared.federation, claim.conversation, &claim.transfers).await;
    let mut reservations = Vec::new();
    let admitted = admit(shared, peer, &claim, &events, &mut reservations).await;
    if admitted.is_err() {
        reservations.drain(..).for_each(Reservation::cancel);
    }
    let (submissions, answer) = match admitted {
        Ok((submissions, Answer::Present)) => (submissions, verdict),
        Ok(cut_short) => cut_short,
        // An invalid first event may be the one that carries the peer's record, so it is the better reason.
        Err(Answer::Refused(_)) if verdict != Answer::Present => (Vec::new(), verdict),
        Err(Answer::Refused(_)) if is_repeated(&shared.federation, peer, &claim).await => {
            (Vec::new(), Answer::Present)
        }
        Err(answer) => (Vec::new(), answer),
    };
    if answer != Answer::Present {
        tracing::debug!(%peer, ?answer, "a shipment is not stored in full");
    }
    claim
        .heads
        .retain(|head| events.iter().all(|event| event.id() != *head));
    Prepared {
        skipped: claim.transfers.len() - submissions.len(),
        submissions,
        reservations,
        awaited: Awaited {
            conversation: claim.conversation.id(),
            heads: claim.heads,
            answer,
        },
    }
}

/// Returns the events before the first invalid one, and the answer that applies if all of them are stored.
async fn verify(
    federation: &Federation,
    conversation: Conversation,
    transfers: &[Bytes],
) -> (Vec<Event>, Answer) {
    let mut events = Vec::with_capacity(transfers.len());
    let id = conversation.id();
    for transfer in transfers {
        let verified = Rules::new(federation.network.scheme(), is_ciphertext).verify(transfer);
        match verified {
            Ok(event) if event.header().conversation().id() == id => events.push(event),
            Ok(_) => return (events, refused("an event belongs to another conversation")),
            Err(error) => return (events, refused(error)),
        }
        // Signatures take long enough to delay the local sessions on this thread.
        tokio::task::yield_now().await;
    }
    (events, Answer::Present)
}

/// Returns the submissions, and the answer that applies if all of them are stored.
#[crate::boxed]
async fn admit(
    shared: &Shared,
    peer: ClusterId,
    claim: &Claim,
    events: &[Event],
    reservations: &mut Vec<Reservation>,
) -> Result<(Vec<Submission>, Answer), Answer> {
    let federation = &shared.federation;
    let conversation = claim.conversation;
    let admitted = match conversation {
        Conversation::Direct(..) => Vec::new(),
        Conversation::Room(name) => admitted_by(events, name),
    };
    let evidence = Evidence {
        records: &claim.records,
        carried: events.iter().filter_map(Event::record).cloned().collect(),
        invitees: &claim.invitees,
        admitted: admitted.clone(),
        revocations: revocations(events, peer),
    };
    let access = Access::check(federation, peer, conversation, evidence).await?;
    if access.is_former_host
        && !shared
            .former_hosts
            .admit(conversation.id(), peer, &claim.transfers)
    {
        return Err(unavailable("the host of a former member has reached its limit"));
    }
    let is_new = access.state.head == Seq(0);
    let mut open_requests = Vec::new();
    if is_new {
        let Some(first) = events.first() else {
            return Ok((Vec::new(), Answer::Present));
        };
        check_first(first)?;
        if let Conversation::Direct(one, other) = conversation {
            open_requests = count_requests(shared, peer, &access, [one, other]).await?;
        }
    }
    let accepted = Box::pin(storage::accept(
        federation,
        (peer, conversation.id()),
        &access,
        events,
    ))
    .await?;
    reservations.extend(accepted.reservations);
    if !accepted.events.is_empty() || events.is_empty() {
        store_participants(federation, (peer, conversation), &access, events, admitted).await?;
    }
    let arrival = access.arrival(peer, open_requests);
    let submissions = accepted.events.iter().map(|event| {
        let mut submission = receive(event, arrival.clone());
        if storage::is_exempt(federation, &access, event) {
            tim_federation::mark_hosted(&mut submission);
        }
        submission
    });
    Ok((submissions.collect(), accepted.answer))
}

/// Charges and writes the records, accounts and list entries.
#[crate::boxed]
async fn store_participants(
    federation: &Federation,
    (peer, conversation): (ClusterId, Conversation),
    access: &Access,
    events: &[Event],
    admitted: Vec<Address>,
) -> Result<(), Answer> {
    let is_new = access.state.head == Seq(0);
    // A friend request writes the lists again, so that a resend refills a database that has lost commits.
    let is_request = |event: &Event| event.header().operation == Operation::AddFriend;
    let entries = match conversation {
        Conversation::Direct(one, other) if is_new || events.iter().any(is_request) => {
            vec![
                (one, Listed::Direct(other.account())),
                (other, Listed::Direct(one.account())),
            ]
        }
        Conversation::Direct(..) => Vec::new(),
        Conversation::Room(name) => room_entries(federation, access, name, admitted).await?,
    };
    let listed = entries.iter().map(|(address, _)| *address);
    let addresses = access.new_addresses().chain(listed).collect();
    let charged = storage::charge_participants(
        &federation.runtime.databases,
        (peer, conversation.id()),
        addresses,
    );
    charged.await.map_err(|report| storage::answer(&report))?;
    access.store_new_records(federation).await?;
    if is_new {
        copy_if_moved_here(federation, access, events).await?;
    }
    list(federation, conversation.id(), entries).await
}

/// A new log with events of a local user's former host must arrive in full before this cluster adds to it for
/// that user.
#[crate::boxed]
async fn copy_if_moved_here(
    federation: &Federation,
    access: &Access,
    events: &[Event],
) -> Result<(), Answer> {
    for event in events {
        let header = event.header();
        let is_former = event
            .record()
            .is_some_and(|record| !record.hosts.contains(&federation.network.id()));
        if is_former && is_hosted_here(federation, access.host(&header.sender)) {
            let queued = federation
                .service
                .addresses
                .copy_before_acting(header.sender, header.scope);
            queued.await.map_err(unavailable)?;
        }
    }
    Ok(())
}

/// Checks that an event can begin a log. Otherwise its shipment would leave accounts and list entries without
/// a conversation.
fn check_first(event: &Event) -> Result<(), Answer> {
    let header = event.header();
    if !header.deps.is_empty() || header.target.is_some() {
        return Err(Answer::Missing);
    }
    let is_creation = |write: &Write| matches!(write, Write::Creation(_));
    match header.conversation() {
        _ if event.record().is_none() => Err(refused("the first event must carry its sender's host record")),
        Conversation::Room(name)
            if name.founder != header.sender || !header.writes.iter().any(is_creation) =>
        {
            Err(refused(Error::NoRoom))
        }
        _ => Ok(()),
    }
}

/// Returns the open requests of the local addresses that the peer does not host too. Fails if one of them has
/// too many.
#[crate::boxed]
async fn count_requests(
    shared: &Shared,
    peer: ClusterId,
    access: &Access,
    [one, other]: [Address; 2],
) -> Result<Vec<(Address, usize)>, Answer> {
    let federation = &shared.federation;
    let mut counts = Vec::new();
    for (recipient, requester) in [(one, other), (other, one)] {
        let host = access
            .host(&recipient)
            .filter(|host| !host.record.hosts.contains(&peer));
        if is_hosted_here(federation, host) {
            let databases = &federation.runtime.databases;
            // Otherwise non-friends could stall a move by filling the open requests at the new host.
            let hosting = host.and_then(|host| host.hosting.as_ref());
            if hosting.is_some_and(|hosting| hosting.state == HostingState::Copying) {
                let listed = databases.listed(&recipient.account()).await;
                let id = Conversation::Direct(one, other).id();
                if listed
                    .map_err(unavailable)?
                    .iter()
                    .any(|entry| entry.conversation == id)
                {
                    continue;
                }
            }
            let count = shared.open_requests.add(databases, recipient, requester).await;
            let count = count.map_err(unavailable)?;
            if count >= MAX_OPEN_REQUESTS {
                return Err(unavailable(Error::TooManyRequests));
            }
            counts.push((recipient, count));
        }
    }
    Ok(counts)
}

/// Returns the senders and targets of the erasures that `peer` has signed.
fn revocations(events: &[Event], peer: ClusterId) -> Vec<(Address, Mid)> {
    let headers = events.iter().map(Event::header);
    let own = headers.filter(|header| header.origin == peer && header.operation.erases().is_some());
    own.filter_map(|header| Some((header.sender, header.target?.mid)))
        .collect()
}

/// Returns the addresses that the founder's events make members, each once.
fn admitted_by(events: &[Event], name: RoomName) -> Vec<Address> {
    let headers = events.iter().map(Event::header);
    let writes = headers
        .filter(|header| header.sender == name.founder)
        .flat_map(|header| &header.writes);
    let member = |write: &Write| match write {
        Write::Creation(_) => Some(name.founder),
        Write::Part(account, Part::Member) => Address::of(account),
        _ => None,
    };
    let mut admitted: Vec<Address> = writes.filter_map(member).collect();
    admitted.sort_unstable();
    admitted.dedup();
    admitted
}

/// A room stays out of the list of a local user who has not consented to it.
async fn room_entries(
    federation: &Federation,
    access: &Access,
    name: RoomName,
    admitted: Vec<Address>,
) -> Result<Vec<(Address, Listed)>, Answer> {
    let mut entries = Vec::new();
    for member in admitted {
        if member == name.founder
            || !is_hosted_here(federation, access.host(&member))
            || consents(federation, &member, name).await?
        {
            entries.push((member, Listed::Room(name.id())));
        }
    }
    Ok(entries)
}

/// Foreign addresses have lists too, so that their conversations are found when they move.
#[crate::boxed]
async fn list(
    federation: &Federation,
    conversation: ConversationId,
    entries: Vec<(Address, Listed)>,
) -> Result<(), Answer> {
    if entries.is_empty() {
        return Ok(());
    }
    let databases = &federation.runtime.databases;
    let addresses: Vec<Address> = entries.iter().map(|(address, _)| *address).collect();
    databases
        .create_address_accounts(&addresses)
        .await
        .map_err(unavailable)?;
    let entry =
        |(address, what): (Address, Listed)| (address.account(), ListedConversation { conversation, what });
    let entries: Vec<_> = entries.into_iter().map(entry).collect();
    databases.list_all(&entries).await.map(drop).map_err(unavailable)
}

/// Returns whether a present or former member's host sends only events that are stored. A shipment that
/// removes the last member of either cluster is repeated if its response is lost, and must not stay owed.
#[crate::boxed]
async fn is_repeated(federation: &Federation, peer: ClusterId, claim: &Claim) -> bool {
    if claim.heads.is_empty() || matches!(claim.conversation, Conversation::Direct(..)) {
        return false;
    }
    let databases = &federation.runtime.databases;
    let wanted = [(claim.conversation.id(), claim.heads.clone())];
    if !databases
        .has_events(&wanted)
        .await
        .is_ok_and(|found| found == [true])
    {
        return false;
    }
    let holders = databases.holders(&[claim.conversation]).await.unwrap_or_default();
    let mut participants = holders.iter().flat_map(|holders| &holders.participants);
    participants.any(|participant| participant.hosts().contains(&peer))
}
