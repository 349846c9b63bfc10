//! Runs a history on federated clusters, with cuts and wrong clocks.
//!
//! All users start as friends and as members of user 0's room. After each [`Fault::Heal`], the clusters agree
//! and the acknowledged changes hold. The protocol makes one exception, which [`Races`] tracks.

use crate::model::action::{
    Action, CLUSTERS, Call, Chat, Device, Fault, Marker, PRIVATE, Request, Role, RoomRequest, Setting, Step,
    USERS, User,
};
use crate::model::checker::{Checked, Checker, POLL_INTERVAL, Violation, check};
use crate::model::driver::{Driver, markers};
use crate::model::promises::Promised;
use crate::model::state::Listing;
use crate::model::subject::Subject;
use crate::support::Wait;
use crate::support::federation::Federation;
use crate::support::federation::users::{Master, befriend, join};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU16, Ordering};
use tim_wire::extension::{TimConversation, TimRequest, TimResponse};
use tim_wire::{Encoding, WireStruct as _};
use tokio::time::sleep;

const FOUNDER: User = 0;
const ROOM: Chat = Chat::Room(PRIVATE);
const UNSUPPORTED: &str = "startMessage stopMessage pinMessage pins removeReaction configureRoom acceptInvitation declineInvitation \
    createLink revokeLinks previewLink joinByLink findAccount deviceCredential";

/// The last two users share a cluster.
fn host(user: User) -> usize {
    user.min(CLUSTERS - 1)
}

/// Changes that may be concurrent with the loss of their permission.
#[derive(Default)]
struct Races {
    /// Since the clusters last agreed: the users that lost write permission, by conversation, and those that
    /// left the room.
    restricted: BTreeSet<(User, Chat)>,
    departed: BTreeSet<User>,
    /// Since the clusters last agreed: the users that wrote to each message.
    written: Vec<(User, Marker)>,
    /// Content that is concurrent with a restriction of its sender may be void on some clusters only.
    maybe_void: BTreeSet<Marker>,
}

struct Run<'a> {
    checker: Checker<'a>,
    promised: Promised,
    races: Races,
    authors: BTreeMap<Marker, User>,
    /// The users that are promised to be out of the room.
    outside: BTreeSet<User>,
    /// The founder's latest settings of the room: whether it is closed, and who is muted.
    is_closed: bool,
    muted: BTreeSet<User>,
}

pub(crate) async fn run(subject: &Subject, history: &[Step]) -> Checked {
    let net = subject.federation.as_ref().unwrap();
    let mut run = Run {
        checker: Checker::new(Box::pin(start(subject, net)).await),
        promised: Promised::default(),
        races: Races::default(),
        authors: BTreeMap::new(),
        outside: BTreeSet::new(),
        is_closed: false,
        muted: BTreeSet::new(),
    };
    let mut result = Ok(());
    let heal = [(0, Action::Fault(Fault::Heal))];
    for &(marker, action) in heal.iter().chain(history).chain(&heal) {
        match action {
            Action::Fault(Fault::Skew(site, seconds)) => subject.skew(site, seconds),
            Action::Fault(Fault::Cut(one, other)) => net.cut(one, other),
            Action::Fault(Fault::Heal) => {
                (0..CLUSTERS).for_each(|site| net.reconnect(site));
                result = Box::pin(run.await_agreement()).await;
            }
            _ => result = run.perform(marker, action).await,
        }
        if result.is_err() {
            break;
        }
    }
    subject.skew(0, 0);
    result?;
    run.check_refusals().await
}

async fn start<'a>(subject: &'a Subject, net: &Federation) -> Driver<'a> {
    static NEXT: AtomicU16 = AtomicU16::new(1);
    let joins = (0..USERS).map(|user| async move {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        join(net, host(user), &format!("user{number}"), Master(number))
            .await
            .1
    });
    let mut users = futures::future::join_all(joins).await;
    for one in 0..USERS {
        for other in one + 1..USERS {
            let [one, other] = users.get_disjoint_mut([one, other]).unwrap();
            befriend(one, other).await;
        }
    }
    let (founder, others) = users.split_first_mut().unwrap();
    let room = founder.create_room().await;
    for other in others {
        founder.pull(&room, other).await;
    }
    let mut driver = Driver::new(
        subject,
        users.iter().map(|user| user.id.clone()).collect(),
        vec![room],
    );
    let devices = users.into_iter().enumerate();
    driver
        .online
        .extend(devices.map(|(number, user)| ((number, Device::Modern), user.client)));
    driver
}

