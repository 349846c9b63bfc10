//! Exports one account, page by page, in the records of `docs/reference/export.md`.
//!
//! It visits the conversations that a deletion visits, and takes the entries that a deletion would change.
//! So it includes rooms that the account has left, without what others have said there.

use super::account_records as records;
use super::output::{ExportPage, PAGE_BYTES};
use crate::Service;
use crate::access::entitled_in_direct;
use crate::accounts::deletion::own_conversations;
use crate::accounts::device_lists;
use crate::error::Error;
use crate::messenger::recent_messages::conversations_of_step;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use tim_core::conversation::{Entry, EntryKind, SentMessages, Windows};
use tim_core::id::{AccountId, ConversationId, Seq};
use tim_node_runtime::clock;
use tim_store::history::OwnRows;
use tim_store::report::{Position, Query, ReportId};
use tim_store::{Listed, ListedConversation};

/// A page visits at most this many conversations, and reads at most this many pieces of their logs.
const CONVERSATIONS_MAX: usize = 200;
const READS_MAX: usize = 200;
/// It also ends once it has read this much, because most of a room's log may belong to others.
const READ_BYTES_MAX: usize = 4 << 20;
const READ_ENTRIES_MAX: usize = 10_000;
/// A page has at most this many reports of each of the two kinds.
const REPORTS_MAX: usize = 200;

/// Where an export continues. The steps follow each other in this order.
#[derive(Serialize, Deserialize)]
enum Step {
    /// The account's own reports.
    Reports { after: Option<ReportId> },
    /// The resolved reports about it.
    Accusations { after: Option<String> },
    Conversations {
        first: ConversationId,
        /// The last entry that has been read, once the conversation has its record.
        after: Option<u64>,
    },
}

/// A page's `next`. It only selects among the account's own data, so it needs no signature.
#[derive(Serialize, Deserialize)]
struct Place {
    step: Step,
    /// The number of lines in the earlier pages.
    records: u64,
}

impl Place {
    fn decode(text: &str) -> Result<Self, Error> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok();
        let place = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        place.ok_or_else(super::invalid_cursor)
    }
}

#[derive(Default)]
struct Page {
    lines: String,
    records: u64,
    reads: usize,
    read_bytes: usize,
    read_entries: usize,
}

impl Page {
    fn add(&mut self, mut record: Value) {
        if let Some(fields) = record.as_object_mut() {
            fields.retain(|_, value| !matches!(value, Value::Null | Value::Bool(false)));
        }
        self.lines.push_str(&record.to_string());
        self.lines.push('\n');
        self.records = self.records.saturating_add(1);
    }

    fn is_full(&self) -> bool {
        self.lines.len() >= PAGE_BYTES
            || self.reads >= READS_MAX
            || self.read_bytes >= READ_BYTES_MAX
            || self.read_entries >= READ_ENTRIES_MAX
    }

    fn stop_at(self, step: Step) -> ExportPage {
        let place = Place {
            step,
            records: self.records,
        };
        // Numbers and strings always serialise.
        let next = URL_SAFE_NO_PAD.encode(serde_json::to_vec(&place).unwrap_or_default());
        ExportPage {
            lines: self.lines,
            next: Some(next),
            ..ExportPage::default()
        }
    }

    fn end(mut self) -> ExportPage {
        let end = json!({"type": "end", "records": self.records});
        self.add(end);
        ExportPage {
            lines: self.lines,
            ..ExportPage::default()
        }
    }
}

/// Returns whether the account has caused an entry or is its addressee.
fn is_exported(entry: &Entry, account: &AccountId, what: &Listed) -> bool {
    // These have no content, and a silent entry would reveal what a peer has done without notice.
    if matches!(entry.kind, EntryKind::Tombstone | EntryKind::Unannounced) {
        return false;
    }
    let is_room = matches!(what, Listed::Room(_));
    entry.kind == EntryKind::System
        || entry
            .without_account(account, SentMessages::Erased, is_room)
            .is_some()
}

/// Returns whether a room's entry is older than both the account and its membership, so that its sender was
/// an earlier owner of the ID. Neither test suffices alone: imported messages are older than their author,
/// and a member's oldest windows are dropped.
fn predates(windows: Option<&Windows>, created_ns: Option<i64>, (seq, sent_ns): (Seq, i64)) -> bool {
    let joined = windows.and_then(|windows| windows.as_slice().first());
    joined.is_none_or(|first| seq <= first.after) && created_ns.is_none_or(|created_ns| sent_ns < created_ns)
}

