//! The settings that leave an exposed cluster open, combined from all nodes.

use super::Observation;
use crate::table::{WIDTH_MAX, wrap};
use schemars::JsonSchema;
use serde::Serialize;
use tim_crds::TimClusterSpec;
use tim_crds::cluster::{ListenerName, ServiceType};
use tim_proto::control::v1::SecurityStatus;

/// The width of an error code, with the spaces around it.
const INDENT: usize = 12;

/// A cluster that serves other networks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExposureRow {
    /// Human-readable name of the field or setting that shows it.
    pub exposed_by: String,
    /// The settings that are unsafe on any node.
    pub advice: Vec<AdviceRow>,
}

/// A setting that is unsafe on the internet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct AdviceRow {
    /// Error code for `tim explain`.
    pub code: String,
    /// What is open.
    pub detail: String,
    /// How to close it.
    pub remedy: String,
}

/// Returns the part of a spec that leads to the client port from outside Kubernetes.
pub fn of_spec(spec: &TimClusterSpec) -> Option<&'static str> {
    match spec.listener(ListenerName::Client).service.type_ {
        ServiceType::LoadBalancer => Some("a load balancer"),
        ServiceType::NodePort => Some("a node port"),
        ServiceType::ClusterIP if spec.ingress.is_some() => Some("an Ingress"),
        ServiceType::ClusterIP => spec.http_route.is_some().then_some("an HTTPRoute"),
    }
}

pub(super) fn row(observation: &Observation) -> Option<ExposureRow> {
    let replies = observation.nodes.iter().filter_map(|node| node.reply.as_ref());
    let reports: Vec<&SecurityStatus> = replies.filter_map(|reply| reply.security.as_ref()).collect();
    // Without a report, it is unknown whether anything is open.
    if reports.is_empty() {
        return None;
    }
    let mut signs = reports.iter().map(|report| report.exposed_by.as_str());
    let of_nodes = signs.find(|sign| !sign.is_empty());
    let exposed_by = observation.exposed_by.or(of_nodes)?.to_owned();
    let mut advice = Vec::new();
    for reported in reports.iter().flat_map(|report| &report.advice) {
        let row = AdviceRow {
            code: reported.code.clone(),
            detail: reported.detail.clone(),
            remedy: reported.remedy.clone(),
        };
        if !advice.contains(&row) {
            advice.push(row);
        }
    }
    Some(ExposureRow { exposed_by, advice })
}

pub(super) fn lines(row: &ExposureRow) -> Vec<String> {
    let sign = &row.exposed_by;
    if row.advice.is_empty() {
        return vec![format!("Exposed ({sign}). No security advice.")];
    }
    let heading = format!("Exposed ({sign}). Security advice:");
    let mut lines = vec![String::new(), heading];
    for advice in &row.advice {
        lines.extend(advice_lines(&advice.code, &advice.detail, &advice.remedy));
    }
    lines
}

/// Wraps a finding and its remedy beside its error code.
pub(super) fn advice_lines(code: &str, detail: &str, remedy: &str) -> Vec<String> {
    let codes = std::iter::once(code).chain(std::iter::repeat(""));
    let lines = codes.zip(wrap(&format!("{detail}. try: {remedy}"), WIDTH_MAX - INDENT));
    lines.map(|(code, line)| format!("  {code:8}  {line}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::verdict::tests::healthy;
    use crate::status::{StatusDocument, Verdict};
    use serde_json::json;
    use tim_proto::control::v1::Advice;

    #[test]
    fn advice_is_shown_once_and_only_if_exposed_and_leaves_the_verdict() {
        let mut observed = healthy();
        observed.exposed_by = Some("a load balancer");
        assert_eq!(row(&observed), None, "no reports");
        let report = |observed: &mut Observation, index: usize, exposed_by: &str| {
            observed.nodes[index].reply.as_mut().unwrap().security = Some(SecurityStatus {
                exposed_by: exposed_by.to_owned(),
                advice: vec![Advice {
                    code: "TIM-N194".to_owned(),
                    detail: "anyone can register".to_owned(),
                    remedy: "close it".to_owned(),
                }],
            });
        };
        report(&mut observed, 0, "");
        assert_eq!(row(&observed).unwrap().exposed_by, "a load balancer");
        observed.exposed_by = None;
        assert_eq!(row(&observed), None);
        report(&mut observed, 1, "federation");
        let status = StatusDocument::of(&observed, jiff::Timestamp::UNIX_EPOCH);
        assert_eq!(status.verdict, Verdict::Healthy);
        let shown = lines(&status.exposure.unwrap());
        assert!(shown[1].starts_with("Exposed (federation)"), "{shown:?}");
        assert_eq!(shown[2..], ["  TIM-N194  anyone can register. try: close it"]);
    }

    #[test]
    fn spec_exposes_the_client_port_by_service_or_route() {
        let service = |name: &str, kind: &str| json!({"listeners": [{"name": name, "port": 1, "service": {"type": kind}}]});
        for (spec, is_exposed) in [
            (json!({}), false),
            (service("admin", "NodePort"), false),
            (service("client", "NodePort"), true),
            (service("client", "LoadBalancer"), true),
            (json!({"ingress": {"host": "chat.example"}}), true),
            (json!({"httpRoute": {"parentRefs": []}}), true),
        ] {
            let parsed: TimClusterSpec = serde_json::from_value(spec.clone()).unwrap();
            assert_eq!(of_spec(&parsed).is_some(), is_exposed, "{spec}");
        }
    }
}
