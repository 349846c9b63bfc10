//! Each guide's first example, and what someone who can only reach the client port gets from it.
#![allow(clippy::unwrap_used, reason = "helpers of tests, which fail by it")]

use crate::support::administered::Administered;
use crate::support::raw::{self, Raw};
use crate::support::{TestCluster, http};
use bytes::Bytes;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use tim_config::Registration;
use tim_wire::extension::login::INVITATION_CODE;
use tim_wire::frame::client_frame;
use tim_wire::{Command, Encoding, TimAck, TimAuth, TimReq, WireStruct as _};
use toml::Table;

const PASSWORD: &str = "correct horse";
/// A reverse proxy on the node's machine adds it.
const FORWARDED: &[(&str, &str)] = &[("X-Forwarded-For", "192.0.2.7")];

/// Returns the `spec.config.inline` of each page's first manifest, with a page that has it.
fn first_examples() -> BTreeMap<String, String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let guides = std::fs::read_dir(root.join("docs/how-to")).unwrap();
    let pages = guides.map(|entry| entry.unwrap().path());
    let mut examples = BTreeMap::new();
    for page in pages
        .chain([root.join("README.md")])
        .filter(|page| page.is_file())
    {
        let text = std::fs::read_to_string(&page).unwrap();
        let mut blocks = text.split("```").filter_map(|block| block.strip_prefix("yaml\n"));
        let Some(manifest) = blocks.find(|block| block.lines().any(|line| line == "spec:")) else {
            continue;
        };
        let manifest: Value = serde_yaml::from_str(manifest.split("\n---").next().unwrap()).unwrap();
        // An empty section selects the defaults.
        let mut config = json!({"security": {}});
        for (key, value) in manifest["spec"]["config"]["inline"]
            .as_object()
            .into_iter()
            .flatten()
        {
            *key.split('.').fold(&mut config, |table, name| &mut table[name]) = value.clone();
        }
        let config = toml::to_string(&config).unwrap();
        examples.insert(config, page.display().to_string());
    }
    examples
}

/// Adds what `tim up` adds, and leaves the logs to the test's cluster.
fn as_local_cluster(config: &str) -> String {
    let mut config: Table = toml::from_str(config).unwrap();
    config.remove("telemetry");
    let accounts = config.entry("accounts").or_insert_with(|| Table::new().into());
    let accounts = accounts.as_table_mut().unwrap();
    accounts.insert("local_registration".to_owned(), true.into());
    toml::to_string(&config).unwrap()
}

async fn post(port: u16, headers: &[(&str, &str)], command: Command, auth: &TimAuth) -> TimAck {
    let frame = client_frame(command, Encoding::Thrift, &auth.encode_payload(Encoding::Thrift));
    let response = http::request_with(port, ("POST", "/tim2"), headers, &frame).await;
    TimAck::decode_payload(&Bytes::from(response.unwrap().1).slice(1..), Encoding::Thrift).unwrap()
}

fn in_domain(name: &str, domain: &str) -> TimAuth {
    TimAuth {
        domain: Some(domain.to_owned()),
        ..raw::auth(name, PASSWORD)
    }
}

/// Returns whether the chat page offers registration without a code, and with one.
async fn form(port: u16, headers: &[(&str, &str)]) -> [bool; 2] {
    let answer = http::exchange(port, "GET", "/chat/about", headers).await.unwrap();
    let about: Value = serde_json::from_slice(&answer.body).unwrap();
    ["registration", "invitationCode"].map(|field| about[field].as_bool().unwrap())
}

#[tim_macros::boxed]
async fn outsider_gets_nothing(it: &Administered, page: &str) {
    let port = it.cluster.port(0);
    let create = |name: &str| json!({"name": name, "password": "the backend's", "domain": raw::DOMAIN});
    let (_, customer) = it.api("POST", "/accounts", create("customer")).await;
    let customer = customer["account"].as_str().unwrap();

    assert_eq!(form(port, FORWARDED).await, [false, true], "{page}");
    for domain in ["", raw::DOMAIN] {
        let guess = TimAuth {
            extend: Some([(INVITATION_CODE.to_owned(), "guess".to_owned())].into()),
            ..in_domain("carol", domain)
        };
        for auth in [in_domain("carol", domain), guess] {
            assert!(
                !post(port, FORWARDED, Command::Register, &auth).await.ok,
                "{page}"
            );
        }
    }
    for name in ["carol", "customer"] {
        let auth = raw::auth(name, PASSWORD);
        assert!(!post(port, FORWARDED, Command::Token, &auth).await.ok, "{page}");
        assert!(it.cluster.try_login(0, &auth).await.is_err(), "{page}");
    }
    for command in [Command::Business, Command::Nodes, Command::PullMessages] {
        let mut outsider = Raw::connect(port).await;
        outsider.send_struct(command, &TimReq::default()).await;
        assert!(outsider.next().await.is_none(), "{page}: {command:?}");
    }
    let mut outsider = Raw::connect(port).await;
    outsider.say(customer, "hello").await;
    assert!(outsider.next().await.is_none(), "{page}");
    let (status, _) = http::get(port, "/api/v1/accounts").await.unwrap();
    assert_eq!(status, 404, "{page}");

    let mut owner = Raw::connect(port).await;
    owner.login("customer", "the backend's").await;
    assert!(!owner.has_missed_something().await, "{page}");
    assert_eq!(
        it.api("POST", "/accounts", create("carol")).await.0,
        201,
        "{page}"
    );
}

#[tim_macros::scenario]
async fn first_example_of_each_guide_admits_a_local_user_and_no_outsider() {
    let mut started = 0;
    for (config, page) in first_examples() {
        // These need another server or a secret, so only their terms of registration are checked.
        if config.contains("://") || config.contains("_file") {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, &config).unwrap();
            let config = tim_config::merge(&[file.path().to_owned()], &BTreeMap::new()).unwrap();
            assert_ne!(config.admission("").registration(), Registration::Open, "{page}");
            continue;
        }
        let cluster = TestCluster::prepare(1, &["d0"]);
        let it = Box::pin(Administered::start_on(cluster, &as_local_cluster(&config))).await;
        outsider_gets_nothing(&it, &page).await;
        let port = it.cluster.port(0);
        assert_eq!(form(port, &[]).await, [true, false], "{page}");
        let local = post(port, &[], Command::Register, &in_domain("alice", "")).await;
        assert!(local.ok, "{page}: {local:?}");
        started += 1;
    }
    assert!(started >= 3, "only {started} examples were found");
}
