//! Sends the transcript's lines, and reports their outcomes.

use super::arrived::content;
use super::{SendResult, Session};
use crate::terminal::{Colour, Painted, sanitize};
use std::time::Instant;
use tim_app::transcript::{Line, SendOptions, Stored};
use tim_catalogue::protocol;
use tim_client::messenger::Chat;
use tim_client::wire::ErrorCode;
use tim_client::{SendError, encryption};

impl Session<'_> {
    pub(super) fn send_next(&mut self) {
        let Some(line) = self.transcript.start_next() else {
            return;
        };
        let is_started = self.keys.as_ref().is_some_and(|keys| keys.is_started);
        let options = SendOptions {
            is_encryption_enabled: is_started && line.chat == self.peer_chat(),
            may_repeat: self.is_kept(line.id),
        };
        self.on_its_way = Some((Instant::now(), self.connection().send(line, options)));
    }

    /// Returns a line's recipient if that is another account than the peer.
    fn other_recipient<'l>(&self, line: &'l Line) -> Option<&'l str> {
        match &line.chat {
            Chat::Peer(account) if *account != self.peer_node => Some(account),
            _ => None,
        }
    }

    pub(super) async fn outcome(&mut self, (sent, outcome): (Instant, SendResult)) {
        self.on_its_way = None;
        let Some(line) = self
            .transcript
            .finish(outcome.as_ref().ok().map(|stored| &stored.item))
        else {
            return;
        };
        let Stored { item, excluded } = match outcome {
            Ok(stored) => stored,
            Err(error) => return self.not_sent(&line, &error).await,
        };
        self.end_line(&line);
        let to = (self.other_recipient(&line))
            .map(|account| format!(" (to {})", sanitize(&self.accounts.of(account))));
        let number = item.mid.map_or_else(String::new, |mid| format!(" #{mid}"));
        let state = format!("sent → stored{number} ({} ms)", sent.elapsed().as_millis());
        self.terminal.result(format!(
            "you{}: {}   {}",
            to.unwrap_or_default(),
            sanitize(&content(&item)),
            Painted::new(state, Colour::Quiet)
        ));
        self.report_excluded(line.chat, excluded);
    }

    /// Keeps a line if it can be sent later, and otherwise reports it.
    async fn not_sent(&mut self, line: &Line, error: &encryption::Error) {
        let rejection = error.rejection();
        let needs_keys = (rejection.as_ref())
            .is_some_and(|rejection| rejection.info.starts_with(protocol::ENCRYPTION_REQUIRED.code));
        let is_for_peer = line.chat == self.peer_chat();
        if is_for_peer && self.waits_for_keys(error).await {
            return self.hold(line);
        }
        let code = rejection.and_then(|rejection| rejection.code());
        let is_final = code.is_some_and(|code| {
            !code.is_temporary() && !matches!(code, ErrorCode::Account | ErrorCode::PermissionDenied)
        }) || matches!(error, encryption::Error::Send(SendError::TooLarge { .. }));
        if let (Some(recipient), false) = (self.other_recipient(line), is_final) {
            self.keep_lines(recipient);
            return self.transcript.cancel_all(&line.chat);
        }
        match code {
            _ if needs_keys => {
                self.end_line(line);
                self.note(&format!(
                    "not sent: {} (this conversation is encrypted; restart tim chat with --encrypt)",
                    line.text
                ));
            }
            Some(ErrorCode::Account) if is_for_peer => {
                self.hold(line);
                self.peer_is_missing();
            }
            Some(ErrorCode::PermissionDenied) if is_for_peer => {
                if !self.peer_refuses {
                    let peer = &self.peer;
                    self.note(&format!(
                        "the message will be sent when {peer} accepts your friend request"
                    ));
                }
                self.hold(line);
            }
            _ if self.is_kept(line.id) && !is_final => {
                // Its file stays.
                self.keeping.remove(&line.id);
                self.end_line(line);
                self.note(&format!("kept for the next run: {} ({error})", line.text));
            }
            _ => {
                self.end_line(line);
                self.note(&format!("not sent: {} ({error})", line.text));
            }
        }
    }
}
