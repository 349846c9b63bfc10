//! One tenant of the sweep: its IDs, connections and credentials.

use super::exchange::{self, Frames, text_of};
use super::table::{self, Line, Values};
use crate::support::messenger::messenger_auth;
use crate::support::raw::Raw;
use crate::support::{TestCluster, http};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tim_wire::extension::COMMAND;
use tim_wire::{Encoding, TimAuth, Token, WireStruct as _};

/// The accounts that are online. They take the nodes in turn.
const ACTORS: [&str; 5] = ["me", "peer", "guest", "spare", "bot"];
/// The account that logs in only to send invitations, which no administrator can.
const OFFLINE: &str = "offline";
/// `$n` counts from here, so that it can be found in a response.
const FIRST_NUMBER: u64 = 7_000_000;

pub(crate) struct App {
    pub(crate) values: Values,
    /// The token of the actor `api`.
    pub(crate) token: String,
    root_token: String,
    pub(crate) client_ports: Vec<u16>,
    pub(crate) admin_port: u16,
    clients: BTreeMap<&'static str, Raw>,
    deliveries: Frames,
    number: u64,
}

impl App {
    pub(crate) fn new(cluster: &TestCluster, domain: &str, root_token: &str, url: &str) -> Self {
        Self {
            values: Values::from([
                ("domain", domain.to_owned()),
                ("text", format!("text of {domain}.")),
                ("url", url.to_owned()),
            ]),
            token: root_token.to_owned(),
            root_token: root_token.to_owned(),
            client_ports: cluster.nodes.iter().map(|node| node.client_port).collect(),
            admin_port: cluster.nodes.last().unwrap().admin_port,
            clients: BTreeMap::new(),
            deliveries: Frames::default(),
            number: FIRST_NUMBER,
        }
    }

    /// Runs a section of the table, which must succeed. `other` has the values of `@NAME`.
    pub(crate) async fn prepare(&mut self, section: &str, other: &Values) {
        Box::pin(self.run(table::section(section), other)).await;
    }

    /// [`Self::prepare`] for any lines.
    pub(crate) async fn run(&mut self, lines: Vec<Line>, other: &Values) {
        for line in lines {
            if line.actor == OFFLINE && !self.clients.contains_key(OFFLINE) {
                let auth = exchange::auth(OFFLINE, &self.values["domain"]);
                let (client, _) = Box::pin(exchange::log_in(self.client_ports[0], &auth)).await;
                self.clients.insert(OFFLINE, client);
            }
            let request = table::expand(line.request, '@', other);
            let response = Box::pin(self.send(line.actor, &request, &Values::new())).await;
            assert!(response.is_success(), "{request}: {response}");
            self.capture(&line, &response);
        }
        self.clients.remove(OFFLINE);
    }

    pub(crate) async fn log_in(&mut self) {
        for (index, actor) in ACTORS.into_iter().enumerate() {
            let auth = match actor {
                "bot" => TimAuth {
                    token: Some(Token::Text(self.values["credential"].clone())),
                    extend: messenger_auth("", None).extend,
                    ..TimAuth::default()
                },
                _ => exchange::auth(actor, &self.values["domain"]),
            };
            let port = self.client_ports[index % self.client_ports.len()];
            let (client, connection) = Box::pin(exchange::log_in(port, &auth)).await;
            self.clients.insert(actor, client);
            if actor == "peer" {
                self.values.insert("connection", connection);
            }
        }
    }

    pub(crate) fn capture(&mut self, line: &Line, response: &Frames) {
        for &(name, pointer) in &line.captures {
            let value = match response.field(pointer) {
                Some(Value::String(text)) => text,
                Some(number) => number.to_string(),
                None => continue,
            };
            self.values.insert(name, value);
        }
    }

    /// Sends a request of the table, with `foreign` in place of this tenant's values of the same names.
    pub(crate) async fn send(&mut self, actor: &str, request: &str, foreign: &Values) -> Frames {
        self.number += 1;
        let mut values = self.values.clone();
        let number = self.number.to_string();
        values.extend(foreign.clone());
        values.insert("n", number.clone());
        let request = table::expand(request, '$', &values);
        let (target, body) = request.split_once(' ').unwrap_or((request.as_str(), ""));
        let mut response = match (actor, target.split_once(':')) {
            (_, Some(route)) => Box::pin(self.call(actor, route, body)).await,
            ("fetch", None) => Box::pin(self.fetch(target, body)).await,
            (_, None) => Box::pin(self.exchange(actor, target, body)).await,
        };
        for (_, text) in &mut response.0 {
            *text = text.replace(&number, &FIRST_NUMBER.to_string());
        }
        response
    }

    async fn call(&self, actor: &str, (method, path): (&str, &str), body: &str) -> Frames {
        let token = match actor {
            "api" => Some(&self.token),
            "botapi" => self.values.get("credential"),
            "root" => Some(&self.root_token),
            "file" => None,
            _ => panic!("{actor} calls no route"),
        };
        let response = if let Some(token) = token {
            let bearer = format!("Bearer {token}");
            let path = format!("/api/v1{path}");
            let headers = [("Authorization", bearer.as_str())];
            let request = http::request_with(self.admin_port, (method, &path), &headers, body.as_bytes());
            Box::pin(request).await
        } else {
            Box::pin(http::request(self.client_ports[0], method, path, body.as_bytes())).await
        };
        let (status, body) = response.unwrap();
        Frames(vec![(status, text_of(&body))])
    }

    async fn fetch(&self, name: &str, body: &str) -> Frames {
        let auth = exchange::auth("me", &self.values["domain"]).encode_payload(Encoding::Json);
        let auth: Value = serde_json::from_slice(&auth).unwrap();
        let request = exchange::operation(name, body);
        let frame = exchange::extension_frame(&json!({"auth": auth, "request": request}));
        let response = Box::pin(http::request(self.client_ports[0], "POST", "/tim2", &frame)).await;
        let (status, response) = response.unwrap();
        assert_eq!((status, response.first()), (200, Some(&COMMAND)), "{name} {body}");
        Frames(vec![(status, text_of(&response[1..]))])
    }

    async fn exchange(&mut self, actor: &str, target: &str, body: &str) -> Frames {
        let Some(client) = self.clients.get_mut(actor) else {
            return Frames::closed();
        };
        let (response, deliveries) = Box::pin(exchange::send(client, target, body)).await;
        self.deliveries.0.extend(deliveries.0);
        if response.is_closed() {
            self.clients.remove(actor);
        }
        response
    }

    /// Returns the frames other than responses that have reached any connection since the last call.
    pub(crate) async fn take_deliveries(&mut self) -> Frames {
        for (actor, mut client) in std::mem::take(&mut self.clients) {
            let frames = Box::pin(exchange::receive(&mut client)).await;
            if !frames.is_closed() {
                self.clients.insert(actor, client);
            }
            self.deliveries.0.extend(frames.0);
        }
        std::mem::take(&mut self.deliveries)
    }
}
