//! Turns several PostgreSQL statements into one simple query, because the driver sends a prepared statement
//! only by itself.
//!
//! Each becomes an `EXECUTE` with its parameters as literals, so the server still parses and plans it once
//! per connection. It runs them in order, each with its own snapshot, and skips the rest after an error.

use std::collections::HashMap;
use std::fmt::Write as _;

use sea_orm::sea_query::ArrayType;
use sea_orm::{Statement, Value};

use super::{Response, STATEMENT_CACHE};
use crate::sql::statement::push_hex;

/// A statement with larger parameters travels alone and in binary, because literals are twice as long.
const PARAMETER_BYTES_MAX: usize = 32 << 10;

/// The statements that batches have prepared on one connection.
#[derive(Debug, Default)]
pub(super) struct Prepared {
    numbers: HashMap<String, usize>,
    /// No number is used twice, because a batch that has failed may have prepared some of its statements.
    used: usize,
}

/// What is needed to read the response to a batch.
#[derive(Debug, Default)]
pub(super) struct Batch {
    /// For each statement, its text and number if a `PREPARE` precedes it.
    prepares: Vec<Option<(String, usize)>>,
}

impl Batch {
    /// Appends statements that [`fits`] accepts to `text`, each with a semicolon. Without `prepared`, they
    /// leave no state in the session.
    pub(super) fn write(
        text: &mut String,
        statements: Vec<Statement>,
        mut prepared: Option<&mut Prepared>,
    ) -> Self {
        let mut batch = Self::default();
        for Statement { sql, values, .. } in statements {
            let values = values.map_or_else(Vec::new, |values| values.0);
            let known = prepared
                .as_ref()
                .and_then(|prepared| prepared.numbers.get(&sql).copied());
            let mut prepare = None;
            match (known, prepared.as_deref_mut()) {
                (Some(number), _) => write_execute(text, number, &values),
                (None, Some(prepared)) if prepared.used < STATEMENT_CACHE => {
                    prepared.used += 1;
                    let _ = write!(text, "PREPARE tim_{}", prepared.used);
                    write_list(text, &values, |text, value| text.extend(type_name(value)));
                    let _ = write!(text, " AS {sql}; ");
                    write_execute(text, prepared.used, &values);
                    prepare = Some((sql, prepared.used));
                }
                (None, _) => write_inline(text, &sql, &values),
            }
            text.push_str("; ");
            batch.prepares.push(prepare);
        }
        batch
    }

    /// Takes the result of each statement from the end of a response.
    pub(super) fn results(self, mut response: Response, prepared: &mut Prepared) -> Vec<Response> {
        let mut results = Vec::with_capacity(self.prepares.len());
        for prepare in self.prepares.into_iter().rev() {
            results.push(response.pop_statement());
            if let Some((sql, number)) = prepare {
                response.pop_statement();
                prepared.numbers.insert(sql, number);
            }
        }
        results.reverse();
        results
    }
}

/// Returns whether a statement can be part of a batch.
pub(crate) fn fits(statement: &Statement) -> bool {
    const VERBS: [&str; 6] = ["SELECT ", "INSERT ", "UPDATE ", "DELETE ", "WITH ", "(SELECT "];
    statement.values.as_ref().is_some_and(|values| {
        VERBS.iter().any(|verb| statement.sql.starts_with(verb))
            && values.iter().all(|value| type_name(value).is_some())
            && values.iter().map(size).sum::<usize>() <= PARAMETER_BYTES_MAX
    })
}

fn size(value: &Value) -> usize {
    match value {
        Value::String(Some(text)) => text.len(),
        Value::Bytes(Some(bytes)) => bytes.len(),
        Value::Array(_, Some(elements)) => elements.iter().map(size).sum(),
        _ => 8,
    }
}

