//! `tim version`.

use crate::exit::Exit;
use crate::failure::Outcome;
use crate::output::{OutputFormat, write_document};
use crate::terminal::Terminal;
use schemars::JsonSchema;
use serde::Serialize;

/// Output of `tim version`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VersionDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// Version of `tim`.
    pub version: &'static str,
}

pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Shows the version.
///
/// # Errors
/// None in practice.
pub fn run(terminal: &Terminal, format: OutputFormat) -> Outcome {
    if format.is_document() {
        write_document(
            terminal,
            format,
            &VersionDocument {
                schema_version: 1,
                version: VERSION,
            },
        )?;
    } else {
        terminal.result(format!("tim {VERSION}"));
    }
    Ok(Exit::Done)
}
