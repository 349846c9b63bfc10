//! A new admin route is confined to a tenant by the types of its fields alone.

use super::launch;
use crate::support::{TestCluster, http};
use axum::routing::post;
use axum::{Extension, Json, Router};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::{Arc, OnceLock};
use tim_config::{ListenerName, Role};
use tim_core::id::AccountId;
use tim_node_admin::internals::{AccountRef, Body, Caller, Problem, Read};
use tim_node_admin::{Access, AdminState, Bots, Scope, Tenants, new_token};
use tim_node_runtime::listener::{self, Admission, ListenerOptions, Proxies};
use tim_node_runtime::supervisor::Supervisor;
use tim_node_service::Service;
use tim_wire::TimUserBean;
use utoipa::ToSchema;

/// No real route has these keys, or a reference below the top level.
#[derive(Deserialize, ToSchema)]
struct Team {
    seats: Vec<Seat>,
}

#[derive(Deserialize, ToSchema)]
struct Seat {
    holder: AccountRef,
    deputies: Vec<AccountRef>,
}

async fn list_team(caller: Caller<Read>, Body(team): Body<Team>) -> Result<Json<Vec<AccountId>>, Problem> {
    let mut accounts = Vec::new();
    for seat in &team.seats {
        accounts.push(caller.account("holder", &seat.holder).await?);
        accounts.extend(caller.accounts("deputies", &seat.deputies).await?);
    }
    Ok(Json(accounts))
}

/// Serves [`list_team`] with a node's service and tokens, and returns the port.
async fn serve_test_route(service: &Arc<Service>, supervisor: &Supervisor) -> u16 {
    let runtime = &service.runtime;
    let state = AdminState {
        service: Arc::new(OnceLock::from(Arc::clone(service))),
        overview: Arc::default(),
        access: Arc::new(Access::new(&runtime.config.admin, true)),
    };
    let scope = Scope {
        tenants: Tenants::OwnTenant,
        bots: Bots::NoBots,
    };
    let router = Router::new()
        .route("/teams", post(list_team))
        .route_layer(Extension(scope))
        .with_state(state);
    let options = ListenerOptions {
        proxies: Proxies::of(&runtime.config.listeners, ListenerName::Admin),
        tls: None,
        name: ListenerName::Admin,
        admission: Arc::new(Admission::new(runtime.descriptors.admin)),
        metrics: Arc::clone(&runtime.metrics),
    };
    let address = "127.0.0.1:0".parse().unwrap();
    let bound = listener::bind("test route", address).await.unwrap();
    let port = bound.address.port();
    tokio::spawn(listener::serve(bound, router, options, supervisor.stop()));
    port
}

async fn declare(service: &Service, name: &str, domain: &str) -> String {
    let wanted = vec![(name.to_owned(), TimUserBean::default())];
    let mut declared = service.accounts.declare(domain, wanted, None).await.unwrap();
    let (account, _) = declared.remove(0).unwrap();
    account.to_string()
}

#[tim_macros::scenario]
async fn nested_reference_under_a_new_key_refuses_another_tenants_account() {
    let shop = new_token("shop", Role::Read).of_tenant(Some("shop"));
    let entry = shop.lines.replace("[[tokens]]", "[[admin.tokens]]");
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = format!("{entry}[tenants]\nenabled = true\n");
    let mut node = launch(&cluster, |_| {}).await;
    let service = node.ready().await.unwrap();
    let supervisor = Supervisor::new([]);
    let port = serve_test_route(&service, &supervisor).await;
    let alice = declare(&service, "alice", "shop").await;
    let bob = declare(&service, "bob", "bank").await;

    let bearer = format!("Bearer {}", shop.token);
    let send = async |holder: &str, deputy: &str| {
        let body = json!({"seats": [{"holder": holder, "deputies": [alice, deputy]}]}).to_string();
        let headers = [("Authorization", bearer.as_str())];
        let response = http::request_with(port, ("POST", "/teams"), &headers, body.as_bytes()).await;
        let (status, body) = response.unwrap();
        (status, serde_json::from_slice::<Value>(&body).unwrap())
    };
    assert_eq!(
        send(&alice, "name:alice").await,
        (200, json!([alice, alice, alice]))
    );
    assert_eq!(
        send("name:alice", &alice).await,
        (200, json!([alice, alice, alice]))
    );

    let missing = send("name:nobody", &alice).await;
    assert_eq!((missing.0, &missing.1["code"]), (404, &json!("TIM-A105")));
    for foreign in [bob.as_str(), "name:bob"] {
        assert_eq!(send(foreign, &alice).await, missing, "holder {foreign}");
        assert_eq!(send(&alice, foreign).await, missing, "deputy {foreign}");
    }
}
