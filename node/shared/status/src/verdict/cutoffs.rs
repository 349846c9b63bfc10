//! The verdict for nodes that are cut off from a database or service.

use super::{Assessment, Verdict};
use crate::snapshot::{NodeObservation, Snapshot};
use tim_catalogue::node::CUT_OFF;
use tim_catalogue::storage::{TIMEOUT, UNREACHABLE};

impl NodeObservation {
    /// Returns what the node reports if it does not reach something that another node does.
    pub fn cutoff(&self) -> Option<&str> {
        let mut causes = self.reply.as_ref()?.causes.iter();
        causes
            .find(|cause| cause.code == CUT_OFF.code)
            .map(|cause| cause.detail.as_str())
    }
}

/// Takes precedence over the node's timeouts, whose remedies concern the server, but not over an error that
/// names the cause.
pub(super) fn assess(observed: &Snapshot) -> Option<Assessment> {
    let (node, detail) = observed.serving().find_map(|node| Some((node, node.cutoff()?)))?;
    let first = node.reply.as_ref()?.causes.first()?.code.as_str();
    [TIMEOUT.code, UNREACHABLE.code, CUT_OFF.code]
        .contains(&first)
        .then(|| {
            Assessment::new(
                Verdict::Degraded,
                format!("{} is {detail}", node.name),
                CUT_OFF.meaning,
            )
            .because(&CUT_OFF)
        })
}
