//! Every way to withdraw access, against every kind of login, with open and closed clients on both nodes or
//! sites.
//!
//! The rule is the table in docs/design/sign-on.md. Each way has an account of its own, with all kinds of
//! login at once.

use super::action::{Policy, Role};
use super::subject::{Subject, Topology};
use crate::support::messenger::{messenger_auth, request};
use crate::support::person::code;
use crate::support::provider::{Cookie, Provider, back_channel, step, text, with_credential};
use crate::support::raw::Raw;
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::complete::op;
use tim_wire::{TimAuth, Token};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/design/sign-on.md");
const RECHECK_SECONDS: u64 = 10;
/// The table's columns. A further one is a new sign-on with the provider's old cookie.
const KINDS: [&str; 5] = ["password", "credential", "token", "jwt", "sign-on"];

struct Client {
    kind: &'static str,
    device: String,
    auth: TimAuth,
    session: Option<Raw>,
}

struct User {
    account: String,
    cookie: Cookie,
    clients: Vec<Client>,
}

struct World {
    subject: Subject,
    provider: Provider,
}

/// Returns each way with its cells.
fn table() -> Vec<(String, Vec<String>)> {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let lines = page
        .lines()
        .skip_while(|line| !line.starts_with("| Way |"))
        .skip(2);
    let rows = lines.take_while(|line| line.starts_with('|')).map(|line| {
        let mut cells = line
            .trim_matches('|')
            .split('|')
            .map(|cell| cell.trim().to_owned());
        (cells.next().unwrap(), cells.collect())
    });
    rows.collect()
}

async fn is_open(session: &mut Raw) -> bool {
    let end = async { while session.next().await.is_some() {} };
    tokio::time::timeout(Duration::from_millis(20), end)
        .await
        .is_err()
}

impl World {
    fn port(&self, site: usize) -> u16 {
        self.subject.sites[site].client_port
    }

    async fn admin(&self, site: usize, method: &str, path: &str, body: Value) -> Value {
        let call = self
            .subject
            .call(site, self.subject.token(Role::Admin), (method, path), body);
        let (status, response) = Box::pin(call).await;
        assert!(status < 300, "{method} {path}: {status} {response}");
        response
    }

    /// Open clients are on the second site, and access is withdrawn on the first.
    async fn client(&self, user: &User, kind: &'static str, stays_open: bool) -> Client {
        let device = format!("{kind}-{stays_open}");
        let password = TimAuth {
            domain: None,
            ..messenger_auth(&user.cookie.user, Some(&device))
        };
        let by_token = |token: String| TimAuth {
            name: None,
            pwd: None,
            token: Some(Token::Text(token)),
            ..password.clone()
        };
        let auth = match kind {
            "password" => password.clone(),
            "credential" => {
                let mut session = Raw::logged_in(self.port(1), &password).await;
                with_credential(
                    &session.call(request(op::DEVICE_CREDENTIAL)).await.token.unwrap(),
                    &device,
                )
            }
            "token" => {
                let path = format!("/accounts/{}/tokens", user.account);
                by_token(text(&self.admin(1, "POST", &path, Value::Null).await, "token"))
            }
            "jwt" => by_token(self.provider.token(&user.cookie, json!({}))),
            _ => {
                let finished = self
                    .provider
                    .sign_on(self.port(0), json!({}), &user.cookie, &device)
                    .await;
                with_credential(&text(&finished, "credential"), &device)
            }
        };
        let (session, ack) = Raw::attempt(self.port(1), &auth).await;
        assert!(ack.ok, "{device}: {ack:?}");
        Client {
            kind,
            device,
            auth,
            session: stays_open.then_some(session),
        }
    }

    async fn user(&self, name: &str) -> User {
        let created = self
            .admin(
                0,
                "POST",
                "/accounts",
                json!({"name": name, "password": "secret"}),
            )
            .await;
        let mut user = User {
            account: text(&created, "account"),
            cookie: self.provider.authenticate(name),
            clients: Vec::new(),
        };
        for kind in KINDS {
            for stays_open in [false, true] {
                let client = Box::pin(self.client(&user, kind, stays_open)).await;
                user.clients.push(client);
            }
        }
        user
    }

