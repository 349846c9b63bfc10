//! The limits that keep clients out, and the obstacles to spreading them.

use crate::layers::Layers;
use tim_status::Advice;

pub(super) fn notices(node: &Layers) -> Vec<Advice> {
    let mut reports = crate::capacity::reports(&node.descriptors, &node.edge.admission);
    reports.extend(node.rebalancing.progress().and_then(|progress| progress.cause));
    let notices = reports.iter().map(|report| Advice {
        code: report.cause().code.to_owned(),
        detail: report.observed().to_owned(),
        remedy: report.cause().remedy.to_owned(),
    });
    notices.collect()
}
