//! Reads the relations and messages of accounts and rooms. Each method returns where it has stopped if the
//! page is full.

use super::cursor::{Cursor, Resume};
use super::output::{Output, Party};
use super::preload::Upcoming;
use super::records;
use crate::access::entitled_in_direct;
use crate::account_index::{ListedAccount, ListedRoom};
use crate::chat::{PAGE_MESSAGES_MAX, Visibility};
use crate::content::allow_list::is_encrypted;
use crate::error::Error;
use crate::history::item::item;
use std::collections::{BTreeMap, BTreeSet};
use tim_core::conversation::{Entry, Prefix, Relations, Room};
use tim_core::device::sign_on::SignOns;
use tim_core::id::{AccountId, ConversationId, Mid, RoomId, Seq};
use tim_core::inbox::HistoryRange;
use tim_core::placement;
use tim_import_format::{Attachment, Reaction, Record, Time};
use tim_store::{AccountList, Annotated, Listed};
use tim_wire::extension::TimHistoryItem;
use tim_wire::extension::message::ATTACHMENT;

/// The most rows of the lists that are read together.
const LIST_ROWS_MAX: usize = 8_192;

/// An account with its direct conversations.
struct Person<'a> {
    listed: &'a ListedAccount,
    /// `None` unless an earlier page has begun it.
    resume: Option<Resume>,
    peers: BTreeMap<ConversationId, AccountId>,
}

