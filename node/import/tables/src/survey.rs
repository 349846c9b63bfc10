//! The first pass: collects what only a whole column shows.

use crate::error::Error;
use crate::identifier::{self, Shape};
use crate::json::RECORD_TYPES;
use crate::options::DateOrder;
use crate::row::{Cell, Rows};
use crate::time;
use std::collections::BTreeSet;

/// The share of a column's values, in tenths, that decides between IDs and names. Some names look like IDs.
const TENTHS_MIN: u64 = 9;

#[derive(Debug, Default)]
pub(crate) struct Column {
    pub(crate) name: String,
    /// The number of rows with a value, and of those with the shape of an ID and of a key.
    values: u64,
    pub(crate) ids: u64,
    pub(crate) keys: u64,
    /// The number of long integers, and of those that look rounded.
    long: u64,
    rounded: u64,
    pub(crate) has_gaps: bool,
    pub(crate) has_hashes: bool,
    /// The first line with a trimmed value.
    pub(crate) trimmed: Option<u64>,
    /// The first line with a date that can only start with the day.
    pub(crate) day_first: Option<u64>,
    /// The first line with a date that can only start with the month.
    pub(crate) month_first: Option<u64>,
}

impl Column {
    /// Returns whether nearly all values are among `count`.
    pub(crate) fn is_mostly(&self, count: u64) -> bool {
        count * 10 >= self.values * TENTHS_MIN
    }

    /// Returns the number of values that look like neither an ID nor a key.
    pub(crate) fn others(&self) -> u64 {
        self.values - self.ids - self.keys
    }

    pub(crate) fn is_rounded(&self) -> bool {
        self.rounded * 2 > self.long
    }

    fn add(&mut self, cell: &Cell, line: u64) {
        let Some(text) = cell.value().map(|text| identifier::unguarded(text.trim())) else {
            return;
        };
        self.values += 1;
        match identifier::shape(text) {
            Shape::Id => self.ids += 1,
            Shape::Key => self.keys += 1,
            Shape::Other => {}
        }
        if let Some(is_rounded) = identifier::looks_rounded(text) {
            self.long += 1;
            self.rounded += u64::from(is_rounded);
        }
        self.has_hashes |= text.starts_with('$') && tim_wire::StoredPassword::of(text).is_ok();
        if cell.is_trimmed {
            self.trimmed.get_or_insert(line);
        }
        match time::evident_order(text) {
            Some(DateOrder::DayFirst) => _ = self.day_first.get_or_insert(line),
            Some(DateOrder::MonthFirst) => _ = self.month_first.get_or_insert(line),
            None => {}
        }
    }
}

/// Reads all rows.
pub(crate) fn columns(rows: &mut dyn Rows) -> Result<Vec<Column>, Error> {
    let mut columns = Vec::<Column>::new();
    let mut types = BTreeSet::new();
    let mut count = 0;
    let mut has_content = false;
    while let Some(row) = rows.next_row()? {
        columns.resize_with(rows.columns().len(), Column::default);
        let Ok(cells) = row.cells else {
            has_content = true;
            continue;
        };
        // A wrapper without an array of objects is read as one row, such as `{"users": [], "total": 0}`.
        has_content |= count > 0
            || cells
                .iter()
                .any(|cell| !["", "[]", "0"].contains(&cell.text.as_str()));
        count += 1;
        for ((column, name), cell) in columns.iter_mut().zip(rows.columns()).zip(&cells) {
            column.add(cell, row.line);
            if name == "type" {
                types.extend(RECORD_TYPES.into_iter().find(|known| *known == cell.text));
            }
        }
    }
    if !has_content {
        return Err(Error::Empty);
    }
    if types.len() > 1 {
        return Err(Error::Columns(
            "the rows are records of several types, and a table holds one; write them as JSON Lines in UTF-8, \
             as with jq -c '.[]'"
                .to_owned(),
        ));
    }
    for (column, name) in columns.iter_mut().zip(rows.columns()) {
        column.name.clone_from(name);
        column.has_gaps = column.values < count;
    }
    Ok(columns)
}
