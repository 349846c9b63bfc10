//! Compares the conversation list with the model, both as loaded without a token and as kept current by
//! syncs.

use crate::model::action::{Chat, DEVICES, Device, USERS, User};
use crate::model::checker::{Checked, Checker, Violation, check};
use crate::model::driver::Driver;
use crate::model::reads::marker_of;
use crate::model::state::Listing;
use crate::support::caches::SyncedList;
use tim_wire::extension::{TimConversation, TimMention, TimResponse};

/// Returns the device that syncs a user's list between steps. Each node has half of them.
pub(crate) fn syncing_device(user: User) -> Device {
    DEVICES[user % DEVICES.len()]
}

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
    /// A list that was loaded without a token agrees with the model, and a sync of the device's copy has the
    /// same result.
    pub(crate) async fn check_loaded_list(
        &mut self,
        caller: (User, Device),
        response: TimResponse,
    ) -> Checked {
        self.check_list(caller.0, response.conversations.as_deref().unwrap_or_default())?;
        let mut loaded = SyncedList::default();
        loaded.apply(response);
        let mut synced = self.sync_list(caller).await;
        self.refresh_mentions(caller.0, &mut synced);
        self.refresh_mentions(caller.0, &mut loaded.conversations);
        check!(
            synced == loaded.conversations,
            "synced list",
            "{synced:?} instead of {:?}",
            loaded.conversations
        );
        Ok(())
    }

    /// One sync makes a copy that differs from the model agree with it. It must come before the
    /// conversation's next change, which would hide that a node has missed this one.
    pub(crate) async fn sync_outdated_lists(&mut self) -> Checked {
        for user in 0..USERS {
            let caller = (user, syncing_device(user));
            let copy = self.lists.get(&caller);
            let is_current = copy.is_some_and(|copy| self.check_list(user, &copy.conversations).is_ok());
            if !is_current && self.driver.online.contains_key(&caller) {
                let mut synced = self.sync_list(caller).await;
                self.refresh_mentions(user, &mut synced);
                self.check_list(user, &synced).map_err(|violation| Violation {
                    rule: "synced list",
                    detail: format!("{caller:?}: {}", violation.detail),
                })?;
            }
        }
        Ok(())
    }

    /// A block changes no room, so a synced copy keeps its mentions until the room's next change.
    fn refresh_mentions(&self, user: User, copy: &mut [TimConversation]) {
        let is_stale = |item: &&mut TimConversation| {
            item.room.is_some() && item.invited.is_none() && self.blockers.contains(&user)
        };
        for item in copy.iter_mut().filter(is_stale) {
            let chat = self.driver.chat(user, None, item.room.as_deref());
            let unseen = self.unseen_mids(user, chat).into_iter();
            let unseen = Vec::from_iter(unseen.map(|mid| TimMention { mid, read_mid: mid }));
            item.unseen_mentions = Some(unseen).filter(|unseen| !unseen.is_empty());
            let (_, mentions) = self.model.unread(user, chat);
            item.mentions = (mentions > 0).then_some(mentions as i32);
        }
    }

    fn unseen_mids(&self, user: User, chat: Chat) -> Vec<i64> {
        let unseen = self.model.unseen_mentions(user, chat).into_iter();
        unseen.map(|message| self.driver.mids[&message]).collect()
    }

    /// Syncs an online device's copy, and returns it.
    async fn sync_list(&mut self, caller: (User, Device)) -> Vec<TimConversation> {
        let copy = self.lists.entry(caller).or_default();
        let client = self.driver.online.get_mut(&caller).unwrap();
        // With short pages, later ones use the summaries that the first has read.
        while copy.sync_page(client, 2).await {}
        copy.conversations.clone()
    }

    fn check_list(&self, user: User, list: &[TimConversation]) -> Checked {
        self.check_listings(user, list)?;
        self.check_previews(user, list)
    }

    /// The list holds the user's rooms and contacts, with its preference and the read positions that it may
    /// see.
    fn check_listings(&self, user: User, list: &[TimConversation]) -> Checked {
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
            let mut found = (
                Some(self.driver.listing_of(item)),
                Some((item.muted, [item.read_mid, item.peer_read_mid, item.cleared_mid])),
            );
            let mut expected = (
                listing,
                Some((
                    self.model.muted_chats.contains(&(user, chat)),
                    [own, peers, cleared],
                )),
            );
            // An invitation need not show what is left of an earlier membership.
            if item.invited.is_some() {
                found.1 = None;
                expected.1 = None;
            }
            check!(
                found == expected,
                "conversation list",
                "{chat:?} is {found:?} instead of {expected:?}"
            );
            let unseen = item.unseen_mentions.iter().flatten();
            let found = (
                Vec::from_iter(unseen.map(|one| one.mid)),
                item.marked_unread.is_some(),
            );
            let expected = (
                self.unseen_mids(user, chat),
                self.model.marked_unread.contains(&(user, chat)),
            );
            check!(
                found == expected,
                "unseen mentions and the unread mark",
                "{chat:?} has {found:?} instead of {expected:?}"
            );
        }
        Ok(())
    }

    /// Order, previews and the counts of unread messages and mentions follow from the messages that the user
    /// can read.
    fn check_previews(&self, user: User, list: &[TimConversation]) -> Checked {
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
