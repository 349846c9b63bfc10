//! Recovery after the database has lost commits, as in a failover to an asynchronous replica.
//!
//! The conversation's sequence numbers are then assigned a second time. A session that kept its position
//! would discard the new entries as duplicates, so it resets the conversation and resumes at the database's
//! cursor.

use crate::conversation::Entry;
use crate::id::{ConversationId, Seq};
use crate::session::Effect;
use crate::session::backlog::Offline;
use crate::session::conversation::Channel;
use crate::session::machine::Session;
use crate::time::Moment;

/// No bound on where delivery resumes.
const AT_CURSOR: Seq = Seq(u64::MAX);

impl Session {
    /// Resets the conversation if an entry from its home reuses a sequence number.
    pub(super) fn reset_if_reused(
        &mut self,
        conversation: ConversationId,
        entry: &Entry,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(channel) = self.channels.get(&conversation)
            && channel.is_contradicted_by(entry)
        {
            if channel.is_loss_proven_by(entry) {
                effects.push(Effect::ReportLoss(conversation));
            }
            self.reset(
                conversation,
                Channel::resuming_by(Seq(entry.seq.0.saturating_sub(1))),
            );
        }
    }

    /// Reads the cursor again if the session is past an entry that it never saw. That is usually a late copy
    /// of an acknowledged entry, but only the database can tell.
    pub(super) fn recheck_if_unseen(
        &mut self,
        now: Moment,
        conversation: ConversationId,
        entry: &Entry,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(channel) = self.channels.get(&conversation)
            && channel.has_passed_unseen(entry)
            && channel.shows(entry, &self.account, self.login_ns, self.extensions, false)
            && !self.offline.holds_backlog()
        {
            self.reset(conversation, channel.rechecking(AT_CURSOR));
            self.pump(now, conversation, effects);
        }
    }

    pub(super) fn commits_lost(
        &mut self,
        now: Moment,
        conversation: ConversationId,
        effects: &mut Vec<Effect>,
    ) {
        self.reset(conversation, Channel::resuming_by(AT_CURSOR));
        self.pump(now, conversation, effects);
        self.offline_step(now, effects);
    }

    /// One search reads all cursors, as at a login.
    pub(super) fn rewound(&mut self, search_at: Moment) {
        for conversation in Vec::from_iter(self.channels.keys().copied()) {
            self.reset(conversation, Channel::resuming_by(AT_CURSOR));
        }
        self.search.start_over(search_at);
    }

    /// Discards all state that refers to the conversation's old sequence numbers.
    fn reset(&mut self, conversation: ConversationId, fresh: Channel) {
        if let Some(mut old) = self.channels.insert(conversation, Box::new(fresh)) {
            self.held -= old.drop_held();
        }
        self.ahead.remove(conversation);
        self.unconfirmed.forget_conversation(&conversation);
        if let Offline::Sending(sending) = &mut self.offline {
            sending.batch.retain(|(of, _)| *of != conversation);
            sending.is_full = false;
        }
    }
}
