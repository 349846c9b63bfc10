//! A message that grows piece by piece: its text, its limits, and which sessions are sent which part of it.
//!
//! The shell checks the writer's permission and finds the recipients, and reports both with
//! [`Stream::checked`]. Text is sent only while the last check is recent, and in a moderated stream only
//! after [`Stream::approve`]. Once [`Stream::ending`] is set, the shell stores the text and calls
//! [`Stream::close`].

use std::collections::BTreeMap;
use std::ops::Range;

use crate::id::SessionId;
use crate::rate::{Meter, Rate};
use crate::time::{Moment, earliest};

/// How long a check permits sending, from the moment it began.
const CHECK_VALID_MS: u64 = 2_000;
/// An empty piece follows this much silence, so that recipients can tell a pause from a dead node.
const KEEPALIVE_MS: u64 = 10_000;
/// The maximum bytes of text in one piece.
const PIECE_BYTES_MAX: usize = 4 << 10;
/// A longer run of letters is not held back as an unfinished word, because some scripts have no spaces.
const WORD_BYTES_MAX: usize = 32;

/// The limits of one stream.
#[derive(Debug, Clone, Copy)]
pub struct Config {
    /// The maximum bytes of text.
    pub bytes_max: usize,
    /// The longest pause of the writer.
    pub idle_ms: u64,
    /// The longest time from start to end.
    pub duration_ms: u64,
    /// How often text is sent. Text that arrives faster is merged.
    pub rate: Option<Rate>,
    /// Whether recipients get only the text of [`Stream::approve`].
    pub is_moderated: bool,
}

/// Why a stream takes no more text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// The writer has finished. Only this ending leaves a complete message.
    Finished,
    /// The writer has given up.
    Aborted,
    /// A reader has stopped it.
    Stopped,
    /// The writer is gone.
    Disconnected,
    /// The writer has paused for too long.
    Idle,
    /// The text has reached its size limit.
    TooLarge,
    /// The stream has reached its duration limit.
    TooLong,
    /// The node is leaving.
    Drain,
    /// The writer has lost its permission.
    Forbidden,
}

/// Why the writer's request has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rejection {
    /// The request does not continue the text, which has this length. The stream stays open.
    Mismatch(usize),
    /// The stream has ended.
    Ended(Ending),
}

/// What the shell must send, in this order. `R` is the address of a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect<R> {
    /// A part of the text.
    Piece {
        /// `None` for all recipients of the last check.
        to: Option<Vec<R>>,
        /// The length of the text before it.
        offset: usize,
        /// Empty in a keepalive.
        text: String,
    },
    /// No stored message will follow the pieces that these sessions were sent.
    Discard(Vec<R>),
}

/// One streamed message on its writer's node.
#[derive(Debug)]
pub struct Stream<R> {
    config: Config,
    text: String,
    /// In a moderated stream, what recipients get instead of `text`.
    approved: Option<String>,
    /// Every recipient has been sent this many bytes.
    sent: usize,
    recipients: BTreeMap<SessionId, R>,
    meter: Meter,
    started: Moment,
    last_written: Moment,
    last_sent: Moment,
    permitted_until: Moment,
    send_at: Option<Moment>,
    ending: Option<Ending>,
}

impl<R: Clone> Stream<R> {
    /// An empty stream without recipients.
    #[must_use]
    pub fn new(config: Config, now: Moment) -> Self {
        Self {
            config,
            text: String::new(),
            approved: config.is_moderated.then(String::new),
            sent: 0,
            recipients: BTreeMap::new(),
            meter: Meter::default(),
            started: now,
            last_written: now,
            last_sent: now,
            permitted_until: now,
            send_at: None,
            ending: None,
        }
    }

    /// Adds the part of `piece` that is new. At the size limit it keeps what fits, and ends the stream.
    ///
    /// # Errors
    /// The stream has ended, or the piece leaves a gap or contradicts earlier text.
    pub fn append(
        &mut self,
        now: Moment,
        (offset, piece): (usize, &str),
        effects: &mut Vec<Effect<R>>,
    ) -> Result<(), Rejection> {
        self.require_open()?;
        let mismatch = Rejection::Mismatch(self.text.len());
        let known = self.text.get(offset..).ok_or(mismatch)?;
        let new = piece
            .strip_prefix(known)
            .or(known.starts_with(piece).then_some(""));
        let new = new.ok_or(mismatch)?;
        let fitting = new.floor_char_boundary(self.config.bytes_max - self.text.len());
        self.text.push_str(&new[..fitting]);
        self.last_written = now;
        if fitting < new.len() {
            self.end(Ending::TooLarge);
        }
        self.send(now, effects);
        self.require_open()
    }

    /// Ends the stream as complete.
    ///
    /// # Errors
    /// The stream has ended, or its text does not have the `length` that the writer expects.
    pub fn finish(&mut self, length: Option<usize>) -> Result<(), Rejection> {
        self.require_open()?;
        if length.is_some_and(|length| length != self.text.len()) {
            return Err(Rejection::Mismatch(self.text.len()));
        }
        self.end(Ending::Finished);
        Ok(())
    }

    /// Ends the stream, unless it has ended already.
    pub fn end(&mut self, ending: Ending) {
        self.ending.get_or_insert(ending);
    }

