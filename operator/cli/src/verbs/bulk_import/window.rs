//! A bounded part of the sorted source, cut into batches.

use super::line::{Kind, Line};
use super::spool::{Spool, each_line};
use crate::failure::Outcome;

const WINDOW_BATCHES_MAX: usize = 8;
const WINDOW_BYTES_MAX: usize = 16 << 20;
/// A batch holds its conversations' locks while chat continues, and must finish within
/// `admin.request_timeout_millis`.
pub(super) const BATCH_WEIGHT_MAX: usize = 4_000;
const BATCH_BYTES_MAX: usize = 2 << 20;
/// An account may need a password hash, and a file must not expire before its batch is sent.
const ACCOUNT_WEIGHT: usize = 4;
const FILE_WEIGHT: usize = 200;

/// Batches of one [stage](Kind::stage). None is empty, and either all or none of a batch's lines have a
/// conflict.
#[derive(Debug, Default)]
pub(super) struct Window {
    pub(super) batches: Vec<Vec<Line>>,
    bytes: usize,
    /// The weight and the bytes of the last batch.
    open: (usize, usize),
}

fn weight(line: &Line) -> usize {
    match line.kind {
        _ if line.has_file => FILE_WEIGHT,
        Kind::Account => ACCOUNT_WEIGHT,
        _ => 1,
    }
}

impl Window {
    /// Reads the window after a position. It is empty at the end.
    pub(super) async fn read(spool: &Spool, after: i64) -> Outcome<Self> {
        let reading = spool.with(move |file| {
            let mut window = Self::default();
            each_line(file, after, |line| window.push(line))?;
            Ok(window)
        });
        reading.await
    }

    fn last(&self) -> Option<&Line> {
        self.batches.last()?.last()
    }

    /// Returns the position of its last line.
    pub(super) fn end(&self) -> Option<i64> {
        self.last().map(|line| line.position)
    }

    /// Returns false if the line belongs to the next window.
    fn push(&mut self, line: Line) -> bool {
        if self.last().is_some_and(|last| last.stage != line.stage) {
            return false;
        }
        if self.last().is_none_or(|last| self.cuts_between(last, &line)) {
            if self.batches.len() == WINDOW_BATCHES_MAX || self.bytes >= WINDOW_BYTES_MAX {
                return false;
            }
            self.batches.push(Vec::new());
            self.open = (0, 0);
        }
        self.open = (self.open.0 + weight(&line), self.open.1 + line.bytes.len());
        self.bytes += line.bytes.len();
        if let Some(batch) = self.batches.last_mut() {
            batch.push(line);
        }
        true
    }

    /// A batch preferably ends with a conversation. The node must see the records of one relation together.
    fn cuts_between(&self, last: &Line, line: &Line) -> bool {
        let percent = if last.subject != line.subject {
            75
        } else if line.kind == Kind::Message || last.part != line.part {
            100
        } else {
            200
        };
        last.conflict.is_some() != line.conflict.is_some()
            || self.open.0 + weight(line) > BATCH_WEIGHT_MAX * percent / 100
            || self.open.1 + line.bytes.len() > BATCH_BYTES_MAX * percent / 100
    }

    /// Splits the batches of messages into two lanes that share no conversation.
    pub(super) fn lanes(&self) -> (&[Vec<Line>], &[Vec<Line>]) {
        let count = self.batches.len();
        let is_boundary = |index: &usize| {
            let last = self.batches[index - 1].last();
            let first = &self.batches[*index][0];
            first.kind == Kind::Message && last.is_some_and(|last| last.subject != first.subject)
        };
        let middle = (1..count)
            .filter(is_boundary)
            .min_by_key(|index| index.abs_diff(count / 2));
        self.batches.split_at(middle.unwrap_or(count))
    }
}
