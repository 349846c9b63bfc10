//! Generates a history from a seed.

use crate::model::action::{
    Action, CLUSTERS, Call, Chat, Device, Fault, Marker, PRIVATE, Path, Policy, Request, Role, RoomNumber,
    RoomRequest, Setting, Step, Text, USERS, User,
};
use crate::model::retries::is_retryable;
use crate::model::rules::Denial;
use crate::model::state::{Model, Stream};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{Rng as _, SeedableRng as _};

pub(crate) const STEPS: usize = 60;
/// The share of refused actions that is kept. Uniform actions would mostly be refused, and the state would
/// stay shallow.
pub(crate) const REFUSALS_KEPT: f64 = 0.2;
/// Nodes date events by a clock that is less than a minute wrong, and dispute a larger jump.
const SKEWS_SECONDS: [i64; 7] = [0, 5, -5, 50, -50, 86_400, -86_400];
/// The steps between two comparisons of federated clusters.
const ROUND: usize = 15;

pub(crate) fn history(seed: u64) -> Vec<Step> {
    let mut generator = Generator::new(seed);
    let mut steps: Vec<Step> = Vec::new();
    while steps.len() < STEPS {
        let marker = steps.len() + 1;
        // Repeating a request is a rich source of faults.
        let repeated = match generator.below(100) {
            0..4 => steps.last(),
            4..10 => steps.iter().choose(&mut generator.random),
            _ => None,
        };
        let ending = generator.ending(marker);
        let action = ending.or(repeated.map(|(_, action)| *action));
        let action = action.unwrap_or_else(|| generator.action(marker));
        let action = generator.through_backend(action);
        match generator.model.after(marker, action) {
            Ok(next) => {
                generator.stream = generator.stream.or(next.stream);
                generator.model = next;
            }
            Err(Denial::NoSuchMessage) => {}
            Err(Denial::Refused) if ending.is_some() || action.token().is_some() => {}
            Err(Denial::Refused)
                if matches!(action, Action::Api(..)) && generator.random.random_bool(REFUSALS_KEPT) => {}
            Err(Denial::Refused | Denial::Code(_)) if generator.random.random_bool(REFUSALS_KEPT) => {}
            Err(_) => continue,
        }
        steps.push((marker, action));
    }
    steps
}

/// Returns a [`history`] with call signals and retries between its steps. Retries prefer the messages that
/// the previous step has changed.
pub(crate) fn history_with_retries(seed: u64) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut generator = Generator::new(seed);
    let mut earlier = Vec::new();
    for (marker, action) in history(seed) {
        steps.push((marker, action));
        let Ok(next) = generator.model.after(marker, action) else {
            continue;
        };
        generator.model = next;
        steps.extend(signal_after(&generator.model, (marker, action)));
        earlier.extend(is_retryable(action).then_some(marker));
        let target = match (generator.below(8), action.target()) {
            (0..4, Some(target)) => target,
            (4 | 5, _) if !earlier.is_empty() => generator.pick(earlier.clone()),
            _ => continue,
        };
        steps.push((STEPS + marker, generator.retry(target)));
    }
    steps
}

/// After every third step in a conversation, one of its users sends a call signal there. Nodes accept those
/// in rooms too.
fn signal_after(model: &Model, (marker, action): Step) -> Option<Step> {
    let chat = model.chat_of(action).filter(|_| marker.is_multiple_of(3))?;
    let user = *model.participants(chat).iter().cycle().nth(marker / 3)?;
    Some((
        2 * STEPS + marker,
        Action::As(user, Device::Modern, Request::Signal(chat)),
    ))
}

/// Returns a [`history`] in whose second half a data centre's clock changes three times.
pub(crate) fn history_with_wrong_clocks(seed: u64) -> Vec<Step> {
    let mut steps = history(seed);
    let mut generator = Generator::new(!seed);
    for index in [STEPS - 10, STEPS - 20, STEPS / 2] {
        steps.insert(index, (index + 1, generator.skew(2)));
    }
    steps
}

