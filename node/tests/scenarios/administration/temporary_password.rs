//! Passwords that an administrator sets for the user to replace.

use crate::support::TestCluster;
use crate::support::administered::Administered;
use crate::support::messenger::{messenger_auth, request};
use crate::support::raw::Raw;
use serde_json::json;
use tim_wire::extension::op;

#[tim_macros::scenario]
async fn password_is_temporary_on_request_until_its_user_chooses_another() {
    let it = Administered::with_lists(TestCluster::prepare(1, &["d0"]), "").await;
    let path = format!("/accounts/{}/password", it.register("alice").await);
    let (status, problem) = it
        .api("PUT", &path, json!({"password": "1", "temporary": true}))
        .await;
    assert!(
        status == 400 && problem.to_string().contains("8 characters"),
        "{problem}"
    );

    for (password, temporary) in [("1", None), ("handed over", Some(true))] {
        it.must(
            "PUT",
            &path,
            json!({"password": password, "temporary": temporary}),
        )
        .await;
        let mut auth = messenger_auth("alice", None);
        auth.pwd = Some(password.to_owned());
        let mut alice = Raw::logged_in(it.cluster.port(0), &auth).await;
        for new in [password, "her own"] {
            assert_eq!(alice.call(request(op::INFO)).await.temporary_password, temporary);
            alice.change_password(password, new).await;
        }
        assert_eq!(alice.call(request(op::INFO)).await.temporary_password, None);
    }
}
