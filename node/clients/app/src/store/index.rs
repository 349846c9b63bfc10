//! The search index: the folded texts of neighbouring messages, in rows that are encrypted like all others.
//!
//! A row has one line `MID TIMESTAMP TEXT` per message, in order, from the row's number up to the next row's.

use std::ops::RangeInclusive;

use memchr::memmem::Finder;
use rusqlite::params;
use tim_client::wire::extension::Needle;

use super::{Kind, Scope, Store, parse};
use crate::{Error, Item, Result};

/// A larger row is split. Each stored message rewrites one row, and a search decrypts all.
const ROW_BYTES_MAX: usize = 8 << 10;
/// Numbers have 16 hexadecimal digits, so that they sort as text.
const DIGITS: usize = 16;
const TEXT_START: usize = 2 * (DIGITS + 1);

fn lines(mut row: &[u8]) -> impl Iterator<Item = &[u8]> {
    let newline = Finder::new(b"\n");
    std::iter::from_fn(move || row.split_off(..=newline.find(row)?))
}

fn number(line: &[u8], field: usize) -> Result<i64> {
    let digits = line
        .get(field * (DIGITS + 1)..)
        .and_then(|rest| rest.get(..DIGITS));
    let number = digits.and_then(|digits| i64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok());
    number.ok_or_else(|| Error::damaged("the search index is malformed"))
}

impl Store {
    /// Indexes all stored messages.
    pub(super) fn build_index(&self) -> Result<()> {
        for kind in [Kind::SystemMessage, Kind::Message] {
            self.scan(kind, "", [], |row, value| {
                self.index(Scope(row.get(1)?), row.get(2)?, &parse(&value)?)
            })?;
        }
        Ok(())
    }

    pub(super) fn index(&self, scope: Scope, mid: i64, item: &Item) -> Result<()> {
        let name = item.attachment.as_ref().map_or("", |file| &file.name);
        let text = Needle::fold(&format!("{} {name}", item.text.as_deref().unwrap_or_default()));
        let new = format!(
            "{mid:016x} {:016x} {}\n",
            item.timestamp.max(0),
            text.replace('\n', " ")
        );
        let (start, row) = self.index_row(scope, mid)?.unwrap_or_default();
        let mut lines: Vec<_> = lines(&row).collect();
        let new = new.as_bytes();
        match lines.binary_search_by_key(&new.get(..DIGITS), |line| line.get(..DIGITS)) {
            Ok(index) if lines[index] == new => return Ok(()),
            Ok(index) => lines[index] = new,
            Err(index) => lines.insert(index, new),
        }
        if row.len() + new.len() > ROW_BYTES_MAX && lines.len() > 1 {
            let upper = lines.split_off(lines.len() / 2);
            self.put_bytes(Kind::Index, scope, number(upper[0], 0)?, upper.concat())?;
        }
        self.put_bytes(Kind::Index, scope, start, lines.concat())
    }

    pub(super) fn unindex(&self, scope: Scope, mids: &RangeInclusive<i64>) -> Result<()> {
        let mut end = *mids.end();
        while end >= *mids.start()
            && let Some((start, row)) = self.index_row(scope, end)?
        {
            let is_kept = |line: &&[u8]| number(line, 0).is_ok_and(|mid| !mids.contains(&mid));
            match lines(&row).filter(is_kept).collect::<Vec<_>>().concat() {
                kept if kept.is_empty() => self.remove(Kind::Index, scope, start..=start)?,
                kept => self.put_bytes(Kind::Index, scope, start, kept)?,
            }
            end = start - 1;
        }
        Ok(())
    }

    /// Returns the number and the content of the row that covers `mid`.
    fn index_row(&self, scope: Scope, mid: i64) -> Result<Option<(i64, Vec<u8>)>> {
        let rest = "AND scope = ? AND number <= ? ORDER BY number DESC LIMIT 1";
        let rows = self.scan(Kind::Index, rest, params![scope.0, mid], |row, value| {
            Ok((row.get(2)?, value))
        });
        Ok(rows?.pop())
    }

    /// Returns the timestamp and `mid` of the messages that have all words, unless they are older than
    /// `since`.
    pub(crate) fn find(&self, scope: Scope, words: &[Finder<'_>], since: i64) -> Result<Vec<(i64, i64)>> {
        let has_words = |text: &[u8]| words.iter().all(|word| word.find(text).is_some());
        let mut found = Vec::new();
        let since = format!("{since:016x}");
        self.scan(Kind::Index, "AND scope = ?", params![scope.0], |_, row| {
            for line in lines(if has_words(&row) { &row } else { &[] }) {
                if line.get(DIGITS + 1..) >= Some(since.as_bytes())
                    && line.get(TEXT_START..).is_some_and(has_words)
                {
                    found.push((number(line, 1)?, number(line, 0)?));
                }
            }
            Ok(())
        })?;
        Ok(found)
    }
}