impl<'a> Person<'a> {
    fn new(listed: &'a ListedAccount, list: AccountList, cursor: Cursor) -> Self {
        let me = &listed.account.id;
        let mut peers = BTreeMap::from([(placement::direct_conversation(me, me), me.clone())]);
        for entry in list.conversations {
            if let Listed::Direct(peer) = entry.what
                && !peer.is_reserved()
            {
                peers.insert(entry.conversation, peer);
            }
        }
        Self {
            listed,
            resume: cursor.within(listed.position),
            peers,
        }
    }
}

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
        member_key: None,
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
    pub(super) async fn accounts(
        &mut self,
        page: &[ListedAccount],
        cursor: Cursor,
    ) -> Result<Option<Cursor>, Error> {
        let databases = &self.service.runtime.databases;
        let ids = Vec::from_iter(page.iter().map(|listed| listed.account.id.clone()));
        if let Some(lists) = databases.lists_within(&ids, LIST_ROWS_MAX).await? {
            let mut people = Vec::with_capacity(page.len());
            for (listed, list) in page.iter().zip(lists) {
                people.push(Person::new(listed, list, cursor));
            }
            return self.people(&people, cursor).await;
        }
        // Lists of this length fill their own batches.
        for listed in page {
            let list = databases.list_of(&listed.account.id).await?;
            let people = [Person::new(listed, list, cursor)];
            let stop = self.people(&people, cursor).await?;
            if stop.is_some() {
                return Ok(stop);
            }
        }
        Ok(None)
    }

    async fn people(&mut self, people: &[Person<'_>], cursor: Cursor) -> Result<Option<Cursor>, Error> {
        let databases = &self.service.runtime.databases;
        let mut ids = Vec::new();
        let mut peers = BTreeSet::new();
        let mut related = Vec::new();
        for person in people {
            ids.push(person.listed.account.id.clone());
            peers.extend(person.peers.values().cloned());
            if person.resume.is_none() {
                related.extend(person.peers.keys().copied());
            }
        }
        self.meet(peers).await?;
        let devices = databases.device_lists(&ids).await?;
        let states = databases.conversation_states(&related).await?;
        let mut relations = BTreeMap::new();
        for (conversation, state) in related.into_iter().zip(states) {
            relations.insert(conversation, state.relations);
        }
        for person in people {
            self.announce(person);
        }
        for (person, devices) in people.iter().zip(devices) {
            let me = &person.listed.account.id;
            if person.resume.is_none() {
                self.account(person, &devices.sign_ons, &relations).await?;
            }
            for (peer, start) in self.due(person) {
                self.reach(&start.conversation).await?;
                if let Some(stop) = self.messages(Between::Accounts(me, &peer), start).await? {
                    return Ok(Some(cursor.inside(person.listed.position, stop)));
                }
                self.direct_readers(me, &peer).await?;
            }
        }
        Ok(None)
    }

    /// Lists an account's conversations in the order in which [`Self::people`] visits them.
    fn announce(&mut self, person: &Person<'_>) {
        let me = &person.listed.account.id;
        if person.resume.is_none() {
            self.preloaded.upcoming.push_back(Upcoming {
                conversation: placement::system_conversation(me),
                readers: vec![me.clone()],
            });
        }
        for (peer, start) in self.due(person) {
            self.preloaded.upcoming.push_back(Upcoming {
                conversation: start.conversation,
                readers: vec![me.clone(), peer, AccountId::system()],
            });
        }
    }

    /// Returns the peers whose messages remain for an account's part of the export, and where they begin.
    fn due(&self, person: &Person<'_>) -> Vec<(AccountId, Resume)> {
        let mut due = Vec::new();
        for (conversation, peer) in &person.peers {
            let start = match (person.resume, self.party(peer)) {
                (_, Party::Foreign) => continue,
                // The peer's part of the export has these messages.
                (_, Party::Live) if *peer < person.listed.account.id => continue,
                (Some(resume), _) if *conversation < resume.conversation => continue,
                (Some(resume), _) if *conversation == resume.conversation => resume,
                _ => start_of(*conversation),
            };
            due.push((peer.clone(), start));
        }
        due
    }

    /// Adds the records of an account and of its relations.
    async fn account(
        &mut self,
        person: &Person<'_>,
        sign_ons: &SignOns,
        relations: &BTreeMap<ConversationId, Relations>,
    ) -> Result<(), Error> {
        let me = &person.listed.account.id;
        let record = records::account(&self.service.runtime.ids, person.listed, sign_ons);
        self.add(record);
        let system = placement::system_conversation(me);
        self.reach(&system).await?;
        for rows in self.readers_of(system, vec![me.clone()]).await? {
            self.count_waiting(system, &rows.position, Seq(0)).await?;
        }
        for (conversation, peer) in &person.peers {
            let relations = relations.get(conversation).copied().unwrap_or_default();
            match (self.party(peer), records::relation(me, peer, relations)) {
                (Party::Live, Some(record)) => self.add(record),
                (Party::Foreign, _) => {
                    self.warn("conversations left out because the peer has another domain")
                }
                _ => {}
            }
        }
        Ok(())
    }

    #[crate::boxed]
    pub(super) async fn rooms(
        &mut self,
        page: &[ListedRoom],
        cursor: Cursor,
    ) -> Result<Option<Cursor>, Error> {
        for listed in page {
            self.preloaded.upcoming.push_back(Upcoming {
                conversation: placement::room_conversation(&listed.room.id),
                readers: vec![AccountId::system()],
            });
        }
        for listed in page {
            if let Some(stop) = self.room(&listed.room, cursor.within(listed.position)).await? {
                return Ok(Some(cursor.inside(listed.position, stop)));
            }
        }
        Ok(None)
    }

    #[crate::boxed]
    async fn room(&mut self, room: &Room, resume: Option<Resume>) -> Result<Option<Resume>, Error> {
        let runtime = &self.service.runtime;
        let conversation = placement::room_conversation(&room.id);
        self.reach(&conversation).await?;
        let state = self.state_of(&conversation).await?;
        // An import would turn it into a room without encryption.
        if state.key_epoch != 0 || runtime.ids.is_network_room(room.id.as_str()) {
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
        self.room_readers(room, at).await
    }

    async fn messages(&mut self, between: Between<'_>, mut at: Resume) -> Result<Option<Resume>, Error> {
        let mut wanted = Visibility::all();
        while !self.is_full() {
            let range = HistoryRange::After(at.after);
            let messages = self
                .history(&at.conversation, &wanted, range, PAGE_MESSAGES_MAX)
                .await?;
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
                        .chain(&entry.audience)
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
    async fn views(&mut self, between: Between<'_>) -> Result<Vec<Visibility>, Error> {
        let Between::Accounts(one, other) = between else {
            return Ok(vec![Visibility::all()]);
        };
        let mut viewers = vec![one.clone(), other.clone()];
        viewers.retain(|viewer| self.party(viewer) == Party::Live);
        let conversation = placement::direct_conversation(one, other);
        let mut views = Vec::new();
        for rows in self.readers_of(conversation, viewers).await? {
            views.push(entitled_in_direct(rows.own.member.as_ref()).without(rows.own.state.cleared));
        }
        Ok(views)
    }

    /// Returns a message's content, or the warning if it is left out. Its sender and audience must have been
    /// met.
    pub(super) fn content(
        &self,
        entry: &Entry,
        annotated: &Annotated,
    ) -> Result<TimHistoryItem, Option<&'static str>> {
        let is_live = |member: &AccountId| self.party(member) == Party::Live;
        let sender = if !entry.is_by_backend() {
            self.party(&entry.sender)
        } else if entry.audience.iter().all(is_live) {
            Party::Live
        } else {
            // The deletion of its only reader erases it.
            Party::Erased
        };
        match (sender, item(entry, annotated, &entry.sender)) {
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
        if !entry.is_by_backend() {
            self.declare(&entry.sender);
        } else if let Some(displayed) = records::mark_as_backend(&mut record, entry) {
            if self.party(&displayed) == Party::Foreign {
                self.meet(BTreeSet::from([displayed.clone()])).await?;
            }
            // The message is the backend's, so it outlasts the account that it displays.
            if self.party(&displayed) == Party::Live {
                record.from = Some(records::id(displayed.as_str()));
            }
        }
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
