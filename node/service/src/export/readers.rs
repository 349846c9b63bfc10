//! Exports each account's own view of a conversation: what is unread, cleared or hidden, and a member's mute.
//!
//! An import renumbers the messages, so a record gives each position as a message that the export has.

use super::cursor::Resume;
use super::output::{Output, Party};
use super::preload::ReaderRows;
use super::records;
use crate::chat::{PAGE_MESSAGES_MAX, Visibility};
use crate::error::Error;
use std::collections::BTreeSet;
use tim_core::conversation::import::Runs;
use tim_core::conversation::{Entry, MemberState, Room, RoomMember, Side, Window, Windows};
use tim_core::id::{AccountId, ConversationId, Mid, Seq};
use tim_core::inbox::HistoryRange;
use tim_core::placement;
use tim_import_format::{MessageRange, ReadPosition, Record};
use tim_node_runtime::clock;
use tim_store::Position;
use tim_store::import::Gap;

/// The most members in one page.
pub(super) const MEMBERS_MAX: usize = 200;
/// The most pages of history that a search for one message reads.
const SEARCH_PAGES_MAX: usize = 20;

/// An account in a conversation.
struct Reader<'a> {
    conversation: ConversationId,
    account: &'a AccountId,
    rows: &'a ReaderRows,
    runs: &'a Runs,
    /// Shows the messages that the export has although this account has cleared them.
    others: Option<Visibility>,
}

fn source_id(mid: Mid) -> String {
    mid.0.to_string()
}

