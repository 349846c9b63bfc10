//! Tenants: an ID of another tenant looks like one that has never existed, and nothing crosses between
//! tenants.
//!
//! [`histories`] adds outsiders to the model's histories, and [`sweep`] tries every operation and admin
//! route.

pub(super) mod app;
pub(super) mod exchange;
mod histories;
pub(super) mod sweep;
pub(super) mod table;

use crate::model::coverage::CLUSTER_SEEDS;
use crate::model::seeds_or;
use crate::support::administered::make_token;
use histories::Caches;
use sweep::Plan;

pub(super) const ENABLED: &str = "[tenants]\nenabled = true\n";

/// Returns an admin token and its section of the configuration.
pub(super) fn admin_token(name: &str, role: &str, tenant: Option<&str>) -> (String, String) {
    let (token, lines) = make_token(name, role);
    let tenant = tenant.map(|tenant| format!("tenant = {tenant:?}\n"));
    let section = lines.replace("[[tokens", "[[admin.tokens") + tenant.as_deref().unwrap_or_default();
    (token, section)
}

fn assert_none(violations: &[String]) {
    let count = violations.len();
    assert!(
        violations.is_empty(),
        "{count} violations:\n{}",
        violations.join("\n")
    );
}

async fn check_seeds(seeds: &[u64], caches: Caches) {
    let mut violations = Vec::new();
    for seed in seeds_or(seeds) {
        let found = Box::pin(histories::run(seed, caches)).await;
        violations.extend(found.iter().map(|violation| format!("seed {seed}: {violation}")));
    }
    assert_none(&violations);
}

#[tim_macros::scenario]
async fn history_stays_within_its_tenant() {
    check_seeds(&CLUSTER_SEEDS[..1], Caches::Cold).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn history_with_a_send_hook_and_caches_stays_within_its_tenant() {
    check_seeds(&CLUSTER_SEEDS[1..2], Caches::Trusted).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_histories_of_all_seeds_stay_within_their_tenant() {
    check_seeds(CLUSTER_SEEDS, Caches::Trusted).await;
}

#[tim_macros::scenario]
async fn no_operation_or_route_crosses_tenants() {
    let plan = Plan {
        nodes: 1,
        other: "bank",
        has_crossings: false,
        is_enabled: true,
        limits_reach: false,
    };
    assert_none(&Box::pin(sweep::run(plan)).await);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn no_operation_reaches_a_stranger_or_a_foreign_room_that_the_backend_has_not_assigned() {
    let plan = Plan {
        nodes: 1,
        other: "bank",
        has_crossings: false,
        is_enabled: false,
        limits_reach: true,
    };
    assert_none(&Box::pin(sweep::run(plan)).await);
}

/// The caller is a friend and a room's manager in the default tenant, so that no other rule refuses its
/// requests.
#[tim_macros::scenario]
#[ignore = "slow"]
async fn no_operation_or_route_uses_a_relation_from_before_tenants() {
    let plan = Plan {
        nodes: 2,
        other: "",
        has_crossings: true,
        is_enabled: true,
        limits_reach: false,
    };
    assert_none(&Box::pin(sweep::run(plan)).await);
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_missing_boundary_is_found() {
    let plan = Plan {
        nodes: 1,
        other: "bank",
        has_crossings: false,
        is_enabled: false,
        limits_reach: false,
    };
    let violations = Box::pin(sweep::run(plan)).await;
    let expected = [
        "responses differ: me findAccount",
        "responses differ: me 90",
        "responses differ: me joinByLink",
        "responses differ: guest 22",
        "responses differ: fetch records",
        "responses differ: bot 42",
        "responses differ: botapi POST:/accounts/$bot/attachments",
        "responses differ: api GET:/rooms/$room",
        "another domain is not refused: api POST:/accounts",
        "a token without a tenant crosses: api PUT:/accounts/$me/roster/$peer",
        "a response shows the other tenant: api GET:/sessions",
        "the other tenant has received frames: me 91",
        "the other tenant has changed: root GET:/rooms/$room/members",
    ];
    let is_found = |start: &str| violations.iter().any(|violation| violation.starts_with(start));
    let unseen = Vec::from_iter(expected.into_iter().filter(|start| !is_found(start)));
    assert!(
        unseen.is_empty(),
        "{unseen:#?} are not among:\n{}",
        violations.join("\n")
    );
}
