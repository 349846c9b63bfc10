//! Converts an environment variable to the type of its key, which the key's default value shows.

use figment::value::{Num, Value};

/// Lists of numbers. Their defaults are empty, so they do not show the type of their items.
const NUMBER_LISTS: [&str; 2] = ["sessions.commands_off", "sessions.shared_cursors"];

/// Returns the value of `key`. Text that does not fit the type is left for deserialisation to report.
pub(super) fn parse(key: &str, text: &str, default: Option<&Value>) -> Value {
    let guess = guess(text);
    let text = text.trim();
    match default {
        Some(Value::String(..)) => as_text(guess, text),
        Some(Value::Bool(..)) => match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Value::from(true),
            "false" | "no" | "off" | "0" => Value::from(false),
            _ => guess,
        },
        Some(Value::Num(_, Num::F64(_))) => text.parse::<f64>().map_or(guess, Value::from),
        Some(Value::Array(..)) => list(guess, text, NUMBER_LISTS.contains(&key)),
        _ => guess,
    }
}

/// The parser of figment's own environment provider: numbers, booleans, lists in brackets, else text.
fn guess(text: &str) -> Value {
    text.parse().unwrap_or_else(|_| Value::from(text))
}

fn as_text(guess: Value, text: &str) -> Value {
    match guess {
        // Quoted text has been unquoted.
        Value::String(..) | Value::Char(..) => guess,
        _ => Value::from(text),
    }
}

/// Items are separated by commas, and the brackets are optional.
fn list(whole: Value, text: &str, of_numbers: bool) -> Value {
    let items = match &whole {
        Value::Array(_, items) if of_numbers || !items.iter().any(|item| matches!(item, Value::Num(..))) => {
            return whole;
        }
        Value::Array(..) => text.trim_matches(['[', ']']),
        _ => text,
    };
    let items = items.split(',').map(str::trim).filter(|item| !item.is_empty());
    let item = |item: &str| {
        if of_numbers {
            guess(item)
        } else {
            as_text(guess(item), item)
        }
    };
    Value::from(items.map(item).collect::<Vec<_>>())
}
