//! The reference of the database schema, from the store's entities.

const LEAD: &str = "These are the tables of a partition database, except for those that hold its own state, such as its fences and migrations.\n\
    Only nodes may write to them. A row moves with its `slot`, and a copy with a lower `version` never overwrites one with a higher.\n\
    The listed indexes are unique, and some are partial. [Online migrations](../design/storage.md#online-migrations) may replace them.";

pub(super) fn render() -> String {
    super::page_head("Database schema", LEAD) + &tim_store::schema_reference()
}