impl Output<'_> {
    /// Adds the pending friend request of two accounts, and their read positions.
    #[crate::boxed]
    pub(super) async fn direct_readers(&mut self, one: &AccountId, other: &AccountId) -> Result<(), Error> {
        let databases = &self.service.runtime.databases;
        let conversation = placement::direct_conversation(one, other);
        if self.party(other) == Party::Erased {
            return Ok(());
        }
        let state = self.state_of(&conversation).await?;
        let accounts = vec![one.clone(), other.clone(), AccountId::system()];
        let rows = self.readers_of(conversation, accounts).await?;
        let of_one = &rows[0];
        let of_other = &rows[1];
        let of_system = &rows[2];
        if state.head > Seq(0) {
            self.count_pins(of_system);
        }
        if one == other || state.head == Seq(0) {
            self.count_preferences(&of_one.own.state);
            if one != other {
                self.count_preferences(&of_other.own.state);
            }
            return Ok(());
        }
        let runs = Runs::of(of_system.own.member.as_ref());
        for (account, rows, peer, of_peer) in [(one, of_one, other, of_other), (other, of_other, one, of_one)]
        {
            if self.party(account) != Party::Live {
                continue;
            }
            let mut reader = Reader {
                conversation,
                account,
                rows,
                runs: &runs,
                others: None,
            };
            let mut request = None;
            if self.party(peer) == Party::Live {
                reader.others = Some(Visibility::all().without(of_peer.own.state.cleared));
                if state.relations.waits(Side::of(peer, account)) {
                    request = databases.newest_friend_request(&conversation).await?;
                }
            }
            let record = request
                .as_ref()
                .and_then(|entry| records::friend_request(entry, account));
            let request = request.filter(|_| record.is_some());
            if let Some(record) = record {
                self.add(record);
            }
            if let Some(mut position) = self.read_position(&reader, request).await? {
                position.peer = Some(records::id(peer.as_str()));
                self.add(Record::Read(position));
            }
        }
        Ok(())
    }

    /// Adds a page of a room's members. Returns where they continue, if there are more.
    #[crate::boxed]
    pub(super) async fn room_readers(&mut self, room: &Room, at: Resume) -> Result<Option<Resume>, Error> {
        let conversation = at.conversation;
        let (mut rows, member_key) = self.member_page(at).await?;
        let from = at.member.unwrap_or(0);
        let hash = |row: &RoomMember| placement::hash(row.account.as_bytes());
        rows.retain(|row| hash(row) >= from && !row.account.is_reserved());
        rows.sort_unstable_by_key(hash);
        let mut accounts = Vec::from_iter(rows.iter().map(|row| row.account.clone()));
        self.meet(BTreeSet::from_iter(accounts.clone())).await?;
        accounts.push(AccountId::system());
        let readers = self.readers_of(conversation, accounts).await?;
        let of_system = &readers[rows.len()];
        if at.member.is_none() {
            self.count_pins(of_system);
        }
        let runs = Runs::of(of_system.own.member.as_ref());
        for (row, own) in rows.iter().zip(&readers) {
            if self.party(&row.account) != Party::Live {
                continue;
            }
            if row.standing.is_invited() {
                self.warn("open invitations to rooms, which are left out");
            }
            let mut hidden = Vec::new();
            if row.standing.is_member() && room.settings.history_hidden {
                hidden = self.hidden(conversation, &row.windows).await?;
            }
            for record in records::restricted_member(room, row, hidden, clock::wall_ms()) {
                self.add(record);
            }
            let reader = Reader {
                conversation,
                account: &row.account,
                rows: own,
                runs: &runs,
                others: Some(Visibility::all()),
            };
            if row.standing.is_member()
                && let Some(mut position) = self.read_position(&reader, None).await?
            {
                position.room = Some(records::id(room.id.as_str()));
                self.add(Record::Read(position));
            }
        }
        Ok(member_key.map(|_| Resume {
            member: Some(from),
            member_key,
            ..at
        }))
    }

    /// Returns the next rows of a room's members, and the last one's key if more follow.
    async fn member_page(&mut self, at: Resume) -> Result<(Vec<RoomMember>, Option<[u8; 16]>), Error> {
        if at.member_key.is_none()
            && let Some(rows) = self.preloaded_members(&at.conversation)
        {
            return Ok((rows, None));
        }
        let databases = &self.service.runtime.databases;
        let mut page = databases
            .room_members_after(&at.conversation, at.member_key, MEMBERS_MAX + 1)
            .await?;
        let mut last = None;
        if page.len() > MEMBERS_MAX {
            page.truncate(MEMBERS_MAX);
            last = page.last().map(|(key, _)| *key);
        }
        Ok((page.into_iter().map(|(_, row)| row).collect(), last))
    }

    /// The system's row holds a conversation's pins.
    fn count_pins(&mut self, of_system: &ReaderRows) {
        let pins = of_system.own.member.iter().flat_map(|row| row.pins.messages());
        self.warn_of(pins.count() as u64, "pins of messages, which are left out");
    }

    fn count_preferences(&mut self, state: &MemberState) {
        if state.pinned.is_set || state.muted.is_set || state.hidden_ns > 0 {
            self.warn(
                "conversations that an account has pinned, muted or once hidden, whose setting is left out",
            );
        }
    }

    /// Returns the messages before and between a member's windows.
    async fn hidden(
        &mut self,
        conversation: ConversationId,
        windows: &Windows,
    ) -> Result<Vec<MessageRange>, Error> {
        let mut ranges = Vec::new();
        let mut after = Seq(0);
        for window in windows.as_slice() {
            let until = Some(window.after);
            let gap = Visibility::within(Some(Windows::from_stored(vec![Window { after, until }])));
            if after < window.after
                && let Some(last) = self
                    .first_exported(conversation, &gap, HistoryRange::up_to(None))
                    .await?
            {
                let mut first = None;
                if after > Seq(0) {
                    first = self
                        .first_exported(conversation, &gap, HistoryRange::After(Mid(0)))
                        .await?;
                }
                ranges.push(MessageRange {
                    first: first.map(source_id),
                    last: source_id(last),
                });
            }
            after = window.until.unwrap_or(window.after);
        }
        Ok(ranges)
    }

    /// Returns the record without its conversation, unless the account has read everything and cleared
    /// nothing.
    async fn read_position(
        &mut self,
        reader: &Reader<'_>,
        request: Option<Entry>,
    ) -> Result<Option<ReadPosition>, Error> {
        let conversation = reader.conversation;
        let state = reader.rows.own.state;
        let member = reader.rows.own.member.as_ref();
        self.count_preferences(&state);
        let joined = member.and_then(|row| Some(row.windows.as_slice().last()?.after));
        let start = reader
            .runs
            .skip_forward(joined.unwrap_or(Seq(0)), state.unread_import);
        let (received, head) = self
            .count_waiting(conversation, &reader.rows.position, start)
            .await?;
        // Clients of upstream tim set no read position. Without one, a message counts as read once it is
        // received.
        let after = if state.read == Mid(0) {
            received
        } else {
            start.max(self.last_answer(reader, &state, received).await?)
        };
        let after = reader.runs.skip_forward(after, state.unread_import);
        let mut first_unread = None;
        if after < head {
            let unread = Visibility::after(after).without(state.cleared);
            first_unread = self
                .first_exported(conversation, &unread, HistoryRange::After(state.read))
                .await?;
        }
        // Every new device gets a pending request, but the messages after it must not arrive twice.
        let request = request.filter(|entry| entry.seq > received || entry.seq == head);
        let first_unread = first_unread
            .into_iter()
            .chain(request.map(|entry| entry.mid()))
            .min();
        let mut last_cleared = None;
        if let Some(others) = &reader.others
            && state.cleared.end() > Mid(0)
        {
            let range = HistoryRange::up_to(Some(state.cleared.end()));
            last_cleared = self.first_exported(conversation, others, range).await?;
        }
        Ok(first_unread.or(last_cleared).map(|_| ReadPosition {
            account: records::id(reader.account.as_str()),
            peer: None,
            room: None,
            first_unread: first_unread.map(source_id),
            last_cleared: last_cleared.map(source_id),
        }))
    }

    /// Warns of the messages after `start` that are not part of history, and that no device of the account
    /// has received. Returns the last entry that one has received, and the newest.
    #[crate::boxed]
    pub(super) async fn count_waiting(
        &mut self,
        conversation: ConversationId,
        position: &Position,
        start: Seq,
    ) -> Result<(Seq, Seq), Error> {
        let gap = Gap {
            conversation,
            after: position
                .cursors
                .iter()
                .map(|one| one.cursor)
                .fold(start, Seq::max),
            until: position.head,
        };
        if gap.after < gap.until {
            let count = self.count_outside_history(&gap).await?;
            self.warn_of(
                count,
                "waiting deliveries of application and system messages, which are left out",
            );
        }
        Ok((gap.after, gap.until))
    }

    /// Returns the account's newest message among the last received ones. It has read everything before that.
    async fn last_answer(
        &mut self,
        reader: &Reader<'_>,
        state: &MemberState,
        received: Seq,
    ) -> Result<Seq, Error> {
        let after = state.read.as_seq().unwrap_or(Seq(0));
        if after >= received {
            return Ok(after);
        }
        let until = Some(received);
        let part = Visibility::within(Some(Windows::from_stored(vec![Window { after, until }])));
        let range = HistoryRange::up_to(None);
        let messages = self
            .history(&reader.conversation, &part, range, PAGE_MESSAGES_MAX)
            .await?;
        let own = messages
            .iter()
            .map(|(entry, _)| entry)
            .filter(|entry| entry.sender == *reader.account && !entry.is_imported());
        Ok(own.map(|entry| entry.seq).fold(after, Seq::max))
    }

    /// Returns the first message in the direction of `range` that the export has.
    ///
    /// A backward search that gives up returns a message that is left out. An import then refuses the record,
    /// and does not show what should be hidden.
    #[crate::boxed]
    async fn first_exported(
        &mut self,
        conversation: ConversationId,
        visibility: &Visibility,
        mut range: HistoryRange,
    ) -> Result<Option<Mid>, Error> {
        let mut limit = 1;
        let mut left_out = None;
        for _ in 0..SEARCH_PAGES_MAX {
            let messages = self.history(&conversation, visibility, range, limit).await?;
            if messages.is_empty() {
                return Ok(None);
            }
            let mut parties = BTreeSet::new();
            for (entry, _) in &messages {
                parties.extend(entry.audience.iter().chain([&entry.sender]).cloned());
            }
            self.meet(parties).await?;
            for (entry, annotated) in &messages {
                let mid = entry.mid();
                if self.content(entry, annotated).is_ok() {
                    return Ok(Some(mid));
                }
                if matches!(range, HistoryRange::After(_)) {
                    range = HistoryRange::After(mid);
                } else {
                    range = HistoryRange::up_to(Some(Mid(mid.0.saturating_sub(1))));
                    left_out = Some(mid);
                }
            }
            limit = PAGE_MESSAGES_MAX;
        }
        self.warn("positions of readers that lie among too many left-out messages to be imported");
        Ok(left_out)
    }
}
