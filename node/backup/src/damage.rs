//! Damage to a backup's own files. [`crate::loss`] is about data that the cluster had lost before.

use crate::place::Place;
use std::collections::BTreeSet;
use tim_backup_format::{Inventory, Manifest, Object};
use tim_catalogue::{Report, storage};
use tim_core::id::MessageKey;
use tim_store::attachment::object_name;
use tim_store::backup::attachment_table;
use tim_telemetry::{counter, names};

/// The codes of `tim_message` and `tim_message_block`, which are part of the format.
const MESSAGE_TABLE: i16 = 6;
const BLOCK_TABLE: i16 = 140;
/// The log names this many damaged objects.
const LOGGED_MAX: u64 = 1_000;

/// The damaged parts that a restore may leave out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Skip {
    Nothing,
    /// Files, and the rows that describe them.
    Attachments,
    /// Also other rows, whose absence can stop delivery or widen access.
    All,
}

/// Fails if the restore that returned this manifest has left out data.
///
/// # Errors
/// The restore has skipped damage.
pub fn check_nothing_skipped(place: &Place, manifest: &Manifest) -> Result<(), Report> {
    manifest.skipped.map_or(Ok(()), |skipped| {
        let observed = format!("left out damaged parts of {place} ({skipped})");
        Err(Report::new(&storage::RESTORE_SKIPPED_DAMAGE, observed))
    })
}

pub(crate) fn is_damage(report: &Report) -> bool {
    *report.cause() == storage::BACKUP_DAMAGED
}

/// What an object holds.
#[derive(Clone, Copy)]
pub(crate) enum Part {
    Rows(i16),
    File([u8; 16]),
    FileList,
    /// The catalogue, the inventory, or any object without the key.
    Other,
}

impl std::fmt::Display for Part {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Rows(MESSAGE_TABLE) => formatter.write_str("messages"),
            Self::Rows(BLOCK_TABLE) => formatter.write_str("packed messages"),
            Self::Rows(table) => write!(formatter, "rows of table {table}"),
            Self::File(id) => write!(formatter, "attachment {}", object_name(MessageKey(*id))),
            Self::FileList => formatter.write_str("a list of attachments"),
            Self::Other => formatter.write_str("an object"),
        }
    }
}

/// The damaged or missing objects that have been found.
#[derive(Default)]
pub(crate) struct Damage {
    pub(crate) objects: Inventory,
    pub(crate) count: u64,
    first: Option<Report>,
    /// The tables that lack rows without these objects.
    pub(crate) tables: BTreeSet<i16>,
    /// The number of files that are lost with them.
    pub(crate) attachments: u64,
}

impl Damage {
    pub(crate) fn contains(&self, object: Object) -> bool {
        self.objects.contains(object.run, object.number)
    }

    pub(crate) fn add(&mut self, object: Object, part: Part, report: Report) {
        self.objects.add(object);
        self.count += 1;
        counter(&names::BACKUP_DAMAGED_OBJECTS).add(1, &[]);
        if self.count <= LOGGED_MAX {
            tracing::warn!(
                code = report.cause().code,
                "damage to {part}: {}",
                report.observed()
            );
        }
        self.first.get_or_insert(report);
    }

    /// Fails if there is any damage.
    pub(crate) fn check(&self) -> Result<(), Report> {
        self.first.as_ref().map_or(Ok(()), |first| {
            let observed = format!("{} (damaged objects: {})", first.observed(), self.count);
            Err(Report::new(first.cause(), observed).with_remedy(first.remedy()))
        })
    }

    /// Fails if a restore may not leave out these rows.
    pub(crate) fn check_skippable(&self, place: &Place, skip: Skip) -> Result<(), Report> {
        let others = &self.tables - &BTreeSet::from([attachment_table()]);
        if skip == Skip::All || others.is_empty() {
            return Ok(());
        }
        let parts = Vec::from_iter(others.into_iter().map(|table| Part::Rows(table).to_string()));
        let observed = format!("{place} has damage to {}", parts.join(", "));
        Err(Report::new(&storage::RESTORE_SKIP_REFUSED, observed))
    }
}
