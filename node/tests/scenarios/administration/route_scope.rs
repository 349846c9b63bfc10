//! Requests that resemble a route of the admin API, but do not get its scope.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use serde_json::{Value, json};
use tim_config::Role;

#[tim_macros::scenario]
async fn scope_applies_only_to_the_matched_path_and_its_declared_method() {
    let tenant = tim_node_admin::new_token("backend", Role::Admin).of_tenant(Some(""));
    let entry = tenant.lines.replace("[[tokens]]", "[[admin.tokens]]");
    let it = Administered::start(1, &format!("{entry}[tenants]\nenabled = true\n")).await;
    let (_, bot) = it.api("POST", "/bots", json!({"name": "helper"})).await;
    let own = format!("/accounts/{}", bot["account"].as_str().unwrap());
    let (_, peer) = it.api("POST", "/bots", json!({"name": "peer"})).await;
    let history = format!("{own}/history/{}", peer["account"].as_str().unwrap());
    let tokens: [&str; 3] = [&it.admin, &tenant.token, bot["token"].as_str().unwrap()];
    for (method, path, statuses) in [
        ("GET", history.as_str(), [200, 200, 200]),
        ("HEAD", &history, [200, 403, 403]),
        ("POST", &history, [405, 405, 405]),
        ("GET", &format!("{history}/"), [404, 404, 404]),
        ("GET", &format!("{own}/streamed-messages"), [405, 405, 405]),
        ("GET", "/accounts/%FF/profile", [400, 403, 403]),
        // These also fit `/accounts/{account}`, which is open to tenants.
        ("POST", "/accounts/import", [200, 403, 403]),
        ("DELETE", "/accounts/import", [405, 405, 405]),
        ("GET", "/sessions", [200, 403, 403]),
        ("POST", "/cluster/rebalance", [200, 403, 403]),
        ("GET", "/tenants/crossings", [200, 403, 403]),
    ] {
        let mut found = Vec::new();
        for token in tokens {
            found.push(it.call(0, token, (method, path), Value::Null).await.0);
        }
        assert_eq!(found, statuses, "{method} {path}");
    }
}

#[tim_macros::scenario]
async fn permissions_list_exactly_the_routes_that_accept_a_token() {
    let tenant = tim_node_admin::new_token("backend", Role::Operate).of_tenant(Some("shop"));
    let entry = tenant.lines.replace("[[tokens]]", "[[admin.tokens]]");
    let it = Administered::start(1, &format!("{entry}[tenants]\nenabled = true\n")).await;
    for (token, expected) in [
        (&it.read, json!(["read", null])),
        (&tenant.token, json!(["operate", "shop"])),
    ] {
        let (_, own) = it.call(0, token, ("GET", "/permissions"), Value::Null).await;
        assert_eq!(json!([own["role"], own["tenant"]]), expected, "{own}");
        for route in tim_node_admin::routes() {
            let method = route.method.as_str();
            let template = route.path.trim_start_matches("/api/v1");
            let path = template.replace("{domain}", "shop").replace(['{', '}'], "");
            let (status, body) = it.call(0, token, (method, &path), Value::Null).await;
            let name = json!(format!("{method} {template}"));
            let is_listed = own["routes"].as_array().unwrap().contains(&name);
            assert_eq!(is_listed, status != 403, "{expected}: {name}: {body}");
        }
    }
}
