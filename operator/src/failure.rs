//! Errors while observing a cluster or executing a plan.

use tim_catalogue::{Report, kubernetes};
use tim_plan::{Action, managed};

/// A step that failed. Steps are idempotent, and each retry begins with a fresh observation.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// An API request failed or timed out. The next observation shows whether a write took effect. Retried.
    #[error("{operation}: {}", tim_catalogue::chain(.source))]
    Api {
        /// Description of the request.
        operation: String,
        #[source]
        source: Box<kube::Error>,
    },
    /// An object of that name has another owner. Nothing was changed. Needs action by an administrator.
    #[error("{0}")]
    NameTaken(Report),
    /// A call to a node's control API failed or timed out. Retried.
    #[error("{operation}: {reason}")]
    Node {
        /// Description of the request.
        operation: String,
        reason: String,
    },
    /// Keys or certificates in a Secret cannot be parsed. Nothing was changed. Needs action by an
    /// administrator.
    #[error("{0}")]
    Trust(String),
    /// An object could not be serialised, which is a bug. Nothing was changed.
    #[error("object: {0}")]
    Json(#[from] serde_json::Error),
}

impl Failure {
    /// Returns a function that wraps an API error.
    pub(crate) fn api(operation: impl Into<String>) -> impl FnOnce(kube::Error) -> Self {
        let operation = operation.into();
        move |source| Self::Api {
            operation,
            source: Box::new(source),
        }
    }

    /// Returns the value of `error.type`, from a closed set.
    pub(crate) fn error_type(&self) -> &'static str {
        match self {
            Self::Api { source, .. } => match source.as_ref() {
                kube::Error::Api(status) if status.is_conflict() => "conflict",
                kube::Error::Api(status) if is_denied_by_rbac(status) => kubernetes::FORBIDDEN.name,
                kube::Error::Api(_) => "api_refused",
                _ => kubernetes::API_UNREACHABLE.name,
            },
            Self::NameTaken(_) => kubernetes::NAME_TAKEN.name,
            Self::Node { .. } => tim_catalogue::node::NODE_UNREACHABLE.name,
            Self::Trust(_) => tim_catalogue::node::CERTIFICATE_UNREADABLE.name,
            Self::Json(_) => "_OTHER",
        }
    }

    /// Returns whether this is a write conflict, which the next observation resolves.
    pub(crate) fn is_conflict(&self) -> bool {
        self.error_type() == "conflict"
    }

    /// Returns the cause for the status, with a message that is stable while it lasts. A conflict has none.
    pub(crate) fn report(&self, action: Option<&Action>) -> Option<Report> {
        Some(match self {
            Self::Api { operation, source } => match source.as_ref() {
                kube::Error::Api(answer) if answer.is_conflict() => return None,
                kube::Error::Api(answer) => {
                    let cause = match action {
                        _ if is_denied_by_rbac(answer) => &kubernetes::FORBIDDEN,
                        Some(
                            Action::GrowVolume { .. } | Action::Database(managed::Action::GrowVolume(_)),
                        ) => &kubernetes::VOLUME_NOT_EXPANDED,
                        Some(Action::ApplyObject(id)) if id.kind == "HTTPRoute" && answer.code == 404 => {
                            &kubernetes::GATEWAY_API_MISSING
                        }
                        _ => &kubernetes::REFUSED,
                    };
                    // The message begins by naming the object again.
                    let mut reasons = [" is forbidden: ", " is invalid: "].into_iter();
                    let reason = reasons.find_map(|separator| answer.message.split_once(separator));
                    let reason = reason.map_or(answer.message.as_str(), |(_, reason)| reason);
                    Report::new(cause, format!("{operation}: {reason}"))
                }
                _ => Report::new(&kubernetes::API_UNREACHABLE, operation.clone()),
            },
            Self::NameTaken(report) => report.clone(),
            Self::Node { operation, .. } => {
                Report::new(&tim_catalogue::node::NODE_UNREACHABLE, operation.clone())
            }
            Self::Trust(reason) => Report::new(&tim_catalogue::node::CERTIFICATE_UNREADABLE, reason.clone()),
            Self::Json(error) => Report::new(&tim_catalogue::command_line::UNEXPECTED, error.to_string()),
        })
    }
}

/// Quotas and admission policies also respond with 403. Only the authoriser names the user.
fn is_denied_by_rbac(status: &kube::core::Status) -> bool {
    status.is_forbidden() && status.message.contains("User \"") && status.message.contains("\" cannot ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_denial_by_rbac_is_reported_as_a_missing_permission() {
        let grow = Action::GrowVolume {
            node: "chat-0".into(),
            size: "2Gi".into(),
        };
        for (reason, action, code) in [
            ("User \"op\" cannot patch resource \"x\"", Some(&grow), "TIM-K103"),
            (
                "only dynamically provisioned pvc can be resized",
                Some(&grow),
                "TIM-K110",
            ),
            ("exceeded quota: q", None, "TIM-K109"),
        ] {
            let status = json!({"code": 403, "reason": "Forbidden", "message": format!("x \"y\" is forbidden: {reason}")});
            let failure = Failure::api("write")(kube::Error::Api(serde_json::from_value(status).unwrap()));
            let report = failure.report(action).unwrap();
            assert_eq!(report.condition_message(), format!("{code} write: {reason}"));
        }
    }
}
