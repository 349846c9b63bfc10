//! Parses the API server's audit log.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

/// HTTP status of a request that created an object.
const CREATED: u16 = 201;
/// The annotation with the authorizer's decision.
const DECISION: &str = "authorization.k8s.io/decision";

/// An audit event.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Request {
    pub user: User,
    /// `get`, `list`, `watch`, `create`, `update`, `patch`, `delete` or `deletecollection`.
    pub verb: String,
    /// `None` for a non-resource request.
    pub object_ref: Option<ObjectRef>,
    /// `None` until there is a response.
    pub response_status: Option<ResponseStatus>,
    /// In RFC 3339, so that string order is time order.
    pub request_received_timestamp: String,
    /// Includes the authorizer's decision.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
    /// `ResponseStarted` when a watch begins, `ResponseComplete` when a request ends.
    pub stage: String,
    /// The path and query.
    #[serde(rename = "requestURI")]
    pub uri: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct User {
    pub username: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ObjectRef {
    /// Empty for the core group.
    pub api_group: String,
    /// The plural resource name.
    pub resource: String,
    /// Such as `status`.
    pub subresource: String,
    /// Empty for a cluster-wide request.
    pub namespace: String,
    /// Empty for lists.
    pub name: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct ResponseStatus {
    pub code: Option<u16>,
}

impl Request {
    /// Returns whether the request modifies an object.
    pub fn is_write(&self) -> bool {
        !matches!(self.verb.as_str(), "get" | "list" | "watch")
    }

    /// Returns whether the authorizer denied the request. The status alone is ambiguous: creating an object
    /// in a terminating namespace also returns 403.
    pub fn is_forbidden(&self) -> bool {
        self.annotations
            .get(DECISION)
            .is_some_and(|decision| decision == "forbid")
    }

    fn code(&self) -> Option<u16> {
        self.response_status.as_ref().and_then(|status| status.code)
    }

    /// Formats the request as one line.
    pub fn shown(&self) -> String {
        let code = self.code().unwrap_or_default();
        format!(
            "{} {} {} {code}",
            self.request_received_timestamp, self.verb, self.uri
        )
    }
}

/// Returns one user's requests in log order. An incomplete last line is skipped.
///
/// # Errors
/// A line is not an audit event.
pub fn requests_of(log: &str, user: &str) -> anyhow::Result<Vec<Request>> {
    let complete = log.rfind('\n').map_or("", |end| &log[..end]);
    // Filter first, because parsing is slow and most lines belong to other users.
    let mention = format!("\"username\":\"{user}\"");
    let mut requests = Vec::new();
    for line in complete.lines().filter(|line| line.contains(&mention)) {
        let request: Request = serde_json::from_str(line)?;
        if request.user.username == user {
            requests.push(request);
        }
    }
    Ok(requests)
}

/// A permission: API group, resource (with subresource) and verb.
pub type Right = (String, String, String);

/// Returns the permissions that these requests used. Applying an object that does not exist also needs
/// `create`.
pub fn rights_used<'a>(requests: impl IntoIterator<Item = &'a Request>) -> BTreeSet<Right> {
    let mut rights = BTreeSet::new();
    for request in requests {
        let Some(object) = &request.object_ref else {
            continue;
        };
        let resource = if object.subresource.is_empty() {
            object.resource.clone()
        } else {
            format!("{}/{}", object.resource, object.subresource)
        };
        let right = |verb: &str| (object.api_group.clone(), resource.clone(), verb.to_owned());
        rights.insert(right(&request.verb));
        if request.verb == "patch" && request.code() == Some(CREATED) {
            rights.insert(right("create"));
        }
    }
    rights
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = concat!(
        r#"{"stage":"ResponseComplete","requestURI":"/api/v1/namespaces/a/pods/p","verb":"delete","user":{"username":"op"},"objectRef":{"resource":"pods","namespace":"a","name":"p","apiVersion":"v1"},"responseStatus":{"code":403},"annotations":{"authorization.k8s.io/decision":"forbid"},"requestReceivedTimestamp":"2026-01-01T00:00:00Z"}"#,
        "\n",
        r#"{"stage":"ResponseComplete","requestURI":"/x","verb":"patch","user":{"username":"other"},"requestReceivedTimestamp":"2026-01-01T00:00:00Z"}"#,
        "\n",
        r#"{"stage":"ResponseComplete","requestURI":"/apis/timcluster.io/s","verb":"patch","user":{"username":"op"},"objectRef":{"resource":"timclusters","subresource":"status","apiGroup":"timcluster.io"},"responseStatus":{"code":201},"requestReceivedTimestamp":"2026-01-01T00:00:01Z"}"#,
        "\n",
        r#"{"stage":"Resp"#
    );

    #[test]
    fn requests_are_filtered_by_user_and_mapped_to_permissions() {
        let requests = requests_of(LOG, "op").unwrap();
        assert_eq!(requests.len(), 2);
        assert!(requests[0].is_forbidden() && requests[0].is_write());
        let used: Vec<Right> = rights_used(&requests).into_iter().collect();
        let right = |group: &str, resource: &str, verb: &str| (group.into(), resource.into(), verb.into());
        assert_eq!(
            used,
            [
                right("", "pods", "delete"),
                right("timcluster.io", "timclusters/status", "create"),
                right("timcluster.io", "timclusters/status", "patch")
            ]
        );
    }
}
