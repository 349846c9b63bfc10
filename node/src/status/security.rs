//! The settings that weaken a default, and the findings that need a decision.

use crate::layers::Layers;
use tim_catalogue::{Report, node::DATABASES_UNVERIFIED};
use tim_status::{Advice, Security};

fn unverified_databases(node: &Layers) -> Option<Report> {
    let store = node.databases.store();
    let mut declared = node.databases.declared();
    declared.retain(|name| {
        store
            .database(name)
            .is_ok_and(|database| database.is_unverified())
    });
    let names = Vec::from_iter(declared.iter().map(|name| name.as_str())).join(", ");
    let observed = format!("nodes do not verify the servers of these databases: {names}");
    (!declared.is_empty()).then(|| Report::new(&DATABASES_UNVERIFIED, observed))
}

pub(super) fn advice(node: &Layers) -> Security {
    let mut reports = node.config.advice();
    reports.extend(node.health.decisions.open());
    reports.extend(unverified_databases(node));
    let advice = reports.iter().map(|report| Advice {
        code: report.cause().code.to_owned(),
        detail: report.observed().to_owned(),
        remedy: report.remedy().to_owned(),
    });
    Security {
        advice: advice.collect(),
    }
}