/// Returns whether an entry remains from a deleted account that had the same ID.
fn is_of_earlier_owner(
    entry: &Entry,
    (account, created_ns): (&AccountId, Option<i64>),
    what: &Listed,
    own: &OwnRows,
) -> bool {
    match what {
        Listed::Direct(_) => !entitled_in_direct(own.member.as_ref()).shows(entry),
        Listed::Room(_) => {
            // No deletion keeps a notice, and the account's own request to join precedes its membership.
            let can_be_kept = entry.without_account(account, SentMessages::Kept, true).is_none();
            let windows = own.member.as_ref().map(|row| &row.windows);
            can_be_kept && predates(windows, created_ns, (entry.seq, entry.timestamp_ns))
        }
    }
}

impl Service {
    /// Returns a page of an account's export. `after` is the `next` of the previous page. Only a caller
    /// without a tenant may set `shows_suspended`, because those conversations belong to other tenants.
    #[crate::boxed]
    pub async fn export_account(
        &self,
        account: &AccountId,
        after: Option<&str>,
        shows_suspended: bool,
    ) -> Result<ExportPage, Error> {
        let place = after.map(Place::decode).transpose()?;
        self.accounts.refuse_address(account, "exporting the account")?;
        self.accounts.require(account).await?;
        let databases = &self.runtime.databases;
        let mut page = Page::default();
        let mut step = if let Some(place) = place {
            page.records = place.records;
            place.step
        } else {
            self.add_account(&mut page, account).await?;
            Step::Reports { after: None }
        };
        loop {
            step = match step {
                Step::Reports { after } => {
                    let now_ms = clock::wall_ms();
                    let found = databases.reports_by(account, after, REPORTS_MAX, now_ms).await?;
                    for filed in &found {
                        page.add(records::report(filed));
                    }
                    if let Some(last) = found.get(REPORTS_MAX - 1) {
                        return Ok(page.stop_at(Step::Reports { after: Some(last.id) }));
                    }
                    Step::Accusations { after: None }
                }
                Step::Accusations { after } => {
                    let after = self.add_accusations(&mut page, account, after.as_deref()).await?;
                    if after.is_some() {
                        return Ok(page.stop_at(Step::Accusations { after }));
                    }
                    let first = ConversationId([0; 16]);
                    Step::Conversations { first, after: None }
                }
                Step::Conversations { first, after } => {
                    let adding = self.add_conversations(&mut page, account, first, after, shows_suspended);
                    let next = adding.await?;
                    return Ok(match next {
                        Some(step) => page.stop_at(step),
                        None => page.end(),
                    });
                }
            };
        }
    }

    /// Adds some of the resolved reports about the account, and returns their end if more follow. Open ones
    /// outlast a deletion, and must not warn the account.
    #[crate::boxed]
    async fn add_accusations(
        &self,
        page: &mut Page,
        account: &AccountId,
        after: Option<&str>,
    ) -> Result<Option<String>, Error> {
        let after = after.map_or(Some(Position::default()), Position::parse);
        let query = Query {
            is_resolved: true,
            domain: None,
            account: Some(account.clone()),
            after: after.ok_or_else(super::invalid_cursor)?,
            limit: REPORTS_MAX,
            now_ms: clock::wall_ms(),
        };
        let (found, next) = self.runtime.databases.reports(&query).await?;
        for filed in &found {
            page.add(records::accusation(filed));
        }
        Ok(next.as_ref().map(Position::to_string))
    }