/// Returns rounds of the requests that addresses support. Each round has a wrong clock and up to two cut
/// links.
pub(crate) fn federated_history(seed: u64) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut generator = Generator::new(seed);
    let mut sent = Vec::new();
    for marker in 1..=STEPS {
        let fault = match marker % ROUND {
            1 => Some(generator.skew(CLUSTERS)),
            3 | 6 => {
                let one = generator.below(CLUSTERS);
                Some(Action::Fault(Fault::Cut(one, (one + 1) % CLUSTERS)))
            }
            _ => None,
        };
        steps.extend(fault.map(|fault| (marker, fault)));
        let (user, request) = generator.federated_request(&sent);
        if let Request::Send(chat, _) = request {
            sent.push((marker, user, chat));
        }
        steps.push((marker, Action::As(user, Device::Modern, request)));
        steps.extend((marker % ROUND == 0 && marker < STEPS).then_some((marker, Action::Fault(Fault::Heal))));
    }
    steps
}

pub(crate) struct Generator {
    random: StdRng,
    model: Model,
    /// The streamed message whose last step is still to come, even if it has been discarded.
    stream: Option<Stream>,
}

impl Generator {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: StdRng::seed_from_u64(seed),
            model: Model::new(Policy::of(seed)),
            stream: None,
        }
    }

    /// Returns an action that suits a state. The model may still refuse or skip it.
    pub(crate) fn action_in(&mut self, model: &Model, marker: Marker) -> Action {
        self.model.clone_from(model);
        self.action(marker)
    }

    /// With [`Policy::Assigned`], the backend makes half of the requests for a relation.
    fn through_backend(&mut self, action: Action) -> Action {
        match action.by_backend() {
            Some(call) if self.model.policy == Policy::Assigned && self.below(2) == 0 => {
                Action::Api(Role::Admin, call)
            }
            _ => action,
        }
    }

    fn skew(&mut self, sites: usize) -> Action {
        Action::Fault(Fault::Skew(
            self.below(sites),
            SKEWS_SECONDS[self.below(SKEWS_SECONDS.len())],
        ))
    }

    /// `sent` are the earlier messages, with their authors. User 0 is the room's founder.
    fn federated_request(&mut self, sent: &[(Marker, User, Chat)]) -> (User, Request) {
        let user = self.below(USERS);
        let member = 1 + self.below(USERS - 1);
        let peer = (user + member) % USERS;
        let in_room = |user, request| (user, Request::In(PRIVATE, request));
        let message = sent.iter().rev().take(8).choose(&mut self.random).copied();
        let reader = message.and_then(|(_, author, chat)| chat.peer_of(author));
        match (self.below(100), message) {
            (0..13, Some((target, author, _))) => (author, Request::Edit(target)),
            (13..26, Some((target, ..))) => (reader.unwrap_or(user), Request::React(target)),
            (26..31, Some((target, author, _))) => (author, Request::Revoke(target)),
            (31..36, Some((target, ..))) => reader.map_or((0, Request::Revoke(target)), |reader| {
                (reader, Request::Burn(target))
            }),
            (36..44, _) => (user, Request::AddFriend(peer, Text::Short)),
            (44..46, _) => (user, Request::RemoveFriend(peer)),
            (46..49, _) => (user, Request::Block(peer)),
            (49..56, _) => in_room(0, RoomRequest::Add(member, Text::Short)),
            (56..58, _) => in_room(0, RoomRequest::Remove(member)),
            (58, _) => in_room(0, RoomRequest::Ban(member)),
            (59..61, _) => in_room(member, RoomRequest::Leave),
            (61..65, _) => in_room(0, RoomRequest::Mute(member, self.below(2) == 0)),
            (65..68, _) => in_room(0, RoomRequest::Configure(Setting::Closed, self.below(4) == 0)),
            (68..71, Some((target, ..))) => (reader.unwrap_or(user), Request::Clear(target)),
            (71, Some((_, author, chat))) => (author, Request::Hide(chat)),
            (72..86, _) => (user, Request::Send(Chat::Room(PRIVATE), None)),
            _ => (user, Request::Send(Chat::between(user, peer), None)),
        }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random.random_range(0..limit)
    }

    fn chat(&mut self, user: User) -> Chat {
        match self.below(2) {
            0 => Chat::Room(self.below(2)),
            _ => Chat::between(user, self.below(USERS)),
        }
    }

    /// Prefers recent messages, so that several actions meet in one.
    fn message(&mut self) -> Marker {
        let recent = if self.below(3) == 0 { STEPS } else { 3 };
        let markers = self.model.sent.keys().rev().take(recent);
        markers.choose(&mut self.random).copied().unwrap_or_default()
    }

    fn pick<T: Default>(&mut self, choices: impl IntoIterator<Item = T>) -> T {
        choices.into_iter().choose(&mut self.random).unwrap_or_default()
    }

    fn text(&mut self) -> Text {
        if self.below(6) == 0 {
            Text::Oversized
        } else {
            Text::Short
        }
    }

    fn setting(&mut self) -> (Setting, bool) {
        match self.below(4) {
            0 => (Setting::Closed, self.below(3) == 0),
            1 => (Setting::Announcement, self.below(3) > 0),
            _ => (Setting::HistoryHidden, self.below(3) > 0),
        }
    }

    fn ending(&mut self, marker: Marker) -> Option<Action> {
        let Stream { writer, chat, .. } = self.stream.take_if(|stream| stream.id == marker)?;
        let request = if self.below(4) == 0 {
            Request::Abandon
        } else {
            Request::Finish
        };
        Some(Action::As(writer.0, writer.1, request(chat)))
    }

    fn action(&mut self, marker: Marker) -> Action {
        let user = self.below(USERS);
        let device = [Device::Classic, Device::Modern][self.below(2)];
        let request = match (self.below(100), self.stream) {
            (0..2, _) => return Action::Connect(user, device),
            (2..4, _) => return Action::RegisterPush(user),
            (4..8, _) => return Action::Disconnect(user, device),
            (8..11, _) => return self.credential_action(user, marker),
            (11..23, _) => {
                let role = [Role::Read, Role::Operate, Role::Admin, Role::Admin][self.below(4)];
                return Action::Api(role, self.call(user, marker));
            }
            // Change who may write or receive the streamed message.
            (23..70, Some(stream)) => match stream.chat {
                Chat::Room(room) => Request::In(room, self.room_request(room)),
                Chat::Direct(..) => Request::Block(stream.writer.0),
            },
            (23..40, None) if self.below(4) == 0 && self.has_delegations() => return self.revocation(),
            (40..44, None) => return self.unreaction(),
            (23..26, None) => Request::Start(self.chat(user), marker + 1 + self.below(3)),
            (26..42, None) => self.messenger_request(user),
            _ => self.request(user),
        };
        match request {
            Request::Edit(_) | Request::React(_) | Request::Unreact(_) => {
                Action::As(user, Device::Modern, request)
            }
            _ => Action::As(user, device, request),
        }
    }

    fn has_delegations(&self) -> bool {
        !self.model.links.is_empty() || self.model.rooms.iter().any(|room| !room.invited.is_empty())
    }

    /// Takes the permission from the creator of a link or an invitation.
    fn revocation(&mut self) -> Action {
        let links = self
            .model
            .links
            .values()
            .map(|link| (link.room, link.creator, link.creator));
        let rooms = self.model.rooms.iter().enumerate();
        let invitations = rooms.flat_map(|(number, room)| {
            room.invited
                .iter()
                .map(move |(invitee, inviter)| (number, *inviter, *invitee))
        });
        let (room, creator, invitee) = self.pick(Vec::from_iter(links.chain(invitations)));
        let founder = self.model.rooms[room].founder;
        let by_founder = |request| Action::As(founder, Device::Modern, Request::In(room, request));
        match self.below(7) {
            0 => by_founder(RoomRequest::Ban(creator)),
            1 => by_founder(RoomRequest::SetManager(None)),
            2 => by_founder(RoomRequest::Invitations),
            3 => Action::Api(Role::Admin, Call::Silence(room, creator, true)),
            4 => Action::Api(Role::Admin, Call::LogOut(creator)),
            _ => Action::As(invitee, Device::Classic, Request::Block(creator)),
        }
    }

    fn unreaction(&mut self) -> Action {
        let messages = self.model.messages.values();
        let reactions = messages.flat_map(|message| message.reactions.keys().map(|user| (message.id, *user)));
        let (target, author) = self.pick(Vec::from_iter(reactions));
        Action::As(author, Device::Modern, Request::Unreact(target))
    }

    fn credential_action(&mut self, user: User, marker: Marker) -> Action {
        let credential = self.pick(Vec::from_iter(self.model.credentials.keys().copied()));
        let Some(holder) = self.model.credentials.get(&credential).map(|one| one.user) else {
            return [
                Action::Remember(user),
                Action::Api(Role::Admin, Call::IssueBot(user)),
            ][self.below(2)];
        };
        let role = [Role::Read, Role::Operate, Role::Admin][self.below(3)];
        match self.below(20) {
            0 => Action::Remember(holder),
            1 => Action::Api(role, Call::IssueBot(holder)),
            2 => Action::Api(role, Call::LogOut(holder)),
            3 => Action::Api(role, Call::ResetPassword(holder)),
            4..6 => Action::Api(role, Call::RemoveBot(holder)),
            6..8 => Action::As(holder, Device::Modern, Request::Forget),
            8..12 => Action::LogIn(credential),
            12..14 => Action::Api(Role::Holder(credential), self.call(user, marker)),
            _ => Action::Api(Role::Holder(credential), self.post(holder)),
        }
    }

    fn post(&mut self, user: User) -> Call {
        let own = self
            .model
            .authors
            .iter()
            .filter(|(_, (author, _))| *author == user);
        match (own.map(|(marker, _)| *marker).next_back(), self.below(4)) {
            (Some(target), 0 | 1) => Call::Repost(user, target),
            (_, 2) => Call::Pipe(user, self.chat(user)),
            _ => Call::Post(user, self.chat(user)),
        }
    }

    fn retry(&mut self, target: Marker) -> Action {
        let author = self.model.authors.get(&target).map(|(author, _)| *author);
        let mut credentials = self.model.credentials.iter();
        let bot = credentials.rfind(|(_, one)| one.is_bot && Some(one.user) == author);
        let role = bot.map_or(Role::Admin, |(credential, _)| Role::Holder(*credential));
        match (self.below(5), author) {
            (0, Some(author)) => Action::Api(role, Call::Repost(author, target)),
            (1, Some(_)) => Action::Retry(target, Path::Stream),
            (2, Some(_)) => Action::Retry(target, Path::Frame(Device::Classic)),
            _ => Action::Retry(target, Path::Frame(Device::Modern)),
        }
    }

    fn messenger_request(&mut self, user: User) -> Request {
        let messages = Vec::from_iter(self.model.messages.values().cloned());
        let files = messages.iter().filter(|message| message.file.is_some());
        let reactions = messages
            .iter()
            .flat_map(|message| message.reactions.keys().map(|author| (message.id, *author)));
        match self.below(36) {
            0..5 => Request::Forward(self.pick(files.map(|message| message.id)), self.chat(user)),
            5..12 => {
                let (target, author) = self.pick(reactions);
                Request::RemoveReaction(target, author)
            }
            12..18 => Request::Pin(self.message(), true),
            18..20 => Request::Pin(self.pick(self.model.pins.clone()), false),
            20..26 => Request::Clear(self.message()),
            26..30 => Request::Hide(self.chat(user)),
            30 => Request::Newer(self.chat(user), self.message()),
            31 => Request::Search(None),
            32 => Request::Search(Some(self.chat(user))),
            33 => Request::Pins(self.chat(user)),
            34 => Request::Find(self.below(USERS)),
            _ => Request::List,
        }
    }

    fn request(&mut self, user: User) -> Request {
        let other = self.below(USERS);
        match self.below(122) {
            0..8 => Request::AddFriend(other, self.text()),
            8..10 => Request::RemoveFriend(other),
            10..13 => Request::Block(other),
            13..30 => Request::Send(self.chat(user), None),
            30..35 if other != user => Request::Send(Chat::between(user, other), Some(self.below(2))),
            30..46 => Request::Edit(self.message()),
            46..53 => Request::React(self.message()),
            53..57 => Request::Revoke(self.message()),
            57..60 => Request::Burn(self.message()),
            60..62 => Request::Download(self.message()),
            62..64 => Request::MarkRead(self.message()),
            64..67 => Request::History(self.chat(user)),
            67..70 => Request::List,
            70..74 => Request::Stream(self.chat(user), None),
            74..76 if other != user => Request::Stream(Chat::between(user, other), Some(self.below(2))),
            74..78 => Request::Type(self.chat(user)),
            78 => Request::MarkRead(self.message()),
            79 => Request::MarkUnread(self.message()),
            80..82 => Request::MuteChat(self.message(), self.below(4) > 0),
            82 => Request::Receipts(self.chat(user)),
            83 => Request::Export,
            _ => {
                let room = self.below(2);
                Request::In(room, self.room_request(room))
            }
        }
    }

    fn room_request(&mut self, room: RoomNumber) -> RoomRequest {
        let other = self.below(USERS);
        let (setting, on) = self.setting();
        let links = self.model.links.iter().filter(|(_, link)| link.room == room);
        let links = Vec::from_iter(links.map(|(marker, _)| *marker));
        let is_inviting = !self.model.rooms[room].invited.is_empty();
        match self.below(160) {
            0..16 => RoomRequest::Join(self.text()),
            16..36 => RoomRequest::Add(other, self.text()),
            36..46 => {
                let applicant = self.model.rooms[PRIVATE].applicants.first();
                RoomRequest::Reject(applicant.copied().unwrap_or(other))
            }
            46..52 => RoomRequest::Remove(other),
            52..56 => RoomRequest::Ban(other),
            56..61 => RoomRequest::Leave,
            61..66 => RoomRequest::BlockRoom,
            66..69 => RoomRequest::Dissolve,
            69..76 => RoomRequest::Mute(other, self.below(2) == 0),
            76..83 => RoomRequest::Configure(setting, on),
            83..89 => RoomRequest::SetManager((self.below(4) > 0).then_some(other)),
            89..94 => RoomRequest::Transfer(other),
            94..100 => RoomRequest::Describe(self.below(2) == 0),
            100..106 => RoomRequest::CreateLink,
            106..108 => RoomRequest::Invitations,
            108..116 if !links.is_empty() => RoomRequest::RevokeLinks,
            116..128 => RoomRequest::Follow(self.pick(links)),
            128..134 if is_inviting => RoomRequest::Decline,
            _ if is_inviting => RoomRequest::Accept,
            _ => RoomRequest::Follow(self.pick(links)),
        }
    }

    /// Deletions come late, because little can happen after them.
    fn call(&mut self, user: User, marker: Marker) -> Call {
        let room = self.below(2);
        let (setting, on) = self.setting();
        match self.below(if marker > STEPS / 2 { 29 } else { 23 }) {
            0..2 => Call::Greet(user, self.below(USERS)),
            2..5 => Call::AddMember(room, user),
            5 => Call::HandOver(room, user),
            6..9 => Call::Silence(room, user, self.below(3) > 0),
            9..12 => Call::Set(room, setting, on),
            12..14 => Call::ReadMessages(self.chat(user)),
            14..16 => Call::DeleteMessage(self.message()),
            16..20 => self.post(user),
            20 => Call::AcceptFor(room, user),
            21 => Call::Link(room),
            22 => Call::SearchFor(user),
            23..25 => Call::DeleteRoom(room),
            _ => Call::DeleteAccount(user),
        }
    }
}
