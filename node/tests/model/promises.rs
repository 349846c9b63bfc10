//! Follows the acknowledged changes while sites decide on their own, when the model cannot predict the responses.

use crate::action::{Action, Call, Chat, DEVICES, Device, Marker, Request, User};
use crate::checker::{Checker, POLL_INTERVAL};
use crate::state::Model;
use std::collections::{BTreeMap, BTreeSet};

/// What must hold once the sites agree.
#[derive(Default)]
pub(crate) struct Promised {
    /// By message: its latest text under `None`, and each user's reaction.
    pub(crate) messages: BTreeMap<Marker, BTreeMap<Option<User>, Marker>>,
    /// The texts that were erased or replaced.
    pub(crate) erased: BTreeSet<Marker>,
    /// By blocker and blocked.
    pub(crate) blocks: BTreeSet<(User, User)>,
    /// The requests that end a block. With a wrong clock, one can win against a later block on another site.
    unblocks: BTreeSet<(User, User, Device)>,
}

impl Promised {
    pub(crate) fn of(model: &Model) -> Self {
        let messages = model.messages.iter().map(|(marker, message)| {
            let reactions = message.reactions.iter().map(|(user, text)| (Some(*user), *text));
            (*marker, reactions.chain([(None, message.text)]).collect())
        });
        Self {
            messages: messages.collect(),
            ..Self::default()
        }
    }

    /// Performs an action, and returns whether it was acknowledged.
    pub(crate) async fn perform(
        &mut self,
        checker: &mut Checker<'_>,
        marker: Marker,
        action: Action,
    ) -> bool {
        if !Box::pin(is_acknowledged(checker, marker, action)).await {
            return false;
        }
        match action {
            Action::As(_, _, Request::Send(chat, within)) => {
                checker.model.sent.insert(marker, (chat, within));
                self.messages.insert(marker, [(None, marker)].into());
            }
            Action::As(user, _, request @ (Request::Edit(target) | Request::React(target))) => {
                let key = (request == Request::React(target)).then_some(user);
                let texts = self.messages.get_mut(&target);
                self.erased
                    .extend(texts.map_or(Some(marker), |texts| texts.insert(key, marker)));
            }
            Action::As(_, _, Request::Revoke(target) | Request::Burn(target))
            | Action::Api(_, Call::DeleteMessage(target)) => {
                self.erased
                    .extend(self.messages.remove(&target).unwrap_or_default().into_values());
            }
            Action::As(user, device, Request::Block(peer)) => {
                let is_rival = |one: &(User, User, Device)| (one.0, one.1) == (user, peer) && one.2 != device;
                self.blocks
                    .extend((!self.unblocks.iter().any(is_rival)).then_some((user, peer)));
            }
            Action::As(user, device, Request::AddFriend(peer, _) | Request::RemoveFriend(peer)) => {
                self.unblock((user, peer, device))
            }
            Action::Api(_, Call::Greet(user, peer)) => self.unblock((user, peer, DEVICES[marker % 2])),
            _ => {}
        }
        true
    }

    fn unblock(&mut self, (user, peer, device): (User, User, Device)) {
        self.blocks.remove(&(user, peer));
        self.unblocks.insert((user, peer, device));
    }
}

/// Deleting an account or a room is left out: it would void the other side's promises.
async fn is_acknowledged(checker: &mut Checker<'_>, marker: Marker, action: Action) -> bool {
    let Checker { driver, model, .. } = checker;
    let is_known = action
        .target()
        .is_none_or(|target| model.sent.contains_key(&target));
    match action {
        Action::As(user, device, request) if is_known => {
            let chat = action.target().map(|target| model.sent[&target].0);
            if chat.is_some_and(|chat| matches!(chat, Chat::Direct(..)) && chat.peer_of(user).is_none()) {
                return false;
            }
            driver.connect(user, device).await;
            let response = driver.send(model, marker, (user, device), request).await;
            tokio::time::sleep(2 * POLL_INTERVAL).await;
            driver.receive().await;
            std::mem::take(&mut driver.received).errors.is_empty()
                && response.is_none_or(|response| response.error.is_none())
        }
        Action::Api(_, Call::DeleteAccount(_) | Call::DeleteRoom(_)) => false,
        Action::Api(role, call) if is_known => driver.call(model, marker, role, call).await.0 < 300,
        _ => false,
    }
}
