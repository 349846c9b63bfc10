//! The modes and results of `POST /api/v1/import`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What to do with the records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Store them.
    Apply,
    /// Report the outcomes that storing would have, assuming that earlier batches define the accounts and
    /// rooms that do not exist.
    Validate,
    /// Report the outcomes without that assumption.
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

/// What to do with a message that is older than one that its conversation already has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Late {
    /// Refuse it. The messages after a refused one then wait for it.
    #[default]
    Refuse,
    /// Leave it out.
    Skip,
    /// Store it at the end, unless retention or hidden history depends on the order.
    Append,
}

impl Late {
    /// Returns the value of the parameter `late`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Refuse => "refuse",
            Self::Skip => "skip",
            Self::Append => "append",
        }
    }
}

impl std::str::FromStr for Late {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut all = [Self::Refuse, Self::Skip, Self::Append].into_iter();
        all.find(|late| late.as_str() == text)
            .ok_or("must be refuse, skip or append")
    }
}

/// The parameters of a batch beside its [`Mode`].
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The policy for late messages.
    pub late: Late,
    /// An earlier batch has refused a message of the first line's conversation.
    pub is_held: bool,
    /// The domain of accounts that are given by ID, and have none in their record or in the cluster.
    pub fallback_domain: Option<String>,
}

/// The outcome of a line. `kept`: the cluster's state differs and stays, because it was changed there.
/// `skipped`: the record's account or room is deleted, its message has expired, or another record overrides
/// it. `ignored`: the line is blank or a header.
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
    /// The lines of refused messages for which the rest of their conversation must wait.
    #[serde(default)]
    pub holding: Vec<usize>,
    /// The lines of messages that are refused only because they wait.
    #[serde(default)]
    pub waiting: Vec<usize>,
    /// The lines of accounts that are in the default tenant because their domain is unknown.
    #[serde(default)]
    pub without_domain: Vec<usize>,
    /// With `validate` and `compare`, the batch's messages by sender, for senders with a storage budget.
    #[serde(default)]
    pub storage: Vec<Storage>,
    /// Changes when a database loses commits.
    pub rewind_epoch: Option<u64>,
    /// Whether a rewind is unconfirmed, during which new accounts may be refused.
    #[serde(default)]
    pub rewind_unconfirmed: bool,
}

/// What a sender's messages in a batch take of its storage budget.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = ImportStorage)]
pub struct Storage {
    /// The sender's ID.
    pub account: String,
    /// The sender as a record names it.
    pub name: String,
    /// Estimated bytes of the messages that the cluster has.
    pub stored_bytes: u64,
    /// Estimated bytes of the new messages.
    pub new_bytes: u64,
    /// The budget in bytes.
    pub limit: u64,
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
    /// The account or room as the record names it.
    pub name: Option<String>,
}

impl Reference {
    /// Returns the reason for refusing a record whose reference is not defined.
    #[must_use]
    pub fn undefined(&self) -> String {
        let (kind, id) = self.subject.split_once(':').unwrap_or_default();
        let field = &self.field;
        let name = self.name.as_deref().unwrap_or(id);
        format!(
            "{field}: {kind} {name} does not exist, and no valid record defines it; add or correct its record"
        )
    }

    /// Returns the reason for refusing a record whose field names an account or room of another tenant.
    #[must_use]
    pub fn crossing(field: &str) -> String {
        format!("{field}: it belongs to another tenant than the rest of the record; correct the domains")
    }
}
