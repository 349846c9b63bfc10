//! Shows earlier messages, from the server and from the imported archive.

use super::Session;
use crate::chat::command::HISTORY_MAX;
use crate::chat::export::archive::{self, Archived};
use crate::terminal::{Colour, Painted, sanitize};
use tim_app::Item;

impl Session<'_> {
    /// Fills up with archived messages if the server has fewer than `count`.
    pub(super) async fn history(&self, count: u32) {
        let connection = self.connection();
        let chat = self.chat();
        let messages = match connection.history(&chat, count).await {
            Ok(messages) => messages,
            Err(error) => return self.note(&format!("history: {error}")),
        };
        let names = match &self.room {
            Some(room) => [room.as_str(); 2],
            None => [self.peer_node.as_str(), self.peer.as_str()],
        };
        let missing = (count as usize).saturating_sub(messages.len());
        if self.show_archived(&names, missing, &messages) == 0 && messages.is_empty() {
            self.note("no messages yet");
        }
        for message in &messages {
            self.show(message, self.room.as_deref(), "   (history)");
        }
    }

    pub(super) fn archive(&self, id: Option<&str>) {
        if let Some(id) = id {
            if self.show_archived(&[id], HISTORY_MAX as usize, &[]) == 0 {
                self.note("no such archived conversation; /archive lists them");
            }
            return;
        }
        match archive::conversations(&self.traces.directory) {
            Ok(lines) if lines.is_empty() => self.note("the archive is empty; tim import fills it"),
            Ok(lines) => lines.iter().for_each(|line| self.note(line)),
            Err(failure) => self.note(&failure.to_string()),
        }
    }

    /// Returns how many messages it showed.
    fn show_archived(&self, names: &[&str], count: usize, except: &[Item]) -> usize {
        let messages =
            archive::latest(&self.traces.directory, names, count, except).unwrap_or_else(|failure| {
                self.note(&failure.to_string());
                Vec::new()
            });
        for Archived { sender, text } in &messages {
            let remark = Painted::new("   (archive)", Colour::Quiet);
            let line = sanitize(&format!("{sender}: {text}"));
            self.terminal.result(format!("{line}{remark}"));
        }
        messages.len()
    }
}
