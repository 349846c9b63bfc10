//! The JSON Schemas of what `--output json` prints; `docs/reference/schemas` holds the generated files.

use crate::bench::BenchDocument;
use crate::chat::NetworkDocument;
use crate::status::StatusDocument;
use crate::verbs::abuse_reports::ReportsDocument;
use crate::verbs::accounts::{AccountActionDocument, AccountsDocument, NewAccountDocument};
use crate::verbs::backup::list::BackupListDocument;
use crate::verbs::bots::BotDocument;
use crate::verbs::bulk_import::BulkImportDocument;
use crate::verbs::explain::ExplainDocument;
use crate::verbs::invitations::InvitationsDocument;
use crate::verbs::layout::LayoutDocument;
use crate::verbs::lists::{AccountItem, ListDocument, RoomItem};
use crate::verbs::rebalance::RebalanceDocument;
use crate::verbs::repartition::RepartitionDocument;
use crate::verbs::tenants::{CrossingsDocument, ErasureDocument, ExportDocument, InferenceDocument};
use crate::verbs::url::UrlDocument;
use crate::verbs::version::VersionDocument;
use schemars::Schema;

/// Returns every schema with its file name.
pub fn all() -> Vec<(&'static str, Schema)> {
    vec![
        ("accounts.schema.json", schemars::schema_for!(AccountsDocument)),
        ("backups.schema.json", schemars::schema_for!(BackupListDocument)),
        ("bench.schema.json", schemars::schema_for!(BenchDocument)),
        ("bot.schema.json", schemars::schema_for!(BotDocument)),
        (
            "bulk-import.schema.json",
            schemars::schema_for!(BulkImportDocument),
        ),
        (
            "room-erasure.schema.json",
            schemars::schema_for!(crate::verbs::rooms::RoomErasureDocument),
        ),
        ("crossings.schema.json", schemars::schema_for!(CrossingsDocument)),
        ("inference.schema.json", schemars::schema_for!(InferenceDocument)),
        ("explain.schema.json", schemars::schema_for!(ExplainDocument)),
        (
            "invitations.schema.json",
            schemars::schema_for!(InvitationsDocument),
        ),
        ("reports.schema.json", schemars::schema_for!(ReportsDocument)),
        (
            "new-account.schema.json",
            schemars::schema_for!(NewAccountDocument),
        ),
        (
            "account-action.schema.json",
            schemars::schema_for!(AccountActionDocument),
        ),
        ("layout.schema.json", schemars::schema_for!(LayoutDocument)),
        ("network.schema.json", schemars::schema_for!(NetworkDocument)),
        ("rebalance.schema.json", schemars::schema_for!(RebalanceDocument)),
        (
            "repartition.schema.json",
            schemars::schema_for!(RepartitionDocument),
        ),
        ("status.schema.json", schemars::schema_for!(StatusDocument)),
        (
            "account-list.schema.json",
            schemars::schema_for!(ListDocument<AccountItem>),
        ),
        (
            "room-list.schema.json",
            schemars::schema_for!(ListDocument<RoomItem>),
        ),
        (
            "tenant-erasure.schema.json",
            schemars::schema_for!(ErasureDocument),
        ),
        ("tenant-export.schema.json", schemars::schema_for!(ExportDocument)),
        ("url.schema.json", schemars::schema_for!(UrlDocument)),
        ("version.schema.json", schemars::schema_for!(VersionDocument)),
    ]
}

/// Returns the content of a schema's file.
///
/// # Errors
/// None in practice: schemas are plain data.
pub fn text(schema: &Schema) -> Result<String, serde_json::Error> {
    serde_json::to_string_pretty(schema).map(|text| text + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    /// With `TIM_WRITE_SCHEMAS=1` the files are written instead of compared.
    #[test]
    fn committed_schemas_are_current() {
        let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/schemas");
        for (name, schema) in all() {
            let path = folder.join(name);
            let wanted = text(&schema).unwrap();
            if std::env::var_os("TIM_WRITE_SCHEMAS").is_some() {
                std::fs::create_dir_all(&folder).unwrap();
                std::fs::write(&path, &wanted).unwrap();
            }
            let committed = std::fs::read_to_string(&path).unwrap_or_default();
            assert_eq!(
                committed, wanted,
                "{name}: TIM_WRITE_SCHEMAS=1 cargo test -p tim-cli schemas"
            );
        }
    }
}
