//! Keeps the lines that wait for a recipient, and queues those that an earlier run has kept.

use super::Session;
use crate::chat::kept::KeptLine;
use crate::failure::Outcome;
use tim_app::transcript::Line;
use tim_client::messenger::Chat;

impl Session<'_> {
    /// Queues the kept lines. The server refuses those whose recipient has not accepted yet, and they stay
    /// kept.
    pub(super) fn queue_kept(&mut self) {
        let mut lines = self.report(self.kept.all()).unwrap_or_default();
        lines.retain(|line| self.keys.is_some() || !line.must_encrypt);
        for line in lines {
            let chat = if line.recipient == self.peer {
                self.peer_chat()
            } else {
                Chat::Peer(line.recipient)
            };
            let must_encrypt = line.must_encrypt || self.requires_encryption();
            self.keeping.insert(line.id, true);
            self.transcript.queue(Line {
                chat,
                id: line.id,
                text: line.text,
                must_encrypt,
            });
        }
    }

    pub(super) fn is_kept(&self, id: i64) -> bool {
        self.keeping.get(&id) == Some(&true)
    }

    /// Makes the peer's lines wait, after it has refused this one.
    pub(super) fn hold(&mut self, line: &Line) {
        self.transcript.hold(&line.chat);
        self.peer_refuses = true;
    }

    /// Writes the lines to an account to disk.
    pub(super) fn keep_lines(&mut self, recipient: &str) {
        let chat = Chat::Peer(recipient.to_owned());
        let must_encrypt = self.requires_encryption();
        let new: Vec<KeptLine> = (self.transcript.unsent())
            .filter(|(to, line)| **to == chat && !self.keeping.contains_key(&line.id))
            .map(|(_, line)| KeptLine {
                id: line.id,
                recipient: recipient.to_owned(),
                text: line.text.clone().unwrap_or_default(),
                must_encrypt,
            })
            .collect();
        for line in new {
            let outcome = self.kept.add(&line);
            self.keeping.insert(line.id, outcome.is_ok());
            self.note(&match outcome {
                Ok(()) => format!("kept on this machine until it can be sent: {}", line.text),
                Err(failure) => format!("not kept for a later run: {} ({failure})", line.text),
            });
        }
    }

    /// Ends a line that was stored or refused for good.
    pub(super) fn end_line(&mut self, line: &Line) {
        self.transcript.cancel(line);
        self.peer_refuses &= line.chat != self.peer_chat();
        self.remove_kept(line.id);
    }

    pub(super) fn remove_kept(&mut self, id: i64) {
        if self.keeping.remove(&id) == Some(true) {
            self.report(self.kept.remove(id));
        }
    }

    /// Discards the lines that wait for an account other than the peer.
    pub(super) fn discard_lines(&mut self, recipient: &str) {
        self.transcript.cancel_all(&Chat::Peer(recipient.to_owned()));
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
