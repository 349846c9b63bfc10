//! Compares the responses to reads with the model.

use crate::action::{Chat, DEVICES, Device, Marker, Request, USERS, User};
use crate::checker::{Checked, Checker, Violation, check};
use crate::driver::markers;
use crate::state::{Listing, Room};
use crate::support::http;
use std::collections::{BTreeMap, BTreeSet};
use tim_wire::extension::message::REPLY_TO;
use tim_wire::extension::{TimConversation, TimResponse};
use tim_wire::structs::node_kind;
use tim_wire::{Encoding, TimMessage, WireStruct as _};

fn marker_of(message: &TimMessage) -> Option<Marker> {
    markers(&message.encode_payload(Encoding::Json)).pop()
}

pub(crate) fn listing_of(item: &TimConversation) -> Listing<'_> {
    item.contact.as_deref().map_or_else(
        || Listing::Room {
            members: item.members.unwrap() as usize,
            is_leader: item.moderator.unwrap(),
            is_muted: item.muted_until.is_some(),
            settings: [item.closed, item.history_hidden].map(Option::unwrap),
        },
        Listing::Contact,
    )
}

impl Checker<'_> {
    /// Checks the response to an allowed request.
    pub(crate) async fn check_response(
        &mut self,
        (user, device): (User, Device),
        request: Request,
        response: Option<TimResponse>,
    ) -> Checked {
        match (request, response) {
            (Request::History(chat), response) => self.check_history(user, chat, response).await?,
            (Request::List, Some(response)) => {
                let list = response.conversations.unwrap_or_default();
                self.check_listings(user, &list)?;
                self.check_previews(user, &list)?;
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
                check!(found == [target], "download", "the file holds {found:?}");
                self.driver.paths.push((user, target, path));
            }
            _ => {}
        }
        Ok(())
    }

    fn receipts(&self, user: User, chat: Chat) -> BTreeMap<User, i64> {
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
        for (room, id) in model.rooms.iter().zip(&driver.rooms) {
            let found = details.remove(id).map(|room| {
                let managers = room.managers.iter().flatten().map(|manager| driver.user(manager));
                (
                    driver.user(room.founder.as_ref().unwrap()),
                    BTreeSet::from_iter(managers),
                )
            });
            let expected = (!room.has_ended).then(|| (room.founder, room.managers.clone()));
            check!(found == expected, "leaders", "{found:?} instead of {expected:?}");
        }
        Ok(())
    }

    /// The list holds the user's rooms and contacts, with its preference and the read positions that it may see.
    fn check_listings(&self, user: User, list: &[TimConversation]) -> Checked {
        let chat_of =
            |item: &TimConversation| self.driver.chat(user, item.peer.as_deref(), item.room.as_deref());
        for chat in Chat::all() {
            let listing = self.model.listing(user, chat);
            let Some(item) = list.iter().find(|item| chat_of(item) == chat) else {
                let needs_message = matches!(listing, None | Some(Listing::Contact("none" | "self")));
                check!(needs_message, "conversation list", "it lacks {chat:?}");
                continue;
            };
            let receipts = self.receipts(user, chat);
            let peer = chat.peer_of(user).filter(|peer| *peer != user);
            let positions = [Some(user), peer].map(|reader| receipts.get(&reader?).copied());
            let expected = (listing, self.model.muted_chats.contains(&(user, chat)), positions);
            let found = (
                Some(listing_of(item)),
                item.muted,
                [item.read_mid, item.peer_read_mid],
            );
            check!(
                found == expected,
                "conversation list",
                "{chat:?} is {found:?} instead of {expected:?}"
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

    /// A message keeps its ID, its quote and its room, and has its latest text. Only command 98 returns reactions.
    async fn check_history(&mut self, user: User, chat: Chat, response: Option<TimResponse>) -> Checked {
        let has_reactions = response.is_some();
        let found: Vec<_> = match response {
            Some(response) => response
                .messages
                .unwrap_or_default()
                .into_iter()
                .map(|item| {
                    let reactions = item.reactions.into_iter().flatten();
                    (
                        item.message,
                        reactions
                            .flat_map(|reaction| markers(reaction.text.as_bytes()))
                            .collect(),
                    )
                })
                .collect(),
            None => {
                self.until(|received| !received.pages.is_empty()).await;
                self.driver
                    .received
                    .pages
                    .drain(..)
                    .flatten()
                    .map(|message| (message, BTreeSet::new()))
                    .collect()
            }
        };
        let (ids, found): (Vec<_>, Vec<_>) = found
            .into_iter()
            .map(|(message, reactions)| {
                let text = marker_of(&message);
                let quote = message.extend.and_then(|mut extend| extend.remove(REPLY_TO));
                let room = message
                    .room_tid
                    .map(|room| self.driver.chat(user, None, Some(&room.node)));
                ((message.id, quote, room), (text, reactions))
            })
            .unzip();
        let (expected_ids, expected): (Vec<_>, Vec<_>) = self
            .model
            .history(user, chat)
            .map(|(marker, message)| {
                let reactions = message.reactions.values().copied().filter(|_| has_reactions);
                let quote = self
                    .model
                    .quoted(marker, chat)
                    .map(|quoted| self.driver.mids[&quoted].to_string());
                let room = message
                    .within
                    .map(Chat::Room)
                    .or(matches!(chat, Chat::Room(_)).then_some(chat));
                (
                    (Some(marker as i64), quote, room),
                    (Some(message.text), reactions.collect::<BTreeSet<_>>()),
                )
            })
            .unzip();
        check!(found == expected, "history", "{found:?} instead of {expected:?}");
        check!(
            ids == expected_ids,
            "every copy has the same ID, quote and room",
            "{ids:?} instead of {expected_ids:?}"
        );
        Ok(())
    }

    /// Order, previews and unread counts follow from the messages that the user can read.
    fn check_previews(&self, user: User, list: &[TimConversation]) -> Checked {
        let mut found = Vec::from_iter(list.iter().map(|item| {
            let chat = self.driver.chat(user, item.peer.as_deref(), item.room.as_deref());
            (
                chat,
                item.preview.as_ref().and_then(marker_of),
                item.unread as usize,
            )
        }));
        let newest = Chat::all().filter_map(|chat| self.model.history(user, chat).next());
        let mut newest: Vec<_> = newest.collect();
        newest.sort_by_key(|(marker, _)| std::cmp::Reverse(*marker));
        let mut expected: Vec<_> = newest
            .iter()
            .map(|(_, message)| {
                (
                    message.chat,
                    Some(message.text),
                    self.model.unread(user, message.chat),
                )
            })
            .collect();
        // An open friend request takes the place of the preview.
        let is_plain = |(chat, ..): &(Chat, _, _)| {
            !chat
                .peer_of(user)
                .is_some_and(|peer| self.model.has_open_request(user, peer))
        };
        found.retain(|item| is_plain(item) && (item.1.is_some() || item.2 > 0));
        expected.retain(is_plain);
        check!(
            found == expected,
            "conversation list",
            "{found:?} instead of {expected:?}"
        );
        Ok(())
    }
}
