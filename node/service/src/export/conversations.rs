//! Reads the relations and messages of accounts and rooms. Each method returns where it has stopped if the
//! page is full.

use super::cursor::Resume;
use super::output::{Output, PAGE_BYTES, Party};
use super::records;
use crate::account_index::ListedAccount;
use crate::chat::{Chat, PAGE_MESSAGES_MAX, Visibility};
use crate::content::allow_list::is_encrypted;
use crate::error::Error;
use crate::history::item::item;
use std::collections::{BTreeMap, BTreeSet};
use tim_core::conversation::{Entry, Prefix, Room};
use tim_core::id::{AccountId, ConversationId, Mid, RoomId, Seq};
use tim_core::inbox::HistoryRange;
use tim_core::placement;
use tim_import_format::{Attachment, Reaction, Record, Time};
use tim_store::{Annotated, Listed, PageShape};
use tim_wire::extension::TimHistoryItem;
use tim_wire::extension::message::ATTACHMENT;

#[derive(Clone, Copy)]
enum Between<'a> {
    Accounts(&'a AccountId, &'a AccountId),
    Members(&'a RoomId),
}

fn start_of(conversation: ConversationId) -> Resume {
    Resume {
        conversation,
        after: Mid(0),
        member: None,
    }
}

/// Returns the cleared messages of one view if all the others have cleared them too, and otherwise none.
fn cleared_by_all(views: &[Visibility]) -> Prefix {
    let is_common = |prefix: &Prefix| views.iter().all(|view| view.cleared.includes(prefix));
    views
        .iter()
        .map(|view| view.cleared)
        .find(is_common)
        .unwrap_or_default()
}

