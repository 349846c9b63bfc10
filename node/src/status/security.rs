//! The settings that weaken a default, and the findings that need a decision.

use crate::layers::Layers;
use tim_status::{Advice, Security};

pub(super) fn advice(node: &Layers) -> Security {
    let mut reports = node.config.advice();
    reports.extend(node.health.decisions.open());
    let advice = reports.iter().map(|report| Advice {
        code: report.cause().code.to_owned(),
        detail: report.observed().to_owned(),
        remedy: report.remedy().to_owned(),
    });
    Security {
        advice: advice.collect(),
    }
}
