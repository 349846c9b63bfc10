//! `docs/reference/tasks.md` from the crates' lists of background tasks.

use super::page_head;
use std::fmt::Write as _;

const LEAD: &str = "A node runs these tasks if its configuration needs them. `tim status` and the metrics use \
    the same names. The [design page](../design/tasks.md) explains the three kinds.";

pub(super) fn render() -> String {
    let mut page = page_head("Background tasks", LEAD);
    page.push_str("| Part | Task | Kind | Purpose |\n|---|---|---|---|\n");
    for (part, mut tasks) in tim_node::declared_tasks() {
        tasks.sort_by_key(|task| task.name);
        for task in tasks {
            let _ = writeln!(
                page,
                "| {part} | `{}` | {:?} | {} |",
                task.name, task.kind, task.purpose
            );
        }
    }
    page
}
