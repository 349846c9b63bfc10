//! `erase_others_messages` per tenant and in the admin API. The reference model has the users' permissions.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::TestCluster;
use crate::support::administered::Administered;
use crate::support::directory::enter;
use crate::support::people::{OPEN, to_room};
use crate::support::person::{business_request, code, direct};
use serde_json::{Value, json};
use tim_wire::structs::business;
use tim_wire::structs::operation::{BURN, REVOKE};
use tim_wire::{Command, TimMessage};

const CONFIG: &str = "[accounts]\nerase_others_messages = false\n\
                      [[tenants.list]]\ndomain = \"club\"\nerase_others_messages = true\n";

async fn start() -> Administered {
    Box::pin(Administered::with_lists(TestCluster::prepare(1, &["d0"]), CONFIG)).await
}

fn revoke_in(room: &str, mid: Option<i64>) -> TimMessage {
    TimMessage {
        mid,
        ..to_room(room, REVOKE, "")
    }
}

#[tim_macros::scenario]
async fn tenant_decides_whether_its_users_erase_the_messages_of_others() {
    let it = start().await;
    for (domain, error) in [("club", None), ("bank", Some(4107))] {
        let mut alice = enter(it.cluster.port(0), "alice", domain).await;
        let mut bob = enter(it.cluster.port(0), "bob", domain).await;
        alice.befriend(&mut bob).await;
        let received = bob.send_text(&alice.id, "hello").await.mid;
        let room = alice.new_room(OPEN, &[&bob.id]).await;
        let posted = bob.send_text_in(&room, "hello").await.mid;

        let burn = direct(&bob.id, BURN, received, "");
        assert_eq!(code(&alice.ack_of(Command::BurnMessage, &burn).await), error);
        let revoke = revoke_in(&room, posted);
        assert_eq!(code(&alice.ack_of(Command::RevokeMessage, &revoke).await), error);
        alice.performs(business::KICK_ROOM, &room, Some(&bob.id)).await;
        let dissolve = business_request(business::CANCEL_ROOM, &room, None);
        assert_eq!(code(&alice.ack_of(Command::Business, &dissolve).await), error);
    }
}

#[tim_macros::scenario]
async fn by_default_only_a_marked_message_is_burnt_also_after_an_edit() {
    let it = Administered::start(1, "[security]\n").await;
    let shop = it.register("shop").await;
    let customer = it.register("customer").await;
    let mut customer = it.cluster.person_with_id(0, "customer", &customer).await;
    for (one, other) in [(&shop, &customer.id), (&customer.id, &shop)] {
        it.must("PUT", &format!("/accounts/{one}/roster/{other}"), Value::Null)
            .await;
    }
    let messages = format!("/accounts/{shop}/messages");
    for (id, burnable, error) in [(1, false, Some(4105)), (2, true, None)] {
        let message = json!({"id": id, "peer": customer.id, "text": "invoice", "burnable": burnable});
        it.must("POST", &messages, message).await;
        let mid = customer.skip_to_text("invoice").await.mid;
        let path = format!("/accounts/{shop}/history/{}/{}", customer.id, mid.unwrap());
        it.must("PUT", &path, json!({"text": "corrected"})).await;
        let burn = direct(&shop, BURN, mid, "");
        assert_eq!(code(&customer.ack_of(Command::BurnMessage, &burn).await), error);
    }
    let future = direct(&shop, BURN, Some(1_000), "");
    assert_eq!(customer.is_refused(Command::BurnMessage, &future).await, 4104);
}

#[tim_macros::scenario]
async fn administrator_erases_as_a_moderator_but_not_on_behalf_of_a_leader() {
    let it = start().await;
    let mut alice = enter(it.cluster.port(0), "alice", "bank").await;
    let mut bob = enter(it.cluster.port(0), "bob", "bank").await;
    let room = alice.new_room(OPEN, &[&bob.id]).await;
    let mid = bob.send_text_in(&room, "hello").await.mid.unwrap();
    let message = format!("/rooms/{room}/history/{mid}");

    let as_leader = format!("/accounts/{}{message}", alice.id);
    let (status, problem) = it.api("DELETE", &as_leader, Value::Null).await;
    assert_eq!(status, 409, "{problem}");
    assert!(problem.to_string().contains("erase_others_messages"), "{problem}");
    it.must("DELETE", &message, Value::Null).await;
    it.must(
        "DELETE",
        &format!("/rooms/{room}?removeMembers=true"),
        Value::Null,
    )
    .await;
}
