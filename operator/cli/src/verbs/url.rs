//! `tim url`: prints client URLs, or the commands to run an example client.

use crate::arguments::{ClientLanguage, Global, UrlArguments};
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::output::{OutputFormat, write_document};
use crate::servers::{self, LocalServer};
use crate::terminal::Terminal;
use schemars::JsonSchema;
use serde::Serialize;
use tim_client::Address;

const SCHEMA_VERSION: u32 = 1;

/// Output of `tim url`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct UrlDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// Cluster name.
    pub cluster: String,
    /// URLs of each node. A client can use any node, and fails over faster if it knows several.
    pub nodes: Vec<NodeUrls>,
}

/// URLs of one node.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeUrls {
    /// WebSocket URL for clients.
    pub web_socket: String,
    /// URL for registration and login token requests (POST).
    pub requests: String,
    /// URL of the chat page, if enabled.
    pub chat_page: String,
}

/// Prints the URLs.
///
/// # Errors
/// No local cluster of that name is running.
pub async fn run(terminal: &Terminal, global: &Global, arguments: &UrlArguments) -> Outcome {
    let LocalServer {
        cluster,
        mut addresses,
        ..
    } = LocalServer::find(global, arguments.cluster.as_deref()).await?;
    addresses.sort_by_key(Address::port);
    let document = UrlDocument {
        schema_version: SCHEMA_VERSION,
        cluster,
        nodes: addresses.iter().map(NodeUrls::of).collect(),
    };
    if global.output.is_document() {
        write_document(terminal, global.output, &document)?;
    } else if let Some(language) = arguments.language {
        snippet(language, &document)
            .iter()
            .for_each(|line| terminal.result(line));
    } else if global.output == OutputFormat::Name {
        let urls = document.nodes.iter().map(|node| &node.web_socket);
        urls.for_each(|url| terminal.result(url));
    } else {
        for node in &document.nodes {
            terminal.result(format!("{:<34} clients", node.web_socket));
            terminal.result(format!("{:<34} register, login token", node.requests));
            terminal.result(format!("{:<34} chat page", node.chat_page));
        }
    }
    Ok(Exit::Done)
}

impl NodeUrls {
    fn of(address: &Address) -> Self {
        Self {
            web_socket: address.to_string(),
            requests: servers::http_address(address, "/tim2"),
            chat_page: servers::chat_page(address),
        }
    }
}

/// Returns an example client's directory, setup command and run command.
fn example(language: ClientLanguage) -> (&'static str, Option<&'static str>, &'static str) {
    match language {
        ClientLanguage::Javascript => ("javascript", Some("npm ci"), "node client.mjs"),
        ClientLanguage::Python => ("python", Some("pip install websockets"), "python3 client.py"),
        ClientLanguage::Go => ("go", None, "go run ."),
        ClientLanguage::Rust => ("rust", None, "cargo run -p tim-client --example client --"),
    }
}

/// Returns self-contained commands for two terminals that run the example client against this cluster. They
/// avoid the account names of `tim chat`, whose passwords are generated.
fn snippet(language: ClientLanguage, document: &UrlDocument) -> Vec<String> {
    let urls: Vec<&str> = document
        .nodes
        .iter()
        .map(|node| node.web_socket.as_str())
        .collect();
    let (folder, once, command) = example(language);
    let begin = [
        format!("cd examples/clients/{folder}"),
        format!("export URLS={}", urls.join(",")),
    ];
    let mut lines = begin.to_vec();
    lines.extend(once.map(str::to_owned));
    lines.push(format!("{command} $URLS dave secret"));
    lines.push(String::new());
    lines.push("# in a second terminal, with the address that the first one prints".to_owned());
    lines.extend(begin);
    lines.push(format!("{command} $URLS carol secret DAVES-ADDRESS 10"));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ValueEnum;

    #[test]
    fn each_language_gets_the_addresses_of_all_nodes() {
        let addresses: Vec<Address> = ["ws://127.0.0.1:5080/tim", "wss://[::1]:5081/tim"]
            .iter()
            .map(|text| text.parse().unwrap())
            .collect();
        let document = UrlDocument {
            schema_version: SCHEMA_VERSION,
            cluster: "chat".into(),
            nodes: addresses.iter().map(NodeUrls::of).collect(),
        };
        assert_eq!(document.nodes[0].requests, "http://127.0.0.1:5080/tim2");
        assert_eq!(document.nodes[1].chat_page, "https://[::1]:5081/chat");
        for language in [
            ClientLanguage::Javascript,
            ClientLanguage::Python,
            ClientLanguage::Go,
            ClientLanguage::Rust,
        ] {
            let lines = snippet(language, &document);
            let urls = "export URLS=ws://127.0.0.1:5080/tim,wss://[::1]:5081/tim".to_owned();
            let terminals: Vec<&[String]> = lines.split(|line| line.is_empty()).collect();
            assert_eq!(terminals.len(), 2, "{lines:?}");
            for terminal in terminals {
                assert!(terminal.contains(&urls), "{terminal:?}");
                let place = terminal
                    .iter()
                    .position(|line| line.starts_with("cd examples/clients/"));
                let run = terminal.iter().position(|line| line.contains(" $URLS "));
                assert!(place.unwrap() < run.unwrap(), "{terminal:?}");
            }
        }
    }

    #[test]
    fn the_chat_page_shows_the_same_commands() {
        let page = include_str!("../../../../node/clients/web/demo/languages.js");
        for language in ClientLanguage::value_variants() {
            let (folder, once, command) = example(*language);
            for part in [Some(folder), once, Some(command)].into_iter().flatten() {
                assert!(page.contains(&format!("\"{part}\"")), "{part}");
            }
        }
    }
}
