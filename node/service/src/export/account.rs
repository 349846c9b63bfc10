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
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tim_core::conversation::{Entry, EntryKind, SentMessages};
use tim_core::id::{AccountId, ConversationId, Seq};
use tim_store::Listed;

/// A page visits at most this many conversations, and reads at most this many pieces of their logs.
const CONVERSATIONS_MAX: usize = 200;
const READS_MAX: usize = 200;
/// It also ends once it has read this much, because most of a room's log may belong to others.
const READ_BYTES_MAX: usize = 4 << 20;
const READ_ENTRIES_MAX: usize = 10_000;

/// A page's `next`. It only selects among the account's own conversations, so it needs no signature.
#[derive(Serialize, Deserialize)]
struct Place {
    conversation: ConversationId,
    /// The last entry that has been read, once the conversation has its record.
    after: Option<u64>,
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

    fn stop_at(self, conversation: ConversationId, after: Option<u64>) -> ExportPage {
        let place = Place {
            conversation,
            after,
            records: self.records,
        };
        // Numbers always serialise.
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

impl Service {
    /// Returns a page of an account's export. `after` is the `next` of the previous page.
    #[crate::boxed]
    pub async fn export_account(
        &self,
        account: &AccountId,
        after: Option<&str>,
    ) -> Result<ExportPage, Error> {
        let place = after.map(Place::decode).transpose()?;
        self.accounts.refuse_address(account, "exporting the account")?;
        self.accounts.require(account).await?;
        let mut page = Page::default();
        match &place {
            Some(place) => page.records = place.records,
            None => self.add_account(&mut page, account).await?,
        }

        let databases = &self.runtime.databases;
        let [system, notes] = own_conversations(account);
        let mut due = BTreeMap::new();
        for listed in databases.listed(account).await? {
            due.insert(listed.conversation, listed.what);
        }
        due.insert(system, Listed::Direct(AccountId::system()));
        due.insert(notes, Listed::Direct(account.clone()));
        if let Some(place) = &place {
            due = due.split_off(&place.conversation);
        }
        let later = due.keys().nth(CONVERSATIONS_MAX).copied();
        let ids = Vec::from_iter(due.keys().take(CONVERSATIONS_MAX).copied());
        let readers = Vec::from_iter(ids.iter().map(|id| (*id, account.clone())));
        let states = databases.conversation_states(&ids).await?;
        let rows = databases.own_rows(&readers).await?;

        for (((conversation, what), state), own) in due.into_iter().zip(states).zip(rows) {
            let begun = place.as_ref().filter(|place| place.conversation == conversation);
            let begun = begun.and_then(|place| place.after);
            if begun.is_none() {
                page.add(records::conversation(account, &what, state.relations, &own));
            }
            // An external user does not get the direct messages of an earlier owner of its ID.
            let entitled = matches!(what, Listed::Direct(_)).then(|| entitled_in_direct(own.member.as_ref()));
            let mut after = Seq(begun.unwrap_or(0));
            while after < state.head {
                if page.is_full() {
                    return Ok(page.stop_at(conversation, Some(after.0)));
                }
                let entries = databases.log_after(&conversation, after, PAGE_BYTES).await?;
                after = entries.last().map_or(state.head, |entry| entry.seq);
                page.reads += 1;
                page.read_entries += entries.len();
                for entry in &entries {
                    page.read_bytes += entry.body.len();
                    if is_exported(entry, account, &what)
                        && entitled.as_ref().is_none_or(|view| view.shows(entry))
                    {
                        page.add(records::entry(account, &what, entry));
                    }
                }
            }
        }
        Ok(match later {
            Some(conversation) => page.stop_at(conversation, None),
            None => page.end(),
        })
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
        Ok(())
    }
}
