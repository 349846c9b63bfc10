//! Output formats: tables for humans, documents for scripts.

use crate::failure::{Failure, Outcome};
use crate::terminal::Terminal;
use serde::Serialize;

/// `--output`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum OutputFormat {
    /// Human-readable table.
    #[default]
    Table,
    /// Table with additional columns.
    Wide,
    /// JSON; see the schemas in docs/reference/schemas.
    Json,
    /// YAML with the same structure as the JSON output.
    Yaml,
    /// Names only, one per line.
    Name,
}

impl OutputFormat {
    /// Returns whether the format is machine-readable.
    pub fn is_document(self) -> bool {
        matches!(self, Self::Json | Self::Yaml)
    }
}

/// Writes a document as JSON or YAML.
///
/// # Errors
/// None in practice: the documents are plain data.
pub fn write_document(terminal: &Terminal, format: OutputFormat, document: &impl Serialize) -> Outcome<()> {
    if format == OutputFormat::Yaml {
        let yaml = serde_yaml::to_string(document).map_err(|error| Failure::unexpected(&error))?;
        // Otherwise write JSON, which is valid YAML and can escape what the terminal lacks.
        if terminal.unicode() || yaml.is_ascii() {
            terminal.data(&yaml);
            return Ok(());
        }
    }
    let text = serde_json::to_string_pretty(document).map_err(|error| Failure::unexpected(&error))?;
    terminal.data(&text);
    Ok(())
}
