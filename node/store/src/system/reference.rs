//! Renders the entities for `docs/reference/schema.md`.

use std::fmt::Write as _;

use crate::sql::entity::MOVING;
use crate::sql::schema::{CHANGE, JOURNAL, Kind};

/// Returns a Markdown section for each described table.
#[must_use]
pub fn schema_reference() -> String {
    let mut tables = [&MOVING[..], &[&CHANGE, &JOURNAL]].concat();
    tables.sort_by_key(|table| table.name);
    let mut sections = Vec::new();
    for table in tables {
        let mut text = format!("## {}\n\n{}\n\n", table.name, table.description.trim());
        text += "| Column | Type |\n|---|---|\n";
        for column in table.columns {
            let _ = writeln!(text, "| `{}` | {} |", column.name, type_name(column.kind));
        }
        let _ = writeln!(text, "\n- Table code: {}", table.code);
        let _ = writeln!(text, "- Primary key: `{}`", table.key_list());
        for index in table.unique {
            let _ = writeln!(text, "- Index `{}`: `{}`", index.name, index.columns.join(", "));
        }
        sections.push(text);
    }
    sections.join("\n")
}

fn type_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Small => "16-bit integer",
        Kind::Int => "32-bit integer",
        Kind::Big => "64-bit integer",
        Kind::Key => "16-byte ID",
        Kind::KeyOptional => "16-byte ID or null",
        Kind::Sealed => "encrypted bytes",
        Kind::RowKey => "up to 64 bytes",
    }
}
