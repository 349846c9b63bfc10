//! Compares the conversation list with the model.

use crate::model::action::{Chat, User};
use crate::model::checker::{Checked, Checker, Violation, check};
use crate::model::driver::Driver;
use crate::model::reads::marker_of;
use crate::model::state::Listing;
use tim_wire::extension::TimConversation;

impl Driver<'_> {
    pub(crate) fn listing_of<'i>(&self, item: &'i TimConversation) -> Listing<'i> {
        match (&item.contact, item.invited) {
            (Some(contact), _) => Listing::Contact(contact),
            (_, Some(true)) => Listing::Invitation {
                inviter: item.invited_by.as_ref().map(|inviter| self.user(inviter)),
            },
            _ => Listing::Room {
                members: item.members.unwrap() as usize,
                is_leader: item.moderator.unwrap(),
                is_muted: item.muted_until.is_some(),
                settings: [
                    item.closed.unwrap(),
                    item.history_hidden.unwrap(),
                    item.announcement.is_some(),
                ],
            },
        }
    }
}

impl Checker<'_> {
    /// The list holds the user's rooms and contacts, with its preference and the read positions that it may see.
    pub(crate) fn check_listings(&self, user: User, list: &[TimConversation]) -> Checked {
        let chat_of =
            |item: &TimConversation| self.driver.chat(user, item.peer.as_deref(), item.room.as_deref());
        for chat in Chat::all() {
            let listing = self
                .model
                .listing(user, chat)
                .filter(|_| !self.model.is_hidden(user, chat));
            let Some(item) = list.iter().find(|item| chat_of(item) == chat) else {
                let needs_message = matches!(listing, None | Some(Listing::Contact("none" | "self")));
                check!(needs_message, "conversation list", "it lacks {chat:?}");
                continue;
            };
            let receipts = self.receipts(user, chat);
            let peer = chat.peer_of(user).filter(|peer| *peer != user);
            let [own, peers] = [Some(user), peer].map(|reader| receipts.get(&reader?).copied());
            let cleared = self
                .model
                .cleared
                .get(&(user, chat))
                .map(|message| self.driver.mids[message]);
            let (mut found, mut expected) = (
                (
                    Some(self.driver.listing_of(item)),
                    Some((item.muted, [item.read_mid, item.peer_read_mid, item.cleared_mid])),
                ),
                (
                    listing,
                    Some((
                        self.model.muted_chats.contains(&(user, chat)),
                        [own, peers, cleared],
                    )),
                ),
            );
            // An invitation need not show what is left of an earlier membership.
            if item.invited.is_some() {
                (found.1, expected.1) = (None, None);
            }
            check!(
                found == expected,
                "conversation list",
                "{chat:?} is {found:?} instead of {expected:?}"
            );
        }
        Ok(())
    }

    /// Order, previews and the counts of unread messages and mentions follow from the messages that the user can read.
    pub(crate) fn check_previews(&self, user: User, list: &[TimConversation]) -> Checked {
        let mut found = Vec::from_iter(list.iter().map(|item| {
            let chat = self.driver.chat(user, item.peer.as_deref(), item.room.as_deref());
            (
                chat,
                item.preview.as_ref().and_then(marker_of),
                (item.unread as usize, item.mentions.unwrap_or_default() as usize),
            )
        }));
        let listed = Chat::all().filter(|chat| !self.model.is_hidden(user, *chat));
        let newest = listed.filter_map(|chat| self.model.history(user, chat).next());
        let mut newest: Vec<_> = newest.collect();
        newest.sort_by_key(|message| std::cmp::Reverse(message.id));
        let mut expected: Vec<_> = newest
            .iter()
            .map(|message| {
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
        found.retain(|item| is_plain(item) && (item.1.is_some() || item.2 != (0, 0)));
        expected.retain(is_plain);
        check!(
            found == expected,
            "conversation list",
            "{found:?} instead of {expected:?}"
        );
        Ok(())
    }
}