impl Run<'_> {
    async fn perform(&mut self, marker: Marker, action: Action) -> Checked {
        let is_due = matches!(action, Action::As(user, _, Request::Revoke(target))
            if self.authors.get(&target) == Some(&user) && self.promised.messages.contains_key(&target));
        let is_acknowledged = self.promised.perform(&mut self.checker, marker, action).await;
        check!(
            is_acknowledged || !is_due,
            "an author can always erase its message",
            "{action:?} was refused"
        );
        let (Action::As(user, _, request), true) = (action, is_acknowledged) else {
            return Ok(());
        };
        let races = &mut self.races;
        match request {
            Request::Send(..) => {
                self.authors.insert(marker, user);
                races.written.push((user, marker));
            }
            Request::Edit(target) | Request::React(target) => races.written.push((user, target)),
            Request::RemoveFriend(peer) | Request::Block(peer) => {
                races
                    .restricted
                    .extend([user, peer].map(|one| (one, Chat::between(user, peer))));
            }
            Request::In(_, RoomRequest::Add(target, _)) => _ = self.outside.remove(&target),
            Request::In(_, RoomRequest::Remove(target) | RoomRequest::Ban(target)) => {
                races.departed.insert(target);
                self.outside.insert(target);
            }
            // After a removal, leaving can be concurrent with a new invitation.
            Request::In(_, RoomRequest::Leave) => {
                self.outside.extend(races.departed.insert(user).then_some(user))
            }
            Request::In(_, RoomRequest::Mute(target, true)) => {
                races.restricted.insert((target, ROOM));
                self.muted.insert(target);
            }
            Request::In(_, RoomRequest::Mute(target, false)) => _ = self.muted.remove(&target),
            Request::In(_, RoomRequest::Configure(Setting::Closed, on)) => {
                races
                    .restricted
                    .extend((0..USERS).filter(|_| on).map(|user| (user, ROOM)));
                self.is_closed = on;
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks that nodes refuse requests that addresses do not support, and search no ciphertext.
    async fn check_refusals(&mut self) -> Checked {
        let found = self.read(FOUNDER, Request::Search(None)).await;
        check!(
            found.error.is_none() && found.messages == Some(Vec::new()),
            "search",
            "{found:?}"
        );
        let Checker { driver, model, .. } = &mut self.checker;
        for op in UNSUPPORTED.split_whitespace() {
            let request = TimRequest {
                mid: Some(1),
                message_id: Some(1),
                seconds: Some(60),
                pinned: Some(true),
                announcement: Some(true),
                account: Some(driver.accounts[1].clone()),
                name: Some("name".to_owned()),
                token: Some("link".to_owned()),
                ..driver.in_chat(op, FOUNDER, ROOM)
            };
            let founder = driver.online.get_mut(&(FOUNDER, Device::Modern)).unwrap();
            let error = format!("{:?}", founder.try_call(request).await.error);
            check!(
                error.contains("TIM-P127"),
                "refusal for addresses",
                "{op}: {error}"
            );
        }
        // The marker selects the founder's cluster.
        let marker = 100;
        let calls = [
            Call::Post(FOUNDER, ROOM),
            Call::Pipe(FOUNDER, ROOM),
            Call::IssueBot(FOUNDER),
        ];
        for call in calls {
            let (_, body) = driver.call(model, marker, Role::Admin, call).await;
            check!(
                body.to_string().contains("TIM-P127"),
                "refusal for addresses",
                "{call:?}: {body}"
            );
        }
        Ok(())
    }

    async fn await_agreement(&mut self) -> Checked {
        let Races {
            restricted,
            departed,
            written,
            mut maybe_void,
        } = std::mem::take(&mut self.races);
        let chat = |message: &Marker| self.checker.model.sent[message].0;
        let has_left = |(user, message): &(User, Marker)| chat(message) == ROOM && departed.contains(user);
        let is_racing =
            |write: &(User, Marker)| has_left(write) || restricted.contains(&(write.0, chat(&write.1)));
        maybe_void.extend(written.into_iter().filter(is_racing).map(|(_, message)| message));
        maybe_void.retain(|message| self.promised.messages.contains_key(message));
        self.races.maybe_void = maybe_void;
        let mut wait = Wait::start();
        loop {
            self.checker.driver.receive().await;
            match self.compare().await {
                Err(_) if wait.continues() => sleep(25 * POLL_INTERVAL).await,
                result => return result,
            }
        }
    }

    async fn read(&mut self, user: User, request: Request) -> TimResponse {
        let Checker { driver, model, .. } = &mut self.checker;
        driver
            .send(model, 0, (user, Device::Modern), request)
            .await
            .unwrap()
    }

    async fn compare(&mut self) -> Checked {
        let keys = self.checker.driver.in_chat("conversationKeys", FOUNDER, ROOM);
        let founder = self
            .checker
            .driver
            .online
            .get_mut(&(FOUNDER, Device::Modern))
            .unwrap();
        let members = founder.call(keys).await.members.unwrap();
        let members = BTreeSet::from_iter(members.iter().map(|member| self.checker.driver.user(member)));
        let direct = Chat::all().filter_map(|chat| match chat {
            Chat::Direct(one, other) if one != other => Some((chat, [one, other].into())),
            _ => None,
        });
        let chats: Vec<(Chat, BTreeSet<User>)> = direct.chain([(ROOM, members.clone())]).collect();
        for (chat, users) in &chats {
            let is_level = self
                .checker
                .have_same_events(users.iter().copied().map(host), *chat)
                .await;
            check!(is_level, "convergence", "the events of {chat:?} differ");
        }
        self.compare_lists(&members).await?;
        for (chat, users) in &chats {
            self.compare_histories(*chat, users).await?;
        }
        Ok(())
    }

    async fn lists(&mut self) -> BTreeMap<(User, Chat), TimConversation> {
        let mut items = BTreeMap::new();
        for user in 0..USERS {
            for item in self
                .read(user, Request::List)
                .await
                .conversations
                .unwrap_or_default()
            {
                let chat = self
                    .checker
                    .driver
                    .chat(user, item.peer.as_deref(), item.room.as_deref());
                items.insert((user, chat), item);
            }
        }
        items
    }

    /// Both sides of a contact agree, and every cluster shows the room as the founder's does.
    async fn compare_lists(&mut self, members: &BTreeSet<User>) -> Checked {
        let items = self.lists().await;
        let listing = |user, chat| {
            items
                .get(&(user, chat))
                .map(|item| self.checker.driver.listing_of(item))
        };
        let is_hidden =
            |user, chat| self.promised.hidden.contains(&(user, chat)) && listing(user, chat).is_none();
        let contact = |user, peer| match listing(user, Chat::between(user, peer)) {
            Some(Listing::Contact(contact)) => contact,
            _ => "none",
        };
        for (user, peer) in (0..USERS).flat_map(|user| (0..USERS).map(move |peer| (user, peer))) {
            if [user, peer]
                .iter()
                .any(|one| is_hidden(*one, Chat::between(user, peer)))
            {
                continue;
            }
            let sides = (contact(user, peer), contact(peer, user));
            let do_agree = matches!(
                sides,
                ("friend", "friend")
                    | ("incoming", "outgoing")
                    | ("outgoing", "incoming")
                    | ("none" | "blocked", "none" | "blocked")
            );
            check!(do_agree, "convergence", "users {user} and {peer} see {sides:?}");
            let is_lost = self.promised.blocks.contains(&(user, peer)) && sides.0 != "blocked";
            check!(
                !is_lost,
                "no acknowledged change is lost",
                "user {user} does not block {peer}"
            );
        }
        check!(
            members.is_disjoint(&self.outside),
            "no acknowledged change is lost",
            "the members are {members:?}"
        );
        for user in (0..USERS).filter(|user| !is_hidden(*user, ROOM)) {
            let expected = members.contains(&user).then(|| Listing::Room {
                members: members.len(),
                is_leader: user == FOUNDER,
                is_muted: self.muted.contains(&user),
                settings: [self.is_closed, false, false],
            });
            let found = listing(user, ROOM);
            check!(
                found == expected,
                "convergence",
                "user {user} sees {found:?} instead of {expected:?}"
            );
        }
        Ok(())
    }

    /// Every participant reads the promised messages that it has not cleared and no others, in the same
    /// order. Half of them page forwards.
    async fn compare_histories(&mut self, chat: Chat, users: &BTreeSet<User>) -> Checked {
        let open = self.races.maybe_void.clone();
        let messages = self.promised.messages.iter();
        let expected: BTreeMap<Marker, BTreeSet<Marker>> = messages
            .filter(|(marker, _)| self.checker.model.sent[marker].0 == chat && !open.contains(marker))
            .map(|(marker, texts)| (*marker, texts.values().copied().collect()))
            .collect();
        let mut orders = BTreeSet::new();
        for &user in users {
            let request = [Request::History(chat), Request::Newer(chat, 0)][user % 2];
            let mut items = self.read(user, request).await.messages.unwrap_or_default();
            if request != Request::History(chat) {
                items.reverse();
            }
            let items = items.into_iter();
            let mut found = Vec::from_iter(items.map(|item| {
                let texts = BTreeSet::from_iter(markers(&item.encode_payload(Encoding::Thrift)));
                (item.message.id.unwrap() as Marker, texts)
            }));
            found.retain(|(marker, _)| !open.contains(marker));
            let cleared = &self.promised.cleared;
            let is_common =
                |marker: &Marker| users.iter().all(|user| !cleared.contains_key(&(*user, *marker)));
            orders.insert(Vec::from_iter(
                found.iter().map(|(marker, _)| *marker).filter(is_common),
            ));
            found.retain(|(marker, _)| cleared.get(&(user, *marker)) != Some(&false));
            let found = BTreeMap::from_iter(found);
            let mut expected = expected.clone();
            expected.retain(|marker, _| !cleared.contains_key(&(user, *marker)));
            check!(
                found == expected,
                "no acknowledged change is lost",
                "user {user} reads {found:?} instead of {expected:?} in {chat:?}"
            );
        }
        check!(
            orders.len() == 1,
            "convergence",
            "{chat:?} has the orders {orders:?}"
        );
        Ok(())
    }
}
