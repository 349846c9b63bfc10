//! Checks a writer's permission, and finds the sessions that may see its pieces.

use super::open::{Sessions, look_up};
use super::{Start, Streams};
use crate::chat::Chat;
use crate::error::Error;
use crate::principal::Principal;
use crate::send::mention_rule::mentions_everyone;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::conversation::{Rank, Refusal, Standing};
use tim_core::id::{AccountId, SessionId, Version};
use tim_core::presence::SessionEntry;
use tim_core::time::Moment;
use tim_node_runtime::{clock, random};

/// An unchanged conversation is checked in full this often, because an external user database can change its
/// rules too.
const FULL_CHECK_MS: u64 = 5_000;

#[derive(Debug, Clone)]
pub(super) struct Recipient {
    pub(super) session: SessionEntry,
    /// Whether the session belongs to the writer's account.
    pub(super) is_own: bool,
}

pub(super) type Recipients = BTreeMap<SessionId, Recipient>;

/// The result of a full check.
#[derive(Debug)]
pub(super) struct Audience {
    /// When the check began.
    pub(super) since: Moment,
    /// Changes to the conversation do not postpone it.
    due: Moment,
    /// Every change of relations, members or settings raises it.
    version: Version,
    /// Whether a direct message needs no friendship.
    vouched: bool,
    /// Empty if pieces are withheld.
    accounts: Arc<[AccountId]>,
}

/// Applies the checks that a stored message must pass.
#[crate::boxed]
pub(super) async fn find(
    streams: &Streams,
    from: &Principal,
    Start { chat, extend, .. }: &Start,
    earlier: Option<&Audience>,
) -> Result<(Audience, Recipients), Error> {
    let runtime = &*streams.runtime;
    let me = &from.account;
    let since = clock::now();
    let config = &runtime.config.streamed_messages;
    let has_pieces = config.unmoderated_pieces
        || config.moderation_interval_millis > 0
        || !streams.access.has_send_hook(from).await?;
    // Read first, so that a change during the other reads shows in the next poll.
    let state = runtime
        .databases
        .conversation_states(&[chat.conversation(me)])
        .await?
        .pop();
    let state = state.unwrap_or_default();
    if from.is_administered {
        streams.accounts.require(me).await?;
    }
    let mut vouched = false;
    let mut accounts = Vec::new();
    match chat {
        Chat::Peer(peer) if peer == me => accounts.push(me.clone()),
        Chat::Peer(peer) => {
            vouched = match earlier {
                // Authorising an administrator writes to the conversation lists.
                Some(earlier) if from.is_administered => earlier.vouched,
                _ => Box::pin(streams.access.authorise(from, peer, None, None)).await?,
            };
            Box::pin(streams.access.check_relations(me, peer, vouched)).await?;
            accounts.extend([me.clone(), peer.clone()]);
        }
        Chat::Room(room) => {
            let found = Box::pin(streams.access.writable_room(room, me)).await?;
            if mentions_everyone(extend.as_ref()) {
                streams.send_path.check_mention_rule(room, me).await?;
            }
            // Slow mode judges only the stored message, so pieces would bypass it.
            let is_slowed = found.declared_state().slow_mode_seconds > 0
                && !from.is_administered
                && found.rank(me) == Rank::Plain;
            if has_pieces && !is_slowed && found.members <= config.room_members_max {
                accounts = runtime.databases.room_accounts(room, &[Standing::MEMBER]).await?;
            }
        }
    }
    if state.key_epoch != 0 {
        return Err(Refusal::EncryptionRequired.into());
    }
    accounts.retain(|_| has_pieces);
    let audience = Audience {
        since,
        // Spreads the full checks of streams that start together.
        due: since.plus_ms(FULL_CHECK_MS - random::number() % (FULL_CHECK_MS - FULL_CHECK_MS / 5)),
        version: state.version,
        vouched,
        accounts: accounts.into(),
    };
    let recipients = audience.recipients(from, &look_up(runtime, &audience.accounts).await);
    Ok((audience, recipients))
}

impl Audience {
    /// Whether the next check is a full one even if the conversation is unchanged.
    pub(super) fn is_due(&self, now: Moment) -> bool {
        now >= self.due
    }

    /// Returns the present recipients. While the conversation is unchanged, this takes no query of its own.
    pub(super) async fn refresh(
        &mut self,
        streams: &Streams,
        from: &Principal,
        start: &Start,
        now: Moment,
    ) -> Result<Recipients, Error> {
        if !self.is_due(now) {
            let asked = (start.chat.conversation(&from.account), Arc::clone(&self.accounts));
            let polled = streams.open.poll(&streams.runtime, asked).await;
            if let Some((_, sessions)) = polled.filter(|(version, _)| *version == self.version) {
                return Ok(self.recipients(from, &sessions));
            }
        }
        let (audience, recipients) = find(streams, from, start, Some(&*self)).await?;
        let due = if self.is_due(now) {
            now.plus_ms(FULL_CHECK_MS)
        } else {
            self.due
        };
        *self = Self { due, ..audience };
        Ok(recipients)
    }

    fn recipients(&self, from: &Principal, sessions: &Sessions) -> Recipients {
        let mut recipients = Recipients::new();
        for account in self.accounts.iter() {
            for session in sessions.get(account).into_iter().flatten() {
                let recipient = Recipient {
                    session: session.clone(),
                    is_own: *account == from.account,
                };
                recipients.insert(session.origin_id(), recipient);
            }
        }
        recipients.retain(|session, _| Some(*session) != from.session);
        recipients
    }
}
