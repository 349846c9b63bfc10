//! The receipts of processes that stopped while their database was unavailable, and so could not close their
//! rows.
//!
//! Volumes and peers get them as text. Each line has a process, its high-water mark, and
//! `TAG:MARK:MARKED_MS:LOWEST_ID` per receipt.

use std::collections::BTreeSet;
use std::fmt;

use super::Receipt;
use crate::rewind::HighWaterMark;

/// Beyond this, the oldest writers are dropped, and count as crashed.
const WRITERS_MAX: usize = 256;

/// What a process required of a database when it stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoppedWriter {
    pub process: u64,
    /// The highest mark that it knew, which has replaced its earlier receipts.
    pub mark: HighWaterMark,
    pub receipts: Vec<Receipt>,
}

/// The stopped writers of one database, each listed once.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoppedWriters(Vec<StoppedWriter>);

impl StoppedWriters {
    /// Skips a malformed or unfinished line as a whole, because some of a writer's receipts prove nothing.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut writers = Self::default();
        for writer in text.split_inclusive('\n').filter_map(parse_writer) {
            writers.insert(writer);
        }
        writers
    }

    #[must_use]
    pub fn writers(&self) -> &[StoppedWriter] {
        &self.0
    }

    /// Adds a writer unless it is listed.
    pub fn insert(&mut self, writer: StoppedWriter) {
        if self.0.iter().all(|known| known.process != writer.process) {
            self.0.push(writer);
            self.0.drain(..self.0.len().saturating_sub(WRITERS_MAX));
        }
    }

    pub fn remove(&mut self, process: u64) {
        self.0.retain(|writer| writer.process != process);
    }

    pub(super) fn remove_receipts(&mut self, tags: &BTreeSet<u64>) {
        for writer in &mut self.0 {
            writer.receipts.retain(|receipt| !tags.contains(&receipt.tag));
        }
    }
}

/// Parses a number that fits a `BIGINT`.
fn number(word: &str) -> Option<u64> {
    word.parse::<i64>().ok()?.try_into().ok()
}

fn parse_writer(line: &str) -> Option<StoppedWriter> {
    let mut words = line.strip_suffix('\n')?.split(' ');
    Some(StoppedWriter {
        process: number(words.next()?)?,
        mark: HighWaterMark(number(words.next()?)?),
        receipts: words.map(parse_receipt).collect::<Option<_>>()?,
    })
}

fn parse_receipt(word: &str) -> Option<Receipt> {
    let mut parts = word.split(':');
    Some(Receipt {
        tag: number(parts.next()?)?,
        mark: HighWaterMark(number(parts.next()?)?),
        marked_ms: parts.next()?.parse().ok()?,
        lowest_id: number(parts.next()?)?,
        at: None,
    })
}

impl fmt::Display for StoppedWriters {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for writer in &self.0 {
            write!(formatter, "{} {}", writer.process, writer.mark.0)?;
            for receipt in &writer.receipts {
                let tag = receipt.tag;
                let mark = receipt.mark.0;
                write!(
                    formatter,
                    " {tag}:{mark}:{}:{}",
                    receipt.marked_ms, receipt.lowest_id
                )?;
            }
            writeln!(formatter)?;
        }
        Ok(())
    }
}
