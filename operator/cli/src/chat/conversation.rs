//! The queue of typed lines. At most one is in flight, which keeps them in order. Each goes to the conversation in
//! which it was typed, even if the user has switched since.

use std::collections::VecDeque;

/// The room that a line goes to, or `None` for the peer.
pub(super) type Conversation = Option<String>;

/// A line, and the conversation in which it was typed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Typed {
    pub(super) conversation: Conversation,
    pub(super) text: String,
    pub(super) id: i64,
    /// Set if it goes to another account than the current peer.
    pub(super) recipient: Option<String>,
    /// It was typed in an earlier run with `--encrypt`.
    pub(super) must_encrypt: bool,
    pub(super) keeping: Keeping,
}

/// Whether a line is on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Keeping {
    #[default]
    No,
    Kept,
    Failed,
}

impl Typed {
    fn is_for_peer(&self) -> bool {
        self.conversation.is_none() && self.recipient.is_none()
    }
}

/// The lines that have no outcome yet.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    lines: VecDeque<Typed>,
    /// Index of the line in flight.
    on_its_way: Option<usize>,
    /// Whether lines to the peer are held, because one was refused for lack of friendship.
    waits_for_friend: bool,
    /// Whether the friendship may have changed since the line in flight was sent.
    is_outdated: bool,
    /// Whether that refusal has been reported.
    is_told: bool,
}

impl Outbox {
    /// Queues a typed line.
    pub(super) fn push(&mut self, conversation: Conversation, text: String) {
        self.lines.push_back(Typed {
            conversation,
            text,
            id: tim_client::new_message_id(),
            ..Typed::default()
        });
    }

    /// Queues a kept line, unless it is queued.
    pub(super) fn restore(&mut self, line: Typed) {
        if self.lines.iter().all(|queued| queued.id != line.id) {
            self.lines.push_back(line);
        }
    }

    /// Returns the lines to an account, or to the peer.
    pub(super) fn lines_to(&mut self, recipient: Option<&str>) -> impl Iterator<Item = &mut Typed> {
        let lines = self.lines.iter_mut();
        lines.filter(move |line| line.conversation.is_none() && line.recipient.as_deref() == recipient)
    }

    /// Removes the lines to an account other than the peer, except one in flight.
    pub(super) fn remove_lines_to(&mut self, recipient: &str) {
        let in_flight = self.in_flight().map(|line| line.id);
        self.lines
            .retain(|line| line.recipient.as_deref() != Some(recipient) || Some(line.id) == in_flight);
        self.on_its_way = self.lines.iter().position(|line| Some(line.id) == in_flight);
    }

    /// Makes `new` the peer. Every line keeps its recipient.
    pub(super) fn change_peer(&mut self, old: &str, new: &str) {
        self.lines_to(None)
            .for_each(|line| line.recipient = Some(old.to_owned()));
        self.lines_to(Some(new)).for_each(|line| line.recipient = None);
        (self.waits_for_friend, self.is_told) = (false, false);
    }

    pub(super) fn in_flight(&self) -> Option<&Typed> {
        self.lines.get(self.on_its_way?)
    }

    /// Returns whether the peer has refused a line, and has accepted none since.
    pub(super) fn is_held(&self) -> bool {
        self.is_told
    }

    /// Returns whether every queued line is on disk, so that exiting loses nothing.
    pub(super) fn is_kept(&self) -> bool {
        self.lines.iter().all(|line| line.keeping == Keeping::Kept)
    }

    /// Returns the next line to send, and marks it as in flight.
    pub(super) fn next(&mut self) -> Option<Typed> {
        if self.on_its_way.is_some() {
            return None;
        }
        let may_go = |line: &Typed| !line.is_for_peer() || !self.waits_for_friend;
        let place = self.lines.iter().position(may_go)?;
        (self.on_its_way, self.is_outdated) = (Some(place), false);
        self.lines.get(place).cloned()
    }

    /// Returns whether the line in flight goes to the peer.
    pub(super) fn is_for_peer(&self) -> bool {
        self.in_flight().is_some_and(Typed::is_for_peer)
    }

    /// Removes and returns the line in flight, which has its outcome.
    pub(super) fn finished(&mut self) -> Option<Typed> {
        let line = self.lines.remove(self.on_its_way.take()?)?;
        self.is_told &= !line.is_for_peer();
        Some(line)
    }

    /// Requeues the line in flight, which was refused for lack of friendship. Returns whether to report that, which is
    /// only the first time.
    pub(super) fn not_friends(&mut self) -> bool {
        self.on_its_way = None;
        self.waits_for_friend = !self.is_outdated;
        !std::mem::replace(&mut self.is_told, true)
    }

    /// Releases the held lines, because the two may have become friends.
    pub(super) fn try_again(&mut self) {
        (self.waits_for_friend, self.is_outdated) = (false, true);
    }

    pub(super) fn waits_for_friend(&self) -> bool {
        self.waits_for_friend
    }

    pub(super) fn len(&self) -> usize {
        self.lines.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts_to_peer(texts: &[&str]) -> Outbox {
        let mut outbox = Outbox::default();
        for text in texts {
            outbox.push(None, (*text).to_owned());
        }
        outbox
    }

    fn next(outbox: &mut Outbox) -> Option<String> {
        outbox.next().map(|line| line.text)
    }

    fn finished(outbox: &mut Outbox) -> Option<String> {
        outbox.finished().map(|line| line.text)
    }

    #[test]
    fn one_line_is_in_flight_at_a_time() {
        let mut outbox = texts_to_peer(&["one", "two"]);
        assert_eq!(next(&mut outbox).as_deref(), Some("one"));
        assert_eq!(outbox.next(), None, "the first has no outcome yet");
        assert_eq!(finished(&mut outbox).as_deref(), Some("one"));
        assert_eq!(next(&mut outbox).as_deref(), Some("two"));
    }

    #[test]
    fn line_refused_for_non_friend_keeps_its_position() {
        let mut outbox = texts_to_peer(&["one", "two"]);
        outbox.next();
        assert!(outbox.not_friends());
        assert_eq!(outbox.next(), None);
        outbox.try_again();
        assert_eq!(next(&mut outbox).as_deref(), Some("one"));
        outbox.try_again();
        assert!(!outbox.not_friends(), "told before");
        assert!(
            !outbox.waits_for_friend(),
            "the refusal is older than the friendship"
        );
        assert_eq!(outbox.len(), 2);
    }

    #[test]
    fn room_lines_bypass_held_peer_lines() {
        let mut outbox = texts_to_peer(&["for bob"]);
        outbox.push(Some("garden".into()), "for all".into());
        outbox.next();
        assert!(outbox.is_for_peer());
        outbox.not_friends();
        let line = outbox.next().unwrap();
        assert_eq!(
            (line.conversation.as_deref(), line.text.as_str()),
            (Some("garden"), "for all")
        );
        assert!(!outbox.is_for_peer());
        outbox.try_again();
        assert_eq!(outbox.finished(), Some(line));
        assert_eq!(outbox.next().unwrap().conversation, None);
    }
}
