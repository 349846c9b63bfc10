//! The events, notices, transient messages and push notifications that an allowed action causes. A refused
//! one causes none.

use crate::model::action::{
    Action, Call, Chat, Device, Marker, Policy, Request, RoomNumber, RoomRequest, Text, USERS, User,
};
use crate::model::state::{Listing, Model, Relation, Stream};
use std::collections::{BTreeMap, BTreeSet};
use tim_wire::structs::{business, operation};

/// Messages are named by their `mid`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Signal {
    Changed(Chat),
    Read(Chat, User, i64),
    Typing(Chat, User),
    Pins(Chat),
    /// No action changes a profile, so only the cut data centres may send it.
    Profile(User),
    /// With the streamed message's writer and ID.
    Piece(Chat, User, Marker),
    Discarded(Chat, User, Marker),
    /// An empty reaction.
    Unreacted(i64),
    Transient(Marker),
    /// With its `odType`.
    Erased(i8, i64),
    /// With its `bnType`.
    Notice(i32),
    /// A push notification.
    Wake,
}

impl Signal {
    /// Whether it reaches only the modern device.
    pub(crate) fn is_event(self) -> bool {
        !matches!(self, Self::Transient(_) | Self::Erased(..) | Self::Notice(_))
    }

    /// Whether it reaches a connection of `user` that has sent `watch` with `shown`.
    pub(crate) fn passes_watch(self, user: User, shown: Option<RoomNumber>) -> bool {
        match self {
            Self::Read(Chat::Room(room), actor, _) | Self::Typing(Chat::Room(room), actor) => {
                actor == user || shown == Some(room)
            }
            _ => true,
        }
    }
}

/// The signals that users may receive. Those with `true` must arrive.
#[derive(Default)]
pub(crate) struct Expected(pub(crate) BTreeMap<(User, Signal), bool>);

impl Expected {
    pub(crate) fn of(
        before: &Model,
        after: &Model,
        (marker, action): (Marker, Action),
        mids: &BTreeMap<Marker, i64>,
    ) -> Self {
        let mut expected = Self::default();
        let as_founder =
            |room: RoomNumber, request| Some((before.rooms[room].founder, Request::In(room, request)));
        let request = match action {
            Action::As(user, _, request) => Some((user, request)),
            Action::Api(_, Call::Greet(user, peer)) => Some((user, Request::AddFriend(peer, Text::Short))),
            Action::Api(_, Call::AddMember(room, user)) => {
                as_founder(room, RoomRequest::Add(user, Text::Short))
            }
            Action::Api(_, Call::AcceptFor(room, user)) => {
                Some((user, Request::In(room, RoomRequest::Accept)))
            }
            Action::Api(_, Call::Pipe(user, chat)) if !after.policy.is_strict() => {
                expected.add(after.participants(chat), Signal::Piece(chat, user, marker), false);
                None
            }
            Action::Api(_, Call::DeleteMessage(target)) => {
                Some((before.messages[&target].author, Request::Revoke(target)))
            }
            Action::Api(_, Call::DeleteRoom(room)) => {
                for member in &before.rooms[room].members - &BTreeSet::from([before.rooms[room].founder]) {
                    expected.notify(before.rooms[room].founder, [member], business::KICK_ROOM);
                }
                None
            }
            _ => None,
        };
        if let Some((user, request)) = request {
            expected.of_messages((before, after), (marker, user, request), mids);
            expected.of_relationships((before, after), user, request);
        }
        if let Some((chat, _)) = action.destination() {
            // A mention passes a mute.
            let is_audible = |user: &User| {
                !after.muted_chats.contains(&(*user, chat))
                    || after.is_mentioned(*user, &after.messages[&marker])
            };
            let others = &after.participants(chat) - &BTreeSet::from([after.messages[&marker].author]);
            expected.add(
                (&others & &after.wakeable).into_iter().filter(is_audible),
                Signal::Wake,
                true,
            );
        }
        for (number, (old, new)) in before.rooms.iter().zip(&after.rooms).enumerate() {
            if old.invited != new.invited {
                expected.add(new.leaders(), Signal::Changed(Chat::Room(number)), false);
            }
        }
        expected.of_views(before, after, action);
        expected
    }

    fn add(&mut self, users: impl IntoIterator<Item = User>, signal: Signal, is_due: bool) {
        for user in users {
            *self.0.entry((user, signal)).or_default() |= is_due;
        }
    }

