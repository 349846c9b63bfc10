//! The reference of the database schema, from the store's entities.

const LEAD: &str = "These are the tables of a partition database. Its [bookkeeping tables](#bookkeeping-tables) and the [borrowed rows](#borrowed-rows) come last.\n\
    Only nodes may write to them. A row moves with its `slot`, and a copy with a lower `version` never overwrites one with a higher.\n\
    The listed indexes are unique, and some are partial. [Online migrations](../design/storage.md#online-migrations) may add or replace indexes.";

/// The tables and rows that have no entity.
const OTHERS: &str = include_str!("schema_others.txt");

pub(super) fn render() -> String {
    super::page_head("Database schema", LEAD) + &tim_store::schema_reference() + "\n" + OTHERS
}
