//! Friends and blocked accounts.

use super::SendPath;
use crate::command::Body;
use crate::draft::Draft;
use crate::error::Error;
use crate::listing::{list_both, list_direct};
use crate::principal::Principal;
use crate::withdrawal;
use futures::future::{OptionFuture, join};
use tim_core::conversation::{Operation, Refusal, Relation, Side};
use tim_core::id::AccountId;
use tim_core::placement;
use tim_store::Listed;

/// The rooms in a list that do not count towards `limits.blocks_from_non_friends_max`.
const UNCOUNTED_ROOMS_MAX: usize = 1_000;

impl SendPath {
    #[crate::boxed]
    pub(super) async fn change_roster(
        &self,
        from: &Principal,
        peer: AccountId,
        operation: Operation,
        text: String,
    ) -> Result<Draft, Error> {
        let contact = self.addresses.address_of(&peer);
        if contact.is_none() {
            self.accounts.users.refuse_friends()?;
        }
        // Between addresses, a block counts as an open request. Ending a silent block is silent too.
        let may_be_silent = operation != Operation::AddFriend && contact.is_none();
        let exceeds_limit = may_be_silent && self.exceeds_block_limit(&from.account, &peer).await?;
        // A block needs no right to write, so its notices would outlast a mute or a room's closing.
        let is_silent = exceeds_limit || (may_be_silent && self.access.limits_reach_of(from));
        // An account that can be removed is in the sender's conversation list already.
        if operation != Operation::RemoveFriend {
            if from.account == peer {
                return Err(Refusal::OwnAccount.into());
            }
            if let Some(contact) = contact {
                self.addresses.resolve_contact(contact, operation).await?;
            }
            if from.is_bot && !from.is_administered {
                self.require_friend_request(&peer, &from.account).await?;
            }
            let conversation = placement::direct_conversation(&from.account, &peer);
            let state = (operation == Operation::AddFriend)
                .then(|| self.runtime.databases.conversation_state(&conversation));
            let (exists, state) = join(self.accounts.require(&peer), OptionFuture::from(state)).await;
            exists?;
            let mut is_listed = false;
            if let Some(state) = state {
                let relations = state?.relations;
                if !from.is_administered {
                    self.open_requests
                        .admit(&self.runtime, &from.account, &peer, relations)
                        .await?;
                }
                // The request that this accepts has listed the conversation for both.
                is_listed = contact.is_none() && relations.waits(Side::of(&peer, &from.account));
            }
            if exceeds_limit {
                list_direct(&self.runtime.databases, &from.account, &peer).await?;
            } else if !is_listed {
                list_both(&self.runtime.databases, &from.account, &peer).await?;
            }
        }
        if operation == Operation::BlockAccount
            && let Err(report) = withdrawal::withdraw_between(&self.runtime, &peer, &from.account).await
        {
            // A block must not fail because of a room's database.
            tracing::debug!(%report, "a blocked account's invitations stay listed until they are used");
        }
        let text = Some(text).filter(|_| operation == Operation::AddFriend);
        let mut draft = Draft::direct(
            from,
            peer,
            operation,
            Body::notice(text.unwrap_or_default(), None),
        );
        draft.submission.vouched = is_silent;
        Ok(draft)
    }

    /// A bot accepts friend requests, and sends none.
    #[crate::boxed]
    async fn require_friend_request(&self, sender: &AccountId, bot: &AccountId) -> Result<(), Error> {
        let conversation = placement::direct_conversation(sender, bot);
        let state = self.runtime.databases.conversation_state(&conversation).await?;
        match state.relations.get(Side::of(sender, bot)) {
            Relation::Added => Ok(()),
            Relation::None | Relation::Blocked => Err(Error::not_for_bots(
                "a bot only accepts friend requests: let the other account send one",
            )),
        }
    }

    /// Returns whether a block or its removal must stay out of the blocked account's conversation list. A
    /// block is never refused.
    #[crate::boxed]
    async fn exceeds_block_limit(&self, blocker: &AccountId, blocked: &AccountId) -> Result<bool, Error> {
        let limit = self.runtime.config.limits.blocks_from_non_friends_max;
        let databases = &self.runtime.databases;
        if databases.is_list_below(blocked, limit as usize).await? {
            return Ok(false);
        }
        let own = vec![Listed::Direct(blocker.clone())];
        if !databases.listed_among(blocked, own).await?.is_empty() {
            return Ok(false);
        }
        // The kind of a conversation is encrypted, so a count has to read them. A list that is too long for
        // that has no room for strangers either.
        let rows_max = limit as usize + UNCOUNTED_ROOMS_MAX;
        let page = databases.list_page(blocked, None, rows_max).await?;
        let peers = page
            .iter()
            .filter(|listed| matches!(listed.what, Listed::Direct(_)))
            .count();
        let exceeds = peers >= limit as usize || page.len() == rows_max;
        if exceeds {
            self.runtime
                .metrics
                .limit_reached("limits.blocks_from_non_friends_max");
        }
        Ok(exceeds)
    }
}