    /// The sender's devices may get a copy.
    fn notify(&mut self, sender: User, users: impl IntoIterator<Item = User>, kind: i32) {
        self.add(users, Signal::Notice(kind), true);
        self.add([sender], Signal::Notice(kind), false);
    }

    fn of_messages(
        &mut self,
        (before, after): (&Model, &Model),
        (marker, user, request): (Marker, User, Request),
        mids: &BTreeMap<Marker, i64>,
    ) {
        let others = |chat| &after.participants(chat) - &BTreeSet::from([user]);
        match request {
            Request::Stream(chat, _) => self.add(others(chat), Signal::Transient(marker), true),
            Request::Type(chat) => self.add(others(chat), Signal::Typing(chat, user), true),
            Request::Revoke(target) | Request::Burn(target) => {
                let kind = if request == Request::Burn(target) {
                    operation::BURN
                } else {
                    operation::REVOKE
                };
                let erased = Signal::Erased(kind, mids[&target]);
                self.add(after.participants(after.sent[&target].0), erased, true);
                self.add([user], erased, false);
            }
            Request::RemoveReaction(target, _) | Request::Unreact(target) if before != after => {
                let chat = after.sent[&target].0;
                self.add([user], Signal::Unreacted(mids[&target]), false);
                for member in after.participants(chat) {
                    self.add(
                        [member],
                        Signal::Unreacted(mids[&target]),
                        !after.has_cleared(member, chat, target),
                    );
                }
            }
            Request::Pin(target, _) if before != after => {
                let chat = after.sent[&target].0;
                self.add(
                    after.participants(chat),
                    Signal::Pins(chat),
                    after.messages.contains_key(&target),
                );
            }
            // With data centres, a repeat also covers what has arrived from the others since.
            Request::Clear(target) => {
                let changed = Signal::Changed(after.sent[&target].0);
                self.add([user], changed, before.cleared != after.cleared)
            }
            Request::Hide(chat) => self.add([user], Signal::Changed(chat), !before.is_hidden(user, chat)),
            Request::MarkRead(target) => {
                let chat = after.sent[&target].0;
                let read = Signal::Read(chat, user, mids[&after.read[&(user, chat)]]);
                self.add(after.shares_receipts(user, chat), read, before.read != after.read);
                if before.marked_unread != after.marked_unread {
                    self.add([user], Signal::Changed(chat), true);
                }
            }
            Request::MarkUnread(target) => {
                let changed = Signal::Changed(after.sent[&target].0);
                self.add([user], changed, before.marked_unread != after.marked_unread);
            }
            Request::MuteChat(target, _) => {
                self.add(
                    [user],
                    Signal::Changed(after.sent[&target].0),
                    before.muted_chats != after.muted_chats,
                );
            }
            _ => {}
        }
    }

    /// Adds the signals of a streamed message. Pieces go to its current recipients, unless a hook has yet to
    /// see it. Users that will not get the message are notified.
    pub(crate) fn of_stream(&mut self, before: &Model, after: &Model, (marker, action): (Marker, Action)) {
        let Some(Stream { id, writer, chat, .. }) = after.stream.or(before.stream) else {
            return;
        };
        let audience = |model: &Model| {
            let mut users = model.participants(chat);
            users.retain(|user| model.stream.is_some() && (*user, Device::Modern) != writer);
            users
        };
        let old = audience(before);
        let new = audience(after);
        let has_pieces = !after.policy.is_strict();
        if has_pieces {
            self.add(old.iter().copied(), Signal::Piece(chat, writer.0, id), false);
            self.add(&new - &old, Signal::Piece(chat, writer.0, id), true);
        }
        if marker != id || !after.sent.contains_key(&id) {
            for user in &old - &new {
                // The step may have connected its caller.
                let is_caller = matches!(action, Action::As(caller, ..) if caller == user);
                self.add(
                    [user],
                    Signal::Discarded(chat, writer.0, id),
                    has_pieces && !is_caller,
                );
            }
        }
    }

