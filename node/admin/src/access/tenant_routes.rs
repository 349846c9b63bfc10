//! The allow-list of routes that a tenant's token reaches. A new route is refused until it is listed here.

use crate::problem::Problem;
use axum::http::StatusCode;
use tim_catalogue::administration::OUTSIDE_TENANT;

pub(super) const VIRTUAL_ROOM: &str = "virtual-rooms/{room}";

/// Methods and paths. The handlers of `blocks`, `deletions` and `system-messages` filter their lists.
const ROUTES: &[(&str, &str)] = &[
    ("GET POST", "accounts"),
    ("DELETE", "accounts/{account}"),
    ("POST", "accounts/{account}/attachment-copies"),
    ("GET POST", "accounts/{account}/attachments"),
    ("POST", "accounts/{account}/attachments/{id}/message"),
    ("PUT DELETE", "accounts/{account}/block"),
    ("GET", "accounts/{account}/blocked-accounts"),
    ("PUT DELETE", "accounts/{account}/blocked-accounts/{peer}"),
    ("GET", "accounts/{account}/blocked-rooms"),
    ("PUT", "accounts/{account}/blocked-rooms/{room}"),
    ("POST", "accounts/{account}/bot-credentials"),
    ("POST", "accounts/{account}/conversations"),
    ("PATCH", "accounts/{account}/conversations/{peer}"),
    ("GET", "accounts/{account}/conversations/{peer}/receipts"),
    ("GET", "accounts/{account}/devices"),
    ("DELETE", "accounts/{account}/devices/{device}"),
    ("GET", "accounts/{account}/history/{peer}"),
    ("PUT DELETE", "accounts/{account}/history/{peer}/{number}"),
    ("GET", "accounts/{account}/history/{peer}/{number}/attachment"),
    ("PUT", "accounts/{account}/history/{peer}/{number}/reaction"),
    ("PUT DELETE", "accounts/{account}/invitations/{room}"),
    ("POST", "accounts/{account}/links"),
    ("POST", "accounts/{account}/messages"),
    ("PUT", "accounts/{account}/name"),
    ("PUT", "accounts/{account}/password"),
    ("GET", "accounts/{account}/pins/{peer}"),
    ("PUT DELETE", "accounts/{account}/pins/{peer}/{number}"),
    ("GET PATCH", "accounts/{account}/profile"),
    ("GET", "accounts/{account}/push"),
    ("PUT DELETE", "accounts/{account}/push/{device}"),
    ("GET", "accounts/{account}/rooms"),
    ("PUT DELETE", "accounts/{account}/rooms/{room}"),
    ("PATCH", "accounts/{account}/rooms/{room}/conversation"),
    ("GET", "accounts/{account}/rooms/{room}/history"),
    ("PUT DELETE", "accounts/{account}/rooms/{room}/history/{number}"),
    (
        "GET",
        "accounts/{account}/rooms/{room}/history/{number}/attachment",
    ),
    ("PUT", "accounts/{account}/rooms/{room}/history/{number}/reaction"),
    ("GET", "accounts/{account}/rooms/{room}/receipts"),
    ("GET", "accounts/{account}/roster"),
    ("PUT DELETE", "accounts/{account}/roster/{peer}"),
    ("POST", "accounts/{account}/search"),
    ("GET DELETE", "accounts/{account}/sessions"),
    ("GET", "accounts/{account}/storage"),
    ("POST", "accounts/{account}/streamed-messages"),
    ("POST", "accounts/{account}/tokens"),
    ("PUT DELETE", "accounts/{account}/webhook"),
    ("GET", "blocks"),
    ("POST", "bots"),
    ("GET", "deletions"),
    ("POST", "rooms"),
    ("GET DELETE PATCH", "rooms/{room}"),
    ("DELETE", "rooms/{room}/applications/{account}"),
    ("GET", "rooms/{room}/banned"),
    ("PUT", "rooms/{room}/banned/{account}"),
    ("GET", "rooms/{room}/history"),
    ("DELETE", "rooms/{room}/history/{number}"),
    ("GET", "rooms/{room}/history/{number}/attachment"),
    ("DELETE", "rooms/{room}/history/{number}/reactions/{account}"),
    ("GET", "rooms/{room}/invitations"),
    ("POST DELETE", "rooms/{room}/links"),
    ("GET", "rooms/{room}/members"),
    ("PUT DELETE", "rooms/{room}/members/{account}"),
    ("PUT", "rooms/{room}/muted/{account}"),
    ("GET", "rooms/{room}/pins"),
    ("PUT DELETE", "rooms/{room}/pins/{number}"),
    ("PATCH", "rooms/{room}/settings"),
    ("POST", "system-messages"),
    ("POST", "virtual-rooms"),
    ("DELETE", VIRTUAL_ROOM),
];

