//! The modes and results of `POST /api/v1/import`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What to do with the records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Store them.
    Apply,
    /// Report the outcomes that storing would have, assuming that earlier batches define the accounts and rooms that do not exist.
    Validate,
    /// Report the outcomes without that assumption, and without validating the content of messages.
    Compare,
}

impl Mode {
    /// Returns the value of the parameter `mode`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Apply => "apply",
            Self::Validate => "validate",
            Self::Compare => "compare",
        }
    }
}

/// The outcome of a line. `kept`: the cluster's state differs and stays, because it was changed there. `skipped`: the record's
/// account or room is deleted, or its message has expired. `ignored`: the line is blank or a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ImportOutcome)]
#[allow(missing_docs, reason = "the type's description is the one that OpenAPI shows")]
pub enum Outcome {
    Created,
    Updated,
    Unchanged,
    Kept,
    Skipped,
    Refused,
    Ignored,
}

/// The result of a batch of import records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ImportResult)]
pub struct BatchResult {
    /// One outcome per line, in order.
    pub outcomes: Vec<Outcome>,
    /// The reason for each line that was kept, skipped or refused.
    pub notes: Vec<Note>,
    /// With `validate`, the accounts and rooms that the batch defines.
    pub definitions: Vec<Definition>,
    /// With `validate`, the lines that are valid only if earlier batches define what they refer to.
    pub assumptions: Vec<Assumption>,
    /// The size limit of a file in bytes, or 0 if attachments are not configured.
    pub file_bytes_max: u64,
}

/// The reason for a line's outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ImportNote)]
pub struct Note {
    /// Line number, starting at 1.
    pub line: usize,
    /// The cause and the remedy.
    pub reason: String,
}

/// An account or room that a batch defines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ImportDefinition)]
pub struct Definition {
    /// Line number, starting at 1.
    pub line: usize,
    /// `account:ID` or `room:ID`.
    pub subject: String,
    /// Its tenant's domain. Omitted for a room whose founder is only assumed to exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

/// A line that refers to accounts or rooms that do not exist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ImportAssumption)]
pub struct Assumption {
    /// Line number, starting at 1.
    pub line: usize,
    /// What must be defined, all in one tenant.
    pub references: Vec<Reference>,
    /// That tenant's domain, if the line's other references determine it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

/// A field that names an account or room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = ImportReference)]
pub struct Reference {
    /// The field's name.
    pub field: String,
    /// `account:ID` or `room:ID`.
    pub subject: String,
}

impl Reference {
    /// Returns the reason for refusing a record whose reference is not defined.
    #[must_use]
    pub fn undefined(&self) -> String {
        let (field, subject) = (&self.field, self.subject.replacen(':', " ", 1));
        format!(
            "{field}: {subject} does not exist, and no earlier record defines it; add or correct its record"
        )
    }

    /// Returns the reason for refusing a record whose field names an account or room of another tenant.
    #[must_use]
    pub fn crossing(field: &str) -> String {
        format!("{field}: it belongs to another tenant than the rest of the record; correct the domains")
    }
}
