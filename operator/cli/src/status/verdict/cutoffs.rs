//! The verdict for nodes that are cut off from a database or service.

use super::{Assessment, NodeObservation, Observation, Verdict};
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
pub(super) fn assess(observed: &Observation) -> Option<Assessment> {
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

#[cfg(test)]
mod tests {
    use crate::status::document::StatusDocument;
    use crate::status::verdict::tests::healthy;
    use tim_proto::control::v1::Cause;

    #[test]
    fn cut_off_node_is_blamed_instead_of_the_database() {
        for (error, blamed) in [("TIM-S109", "TIM-N220"), ("TIM-S104", "TIM-S104")] {
            let mut observed = healthy();
            let cause = |code: &str| Cause {
                code: code.into(),
                detail: "cut off from database d0".into(),
            };
            observed.nodes[2].reply.as_mut().unwrap().causes = vec![cause(error), cause("TIM-N220")];
            let status = StatusDocument::of(&observed, jiff::Timestamp::UNIX_EPOCH);
            assert_eq!(status.code.as_deref(), Some(blamed));
            assert_eq!(
                Vec::from_iter(status.nodes.iter().map(|node| node.cut_off)),
                [false, false, true]
            );
            assert_eq!(status.no_room_because.as_deref(), Some("chat-2 is cut off"));
        }
    }
}
