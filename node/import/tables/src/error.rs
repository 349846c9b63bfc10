//! Errors that concern a whole file.

/// Why no record of a file can be read. Each message names the cause and the remedy, but not the file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Reading failed.
    #[error("cannot read the file: {0}; check its path and permissions")]
    Io(#[from] std::io::Error),
    /// The path is a directory or a pipe.
    #[error("not a regular file; a table is read more than once, so save it to a file first")]
    NotAFile,
    /// The file has no content, only a header, or an empty array.
    #[error("the file is empty: it has no rows of data; check the export that wrote it")]
    Empty,
    /// An option is invalid, or contradicts the file.
    #[error("{0}")]
    Options(String),
    /// The file is not text, or its encoding is ambiguous.
    #[error("{0}")]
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
