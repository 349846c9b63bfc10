//! The result of `tim bulk-import`, as a document and as tables.

use super::line::Kind;
use crate::terminal::{Terminal, sanitize};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use tim_import_format::{Id, Outcome};

const SCHEMA_VERSION: u32 = 1;
const PRINTED_ROOMS_MAX: usize = 20;

/// The output of `tim bulk-import`.
#[derive(Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BulkImportDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// Whether the input was only validated. `records` then shows what an import would do.
    pub dry_run: bool,
    /// The outcomes by record type. Omitted with `--compare`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<BTreeMap<String, Counts>>,
    /// The comparison of source and cluster by record type. Omitted with `--dry-run`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comparison: Option<BTreeMap<String, Comparison>>,
    /// Number of lines or rows that are not valid records.
    pub invalid: u64,
    /// Number of problems.
    pub problem_count: u64,
    /// The first 1,000 problems.
    pub problems: Vec<Finding>,
    /// The first 1,000 records that were kept or skipped.
    pub notes: Vec<Finding>,
    /// Number of accounts that are in the default tenant because their domain is unknown.
    pub without_domain: u64,
    /// Number of accounts that exceed their storage budget.
    pub over_budget: u64,
    /// The first 1,000 accounts of each of these two kinds.
    pub warnings: Vec<Finding>,
    /// Number of imported messages that upstream tim no longer has. Each is a problem.
    pub surplus: u64,
    /// Number of records that an interrupted run had stored, and that were not sent again. They count as
    /// unchanged.
    pub resumed: u64,
    /// Whether a rewind is unconfirmed, during which an import may stop at new accounts.
    pub rewind_unconfirmed: bool,
    /// The ID of every room that the source gives by name.
    pub rooms: BTreeSet<NamedRoom>,
}

/// A room's name in the source, and its ID in the cluster.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct NamedRoom {
    /// The name's domain.
    pub domain: String,
    /// The name.
    pub name: String,
    /// The ID.
    pub room: String,
}

/// The outcomes of the records of one type.
#[derive(Debug, Clone, Copy, Default, Serialize, JsonSchema)]
pub struct Counts {
    /// Records in the source.
    pub source: u64,
    /// Records that were new.
    pub created: u64,
    /// Records that have changed in the source since an earlier import.
    pub updated: u64,
    /// Records that the cluster already had.
    pub unchanged: u64,
    /// Records whose subject was changed in the cluster, and stays so.
    pub kept: u64,
    /// Records of deleted accounts and cancelled rooms, expired or skipped messages, and overridden
    /// relations.
    pub skipped: u64,
    /// Records with a problem.
    pub refused: u64,
}

/// The comparison of the records of one type.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Comparison {
    /// Records in the source.
    pub source: u64,
    /// Records that the cluster has.
    pub verified: u64,
    /// Records whose subject was changed in the cluster.
    pub kept: u64,
    /// Records of deleted accounts and cancelled rooms, expired or skipped messages, and overridden
    /// relations.
    pub skipped: u64,
    /// Records for which the cluster has another value from an import.
    pub different: u64,
    /// Records that the cluster lacks.
    pub missing: u64,
}

/// A remark on one place of an input.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Finding {
    /// Orders the findings as the source does.
    #[serde(skip)]
    pub(super) number: i64,
    /// The input's file. Empty for the whole source.
    pub input: String,
    /// The line, or the table and row. Empty for the whole input.
    pub place: String,
    /// The cause and the remedy.
    pub reason: String,
}

impl std::fmt::Display for Finding {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            input, place, reason, ..
        } = self;
        let separator = if input.is_empty() || place.is_empty() {
            ""
        } else {
            ", "
        };
        write!(formatter, "{input}{separator}{place}: {reason}")
    }
}

impl Counts {
    pub(super) fn add(&mut self, outcome: Outcome) {
        self.source += 1;
        match outcome {
            Outcome::Created => self.created += 1,
            Outcome::Updated => self.updated += 1,
            Outcome::Unchanged => self.unchanged += 1,
            Outcome::Kept => self.kept += 1,
            Outcome::Skipped | Outcome::Ignored => self.skipped += 1,
            Outcome::Refused => self.refused += 1,
        }
    }
}

