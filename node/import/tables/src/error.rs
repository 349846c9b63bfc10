//! Errors that concern a whole file.

use std::io;

/// The alternative to saving a file as UTF-8.
pub const ENCODING_REMEDY: &str =
    "or name its encoding with --encoding, such as windows-1250, windows-1252 or gbk";

/// Why no record of a file can be read. Each message names the cause and the remedy, but not the file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Reading failed.
    #[error("cannot read the file: {0}; check its path and permissions")]
    Io(#[source] io::Error),
    /// The path is a directory or a pipe.
    #[error("not a regular file; a table is read more than once, so save it to a file first")]
    NotAFile,
    /// The file has no content, only a header, or an empty array.
    #[error("the file is empty: it has no rows of data; check the export that wrote it")]
    Empty,
    /// An option is invalid, or contradicts the file.
    #[error("{0}")]
    Options(String),
    /// The file is not text in its encoding.
    #[error("{0}, {ENCODING_REMEDY}")]
    Encoding(String),
    /// The rows cannot be told apart from this line on.
    #[error("line {line}: {reason}")]
    Syntax {
        /// The line, starting at 1.
        line: u64,
        /// The cause and the remedy.
        reason: String,
    },
    /// A column is missing, duplicated or ambiguous.
    #[error("{0}")]
    Columns(String),
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        if tim_config::text::is_undecodable(&error) {
            return Self::Encoding(error.to_string());
        }
        Self::Io(error)
    }
}

impl Error {
    pub(crate) fn syntax(line: u64, reason: impl Into<String>) -> Self {
        let reason = reason.into();
        Self::Syntax { line, reason }
    }
}

/// Quotes the start of a user's text for a message, with control characters escaped.
pub(crate) fn shown(text: &str) -> String {
    const CHARACTERS_MAX: usize = 48;
    match text.char_indices().nth(CHARACTERS_MAX) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}
