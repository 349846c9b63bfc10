//! A node on each release's archive `tenants-sqlite`. `e2e/fixtures/generator/tenants.py` has the scenario.

use super::released_apps::{Facts, prepare_archive};
use crate::support::administered::Administered;
use crate::support::eventually;
use crate::support::messenger::{messenger_auth, request};
use crate::support::raw::Raw;
use crate::support::rewind::{acknowledge, await_scanned};
use serde_json::{Map, Value};
use std::path::Path;
use tim_client::Credentials;
use tim_test_support::fixture;
use tim_wire::extension::op;
use tim_wire::{Encoding, TimAuth};

const CONFIG: &str = "[accounts]\nself_deletion = false\n[accounts.deletion]\nsettle_seconds = 2\n\
    [tenants]\nenabled = true\nlist = [{ domain = \"shop\", registration = \"invitation\" }]";

/// Returns whether a response equals the release's, apart from added fields.
fn includes(current: &Value, released: &Value) -> bool {
    match (current, released) {
        (Value::Object(current), Value::Object(released)) => released
            .iter()
            .all(|(key, old)| current.get(key).is_some_and(|new| includes(new, old))),
        (Value::Array(current), Value::Array(released)) => {
            current.len() == released.len()
                && current.iter().zip(released).all(|(new, old)| includes(new, old))
        }
        _ => current == released,
    }
}

/// Repeats the requests that an extracted archive has recorded.
#[tim_macros::boxed]
pub(super) async fn check_responses(it: &Administered, archive: &Path) {
    let responses = std::fs::read(archive.join("responses.json")).unwrap();
    for (path, mut released) in serde_json::from_slice::<Map<String, Value>>(&responses).unwrap() {
        // The format of an export depends on the program, and not on the data.
        released.as_object_mut().unwrap().remove("exportVersion");
        let (_, current) = it.api("GET", &path, Value::Null).await;
        assert!(
            includes(&current, &released),
            "{path}\nis  {current}\nwas {released}"
        );
    }
}

#[tim_macros::scenario]
async fn released_tenants_are_served_as_the_release_served_them() {
    for release in fixture::releases_with("tenants-sqlite").unwrap() {
        let (mut cluster, facts) = prepare_archive(&release, "tenants-sqlite", &["d0", "d1"]);
        cluster.write_configs();
        cluster.spawn(0);
        cluster
            .until_text(
                0,
                "/status",
                "tenants.enabled (off: false), accounts.self_deletion",
            )
            .await;
        cluster.kill(0);

        let it = Administered::start_on(cluster, CONFIG).await;
        let epoch = await_scanned(&it.cluster, 0).await;
        assert_eq!(epoch.to_string(), facts["rewind_epoch"]);
        check_responses(&it, it.cluster.directory.path()).await;
        check_revision(&it, &facts).await;
        check_tenant_code(&it, &facts).await;

        acknowledge(&it.cluster, epoch).await;
        eventually("the reservations have ended", async || {
            it.cluster.status(0).await["rewind"]["lostAccounts"] == 0
        })
        .await;
    }
}

/// Another revision would make every device load the conversation again.
#[tim_macros::boxed]
async fn check_revision(it: &Administered, facts: &Facts) {
    let mut login = TimAuth {
        domain: Some("shop".to_owned()),
        pwd: Some("fixture-password".to_owned()),
        ..messenger_auth("ann", Some("phone"))
    };
    login
        .extend
        .as_mut()
        .unwrap()
        .insert("tim.store".to_owned(), "1".to_owned());
    let mut ann = Raw::logged_in(it.cluster.port(0), &login).await;
    let list = ann.call(request(op::CONVERSATIONS)).await.conversations.unwrap();
    let erased = list
        .iter()
        .find(|entry| entry.peer.as_ref() == Some(&facts["eve"]));
    assert_eq!(erased.unwrap().revision.as_ref(), Some(&facts["revision"]));
    ann.close().await;
}

#[tim_macros::boxed]
async fn check_tenant_code(it: &Administered, facts: &Facts) {
    let server = it.cluster.client_url(0).parse().unwrap();
    for (name, is_admitted) in [("first", true), ("second", true), ("surplus", false)] {
        let login = Credentials::password(name, "secret", "shop");
        let result =
            tim_client::register_with_code(&server, &login, &facts["shop_code"], Encoding::Thrift).await;
        assert_eq!(result.is_ok(), is_admitted, "{result:?}");
    }
}
