//! Requests that keep failing change the conditions, and nothing else.

#![allow(clippy::unwrap_used, reason = "tests")]

use serde_json::json;
use tim_plan::{Observed, control_api::node_report, plan};
use tim_proto::control::v1::{Cause, StatusReply};

use crate::model::{Model, planned_condition};

/// Lets the third node, which is the canary of an update, report failing logins.
fn with_failing_logins(mut observed: Observed) -> Observed {
    let reported = node_report(StatusReply {
        causes: vec![Cause {
            code: "TIM-N262".into(),
            detail: "login requests keep failing".into(),
        }],
        ..StatusReply::default()
    });
    let node = observed.nodes.iter_mut().find(|node| node.ordinal == 2);
    if let Some(report) = node.and_then(|node| node.report.as_mut()) {
        report.causes.extend(reported.causes);
        report.failing_requests = reported.failing_requests;
    }
    observed
}

#[test]
fn failing_requests_degrade_the_cluster_and_delay_no_update_or_scaling() {
    let mut model = Model::chat();
    model.edit(|spec| spec.rollout = serde_json::from_value(json!({"canary": {"soakSeconds": 40}})).unwrap());
    model.settle();
    let observed = with_failing_logins(model.observed());
    assert_eq!(
        planned_condition(&observed, "Degraded"),
        "True TIM-N262 chat-2: login requests keep failing"
    );
    assert!(planned_condition(&observed, "Available").starts_with("True"));
    for replicas in [3, 4, 2] {
        model.edit(|spec| {
            spec.image = Some("tim:2".into());
            spec.replicas = replicas;
        });
        for _ in 0..100 {
            let healthy = plan(&model.observed());
            let failing = plan(&with_failing_logins(model.observed()));
            assert_eq!(failing.actions, healthy.actions);
            assert_eq!(failing.status.rollout, healthy.status.rollout);
            model.run(1);
        }
        assert!(model.is_settled());
    }
}

#[test]
fn cluster_is_unavailable_while_no_node_reaches_any_database() {
    let mut observed = crate::model::running();
    for database in ["d0", "d1"] {
        for index in 0..observed.nodes.len() {
            assert!(planned_condition(&observed, "Available").starts_with("True"));
            let report = observed.nodes[index].report.as_mut().unwrap();
            report.database_causes.push(tim_plan::databases::DatabaseCause {
                database: database.into(),
                code: "TIM-S103".into(),
                details: "connection refused".into(),
            });
        }
    }
    assert_eq!(
        planned_condition(&observed, "Available"),
        "False TIM-S103 connection refused"
    );
}
