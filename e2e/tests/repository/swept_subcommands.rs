//! A subcommand of `tim` that calls the admin API costs what its routes cost, and the scenario
//! `model::round_trips::growth` measures those.

#![allow(clippy::unwrap_used, reason = "tests")]

use tim_e2e::generate::repository_root;

/// Each subcommand with its routes.
const ROUTES: [(&str, &[&str]); 20] = [
    (
        "accounts",
        &[
            "GET /accounts",
            "POST /accounts",
            "POST /accounts/import",
            "PUT /accounts/{account}/block",
            "DELETE /accounts/{account}/block",
            "GET /accounts/{account}/export",
            "GET /tenants/export/file",
            "DELETE /accounts/{account}",
        ],
    ),
    ("bots create", &["POST /bots"]),
    ("bots list", &["GET /bots"]),
    (
        "bulk-import",
        &[
            "POST /import",
            "POST /import/files",
            "POST /import/lookup",
            "GET /accounts/{account}/roster",
            "GET /accounts/{account}/blocked-accounts",
            "GET /accounts/{account}/blocked-rooms",
            "GET /rooms/{room}/members",
            "GET /rooms/{room}/banned",
        ],
    ),
    (
        "invitations create",
        &["GET /invitation-codes", "POST /invitation-codes"],
    ),
    ("invitations list", &["GET /invitation-codes"]),
    (
        "invitations revoke",
        &["GET /invitation-codes", "DELETE /invitation-codes/{id}"],
    ),
    ("refill", &["GET /cluster/refill", "POST /cluster/refill"]),
    ("reports list", &["GET /reports"]),
    ("reports resolve", &["PUT /reports/{report}/resolution"]),
    ("rooms erase-deleted", &["POST /deleted-rooms/erasure"]),
    ("rooms list", &["GET /rooms"]),
    ("tenants check", &["GET /tenants/crossings"]),
    (
        "tenants erase",
        &["GET /tenants/summary", "POST /tenants/erasure"],
    ),
    (
        "tenants export",
        &[
            "GET /tenants/summary",
            "GET /tenants/export",
            "GET /tenants/export/file",
        ],
    ),
    ("tenants infer", &["POST /tenants/inferences"]),
    // These have no `--token-file`, and use the cluster's generated token.
    ("bench", &["GET /invitation-codes", "POST /accounts"]),
    ("chat", &["GET /invitation-codes", "POST /accounts"]),
    ("status", &["GET /cluster"]),
    ("up", &["GET /invitation-codes", "POST /invitation-codes"]),
];

/// Collects the name of each subcommand, and whether it takes an admin token.
fn collect(parent: &clap::Command, prefix: &str, found: &mut Vec<(String, bool)>) {
    for command in parent.get_subcommands() {
        let name = format!("{prefix}{}", command.get_name());
        let takes_token = command
            .get_arguments()
            .any(|argument| argument.get_long() == Some("token-file"));
        collect(command, &format!("{name} "), found);
        found.push((name, takes_token));
    }
}

#[test]
fn every_subcommand_of_the_admin_api_calls_swept_routes() {
    let read = |path: &str| std::fs::read_to_string(repository_root().join(path)).unwrap();
    // The sweep sends every request of that page, unless it declares one as unswept.
    let requests = read("docs/reference/round-trips.md");
    let declarations = read("node/tests/scenarios/model/round_trips/growth.txt");
    let (_, unswept) = declarations.split_once("[unswept]").unwrap();
    let mut subcommands = Vec::new();
    collect(&tim_cli::arguments::command(), "", &mut subcommands);
    let mut problems = Vec::new();
    for (name, takes_token) in &subcommands {
        if *takes_token && !ROUTES.iter().any(|(listed, _)| *listed == name.as_str()) {
            problems.push(format!("list the routes of tim {name} in ROUTES"));
        }
    }
    for (name, routes) in ROUTES {
        if !subcommands.iter().any(|(found, _)| found == name) {
            problems.push(format!("tim {name} does not exist"));
        }
        for route in routes {
            let (method, path) = route.split_once(' ').unwrap();
            let row = format!("Route `{path}` {method} |");
            if !requests.contains(&row) || unswept.contains(&row) {
                problems.push(format!("tim {name} calls {route}, which the sweep does not send"));
            }
        }
    }
    assert!(problems.is_empty(), "{problems:#?}");
}