    fn of_relationships(&mut self, (before, after): (&Model, &Model), user: User, request: Request) {
        match request {
            Request::AddFriend(peer, _) | Request::RemoveFriend(peer) | Request::Block(peer) => {
                let notice = match (
                    request,
                    before.relations[user][peer],
                    before.relations[peer][user],
                ) {
                    (Request::AddFriend(..), Relation::Added, _) => None,
                    (Request::AddFriend(..), _, Relation::Added) => Some(business::FRIEND),
                    (Request::AddFriend(..), ..) => Some(business::ADD_ROSTER),
                    (.., Relation::None) if before.policy == Policy::Assigned => None,
                    (Request::Block(_), Relation::None, Relation::None) => Some(business::BLOCK_ROSTER),
                    (Request::Block(_), ..) | (.., Relation::Blocked) => None,
                    _ => Some(business::REMOVE_ROSTER),
                };
                let changed = Signal::Changed(Chat::between(user, peer));
                self.add([user], changed, false);
                if let Some(kind) = notice {
                    self.notify(user, [peer], kind);
                    self.add([peer], changed, true);
                }
            }
            Request::In(number, request) => {
                let room = &before.rooms[number];
                let changed = Signal::Changed(Chat::Room(number));
                self.add([user], changed, false);
                let has_joined =
                    |user| !room.members.contains(&user) && after.rooms[number].members.contains(&user);
                match request {
                    _ if has_joined(user) => self.notify(user, [user], business::PASS_ROOM),
                    // Creating or withdrawing an invitation causes no notice.
                    RoomRequest::Add(target, _) if !has_joined(target) => {}
                    RoomRequest::Remove(target) if room.invited.contains_key(&target) => {}
                    RoomRequest::Join(_) => self.notify(user, room.leaders(), business::ADD_ROOM),
                    RoomRequest::Add(target, _) if room.applicants.contains(&target) => {
                        self.notify(user, [target], business::PASS_ROOM)
                    }
                    RoomRequest::Add(target, _) => self.notify(user, [target], business::PULL_ROOM),
                    RoomRequest::Remove(target) => self.notify(user, [target], business::KICK_ROOM),
                    RoomRequest::Reject(target) => {
                        self.notify(user, [target], business::REFUSE_ROOM);
                        self.add([target], changed, true);
                    }
                    _ => {}
                }
            }
            _ => {}
        }
    }

    /// A user whose view of a conversation changes gets `changed`, except that a block can be silent. Members
    /// may get it for any operation on their room.
    fn of_views(&mut self, before: &Model, after: &Model, action: Action) {
        for (user, chat) in (0..USERS).flat_map(|user| Chat::all().map(move |chat| (user, chat))) {
            let view = |model: &Model| {
                let details = match chat {
                    Chat::Room(room) => {
                        Some(&model.rooms[room]).map(|room| (room.founder, room.leaders(), room.described))
                    }
                    Chat::Direct(..) => None,
                };
                let listing = model.listing(user, chat)?;
                Some((
                    listing,
                    details.filter(|_| matches!(listing, Listing::Room { .. })),
                ))
            };
            let is_concerned = match action {
                Action::As(_, _, Request::Block(peer)) if peer == user => continue,
                Action::As(_, _, Request::In(room, RoomRequest::Mute(target, _)))
                | Action::Api(_, Call::Silence(room, target, _))
                    if target == user =>
                {
                    chat == Chat::Room(room)
                }
                // The founder of a room that has ended counts as its leader.
                Action::As(_, _, Request::In(room, RoomRequest::Leave))
                    if before.rooms[room].founder == user =>
                {
                    chat == Chat::Room(room)
                }
                Action::Api(_, Call::DeleteAccount(_)) if matches!(chat, Chat::Room(room) if before.rooms[room].founder == user) => {
                    true
                }
                _ if view(before).is_none() => false,
                Action::As(_, _, Request::In(room, _)) => chat == Chat::Room(room),
                Action::Api(_, Call::DeleteAccount(deleted)) => {
                    chat.peer_of(user).is_none_or(|peer| peer == deleted)
                }
                Action::Api(_, Call::ReadMessages(_) | Call::Link(_)) => false,
                Action::Api(_, call) => call.room().map(Chat::Room) == Some(chat),
                _ => false,
            };
            let has_changed = view(before) != view(after);
            if is_concerned || has_changed {
                // An invitation also ends silently, by a ban or with its room.
                let is_silent = matches!(view(before), Some((Listing::Invitation { .. }, _)))
                    && matches!(
                        action,
                        Action::As(_, _, Request::In(_, RoomRequest::Ban(_) | RoomRequest::Dissolve))
                            | Action::Api(_, Call::DeleteRoom(_) | Call::DeleteAccount(_))
                    );
                self.add([user], Signal::Changed(chat), has_changed && !is_silent);
            }
        }
    }
}
