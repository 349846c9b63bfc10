//! Risks of a move that follow from what the nodes report about its databases. The CLI and balanced plans
//! show them.

use tim_catalogue::storage::COMMITS_NOT_FLUSHED;

/// Warns if `old` loses its rows although `new` may not have them on its disk. `causes` are the codes and
/// details of the nodes' problems.
pub fn unflushed<'a>(
    causes: impl IntoIterator<Item = (&'a str, &'a str)>,
    old: &str,
    new: &str,
) -> Option<String> {
    let code = COMMITS_NOT_FLUSHED.code;
    let named = format!("database {new} ");
    let never_flushes = |(found, detail): (&str, &str)| {
        found == code && detail.starts_with(&named) && detail.contains("fsync = off")
    };
    causes.into_iter().any(never_flushes).then(|| {
        format!(
            "{new} has fsync = off ({code}), so the cleanup of {old} cannot wait until the copy is on disk; \
             a crash of its machine can lose all moved slots"
        )
    })
}

/// Returns the warning for a move between two databases on one server or file system.
#[must_use]
pub fn shared_disk(source: &str, target: &str) -> String {
    format!(
        "{target} shares its disk with {source}, so the move frees no disk space, and needs room for the copy"
    )
}
