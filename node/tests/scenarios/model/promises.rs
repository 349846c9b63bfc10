//! Follows the acknowledged changes while sites decide on their own, when the model cannot predict the
//! responses.

use crate::model::action::{Action, Call, Chat, DEVICES, Device, Marker, Request, RoomRequest, User};
use crate::model::checker::{Checker, POLL_INTERVAL};
use crate::model::state::Model;
use std::collections::{BTreeMap, BTreeSet};

/// The state that must hold once the sites agree.
#[derive(Default)]
pub(crate) struct Promised {
    /// By message: its latest text under `None`, and each user's reaction.
    pub(crate) messages: BTreeMap<Marker, BTreeMap<Option<User>, Marker>>,
    /// The texts that were erased or replaced.
    pub(crate) erased: BTreeSet<Marker>,
    /// By blocker and blocked.
    pub(crate) blocks: BTreeSet<(User, User)>,
    /// The messages that a user may have cleared. With `true`, the user's site had them, so it has.
    pub(crate) cleared: BTreeMap<(User, Marker), bool>,
    pub(crate) hidden: BTreeSet<(User, Chat)>,
    /// The links and credentials that all sites knew when one revoked them.
    pub(crate) revoked: BTreeSet<Marker>,
    /// The reactions that a leader has removed on another site. With a wrong clock, that can win against a
    /// later one.
    contested: BTreeSet<(Marker, Option<User>)>,
    /// The requests that end a block. With a wrong clock, one can win against a later block on another site.
    unblocks: BTreeSet<(User, User, Device)>,
}

impl Promised {
    pub(crate) fn of(model: &Model) -> Self {
        let messages = model.messages.iter().map(|(marker, message)| {
            let reactions = message.reactions.iter().map(|(user, text)| (Some(*user), *text));
            (*marker, reactions.chain([(None, message.text)]).collect())
        });
        let cleared = model.cleared.iter().flat_map(|(&(user, chat), last)| {
            let covered = model
                .sent
                .range(..=last)
                .filter(move |(_, place)| place.0 == chat);
            covered.map(move |(marker, _)| ((user, *marker), true))
        });
        Self {
            messages: messages.collect(),
            cleared: cleared.collect(),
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
        let held = Box::pin(history_before_clearing(checker, action)).await;
        if !Box::pin(is_acknowledged(checker, marker, action)).await {
            return false;
        }
        if let Some(place) = action.destination() {
            checker.model.sent.insert(marker, place);
            self.messages.insert(marker, [(None, marker)].into());
        }
        self.follow_own_state(checker, action, &held);
        match action {
            Action::As(user, _, request @ (Request::Edit(target) | Request::React(target))) => {
                let key = (request == Request::React(target)).then_some(user);
                match self.messages.get_mut(&target) {
                    Some(_) if self.contested.contains(&(target, key)) => {}
                    Some(texts) => self.erased.extend(texts.insert(key, marker)),
                    None => _ = self.erased.insert(marker),
                }
            }
            Action::As(user, _, Request::Unreact(target)) => {
                let texts = self.messages.get_mut(&target);
                self.erased
                    .extend(texts.and_then(|texts| texts.remove(&Some(user))));
            }
            // Only modern devices react.
            Action::As(_, device, Request::RemoveReaction(target, author)) => {
                let removed = self
                    .messages
                    .get_mut(&target)
                    .and_then(|texts| texts.remove(&Some(author)));
                match device {
                    Device::Modern => self.erased.extend(removed),
                    Device::Classic => _ = self.contested.insert((target, Some(author))),
                }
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

    /// The model's links and credentials are those from before the cut.
    fn follow_own_state(
        &mut self,
        Checker { driver, model, .. }: &Checker<'_>,
        action: Action,
        held: &[Marker],
    ) {
        let credentials = |device: (User, bool)| {
            let own = model
                .credentials
                .iter()
                .filter(move |(_, one)| (one.user, one.is_bot) == device);
            own.map(|(marker, _)| *marker)
        };
        match action {
            Action::As(user, _, Request::Clear(target)) => {
                let chat = model.sent[&target].0;
                for (marker, place) in &model.sent {
                    if place.0 == chat && driver.mids[marker] <= driver.mids[&target] {
                        *self.cleared.entry((user, *marker)).or_default() |= held.contains(marker);
                    }
                }
            }
            Action::As(user, _, Request::Hide(chat)) => _ = self.hidden.insert((user, chat)),
            Action::As(_, _, Request::In(room, RoomRequest::RevokeLinks)) => {
                let links = model.links.iter().filter(|(_, link)| link.room == room);
                self.revoked.extend(links.map(|(marker, _)| *marker));
            }
            Action::As(user, _, Request::Forget) => self.revoked.extend(credentials((user, false))),
            Action::Api(_, Call::RemoveBot(user)) => self.revoked.extend(credentials((user, true))),
            _ => {}
        }
    }

    fn unblock(&mut self, (user, peer, device): (User, User, Device)) {
        self.blocks.remove(&(user, peer));
        self.unblocks.insert((user, peer, device));
    }
}

async fn history_before_clearing(
    Checker { driver, model, .. }: &mut Checker<'_>,
    action: Action,
) -> Vec<Marker> {
    let Action::As(user, device, Request::Clear(target)) = action else {
        return Vec::new();
    };
    let Some(&(chat, _)) = model.sent.get(&target).filter(|place| can_name(user, place.0)) else {
        return Vec::new();
    };
    driver.connect(user, device).await;
    let response = driver
        .send(model, 0, (user, device), Request::Newer(chat, 0))
        .await;
    let items = response.unwrap().messages.into_iter().flatten();
    items.map(|item| item.message.id.unwrap() as Marker).collect()
}

fn can_name(user: User, chat: Chat) -> bool {
    matches!(chat, Chat::Room(_)) || chat.peer_of(user).is_some()
}

/// Performs an action, and returns whether it was acknowledged. Skips deleting an account or a room, which
/// would void the other side's promises, and actions that close connections.
pub(crate) async fn is_acknowledged(checker: &mut Checker<'_>, marker: Marker, action: Action) -> bool {
    let Checker { driver, model, .. } = checker;
    let is_known = action
        .target()
        .is_none_or(|target| model.sent.contains_key(&target))
        && action
            .token()
            .is_none_or(|token| driver.tokens.contains_key(&token));
    match action {
        Action::As(_, _, Request::Abandon(_)) => false,
        Action::LogIn(credential) if is_known => driver.log_in(marker, credential).await.is_some(),
        Action::As(user, device, request) if is_known => {
            if action
                .target()
                .is_some_and(|target| !can_name(user, model.sent[&target].0))
            {
                return false;
            }
            driver.connect(user, device).await;
            let response = driver.send(model, marker, (user, device), request).await;
            tokio::time::sleep(2 * POLL_INTERVAL).await;
            driver.receive().await;
            std::mem::take(&mut driver.received).errors.is_empty()
                && response.is_none_or(|response| response.error.is_none())
        }
        Action::Api(
            _,
            Call::DeleteAccount(_)
            | Call::DeleteRoom(_)
            | Call::LogOut(_)
            | Call::ResetPassword(_)
            | Call::Repost(..),
        ) => false,
        Action::Api(role, call) if is_known => driver.call(model, marker, role, call).await.0 < 300,
        _ => false,
    }
}
