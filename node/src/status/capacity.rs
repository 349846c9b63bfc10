//! The limits that keep clients out, and the obstacles to spreading them.

use crate::layers::Layers;
use serde::Serialize;
use tim_proto::control::v1 as api;

#[derive(Debug, Clone, Serialize, PartialEq)]
pub(crate) struct Notice {
    code: &'static str,
    detail: String,
    remedy: &'static str,
}

pub(super) fn notices(node: &Layers) -> Vec<Notice> {
    let mut reports = crate::capacity::reports(&node.descriptors, &node.edge.admission);
    reports.extend(node.rebalancing.progress().and_then(|progress| progress.cause));
    let notices = reports.iter().map(|report| Notice {
        code: report.cause().code,
        detail: report.observed().to_owned(),
        remedy: report.cause().remedy,
    });
    notices.collect()
}

impl From<Notice> for api::Advice {
    fn from(notice: Notice) -> Self {
        Self {
            code: notice.code.to_owned(),
            detail: notice.detail,
            remedy: notice.remedy.to_owned(),
        }
    }
}
