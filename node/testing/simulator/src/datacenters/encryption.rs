//! Clients of encrypted conversations. They keep a session until a data centre refuses its key epoch.

use rand::Rng;
use tim_core::conversation::{Operation, Refusal, RoomOperation, Submission, Verdict};

use super::database::SiteIndex;
use super::world::World;

impl World {
    /// In half of the seeds, sometimes replaces a submission by one that enables encryption or removes a
    /// device.
    pub(super) fn maybe_change_keys(&mut self, site: SiteIndex, submission: &mut Submission) {
        // The remainder selects the busy conversation.
        if (self.options.seed / self.clients.n_chats()).is_multiple_of(2) {
            return;
        }
        let Some(log) = self.sites[site].database.logs.get(&submission.conversation) else {
            return;
        };
        let is_plain = log.state.key_epoch == 0;
        let (operation, probability) = match log.state.room.as_deref() {
            None if is_plain => (Operation::Encrypt, 0.1),
            None => (Operation::Rekey, 0.05),
            Some(_) if !is_plain => (Operation::Room(RoomOperation::Rekey), 0.05),
            Some(room) if room.private && room.members == 1 && !room.founder.is_reserved() => {
                (Operation::Room(RoomOperation::Encrypt), 0.9)
            }
            Some(_) => return,
        };
        if self.random.random_bool(probability) {
            submission.operation = operation;
            if let Some(room) = log.state.room.as_deref().filter(|_| is_plain) {
                submission.sender = room.founder.clone();
                submission.peer = room.founder.clone();
            }
        }
    }

    /// Sets the key epoch of the conversation's session, if there is one.
    pub(super) fn encrypt(&mut self, submission: &mut Submission) {
        if let Some((epoch, readers)) = self.clients.sessions.get(&submission.conversation) {
            submission.key_epoch = Some(*epoch);
            self.checker.encrypted(submission, readers.clone());
        }
    }

    /// Starts a new session if the data centre has refused the old one.
    pub(super) fn follow_key_epoch(&mut self, site: SiteIndex, submission: &Submission, verdict: &Verdict) {
        let conversation = submission.conversation;
        let log = self.sites[site].database.logs.get(&conversation);
        let Some(log) = log.filter(|log| log.state.key_epoch != 0) else {
            return;
        };
        match verdict {
            Verdict::Refuse(refusal @ (Refusal::EncryptionRequired | Refusal::StaleKeyEpoch)) => {
                self.coverage.stale_epochs += u64::from(*refusal == Refusal::StaleKeyEpoch);
                let readers = self.checker.readers(conversation, log);
                self.clients
                    .sessions
                    .insert(conversation, (log.state.key_epoch, readers));
            }
            Verdict::Store { entry, .. } => self.coverage.encrypted += u64::from(entry.kind.is_message()),
            _ => {}
        }
    }
}