    /// Records that a check which began at `since` found that the writer may send to `recipients`.
    pub fn checked(
        &mut self,
        now: Moment,
        (since, recipients): (Moment, BTreeMap<SessionId, R>),
        effects: &mut Vec<Effect<R>>,
    ) {
        self.permitted_until = since.plus_ms(CHECK_VALID_MS);
        if self.ending.is_some() || now >= self.permitted_until {
            return;
        }
        let removed = difference(&self.recipients, &recipients);
        let added = difference(&recipients, &self.recipients);
        self.recipients = recipients;
        self.discard(removed, effects);
        if !added.is_empty() {
            self.split(Some(&added), 0..self.sent, effects);
        }
        self.send(now, effects);
    }

    /// Sends the moderated form of the text so far. If that changes what recipients have, they start again.
    pub fn approve(&mut self, now: Moment, mut text: String, effects: &mut Vec<Effect<R>>) {
        if self.ending.is_some() {
            return;
        }
        text.truncate(text.floor_char_boundary(self.config.bytes_max));
        if !text.starts_with(&self.shown()[..self.sent]) {
            self.discard(self.recipients.values().cloned().collect(), effects);
            self.sent = 0;
        }
        self.approved = Some(text);
        self.send(now, effects);
    }

    /// Applies the time limits, and sends what is due.
    pub fn timer(&mut self, now: Moment, effects: &mut Vec<Effect<R>>) {
        if now >= self.started.plus_ms(self.config.duration_ms) {
            self.end(Ending::TooLong);
        } else if now >= self.last_written.plus_ms(self.config.idle_ms) {
            self.end(Ending::Idle);
        }
        self.send(now, effects);
    }

    /// Returns when [`Self::timer`] is due, or `None` once the stream has ended.
    #[must_use]
    pub fn deadline(&self) -> Option<Moment> {
        let idle = self.last_written.plus_ms(self.config.idle_ms);
        let limit = idle.min(self.started.plus_ms(self.config.duration_ms));
        earliest(Some(limit), self.send_at).filter(|_| self.ending.is_none())
    }

    /// Why the stream has ended, if it has.
    #[must_use]
    pub fn ending(&self) -> Option<Ending> {
        self.ending
    }

    /// The text so far.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Frees an ended stream's memory. If no message was stored, the recipients are notified.
    pub fn close(&mut self, is_stored: bool, effects: &mut Vec<Effect<R>>) {
        let recipients = std::mem::take(&mut self.recipients);
        if !is_stored {
            self.discard(recipients.into_values().collect(), effects);
        }
        self.text = String::new();
        self.approved = None;
        self.sent = 0;
    }

    fn shown(&self) -> &str {
        self.approved.as_deref().unwrap_or(&self.text)
    }

    fn require_open(&self) -> Result<(), Rejection> {
        self.ending.map_or(Ok(()), |ending| Err(Rejection::Ended(ending)))
    }

    fn discard(&self, sessions: Vec<R>, effects: &mut Vec<Effect<R>>) {
        if self.sent > 0 && !sessions.is_empty() {
            effects.push(Effect::Discard(sessions));
        }
    }

    fn send(&mut self, now: Moment, effects: &mut Vec<Effect<R>>) {
        self.send_at = None;
        let length = self.shown().len();
        if self.ending.is_some() || now >= self.permitted_until || length == 0 {
            return;
        }
        if self.sent < length {
            if let Some(Err(too_fast)) = self.config.rate.map(|rate| self.meter.take(&rate, now)) {
                self.send_at = Some(now.plus_ms(too_fast.wait_ms));
                return;
            }
            self.split(None, self.sent..length, effects);
            self.sent = length;
            self.last_sent = now;
        } else if now >= self.last_sent.plus_ms(KEEPALIVE_MS) {
            effects.push(Effect::Piece {
                to: None,
                offset: self.sent,
                text: String::new(),
            });
            self.last_sent = now;
        }
        self.send_at = Some(self.last_sent.plus_ms(KEEPALIVE_MS));
    }

    fn split(&self, to: Option<&[R]>, range: Range<usize>, effects: &mut Vec<Effect<R>>) {
        let mut offset = range.start;
        while offset < range.end {
            let end = self
                .shown()
                .floor_char_boundary(range.end.min(offset + PIECE_BYTES_MAX));
            effects.push(Effect::Piece {
                to: to.map(<[R]>::to_vec),
                offset,
                text: self.shown()[offset..end].to_owned(),
            });
            offset = end;
        }
    }
}

/// Returns the start of `text` that can be moderated. While the text grows, its last word may be unfinished,
/// and is left out.
#[must_use]
pub fn batch(text: &str, is_growing: bool) -> &str {
    let words = text.trim_end_matches(char::is_alphanumeric);
    if is_growing && text.len() - words.len() <= WORD_BYTES_MAX {
        words
    } else {
        text
    }
}

fn difference<R: Clone>(all: &BTreeMap<SessionId, R>, without: &BTreeMap<SessionId, R>) -> Vec<R> {
    let rest = all.iter().filter(|(session, _)| !without.contains_key(session));
    rest.map(|(_, recipient)| recipient.clone()).collect()
}

#[cfg(test)]
mod tests;