/// Returns `None` for a value that has no literal here.
fn type_name(value: &Value) -> Option<&'static str> {
    Some(match value {
        Value::SmallInt(_) => "int2",
        Value::Int(_) => "int4",
        Value::BigInt(_) | Value::BigUnsigned(_) => "int8",
        Value::String(Some(text)) if text.contains('\0') => return None,
        Value::String(_) => "text",
        Value::Bytes(_) => "bytea",
        Value::Array(ArrayType::SmallInt, _) => "int2[]",
        Value::Array(ArrayType::Int, _) => "int4[]",
        Value::Array(ArrayType::BigInt, _) => "int8[]",
        Value::Array(ArrayType::Bytes, _) => "bytea[]",
        _ => return None,
    })
}

fn write_execute(text: &mut String, number: usize, values: &[Value]) {
    let _ = write!(text, "EXECUTE tim_{number}");
    write_list(text, values, write_literal);
}

fn write_list(text: &mut String, values: &[Value], item: fn(&mut String, &Value)) {
    for (index, value) in values.iter().enumerate() {
        text.push(if index == 0 { '(' } else { ',' });
        item(text, value);
    }
    if !values.is_empty() {
        text.push(')');
    }
}

/// Replaces each `$1`, `$2` and so on with a typed literal.
fn write_inline(text: &mut String, sql: &str, values: &[Value]) {
    let mut pieces = sql.split('$');
    text.extend(pieces.next());
    for piece in pieces {
        let rest = piece.trim_start_matches(|character: char| character.is_ascii_digit());
        let number = piece[..piece.len() - rest.len()].parse::<usize>().ok();
        if let Some(value) = number.and_then(|number| values.get(number.checked_sub(1)?)) {
            write_literal(text, value);
            text.extend(["::", type_name(value).unwrap_or_default(), rest]);
        } else {
            text.extend(["$", piece]);
        }
    }
}

/// Writes an escape string, whose meaning no setting of the server changes.
fn write_literal(text: &mut String, value: &Value) {
    if *value == value.as_null() {
        return text.push_str("NULL");
    }
    text.push_str("E'");
    if let Value::Array(_, Some(elements)) = value {
        text.push('{');
        for (index, element) in elements.iter().enumerate() {
            text.push_str(if index == 0 { "" } else { "," });
            write_scalar(text, element, r"\\\\x");
        }
        text.push('}');
    } else {
        write_scalar(text, value, r"\\x");
    }
    text.push('\'');
}

fn write_scalar(text: &mut String, value: &Value, hex_prefix: &str) {
    let _ = match value {
        Value::SmallInt(Some(number)) => write!(text, "{number}"),
        Value::Int(Some(number)) => write!(text, "{number}"),
        Value::BigInt(Some(number)) => write!(text, "{number}"),
        Value::BigUnsigned(Some(number)) => write!(text, "{number}"),
        Value::String(Some(string)) => text.write_str(&string.replace('\\', r"\\").replace('\'', "''")),
        Value::Bytes(Some(bytes)) => {
            text.push_str(hex_prefix);
            return push_hex(text, bytes);
        }
        _ => text.write_str("NULL"),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stay_literals_and_only_a_successful_batch_counts_as_prepared() {
        let values = [
            Value::from(r"\'; $2"),
            Value::Bytes(None),
            Value::from(vec![0x27_u8]),
        ];
        let statement =
            Statement::from_sql_and_values(sea_orm::DbBackend::Postgres, "SELECT $1, $2, $3", values);
        let write = |prepared: Option<&mut Prepared>| {
            let mut text = String::new();
            (Batch::write(&mut text, vec![statement.clone()], prepared), text)
        };
        let inline = r"SELECT E'\\''; $2'::text, NULL::bytea, E'\\x27'::bytea; ";
        assert_eq!(write(None).1, inline);
        let mut prepared = Prepared::default();
        write(Some(&mut prepared));
        let (batch, text) = write(Some(&mut prepared));
        let execute = r"EXECUTE tim_2(E'\\''; $2',NULL,E'\\x27'); ";
        assert_eq!(
            text,
            format!("PREPARE tim_2(text,bytea,bytea) AS SELECT $1, $2, $3; {execute}")
        );
        batch.results(Response::default(), &mut prepared);
        assert_eq!(write(Some(&mut prepared)).1, execute);
        let mut full = Prepared {
            used: STATEMENT_CACHE,
            ..Prepared::default()
        };
        assert_eq!(write(Some(&mut full)).1, inline);
    }
}
