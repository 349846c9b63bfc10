//! The background tasks of replication between data centres.

use super::{Border, accounts, attachments, mailboxes, sessions, shipping, sweep};
use std::sync::Arc;
use tim_node_runtime::datacenters::Phase;
use tim_node_runtime::jobs::Kind;

type Task = tim_node_runtime::task::Task<Border>;

pub fn list() -> Vec<Task> {
    vec![
        Task::driver("border shipping", "Sends events to other data centres")
            .after(replicating)
            .runs(|border| shipping::run(Border::clone(border))),
        Task::job(Kind::DataCenterSweep, "Compares conversations with each peer")
            .after(replicating)
            .runs(|border| sweep::run(Arc::clone(&border.runtime))),
        Task::job(Kind::MailboxSweep, "Offers all mailboxes to each peer")
            .after(replicating)
            .runs(|border| mailboxes::sweep(Border::clone(border))),
        Task::driver("border attachments", "Copies files from other data centres")
            .after(replicating)
            .runs(|border| attachments::run(Border::clone(border))),
        Task::driver("border sessions", "Exchanges the lists of sessions")
            .runs(|border| sessions::run(Border::clone(border))),
        Task::periodic("border accounts", "Sends changed accounts to each peer")
            .after(replicating)
            .runs(|border| accounts::run(border)),
        Task::periodic("duplicate accounts", "Counts names that were registered twice")
            .after(replicating)
            .runs(|border| accounts::duplicates::run(&border.runtime)),
        // The node or a task above starts these.
        Task::job(Kind::AttachmentComparison, "Finds files that only a peer has"),
        Task::driver("border listener", "Serves other data centres"),
        Task::driver("border link", "Connects to peers, and advances the phase"),
        Task::periodic("attachment peer", "Follows a peer's link and retirement"),
        Task::periodic("retired backlog", "Drops the backlog of retired peers"),
        Task::periodic("border gateways", "Starts and stops this node's gateways"),
        // Each gateway has these.
        Task::periodic("border cursors", "Sends changed delivery cursors"),
        Task::periodic("border member states", "Sends changed member states"),
        Task::periodic("border mailboxes", "Sends changed mailboxes"),
        Task::periodic("border backlog", "Counts the unsent changes"),
        Task::periodic("border purge", "Deletes what was sent during a repartition"),
    ]
}

#[crate::boxed]
async fn replicating(border: &Arc<Border>) {
    border.data_centers.until_phase(Phase::replicates).await;
}