/// Returns the listed route of a request. `path` is below `/api/v1`, and `params` are those that the router has found in it.
pub(super) fn find(method: &str, path: &str, params: &[(String, String)]) -> Result<&'static str, Problem> {
    let given: Vec<&str> = path.split('/').skip(1).collect();
    // The parameters tell a listed route from another whose fixed segment fits it.
    let fits = |route: &str| {
        let mut names = params.iter().map(|(name, _)| name.as_str());
        let mut segments = route.split('/').zip(&given);
        route.split('/').count() == given.len()
            && segments.all(|(wanted, given)| match wanted.strip_prefix('{') {
                Some(name) => name.strip_suffix('}') == names.next(),
                None => wanted == *given,
            })
            && names.next().is_none()
    };
    for &(methods, route) in ROUTES {
        if methods.split(' ').any(|listed| listed == method) && fits(route) {
            return Ok(route);
        }
    }
    let observed = "this route is not open to the token of a tenant; docs/how-to/tenants.md lists its routes";
    Err(Problem::new(StatusCode::FORBIDDEN, &OUTSIDE_TENANT, observed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::tenant::{ACCOUNTS, DOMAIN, ROOMS};
    use serde_json::Value;

    /// The names that the extractors need not check. The handler filters `accounts`, the service checks the `token` of a
    /// link, and `mentions` reach only the readers of a message.
    const UNCHECKED: &str = "accounts address after announcement area attachment birthday bot clearedNumber closed cover \
        cursor data dataType device extend gender hiddenNumber historyHidden id kind label limit \
        mediaType mentions messages muted name newest nickname number operation password photos picture \
        pinned private provider readNumber removeMembers replyTo seconds show size text token topic \
        untilUnixMillis untilUnixSeconds url webhookUrl";

    #[test]
    fn route_is_found_by_its_method_segments_and_parameters() {
        let account = [("account".to_owned(), "import".to_owned())];
        assert_eq!(
            find("DELETE", "/accounts/import", &account),
            Ok("accounts/{account}")
        );
        for (method, path, params) in [
            ("DELETE", "/accounts/import", &[][..]),
            ("POST", "/accounts/import", &[][..]),
            ("GET", "/accounts/import", &account[..]),
            ("GET", "/blocks", &account[..]),
            ("GET", "/sessions", &[][..]),
            ("GET", "/tenants/crossings", &[][..]),
        ] {
            let status = find(method, path, params).unwrap_err().status();
            assert_eq!(status, StatusCode::FORBIDDEN, "{method} {path}");
        }
    }

    #[test]
    fn every_listed_route_exists_and_each_of_its_names_has_a_rule() {
        let document: Value = serde_json::from_str(&crate::api_document()).unwrap();
        for (methods, route) in ROUTES {
            for method in methods.split(' ') {
                let operation = &document["paths"][format!("/api/v1/{route}")][method.to_lowercase()];
                assert!(operation.is_object(), "{method} {route}");
                let params = operation["parameters"].as_array().into_iter().flatten();
                let mut names: Vec<&str> = params.map(|param| param["name"].as_str().unwrap()).collect();
                let body = operation["requestBody"]["content"]["application/json"]["schema"]["$ref"].as_str();
                if let Some(schema) = body.and_then(|reference| document.pointer(&reference[1..])) {
                    names.extend(
                        schema["properties"]
                            .as_object()
                            .unwrap()
                            .keys()
                            .map(String::as_str),
                    );
                }
                for name in names {
                    let is_checked = name == DOMAIN || ACCOUNTS.contains(&name) || ROOMS.contains(&name);
                    let is_known = is_checked || UNCHECKED.split(' ').any(|unchecked| unchecked == name);
                    assert!(is_known, "{method} {route}: {name}");
                }
            }
        }
    }
}
