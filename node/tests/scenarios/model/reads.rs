//! Compares the responses to reads with the model.

use crate::model::action::{
    Chat, DEVICES, Device, Marker, PRIVATE, Policy, Request, RoomRequest, USERS, User,
};
use crate::model::checker::{Checked, Checker, Violation, check};
use crate::model::driver::{markers, text};
use crate::model::frames::needle;
use crate::model::state::{Message, Room};
use crate::support::http;
use std::collections::{BTreeMap, BTreeSet};
use tim_wire::extension::message::{INCOMPLETE, REPLY_TO};
use tim_wire::extension::{TimHistoryItem, TimResponse};
use tim_wire::structs::node_kind;
use tim_wire::{Encoding, TimMessage, WireStruct as _};

pub(crate) fn marker_of(message: &TimMessage) -> Option<Marker> {
    markers(&message.encode_payload(Encoding::Json)).pop()
}

impl Checker<'_> {
    /// Checks the response to an allowed request.
    pub(crate) async fn check_response(
        &mut self,
        marker: Marker,
        (user, device): (User, Device),
        request: Request,
        response: Option<TimResponse>,
    ) -> Checked {
        match (request, response) {
            (Request::History(chat), None) => self.check_pages(user, chat).await?,
            (Request::List, Some(response)) => {
                Box::pin(self.check_loaded_list((user, device), response)).await?;
            }
            (Request::Receipts(chat), Some(response)) => {
                let receipts = response.receipts.into_iter().flatten();
                let found =
                    BTreeMap::from_iter(receipts.map(|one| (self.driver.user(&one.account), one.mid)));
                let expected = self.receipts(user, chat);
                check!(found == expected, "receipts", "{found:?} instead of {expected:?}");
            }
            (Request::Export, _) => self.check_export(user).await?,
            (Request::Revoke(target) | Request::Burn(target), _) => {
                let mid = Some(self.driver.mids[&target]);
                let is_named = self.until(|received| received.erased == mid).await;
                check!(
                    is_named,
                    "an erasure is acknowledged",
                    "no acknowledgement has {mid:?}"
                );
            }
            (Request::Download(target), Some(response)) => {
                let path = response.attachment.unwrap().path;
                let found = self.download(device, &path).await;
                check!(
                    found == self.model.messages[&target].file.as_slice(),
                    "download",
                    "the file holds {found:?}"
                );
                self.driver.paths.push((user, target, path));
            }
            (Request::Find(other), Some(TimResponse { account, .. })) => {
                check!(
                    account.as_ref() == Some(&self.driver.accounts[other]),
                    "lookup",
                    "{account:?}"
                );
            }
            (Request::In(number, RoomRequest::Follow(_)), Some(TimResponse { room, .. })) => {
                check!(
                    room.as_ref() == Some(&self.driver.rooms[number]),
                    "lookup",
                    "{room:?}"
                );
            }
            (Request::In(number, RoomRequest::Invitations), Some(response)) => {
                let user = |account: String| self.driver.user(&account);
                let items = response.invitations.into_iter().flatten();
                let found = BTreeMap::from_iter(
                    items.map(|item| (user(item.account), user(item.invited_by.unwrap()))),
                );
                check!(
                    found == self.model.rooms[number].invited,
                    "invitations",
                    "{found:?}"
                );
            }
            (_, Some(response)) => {
                self.check_selection(marker, user, request, response.messages.unwrap_or_default())?
            }
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn receipts(&self, user: User, chat: Chat) -> BTreeMap<User, i64> {
        let receipts = self.model.receipts(user, chat).into_iter();
        receipts
            .map(|(reader, marker)| (reader, self.driver.mids[&marker]))
            .collect()
    }

    /// The lists of command 41, and the rooms' details.
    async fn check_export(&mut self, user: User) -> Checked {
        self.until(|received| {
            received
                .nodes
                .iter()
                .any(|frame| frame.ntype == node_kind::ROOM_INFO)
        })
        .await;
        let frames = std::mem::take(&mut self.driver.received.nodes);
        let Self { driver, model, .. } = &*self;
        let accounts = |holds: &dyn Fn(User) -> bool| {
            BTreeSet::from_iter(
                (0..USERS)
                    .filter(|peer| holds(*peer))
                    .map(|peer| driver.accounts[peer].clone()),
            )
        };
        let rooms = |holds: &dyn Fn(&Room) -> bool| {
            let rooms = model.rooms.iter().zip(&driver.rooms);
            BTreeSet::from_iter(rooms.filter(|(room, _)| holds(room)).map(|(_, id)| id.clone()))
        };
        for (ntype, expected) in [
            (node_kind::ROSTER, accounts(&|peer| model.are_friends(user, peer))),
            (
                node_kind::BLOCKED_ACCOUNTS,
                accounts(&|peer| model.blocks(user, peer)),
            ),
            (node_kind::USER_ROOMS, rooms(&|room| room.members.contains(&user))),
            (
                node_kind::BLOCKED_ROOMS,
                rooms(&|room| room.blockers.contains(&user)),
            ),
        ] {
            let lists = frames.iter().filter(|frame| frame.ntype == ntype);
            let found = BTreeSet::from_iter(lists.filter_map(|list| list.nodelist.clone()).flatten());
            check!(
                found == expected,
                "export",
                "list {ntype} is {found:?} instead of {expected:?}"
            );
        }
        let mut details = BTreeMap::from_iter(frames.into_iter().filter_map(|frame| frame.roommap).flatten());
        for (number, (room, id)) in model.rooms.iter().zip(&driver.rooms).enumerate() {
            let found = details.remove(id).map(|room| {
                let managers = room.managers.iter().flatten().map(|manager| driver.user(manager));
                let is_described = room.topic.is_some() || room.cover.is_some() || room.label.is_some();
                (
                    room.founder.as_ref().map(|founder| driver.user(founder)),
                    BTreeSet::from_iter(managers),
                    is_described,
                )
            });
            if model.policy == Policy::Assigned && !room.members.contains(&user) {
                let has_visited = model.visited.contains(&(user, Chat::Room(number)));
                check!(
                    has_visited || found.is_none(),
                    "details of a foreign room",
                    "{found:?}"
                );
                continue;
            }
            // A private room's details are for its members and invitees.
            let expected = (!room.has_ended).then(|| match model.listing(user, Chat::Room(number)) {
                None if number == PRIVATE => (None, BTreeSet::new(), false),
                _ => (Some(room.founder), room.managers.clone(), true),
            });
            check!(
                found == expected,
                "details of a room",
                "{found:?} instead of {expected:?}"
            );
        }
        Ok(())
    }

    async fn download(&self, device: Device, path: &str) -> Vec<Marker> {
        let port = self.driver.subject.sites[device as usize].client_port;
        markers(&http::request(port, "GET", path, &[]).await.unwrap().1)
    }

    /// A download path ends with its user's access to the message.
    pub(crate) async fn check_paths(&self) -> Checked {
        for (user, target, path) in &self.driver.paths {
            let message = self
                .model
                .messages
                .get(target)
                .filter(|_| !self.model.deleted.contains(user));
            let is_readable = message.is_some_and(|message| self.model.can_read(*user, message));
            for device in DEVICES {
                check!(
                    is_readable || self.download(device, path).await.is_empty(),
                    "visibility of files",
                    "user {user} can still download {target}"
                );
            }
        }
        Ok(())
    }

    /// Command 21 returns no reactions.
    async fn check_pages(&mut self, user: User, chat: Chat) -> Checked {
        self.until(|received| !received.pages.is_empty()).await;
        let messages = std::mem::take(&mut self.driver.received.pages)
            .into_iter()
            .flatten();
        let items = messages.map(|message| TimHistoryItem {
            message,
            ..TimHistoryItem::default()
        });
        let expected = self.model.history(user, chat).map(|message| Message {
            reactions: [].into(),
            ..message.clone()
        });
        self.check_messages(user, items.collect(), Vec::from_iter(expected).iter())
    }

    /// The other reads of messages return a part of history, and all of that part.
    fn check_selection(
        &self,
        marker: Marker,
        user: User,
        request: Request,
        items: Vec<TimHistoryItem>,
    ) -> Checked {
        let history = |chat: Chat| self.model.history(user, chat);
        match request {
            Request::History(chat) => self.check_messages(user, items, history(chat)),
            Request::Newer(chat, after) => {
                let items = items.into_iter().rev().collect();
                self.check_messages(user, items, history(chat).filter(|one| one.id > after))
            }
            Request::Pins(chat) => self.check_messages(
                user,
                items,
                history(chat).filter(|one| self.model.pins.contains(&one.id)),
            ),
            Request::Mentions => {
                let mentions = self.model.mentions(user).into_iter();
                self.check_messages(user, items, mentions.map(|(_, message)| message))
            }
            Request::Search(chat) => {
                let matches = |one: &&Message| text(one.text).contains(&needle(marker).to_lowercase());
                let expected = Vec::from_iter(self.model.history(user, chat).filter(matches));
                let chats = items
                    .iter()
                    .map(|item| self.driver.chat(user, item.peer.as_deref(), item.room.as_deref()));
                let chats = Vec::from_iter(chats);
                self.check_messages(user, items, expected.iter().copied())?;
                check!(
                    expected.iter().map(|one| &one.chat).eq(&chats),
                    "search",
                    "the conversations are {chats:?}"
                );
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// A message keeps its ID, its quote and its room, and has its latest text.
    fn check_messages<'m>(
        &self,
        user: User,
        items: Vec<TimHistoryItem>,
        expected: impl Iterator<Item = &'m Message>,
    ) -> Checked {
        let (ids, found): (Vec<_>, Vec<_>) = items
            .into_iter()
            .map(
                |TimHistoryItem {
                     message, reactions, ..
                 }| {
                    let reactions = reactions
                        .into_iter()
                        .flatten()
                        .flat_map(|one| markers(one.text.as_bytes()));
                    let content = (marker_of(&message), BTreeSet::from_iter(reactions));
                    let mut extend = message.extend.unwrap_or_default();
                    let room = message
                        .room_tid
                        .map(|room| self.driver.chat(user, None, Some(&room.node)));
                    (
                        (
                            message.id,
                            extend.remove(REPLY_TO),
                            room,
                            extend.contains_key(INCOMPLETE),
                        ),
                        content,
                    )
                },
            )
            .unzip();
        let (expected_ids, expected): (Vec<_>, Vec<_>) = expected
            .map(|message| {
                let quote = message.quote.map(|quoted| self.driver.mids[&quoted].to_string());
                let room = message
                    .within
                    .map(Chat::Room)
                    .or(matches!(message.chat, Chat::Room(_)).then_some(message.chat));
                (
                    (Some(message.id as i64), quote, room, message.is_incomplete),
                    (
                        Some(message.text),
                        BTreeSet::from_iter(message.reactions.values().copied()),
                    ),
                )
            })
            .unzip();
        check!(found == expected, "history", "{found:?} instead of {expected:?}");
        check!(
            ids == expected_ids,
            "every copy has the same ID, quote, room and completeness",
            "{ids:?} instead of {expected_ids:?}"
        );
        Ok(())
    }
}
