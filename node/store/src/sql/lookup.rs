//! Makes PostgreSQL look up each key of a join, whatever its statistics say.
//!
//! If it takes a table for empty, or a condition for selective, it scans the table and compares every row
//! with every key. A connection keeps that plan while the table grows.

use std::fmt::Write as _;

const JOIN: &str = " JOIN ";
/// The keywords that end a join's condition.
const CLAUSES: [&str; 9] = [
    JOIN, " LEFT ", " CROSS ", " WHERE ", " GROUP ", " ORDER ", " LIMIT ", " FOR ", " UNION ",
];

/// Turns every `JOIN tim_table alias ON condition` into a subquery that runs once per row on its left.
/// `OFFSET 0` keeps the planner from flattening it.
///
/// `FOR UPDATE` then locks in the order of the key rows, as on MySQL, so callers sort them.
pub(crate) fn lateral_joins(mut text: &str) -> String {
    let mut result = String::with_capacity(text.len() + 64);
    while let Some((before, after)) = text.split_once(JOIN) {
        result.extend([before, JOIN]);
        text = after;
        let mut words = after.splitn(4, ' ');
        if let [Some(table), Some(alias), Some("ON"), Some(rest)] = [(); 4].map(|()| words.next())
            && table.starts_with("tim_")
        {
            let (condition, rest) = rest.split_at(condition_length(rest));
            let _ = write!(
                result,
                "LATERAL (SELECT * FROM {table} {alias} WHERE {condition} OFFSET 0) {alias} ON true"
            );
            text = rest;
        }
    }
    result + text
}

fn condition_length(text: &str) -> usize {
    let mut depth = 0;
    for (index, byte) in text.bytes().enumerate() {
        match byte {
            b'(' => depth += 1,
            b')' if depth > 0 => depth -= 1,
            b')' | b';' => return index,
            b' ' if depth == 0 && CLAUSES.iter().any(|clause| text[index..].starts_with(clause)) => {
                return index;
            }
            _ => {}
        }
    }
    text.len()
}

/// Returns the condition that joins the target of an `UPDATE` or `DELETE`, which cannot be a subquery. `key`
/// must match at most one row. A row that another transaction updates meanwhile may be skipped.
pub(crate) fn target_row(table: &str, alias: &str, key: &str) -> String {
    // `IS TRUE` hides the key from the planner, but rechecks it after a wait for the row's lock.
    format!("{alias}.ctid = (SELECT ctid FROM {table} {alias} WHERE {key}) AND ({key}) IS TRUE")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn condition_ends_at_the_next_clause_of_its_own_level() {
        assert_eq!(
            lateral_joins(
                "(SELECT 1 FROM k JOIN tim_a a ON a.x = (SELECT 1 LIMIT 1) LEFT JOIN tim_b b ON b.x = a.x) LIMIT 2"
            ),
            "(SELECT 1 FROM k JOIN LATERAL (SELECT * FROM tim_a a WHERE a.x = (SELECT 1 LIMIT 1) OFFSET 0) a ON true \
             LEFT JOIN LATERAL (SELECT * FROM tim_b b WHERE b.x = a.x OFFSET 0) b ON true) LIMIT 2"
        );
        let others =
            "k JOIN pg_class c ON true JOIN LATERAL (SELECT 1) m ON true CROSS JOIN tim_a a WHERE true";
        assert_eq!(lateral_joins(others), others);
    }
}