    /// Fills the page from the conversation `first` on, and returns where the next page begins.
    #[crate::boxed]
    async fn add_conversations(
        &self,
        page: &mut Page,
        account: &AccountId,
        first: ConversationId,
        begun: Option<u64>,
        shows_suspended: bool,
    ) -> Result<Option<Step>, Error> {
        let databases = &self.runtime.databases;
        // A long list is cached, so only the first page on this node reads it.
        let (list, _) = self.runtime.current_list(account).await?;
        let mut due = BTreeMap::new();
        for listed in conversations_of_step(&list, first.0, CONVERSATIONS_MAX) {
            due.insert(listed.conversation, listed.what);
        }
        let [system, notes] = own_conversations(account);
        due.insert(system, Listed::Direct(AccountId::system()));
        due.insert(notes, Listed::Direct(account.clone()));
        let due = due.split_off(&first);
        let later = due.keys().nth(CONVERSATIONS_MAX).copied();
        let ids = Vec::from_iter(due.keys().take(CONVERSATIONS_MAX).copied());
        let mut shown = Vec::new();
        for (conversation, what) in due.iter().take(CONVERSATIONS_MAX) {
            shown.push(ListedConversation {
                conversation: *conversation,
                what: what.clone(),
            });
        }
        if !shows_suspended {
            shown = databases.active_in_list(account, shown).await?;
        }
        let shown = BTreeSet::from_iter(shown.into_iter().map(|listed| listed.conversation));
        let readers = Vec::from_iter(ids.iter().map(|id| (*id, account.clone())));
        let states = databases.conversation_states(&ids).await?;
        let rows = databases.own_rows(&readers).await?;
        let created_ns = databases
            .find_account(account)
            .await?
            .map(|stored| stored.created_ns);

        for (((conversation, what), state), own) in due.into_iter().zip(states).zip(rows) {
            if !shown.contains(&conversation) {
                continue;
            }
            let begun = begun.filter(|_| conversation == first);
            if begun.is_none() {
                page.add(records::conversation(account, &what, state.relations, &own));
            }
            let has_files = state.room.as_ref().is_none_or(|room| !room.cancelled);
            let mut after = Seq(begun.unwrap_or(0));
            while after < state.head {
                if page.is_full() {
                    return Ok(Some(Step::Conversations {
                        first: conversation,
                        after: Some(after.0),
                    }));
                }
                let entries = databases.log_after(&conversation, after, PAGE_BYTES).await?;
                after = entries.last().map_or(state.head, |entry| entry.seq);
                page.reads += 1;
                page.read_entries += entries.len();
                for entry in &entries {
                    page.read_bytes += entry.body.len();
                    if !is_exported(entry, account, &what)
                        || is_of_earlier_owner(entry, (account, created_ns), &what, &own)
                    {
                        continue;
                    }
                    let mut record = records::entry(account, &what, entry);
                    if has_files && record["type"] == "message" && record["attachment"].is_object() {
                        page.reads += 1;
                        record["file"] = json!(self.file_path(&conversation, entry).await?);
                    }
                    page.add(record);
                }
            }
        }
        Ok(later.map(|first| Step::Conversations { first, after: None }))
    }

    /// Returns the path of a message's file within an export, unless the file is gone.
    #[crate::boxed]
    async fn file_path(&self, conversation: &ConversationId, entry: &Entry) -> Result<Option<String>, Error> {
        let id = u128::from_be_bytes(conversation.0);
        match self.attachments.locate(entry).await {
            Ok(_) => Ok(Some(format!("files/{id:032x}m{}", entry.mid().0))),
            Err(Error::Attachment(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Adds what the account has outside conversations.
    #[crate::boxed]
    async fn add_account(&self, page: &mut Page, account: &AccountId) -> Result<(), Error> {
        let databases = &self.runtime.databases;
        page.add(records::header(account));
        // An external user may have no row.
        if let Some(stored) = databases.find_account(account).await? {
            page.add(records::profile(&stored));
        }
        if let Some(keys) = databases.account_keys(account).await? {
            page.add(records::keys(&keys));
        }
        for device in device_lists::list(&self.runtime, account).await? {
            page.add(records::device(&device));
        }
        let sign_ons = databases.device_list(account).await?.sign_ons;
        for record in records::sign_ons(&sign_ons) {
            page.add(record);
        }
        if let Some(until_ms) = databases.blocked_until(account).await? {
            page.add(records::ban(until_ms));
        }
        let registered = databases
            .push_registrations(std::slice::from_ref(account))
            .await?;
        for (_, registration) in registered.iter().flatten() {
            page.add(records::push(registration));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_owner_sent_what_precedes_both_the_account_and_its_membership() {
        let mut windows = Windows::default();
        windows.open(Seq(5));
        let joined = Some(&windows);
        assert!(predates(joined, Some(100), (Seq(5), 99)));
        assert!(predates(joined, None, (Seq(5), 99)), "it has never logged in");
        assert!(predates(None, Some(100), (Seq(6), 99)), "it has only applied");
        assert!(!predates(joined, Some(100), (Seq(6), 99)), "imported");
        assert!(
            !predates(joined, Some(100), (Seq(5), 100)),
            "its window was dropped"
        );
    }
}
