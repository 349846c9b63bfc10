//! Changes of access under `tim up`.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::common::{Place, await_that, ensure_node_program, request, response};

/// The hashes of the tokens with 43 times the letter `a`, and `b`.
const HASHES: [&str; 2] = [
    "e7a4fc8809098370420be13a53bf81b9e161b6a0edb6e1ed4a182c9027072ac9",
    "b375eca0aeda5812f392f1a34142ff4c88a51d840c858a058c1f1a9ab23bb2ce",
];

fn with_settings(settings: &str) -> Place {
    let place = Place::empty();
    let manifest = format!(
        "apiVersion: timcluster.io/v1alpha1\nkind: TimCluster\nmetadata: {{name: chat}}\n\
         spec: {{config: {{secretRefs: [{{name: settings}}]}}}}\n---\n\
         apiVersion: v1\nkind: Secret\nmetadata: {{name: settings}}\nstringData: {{tim.toml: {settings:?}}}\n"
    );
    std::fs::write(place.file(), manifest).unwrap();
    place
}

#[test]
fn an_empty_restriction_in_a_secret_is_refused() {
    let output = with_settings("[accounts.jwt.required_claims]").run(&["up", "chat.yaml", "--dry-run"]);
    assert!(
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains("TIM-C124"),
        "{output:?}"
    );
}

#[test]
#[ignore = "starts processes"]
fn a_token_is_replaced_on_a_node_whose_update_waits() {
    ensure_node_program();
    let place = with_settings(&format!(
        "trust.reload_interval_millis = 100\nadmin.failed_authentications_per_address_per_minute = 0\n\
         admin.tokens = [{{name = 'a', role = 'read', sha256 = '{}'}}]",
        HASHES[0]
    ));
    let up = place.run(&["up", "chat.yaml", "--detach"]);
    assert!(up.status.success(), "{up:?}");
    let node = place.await_healthy(1)["nodes"][0].take();
    let statuses = || {
        ["a", "b"].map(|letter| {
            let header = format!("Authorization: Bearer tim-admin-{}", letter.repeat(43));
            request(
                node["adminUrl"].as_str().unwrap(),
                "GET /api/v1/sessions",
                &header,
            )[9..12]
                .to_owned()
        })
    };
    assert_eq!(statuses(), ["200", "401"]);
    place.edit(
        "{name: chat}",
        "{name: chat, annotations: {timcluster.io/pause: 'true'}}",
    );
    place.edit(HASHES[0], HASHES[1]);
    await_that("only the new token works", || statuses() == ["401", "200"]);
    place.edit(HASHES[1], HASHES[0]);
    await_that("the change is reverted", || statuses() == ["200", "401"]);
    assert_eq!(place.status()["nodes"][0]["pid"], node["pid"]);
    // A node learns of the pause only from the supervisor's status requests.
    await_that("the console has the verdict of tim status", || {
        let header = format!("Authorization: Bearer tim-admin-{}", "a".repeat(43));
        let overview = response(node["adminUrl"].as_str().unwrap(), "GET /api/v1/cluster", &header);
        overview.contains(&format!("\"verdict\":{}", place.status()["verdict"]))
    });
    assert_eq!(place.exit_code(&["down"]), 0);
}
