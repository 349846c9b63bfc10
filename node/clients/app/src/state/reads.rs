//! Predicts how this account's read position changes the list, so that most reads need no sync.

use super::{State, UNREAD_MAX};
use crate::timeline_state::{Messages as _, REPLICATED_MID_MIN};
use crate::{ConversationId, ItemState, Result};

impl State {
    /// Returns a conversation's unread count after a read up to `position`, unless only the server knows it.
    pub(crate) fn unread_after(&self, id: &ConversationId, position: i64) -> Result<Option<u32>> {
        let Some(listed) = self.local.get(id).and_then(|local| local.listed.as_ref()) else {
            return Ok(None);
        };
        let entry = &listed.conversation;
        let end = entry.preview.as_ref().and_then(|it| it.mid).unwrap_or(0);
        // In a replicated conversation, a position does not show which messages it covers.
        if position.max(end) >= REPLICATED_MID_MIN {
            return Ok(None);
        }
        if entry.unread == 0 {
            return Ok(Some(0));
        }
        // The preview is erased, so the newest message is unknown.
        if end == 0 {
            return Ok(None);
        }
        if position >= end {
            return Ok(Some(0));
        }
        if position <= entry.read_mid {
            return Ok(Some(entry.unread));
        }
        let stored = self
            .messages(id)
            .range(entry.read_mid.saturating_add(1)..=end, UNREAD_MAX as usize)?;
        // The server counts only the messages after this account's last one.
        let unread: Vec<i64> = stored
            .iter()
            .rev()
            .take_while(|item| item.sender != self.account.id)
            .filter(|item| item.state == ItemState::Sent)
            .filter_map(|item| item.mid)
            .collect();
        let later = unread.iter().filter(|mid| **mid > position).count() as u32;
        let has_all_unread = entry.unread < UNREAD_MAX && unread.len() == entry.unread as usize;
        let has_no_gap = i64::from(later) == end - position;
        let is_exact = has_all_unread || has_no_gap || later == UNREAD_MAX;
        Ok(is_exact.then_some(later.min(entry.unread)))
    }

    /// Applies a read position that the server has stored for this account, from any of its devices.
    pub(crate) fn apply_own_read(&mut self, id: &ConversationId, position: i64) -> Result<()> {
        let unread = self.unread_after(id, position)?;
        self.predicted_since_sync.insert(id.clone());
        self.is_list_stale |= unread.is_none();
        let Some(listed) = &mut self.edit(id)?.listed else {
            return Ok(());
        };
        let entry = &mut listed.conversation;
        entry.unread = unread.unwrap_or(entry.unread);
        entry.read_mid = entry.read_mid.max(position);
        entry
            .unseen_mentions
            .retain(|mention| mention.read_mid > position);
        entry.mentions = entry.unseen_mentions.len() as u32;
        // Only the server knows whether the mark or the read came first.
        let is_marked = entry.is_marked_unread;
        self.is_list_stale |= is_marked;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::Item;
    use crate::timeline_state::Message;

    fn from_bob(mid: i64) -> Item {
        Item {
            sender: "bob".to_owned(),
            id: mid,
            mid: Some(mid),
            state: ItemState::Sent,
            ..Item::default()
        }
    }

    #[test]
    fn shared_read_vectors_hold() {
        let vectors: Value = serde_json::from_str(include_str!("../../../vectors/reads.json")).unwrap();
        let directory = tempfile::TempDir::new().unwrap();
        let mut state = State::open(&directory.path().join("store"), &[0; 32]).unwrap();
        for case in vectors["cases"].as_array().unwrap() {
            let name = case["name"].as_str().unwrap();
            let id = ConversationId::Room {
                room: name.to_owned(),
            };
            let synced = |field: &str| case["synced"][field].as_i64().unwrap();
            let entry = &mut state
                .edit(&id)
                .unwrap()
                .listed
                .get_or_insert_default()
                .conversation;
            entry.preview = Some(from_bob(synced("end")));
            entry.unread = u32::try_from(synced("unread")).unwrap();
            entry.read_mid = synced("readMid");
            for mid in case["received"].as_array().unwrap() {
                let mid = mid.as_i64().unwrap();
                let message = Message {
                    mid,
                    item: from_bob(mid),
                    is_hidden: false,
                };
                state.deliver(&id, message).unwrap();
            }
            state.apply_own_read(&id, case["read"].as_i64().unwrap()).unwrap();
            let unread = state.local[&id].listed.as_ref().unwrap().conversation.unread;
            let must_sync = std::mem::take(&mut state.is_list_stale);
            let predicted = (!must_sync).then_some(u64::from(unread));
            assert_eq!(predicted, case["unread"].as_u64(), "{name}");
        }
    }
}
