//! The lines that were typed, in order: at most one is on its way, so that none overtakes another. Each goes where it was
//! typed, wherever one talks by then.

use std::collections::VecDeque;

/// The room that a line goes to; nothing for the other side of the chat.
pub(super) type Conversation = Option<String>;

/// A line, and where it was typed.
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

/// Lines without an outcome.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    lines: VecDeque<Typed>,
    /// Place of the line that is on its way.
    on_its_way: Option<usize>,
    /// Lines to the other side wait: one was refused since the two are not friends yet.
    waits_for_friend: bool,
    /// The two may have become friends since the line on its way was sent.
    is_outdated: bool,
    /// That was told.
    is_told: bool,
}

impl Outbox {
    /// A line was typed.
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

    /// Whether the peer has refused a line, and has taken none since.
    pub(super) fn is_held(&self) -> bool {
        self.is_told
    }

    /// Whether nothing is lost by exiting now.
    pub(super) fn is_kept(&self) -> bool {
        self.lines.iter().all(|line| line.keeping == Keeping::Kept)
    }

    /// The line to send now; it is on its way then.
    pub(super) fn next(&mut self) -> Option<Typed> {
        if self.on_its_way.is_some() {
            return None;
        }
        let may_go = |line: &Typed| !line.is_for_peer() || !self.waits_for_friend;
        let place = self.lines.iter().position(may_go)?;
        (self.on_its_way, self.is_outdated) = (Some(place), false);
        self.lines.get(place).cloned()
    }

    /// Whether the line on its way goes to the other side.
    pub(super) fn is_for_peer(&self) -> bool {
        self.in_flight().is_some_and(Typed::is_for_peer)
    }

    /// The line on its way has its outcome; gives it.
    pub(super) fn finished(&mut self) -> Option<Typed> {
        let line = self.lines.remove(self.on_its_way.take()?)?;
        self.is_told &= !line.is_for_peer();
        Some(line)
    }

    /// The line on its way was refused since the two are not friends. Says whether that is news: it is tried again and again.
    pub(super) fn not_friends(&mut self) -> bool {
        self.on_its_way = None;
        self.waits_for_friend = !self.is_outdated;
        !std::mem::replace(&mut self.is_told, true)
    }

    /// The two may be friends now: what waits for that is tried again.
    pub(super) fn try_again(&mut self) {
        (self.waits_for_friend, self.is_outdated) = (false, true);
    }

    /// Whether lines wait for a friendship.
    pub(super) fn waits_for_friend(&self) -> bool {
        self.waits_for_friend
    }

    /// How many lines have no outcome.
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
    fn lines_leave_one_after_the_other() {
        let mut outbox = texts_to_peer(&["one", "two"]);
        assert_eq!(next(&mut outbox).as_deref(), Some("one"));
        assert_eq!(outbox.next(), None, "the first has no outcome yet");
        assert_eq!(finished(&mut outbox).as_deref(), Some("one"));
        assert_eq!(next(&mut outbox).as_deref(), Some("two"));
    }

    #[test]
    fn a_line_refused_for_want_of_friendship_keeps_its_place() {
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
    fn a_line_goes_where_it_was_typed_and_rooms_wait_for_no_friendship() {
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
