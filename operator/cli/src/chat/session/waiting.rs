//! Keeps the lines that wait for a recipient, and queues those that an earlier run has kept.

use super::Session;
use crate::chat::conversation::{Keeping, Typed};
use crate::chat::kept::KeptLine;
use crate::failure::Outcome;

impl Session<'_> {
    /// Queues the kept lines. The server refuses those whose recipient has not accepted yet, and they stay kept.
    pub(super) fn queue_kept(&mut self) {
        let lines = self.report(self.kept.all()).unwrap_or_default();
        for line in lines
            .into_iter()
            .filter(|line| self.keys.is_some() || !line.must_encrypt)
        {
            let is_for_peer = [&self.peer_node, &self.peer].contains(&&line.recipient);
            self.outbox.restore(Typed {
                conversation: None,
                text: line.text,
                id: line.id,
                recipient: (!is_for_peer).then_some(line.recipient),
                must_encrypt: line.must_encrypt,
                keeping: Keeping::Kept,
            });
        }
    }

    /// Writes the lines to `recipient`, or to the peer, to disk.
    pub(super) fn keep_lines(&mut self, recipient: Option<&str>) {
        let is_required = self.requires_encryption();
        let mut outcomes = Vec::new();
        for line in self
            .outbox
            .lines_to(recipient)
            .filter(|line| line.keeping == Keeping::No)
        {
            let outcome = self.kept.add(&KeptLine {
                id: line.id,
                recipient: recipient.unwrap_or(&self.peer_node).to_owned(),
                text: line.text.clone(),
                must_encrypt: is_required,
            });
            line.keeping = if outcome.is_ok() {
                Keeping::Kept
            } else {
                Keeping::Failed
            };
            outcomes.push((line.text.clone(), outcome));
        }
        for (text, outcome) in outcomes {
            self.note(&match outcome {
                Ok(()) => format!("kept on this machine until it can be sent: {text}"),
                Err(failure) => format!("not kept for a later run: {text} ({failure})"),
            });
        }
    }

    /// Ends the line in flight, which was stored or refused for good.
    pub(super) fn finish_line(&mut self) -> Typed {
        let line = self.outbox.finished().unwrap_or_default();
        if line.keeping == Keeping::Kept {
            self.report(self.kept.remove(line.id));
        }
        line
    }

    /// Discards the lines that wait for an account other than the peer.
    pub(super) fn discard_lines(&mut self, recipient: &str) {
        self.outbox.remove_lines_to(recipient);
        let lines = self.report(self.kept.all()).unwrap_or_default();
        for line in lines.iter().filter(|line| line.recipient == recipient) {
            if self.report(self.kept.remove(line.id)).is_some() {
                self.note(&format!("discarded: {}", line.text));
            }
        }
    }

    pub(super) fn report<T>(&self, outcome: Outcome<T>) -> Option<T> {
        outcome.map_err(|failure| self.note(&failure.to_string())).ok()
    }
}