    async fn withdraw(&self, way: &str, user: &User) {
        let account = format!("/accounts/{}", user.account);
        let cookie = &user.cookie;
        let delete = |path: &str| ("DELETE", path.to_owned(), Value::Null);
        let mut calls = Vec::new();
        match way {
            "Forced logout" => calls.push(delete("/sessions")),
            "Ban, even after it is lifted" => calls.extend([
                ("PUT", "/block".to_owned(), json!({"seconds": 60})),
                delete("/block"),
            ]),
            "Password reset" => calls.push((
                "PUT",
                "/password".to_owned(),
                json!({"password": "another secret"}),
            )),
            "Password change" => {
                let auth = TimAuth {
                    domain: None,
                    ..messenger_auth(&cookie.user, Some("changing"))
                };
                Raw::logged_in(self.port(0), &auth)
                    .await
                    .change_password("secret", "another secret")
                    .await;
            }
            "Account deletion" => calls.push(delete("")),
            "Removal of the device" => calls.extend(
                user.clients
                    .iter()
                    .map(|one| delete(&format!("/devices/{}", one.device))),
            ),
            "Unlinking the identity" => {
                let listed = self
                    .admin(0, "GET", &format!("{account}/identities"), Value::Null)
                    .await;
                calls.push(delete(&format!(
                    "/identities/{}",
                    text(&listed["identities"][0], "id")
                )));
            }
            "Logout on the device" => {
                for client in user.clients.iter().filter(|client| client.kind == "sign-on") {
                    let credential = &client.auth.extend.as_ref().unwrap()["tim.credential"];
                    step(self.port(0), "end", json!({"credential": credential})).await;
                }
            }
            "Back-channel logout" => {
                let token = self.provider.logout_token(cookie, Some(&cookie.sid));
                assert_eq!(back_channel(self.port(0), &token).await, 200);
            }
            "Disabling at the provider" => _ = self.provider.records().disabled.insert(cookie.user.clone()),
            "Loss of a required claim" => {
                _ = self.provider.records().without_group.insert(cookie.user.clone())
            }
            _ => panic!("the table has an unknown way: {way}"),
        }
        for (method, path, body) in calls {
            self.admin(0, method, &format!("{account}{path}"), body).await;
        }
    }

    /// Returns the row of the table that the nodes show.
    async fn observe(&self, user: &mut User) -> Vec<String> {
        let mut row = Vec::new();
        for pair in user.clients.chunks_mut(2) {
            let stays = is_open(pair[1].session.as_mut().unwrap()).await;
            let mut codes = Vec::new();
            // A login token is local to its data centre.
            for site in usize::from(pair[0].kind == "token")..2 {
                codes.push(code(&Raw::attempt(self.port(site), &pair[0].auth).await.1));
            }
            codes.dedup();
            row.push(match (stays, &codes[..]) {
                (true, [None]) => "stays".to_owned(),
                (false, [None]) => "closes".to_owned(),
                (true, [Some(4105 | 4115)]) => "refused".to_owned(),
                (false, [Some(4105 | 4115)]) => "ends".to_owned(),
                other => format!("{other:?}"),
            });
        }
        let again = self
            .provider
            .sign_on(self.port(1), json!({}), &user.cookie, "another")
            .await;
        row.push(
            if again["account"] == user.account.as_str() {
                "stays"
            } else {
                "refused"
            }
            .to_owned(),
        );
        row
    }
}

async fn check(topology: Topology) {
    let provider = Provider::start().await;
    let claims = "required_claims = { groups = ['chat'] }";
    let sections = [
        provider.jwt_section(&format!("keep_passwords = true\n{claims}")),
        provider.entry("staff", &format!("recheck_seconds = {RECHECK_SECONDS}\n{claims}")),
    ];
    let subject = Box::pin(Subject::start(topology, Policy::Plain, &sections.concat())).await;
    let world = World { subject, provider };
    let table = table();
    assert!(table.len() > 10, "{table:?}");
    let mut users = Vec::new();
    for index in 0..table.len() {
        users.push(Box::pin(world.user(&format!("user{index}"))).await);
    }
    // Tokens state their times in whole seconds.
    tokio::time::sleep(Duration::from_secs(2)).await;
    for ((way, _), user) in table.iter().zip(&users) {
        Box::pin(world.withdraw(way, user)).await;
    }
    tokio::time::sleep(Duration::from_secs(RECHECK_SECONDS + 2)).await;
    let mut differences = Vec::new();
    for ((way, expected), user) in table.iter().zip(&mut users) {
        let observed = Box::pin(world.observe(user)).await;
        if observed != *expected {
            differences.push(format!("{way}: {observed:?}, not {expected:?}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[tim_macros::scenario]
async fn access_ends_on_every_node() {
    Box::pin(check(Topology::Cluster)).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn access_ends_in_every_data_center() {
    Box::pin(check(Topology::DataCenters)).await;
}