impl Comparison {
    fn of(counts: Counts) -> Self {
        Self {
            source: counts.source,
            verified: counts.unchanged,
            kept: counts.kept,
            skipped: counts.skipped,
            different: counts.updated,
            missing: counts.created + counts.refused,
        }
    }
}

fn by_type<T>(counts: &[Counts], convert: fn(Counts) -> T) -> BTreeMap<String, T> {
    let named = Kind::NAMES.into_iter().zip(counts);
    let present = named.filter(|(_, counts)| counts.source > 0);
    present
        .map(|(name, counts)| (name.to_owned(), convert(*counts)))
        .collect()
}

fn print_table<T, const N: usize>(
    terminal: &Terminal,
    (title, columns): (&str, [&str; N]),
    rows: &BTreeMap<String, T>,
    cells: fn(&T) -> [u64; N],
) {
    terminal.result(format!(
        "{title:<12}{}",
        columns.map(|column| format!("{column:>11}")).concat()
    ));
    for name in Kind::NAMES {
        if let Some(row) = rows.get(name) {
            terminal.result(format!(
                "{name:<12}{}",
                cells(row).map(|cell| format!("{cell:>11}")).concat()
            ));
        }
    }
}

impl BulkImportDocument {
    pub(super) fn new(dry_run: bool) -> Self {
        Self {
            schema_version: SCHEMA_VERSION,
            dry_run,
            ..Self::default()
        }
    }

    /// Both have one item per [`Kind`].
    pub(super) fn with_counts(self, imported: Option<&[Counts]>, compared: Option<&[Counts]>) -> Self {
        Self {
            records: imported.map(|counts| by_type(counts, |counts| counts)),
            comparison: compared.map(|counts| by_type(counts, Comparison::of)),
            ..self
        }
    }

    pub(super) fn print(&self, terminal: &Terminal) {
        for NamedRoom { domain, name, room } in self.rooms.iter().take(PRINTED_ROOMS_MAX) {
            let name = Id::Name {
                name: name.clone(),
                domain: domain.clone(),
            };
            terminal.result(sanitize(&format!("Room {name} has the ID {room}")));
        }
        if self.rooms.len() > PRINTED_ROOMS_MAX {
            terminal.result(format!(
                "--output json lists the IDs of all {} rooms",
                self.rooms.len()
            ));
        }
        if let Some(records) = self.records.as_ref().filter(|rows| !rows.is_empty()) {
            let title = if self.dry_run { "DRY RUN" } else { "IMPORT" };
            let columns = [
                "SOURCE",
                "CREATED",
                "UPDATED",
                "UNCHANGED",
                "KEPT",
                "SKIPPED",
                "REFUSED",
            ];
            print_table(terminal, (title, columns), records, |row: &Counts| {
                [
                    row.source,
                    row.created,
                    row.updated,
                    row.unchanged,
                    row.kept,
                    row.skipped,
                    row.refused,
                ]
            });
        }
        if let Some(comparison) = self.comparison.as_ref().filter(|rows| !rows.is_empty()) {
            let columns = ["SOURCE", "VERIFIED", "KEPT", "SKIPPED", "DIFFERENT", "MISSING"];
            print_table(
                terminal,
                ("COMPARISON", columns),
                comparison,
                |row: &Comparison| {
                    [
                        row.source,
                        row.verified,
                        row.kept,
                        row.skipped,
                        row.different,
                        row.missing,
                    ]
                },
            );
        }
        let counts = [
            ("Records resumed from the checkpoint", self.resumed),
            ("Accounts without a domain", self.without_domain),
            ("Accounts over their storage budget", self.over_budget),
            ("Imported messages that the source lacks", self.surplus),
        ];
        for (label, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
            terminal.result(format!("{label}: {count}"));
        }
    }

    /// Returns what is wrong, if anything is.
    pub(super) fn failure(&self) -> Option<String> {
        let compared = self.comparison.iter().flat_map(BTreeMap::values);
        let differences: u64 = compared.map(|row| row.different + row.missing).sum();
        match (self.problem_count, differences) {
            (0, 0) => None,
            (problems, 0) => Some(format!("problems found: {problems}")),
            (problems, _) => Some(format!(
                "problems found: {problems}; records missing or different in the cluster: {differences}"
            )),
        }
    }
}
