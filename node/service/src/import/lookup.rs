//! The queries with which an importer sorts its source, and finds the messages that the source lacks.

use super::resolver::{resolve_account, resolve_room};
use super::{Importer, messages};
use crate::error::Error;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::conversation::import::{Change, Rules, Verdict};
use tim_core::id::{AccountId, ConversationId, RoomId, Seq};
use tim_core::placement;
use tim_import_format::{Id, LOOKUP_ITEMS_MAX, Lookup, LookupResult, SourceMessage};
use tim_store::import::{self, ConversationImport, Gap};

fn invalid(error: impl std::fmt::Display) -> Error {
    Error::Invalid(format!("body: {error}"))
}

fn conversation(text: &str) -> Result<ConversationId, Error> {
    let account = |id: &str| AccountId::new(id).map_err(invalid);
    Ok(match text.split_once('|') {
        Some((one, other)) => placement::direct_conversation(&account(one)?, &account(other)?),
        None => placement::room_conversation(&RoomId::new(text).map_err(invalid)?),
    })
}

impl Importer {
    /// Returns the ID of the room that an import has given a name. It need not exist.
    pub fn room_named(&self, name: String, domain: String) -> Option<RoomId> {
        resolve_room(self, &Id::Name { name, domain }).ok()
    }

    /// Changes nothing. The caller holds the permit of [`Self::admit_import`].
    #[crate::boxed]
    pub async fn look_up(&self, lookup: Lookup) -> Result<LookupResult, Error> {
        let names = lookup.accounts.len() + lookup.rooms.len();
        if names + lookup.messages.len() + lookup.gaps.len() + lookup.usage.len() > LOOKUP_ITEMS_MAX {
            return Err(invalid(format!(
                "more than {LOOKUP_ITEMS_MAX} items; send several requests"
            )));
        }
        let databases = &self.runtime.databases;
        let mut result = LookupResult::default();
        for id in &lookup.accounts {
            let name = resolve_account(&self.runtime.ids, id);
            result
                .accounts
                .push(name.map(|name| name.id.as_str().to_owned()).unwrap_or_default());
        }
        for id in &lookup.rooms {
            let room = resolve_room(self, id);
            result
                .rooms
                .push(room.map(|room| room.as_str().to_owned()).unwrap_or_default());
        }
        result.messages = self.locate(&lookup.messages).await?;
        let mut gaps = Vec::new();
        for gap in &lookup.gaps {
            gaps.push(Gap {
                conversation: conversation(&gap.conversation)?,
                after: Seq(gap.after),
                until: Seq(gap.until),
            });
        }
        for found in databases.imported_within(&gaps).await? {
            result.gaps.push(found.into_iter().map(|seq| seq.0).collect());
        }
        for id in lookup.usage {
            let account = AccountId::new(id).map_err(invalid)?;
            result
                .usage
                .push(databases.storage_usage(&account).await?.counted());
        }
        Ok(result)
    }

    async fn locate(&self, wanted: &[SourceMessage]) -> Result<Vec<u64>, Error> {
        let databases = &self.runtime.databases;
        let mut groups = BTreeMap::<ConversationId, (Vec<usize>, Vec<Change>)>::new();
        for (index, message) in wanted.iter().enumerate() {
            let conversation = conversation(&message.conversation)?;
            let (indexes, changes) = groups.entry(conversation).or_default();
            indexes.push(index);
            changes.push(Change::Locate(import::key(
                databases.store(),
                &conversation,
                &message.id,
            )));
        }
        let mut order = Vec::new();
        let mut imports = Vec::new();
        for (conversation, (indexes, changes)) in groups {
            order.extend(indexes);
            imports.push(Arc::new(ConversationImport {
                conversation,
                changes,
            }));
        }
        let verdicts = databases
            .import(&imports, messages::options(Rules::default(), false))
            .await?;
        let mut numbers = vec![0; wanted.len()];
        for (index, verdict) in order.into_iter().zip(verdicts.into_iter().flatten()) {
            if let Verdict::At(Some(seq)) = verdict {
                numbers[index] = seq.0;
            }
        }
        Ok(numbers)
    }
}
