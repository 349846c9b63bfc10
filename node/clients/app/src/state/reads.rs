//! Predicts how this account's read position changes the list, so that most reads need no sync.

use super::{State, UNREAD_MAX};
use crate::timeline_state::{END, Messages as _, REPLICATED_MID_MIN};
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
            .filter(|item| item.state == ItemState::Sent && !item.is_silent)
            .filter_map(|item| item.mid)
            .collect();
        let later = unread.iter().filter(|mid| **mid > position).count() as u32;
        let has_all_unread = entry.unread < UNREAD_MAX && unread.len() == entry.unread as usize;
        let has_no_gap = i64::from(later) == end - position;
        let is_exact = has_all_unread || has_no_gap || later == UNREAD_MAX;
        Ok(is_exact.then_some(later.min(entry.unread)))
    }

    /// Applies this device's read up to `mid`, and queues the position for the server.
    pub(crate) fn mark_read(&mut self, id: &ConversationId, mid: i64) -> Result<()> {
        let me = &self.account.id;
        let mut later = self
            .messages(id)
            .range(mid.saturating_add(1)..=END, UNREAD_MAX as usize)?;
        later.retain(|item| item.sender != *me && item.state == ItemState::Sent && !item.is_silent);
        let unread = later.len() as u32;
        let newest = self.edit(id)?.timeline.newest.min(mid);
        let exact = self.unread_after(id, newest)?;
        let Some(listed) = &mut self.edit(id)?.listed else {
            return Ok(());
        };
        let entry = &mut listed.conversation;
        let mut position = newest;
        // An edit that adds a mention can follow the last message.
        if entry.preview.as_ref().and_then(|preview| preview.mid) <= Some(newest) {
            let unseen = entry.unseen_mentions.iter();
            position = unseen.fold(newest, |position, mention| position.max(mention.read_mid));
        }
        if position > entry.read_mid || (mid == END && newest > 0 && entry.unread > 0) {
            listed.is_unread_estimated |= exact.is_none();
            entry.unread = exact.unwrap_or(unread);
            entry
                .unseen_mentions
                .retain(|mention| mention.read_mid > position);
            entry.mentions = entry.unseen_mentions.len() as u32;
            entry.read_mid = entry.read_mid.max(position);
            let unsent = listed.unsent_read_mid.max(Some(position));
            listed.unsent_read_mid = unsent.filter(|_| *id != ConversationId::System);
        }
        if std::mem::take(&mut entry.is_marked_unread) {
            listed.removes_mark = true;
            listed.unsent_read_mid.get_or_insert(0);
        }
        Ok(())
    }

    /// Marks an answered or declined call as read, unless the position would also cover other news.
    pub(crate) fn mark_call_read(&mut self, id: &ConversationId) -> Result<()> {
        let Some(listed) = self.local.get(id).and_then(|local| local.listed.as_ref()) else {
            return Ok(());
        };
        let entry = &listed.conversation;
        let Some(mid) = entry.preview.as_ref().and_then(|preview| preview.mid) else {
            return Ok(());
        };
        if entry.unread != 1 || entry.mentions > 0 || entry.is_marked_unread {
            return Ok(());
        }
        // The preview of an encrypted message does not show that it is a call.
        let newest = self.messages(id).range(mid..=mid, 1)?;
        if newest.iter().any(|item| item.call.is_some()) {
            self.mark_read(id, mid)?;
        }
        Ok(())
    }

    /// Applies the server's response to a queued position. A rejected one is mispredicted.
    pub(crate) fn finish_read(
        &mut self,
        id: &ConversationId,
        mid: i64,
        removes_mark: bool,
        is_mispredicted: bool,
    ) -> Result<()> {
        // The server's entry is unchanged, so a sync with a token would omit it. A rewind has its own
        // reload.
        self.must_reload_list |= is_mispredicted && !self.account.is_rewind_recent;
        let mut must_sync = is_mispredicted;
        if let Some(listed) = &mut self.edit(id)?.listed {
            listed.removes_mark &= !removes_mark;
            listed
                .unsent_read_mid
                .take_if(|pending| *pending == mid && !listed.removes_mark);
            // A position that has not moved causes no event.
            if listed.unsent_read_mid.is_none() {
                must_sync |= std::mem::take(&mut listed.is_unread_estimated);
            }
        }
        self.is_list_stale |= must_sync;
        Ok(())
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
mod tests;