impl Output<'_> {
    #[crate::boxed]
    pub(super) async fn account(
        &mut self,
        listed: &ListedAccount,
        resume: Option<Resume>,
    ) -> Result<Option<Resume>, Error> {
        let me = &listed.account.id;
        let runtime = &self.service.runtime;
        let mut peers = BTreeMap::from([(placement::direct_conversation(me, me), me.clone())]);
        for entry in runtime.databases.listed(me).await? {
            if let Listed::Direct(peer) = entry.what
                && !peer.is_reserved()
            {
                peers.insert(entry.conversation, peer);
            }
        }
        self.meet(peers.values().cloned().collect::<BTreeSet<_>>())
            .await?;
        if resume.is_none() {
            let sign_ons = runtime.databases.device_list(me).await?.sign_ons;
            self.add(records::account(&runtime.ids, listed, &sign_ons));
            self.count_waiting(placement::system_conversation(me), me, Seq(0))
                .await?;
            let conversations = Vec::from_iter(peers.keys().copied());
            let states = runtime.databases.conversation_states(&conversations).await?;
            for (peer, state) in peers.values().zip(states) {
                match (self.party(peer), records::relation(me, peer, state.relations)) {
                    (Party::Live, Some(record)) => self.add(record),
                    (Party::Foreign, _) => {
                        self.warn("conversations left out because the peer has another domain")
                    }
                    _ => {}
                }
            }
        }
        for (conversation, peer) in &peers {
            let start = match (resume, self.party(peer)) {
                (_, Party::Foreign) => continue,
                // The peer's part of the export has these messages.
                (_, Party::Live) if peer < me => continue,
                (Some(resume), _) if *conversation < resume.conversation => continue,
                (Some(resume), _) if *conversation == resume.conversation => resume,
                _ => start_of(*conversation),
            };
            if let Some(stop) = self.messages(Between::Accounts(me, peer), start).await? {
                return Ok(Some(stop));
            }
            self.direct_readers(me, peer).await?;
        }
        Ok(None)
    }

    #[crate::boxed]
    pub(super) async fn room(
        &mut self,
        room: &Room,
        resume: Option<Resume>,
    ) -> Result<Option<Resume>, Error> {
        let runtime = &self.service.runtime;
        let conversation = placement::room_conversation(&room.id);
        let states = runtime.databases.conversation_states(&[conversation]).await?;
        // An import would turn it into a room without encryption.
        if states.iter().any(|state| state.key_epoch != 0) || runtime.ids.is_network_room(room.id.as_str()) {
            self.warn("rooms left out because they are end-to-end encrypted");
            return Ok(None);
        }
        self.meet_room(room);
        if resume.is_none() {
            self.add(records::room(room));
        }
        let at = Resume {
            conversation,
            ..resume.unwrap_or(start_of(conversation))
        };
        if at.member.is_none() {
            let stop = self.messages(Between::Members(&room.id), at).await?;
            if stop.is_some() {
                return Ok(stop);
            }
        }
        let member = self.room_readers(room, at.member.unwrap_or(0)).await?;
        Ok(member.map(|_| Resume { member, ..at }))
    }

    async fn messages(&mut self, between: Between<'_>, mut at: Resume) -> Result<Option<Resume>, Error> {
        let databases = &self.service.runtime.databases;
        let mut wanted = Visibility::all();
        while !self.is_full() {
            let range = HistoryRange::After(at.after);
            let shape = PageShape::MESSENGER;
            let page = databases.annotated_history(
                &at.conversation,
                &wanted,
                range,
                PAGE_MESSAGES_MAX,
                PAGE_BYTES,
                shape,
            );
            let messages = page.await?.messages;
            self.reads += 1;
            if messages.is_empty() {
                return Ok(None);
            }
            let views = self.views(between).await?;
            wanted.cleared = cleared_by_all(&views);
            let mut authors = BTreeSet::new();
            for (entry, annotated) in &messages {
                authors.extend(
                    annotated
                        .annotations
                        .reactions
                        .keys()
                        .chain([&entry.sender])
                        .cloned(),
                );
            }
            self.meet(authors).await?;
            for (entry, annotated) in &messages {
                at.after = entry.mid();
                if views.iter().any(|view| view.shows(entry)) {
                    self.message(between, entry, annotated).await?;
                }
            }
        }
        Ok(Some(at))
    }

    /// An administrator reads a direct conversation as one of its accounts, and so not what both have
    /// cleared.
    async fn views(&self, between: Between<'_>) -> Result<Vec<Visibility>, Error> {
        let Between::Accounts(one, other) = between else {
            return Ok(vec![Visibility::all()]);
        };
        let mut views = Vec::new();
        for (viewer, peer) in [(one, other), (other, one)] {
            if self.party(viewer) == Party::Live {
                views.push(
                    self.service
                        .access
                        .readable(viewer, &Chat::Peer(peer.clone()))
                        .await?,
                );
            }
        }
        Ok(views)
    }

    /// Returns a message's content, or the warning if it is left out. Its sender must have been met.
    pub(super) fn content(
        &self,
        entry: &Entry,
        annotated: &Annotated,
    ) -> Result<TimHistoryItem, Option<&'static str>> {
        match (self.party(&entry.sender), item(entry, annotated, &entry.sender)) {
            (Party::Erased, _) => Err(None),
            (Party::Foreign, _) => Err(Some("messages left out because the sender has another domain")),
            (_, None) => Err(Some("messages left out because they are damaged")),
            (_, Some(shown)) if is_encrypted(&shown.message) => {
                Err(Some("messages left out because they are end-to-end encrypted"))
            }
            (_, Some(shown)) => Ok(shown),
        }
    }

    #[crate::boxed]
    async fn message(
        &mut self,
        between: Between<'_>,
        entry: &Entry,
        annotated: &Annotated,
    ) -> Result<(), Error> {
        let shown = match self.content(entry, annotated) {
            Ok(shown) => shown,
            Err(warning) => {
                if let Some(description) = warning {
                    self.warn(description);
                }
                return Ok(());
            }
        };
        let has_file = shown
            .message
            .extend
            .as_ref()
            .is_some_and(|extend| extend.contains_key(ATTACHMENT));
        let mut record = records::message(entry, shown.message);
        record.edited_at = shown
            .edited_at
            .map(|edited_ns| Time(edited_ns.max(entry.timestamp_ns)));
        if has_file {
            record.file = self.file(entry).await?;
        }
        self.declare(&entry.sender);
        match between {
            Between::Members(room) => record.room = Some(records::id(room.as_str())),
            Between::Accounts(one, other) => {
                let to = if entry.sender == *one { other } else { one };
                self.declare(to);
                if let Some(room) = &record.room {
                    self.meet_room_id(room).await?;
                }
                record.to = Some(records::id(to.as_str()));
            }
        }
        for reaction in shown.reactions.into_iter().flatten() {
            if let Ok(author) = AccountId::new(reaction.account)
                && matches!(self.party(&author), Party::Live | Party::Deleted)
                && !reaction.text.is_empty()
                && reaction.data.is_none()
            {
                self.declare(&author);
                record.reactions.push(Reaction {
                    account: records::id(author.as_str()),
                    text: reaction.text,
                });
            }
        }
        self.add(Record::Message(Box::new(record)));
        Ok(())
    }

    async fn file(&mut self, entry: &Entry) -> Result<Option<Attachment>, Error> {
        self.reads += 1;
        match self.service.attachments.locate(entry).await {
            Ok(download) => Ok(Some(Attachment {
                path: format!("files/{}", entry.key),
                name: Some(download.name),
                media_type: Some(download.media_type),
            })),
            Err(Error::Attachment(_)) => {
                self.warn("files that are no longer stored");
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}
