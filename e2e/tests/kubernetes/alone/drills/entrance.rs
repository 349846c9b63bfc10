//! The admin API and the clients of a drill's cluster.

use anyhow::{Context as _, ensure};
use k8s_openapi::api::core::v1::Secret;
use serde_json::Value;
use tim_client::messenger::Chat;
use tim_client::wire::Encoding;
use tim_client::{Client, Credentials, Options, Server};
use tim_e2e::chat_checker::{ACCOUNT_CANARY, PASSWORD};
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::{Sandbox, command};
use tim_test_support::STALL_LIMIT;
use tim_test_support::drill::Door;

const ADMIN_PORT: u16 = 5082;
const FILE: &[u8] = b"an attachment";

/// It lasts until the pods are replaced.
pub(super) struct Entrance {
    server: Server,
    /// The URL of `/api/v1`.
    api: String,
    token: String,
}

fn author() -> Credentials {
    Credentials::password(&format!("{ACCOUNT_CANARY}-author"), PASSWORD, "")
}

fn own_chat(client: &Client) -> Chat {
    Chat::Peer(client.node().to_owned())
}

impl Entrance {
    pub(super) async fn open(sandbox: &Sandbox) -> anyhow::Result<Self> {
        let node = Cluster::of(sandbox, "chat").node(0).await?;
        let host = node.addresses.first().context("no address")?.host();
        let api = format!("http://{host}:{ADMIN_PORT}/api/v1");
        let secret = sandbox.api::<Secret>().get("chat-administrator").await?;
        let token = secret.data.unwrap_or_default().remove("token");
        Ok(Self {
            server: Server {
                answer_timeout: STALL_LIMIT,
                ..node
            },
            api,
            token: String::from_utf8(token.context("no token")?.0)?,
        })
    }

    pub(super) fn token(&self) -> &str {
        self.token.trim()
    }

    async fn connect(&self, credentials: Credentials) -> anyhow::Result<Client> {
        let mut options = Options::new(self.server.clone(), credentials);
        options.limits.login_timeout = STALL_LIMIT;
        let (client, mut events) = Box::pin(Client::connect(options)).await?;
        tokio::spawn(async move { while events.next().await.is_some() {} });
        Ok(client)
    }

    /// Sends an attachment, and returns the number of its message.
    pub(super) async fn send_file(&self) -> anyhow::Result<i64> {
        Box::pin(tim_client::ensure_account(
            &self.server,
            &author(),
            Encoding::Thrift,
        ))
        .await?;
        let client = self.connect(author()).await?;
        let chat = own_chat(&client);
        let file = Box::pin(client.upload(&chat, "file", "text/plain", FILE.len() as u64, FILE)).await?;
        let sent = client.send_attachment(&chat, &file, "").await?;
        client.close().await;
        sent.mid.context("no number")
    }

    pub(super) async fn check_file(&self, mid: i64) -> anyhow::Result<()> {
        let client = self.connect(author()).await?;
        let mut content = Vec::new();
        Box::pin(client.download(&own_chat(&client), mid, .., &mut content)).await?;
        client.close().await;
        ensure!(content == FILE, "the attachment differs");
        Ok(())
    }

    pub(super) async fn revoke_file(&self, mid: i64) -> anyhow::Result<()> {
        let client = self.connect(author()).await?;
        client.revoke(client.node(), mid).await?;
        client.close().await;
        Ok(())
    }
}

impl Door for Entrance {
    async fn call(
        &self,
        token: Option<&str>,
        request: (&str, &str),
        body: Value,
    ) -> anyhow::Result<(u16, Value)> {
        let (method, path) = request;
        let bearer = format!("Authorization: Bearer {}", token.unwrap_or(self.token()));
        let url = format!("{}{path}", self.api);
        let text = body.to_string();
        let mut arguments = vec!["--silent", "--show-error", "--write-out", "\n%{http_code}"];
        arguments.extend(["--request", method, "--header", bearer.as_str(), url.as_str()]);
        if !body.is_null() {
            arguments.extend([
                "--header",
                "Content-Type: application/json",
                "--data",
                text.as_str(),
            ]);
        }
        let output = command::expect("curl", &arguments, None).await?;
        let (response, status) = output.rsplit_once('\n').context("no status")?;
        Ok((
            status.parse()?,
            serde_json::from_str(response).unwrap_or_default(),
        ))
    }

    async fn admits(&self, name: &str, password: &str) -> anyhow::Result<bool> {
        let Ok(client) = self.connect(Credentials::password(name, password, "")).await else {
            return Ok(false);
        };
        client.close().await;
        Ok(true)
    }
}
