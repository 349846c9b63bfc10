//! Logins with JSON Web Tokens whose issuer publishes its keys late or rotates them.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::TestCluster;
use crate::support::messenger::{messenger_auth, request};
use crate::support::person::code;
use crate::support::raw::{Raw, auth};
use axum::http::StatusCode;
use axum::routing::get;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tim_wire::extension::{TimRequest, op};
use tim_wire::{Command, TimAck, TimAuth, Token};
use tokio::time::Instant;

/// A token issuer's JWKS endpoint. It returns status 503 until a key is published.
#[derive(Clone)]
struct Issuer {
    port: u16,
    published: Arc<Mutex<Option<Value>>>,
}

/// A signing key of the issuer.
struct Signer {
    id: &'static str,
    pair: rcgen::KeyPair,
}

impl Signer {
    fn new(id: &'static str) -> Self {
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        Self { id, pair }
    }

    fn public(&self) -> Value {
        let point = self.pair.public_key_raw();
        let part = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        json!({"kty": "EC", "crv": "P-256", "use": "sig", "alg": "ES256", "kid": self.id,
            "x": part(&point[1..33]), "y": part(&point[33..65])})
    }

    fn token(&self, name: &str, lasts_seconds: i64) -> String {
        let now = tim_environment::clock::unix_time().as_secs().cast_signed();
        let claims = json!({"iss": "https://id.example.org", "aud": "chat", "sub": name, "org": "tlnet.top",
            "iat": now, "exp": now + lasts_seconds});
        let header = Header {
            kid: Some(self.id.to_owned()),
            ..Header::new(Algorithm::ES256)
        };
        let key = EncodingKey::from_ec_der(&self.pair.serialize_der());
        jsonwebtoken::encode(&header, &claims, &key).unwrap()
    }
}

impl Issuer {
    async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = Self {
            port: listener.local_addr().unwrap().port(),
            published: Arc::default(),
        };
        let published = Arc::clone(&issuer.published);
        let keys = move || async move {
            match published.lock().unwrap().clone() {
                Some(keys) => Ok(json!({"keys": [keys]}).to_string()),
                None => Err(StatusCode::SERVICE_UNAVAILABLE),
            }
        };
        let router = axum::Router::new().route("/jwks", get(keys));
        tokio::spawn(async move { axum::serve(listener, router).await });
        issuer
    }

    fn publishes(&self, signer: &Signer) {
        *self.published.lock().unwrap() = Some(signer.public());
    }

    fn section(&self) -> String {
        format!(
            "[accounts.jwt]\nissuer = \"https://id.example.org\"\naudience = \"chat\"\ndomain_claim = \"org\"\n\
             algorithms = [\"ES256\"]\njwks_url = \"http://127.0.0.1:{}/jwks\"\n",
            self.port
        )
    }
}

async fn login(cluster: &TestCluster, node: usize, token: &str, name: Option<&str>) -> (Raw, TimAck) {
    let auth = TimAuth {
        token: Some(Token::Text(token.to_owned())),
        name: name.map(str::to_owned),
        ..TimAuth::default()
    };
    Raw::attempt(cluster.port(node), &auth).await
}

#[tim_macros::scenario]
async fn only_valid_issuer_tokens_log_in() {
    let issuer = Issuer::start().await;
    let signer = Signer::new("one");
    issuer.publishes(&signer);
    let mut cluster = TestCluster::prepare(2, &["d0", "d1"]);
    cluster.extra = issuer.section()
        + "allow_registration = true\n[sessions]\nper_account_max = 10\nper_device_class_max = 10\n";
    cluster.run_all().await;
    let token = signer.token("tim1", 60);
    let (client, ack) = login(&cluster, 0, &token, None).await;
    // The account ID derives from the token's name and domain.
    assert_eq!((ack.ok, ack.n.as_deref()), (true, Some("UHuS8PoK2LX")), "{ack:?}");
    let (again, ack) = login(&cluster, 1, &token, Some("tim1")).await;
    assert!(ack.ok, "until it ends, on any node: {ack:?}");
    let forger = Signer::new("one");
    for (wrong, name) in [
        (forger.token("tim1", 60), None),
        (signer.token("tim1", -31), None),
        (token.clone(), Some("tim2")),
        (format!("{token}x"), None),
        ("a.b.c".to_owned(), None),
    ] {
        let (_, ack) = login(&cluster, 0, &wrong, name).await;
        assert_eq!(code(&ack), Some(4115), "{wrong} {ack:?}");
    }
    // The account has no password. Otherwise it is an ordinary account.
    let mut by_password = Raw::connect(cluster.port(0)).await;
    for password in ["", "x"] {
        let refused = by_password.ack_of(Command::Auth, &auth("tim1", password)).await;
        assert_eq!(code(&refused), Some(4105), "{refused:?}");
    }
    cluster.register(1, "tim2").await;
    let mut other = cluster.login(1, "tim2").await;
    other.add_friend("UHuS8PoK2LX").await;
    let mut client = client;
    client.notice(4).await;
    drop(again);
    let named = TimAuth {
        token: Some(Token::Text(token)),
        extend: messenger_auth("tim1", Some("phone")).extend,
        ..TimAuth::default()
    };
    let mut phone = Raw::connect(cluster.port(1)).await;
    phone.send_struct(Command::Auth, &named).await;
    let devices = phone.call(request(op::DEVICES)).await.devices.unwrap();
    assert!(devices[0].id == "phone" && devices[0].current, "{devices:?}");
    only_the_own_token_confirms_a_deletion(phone, &signer).await;
}

async fn only_the_own_token_confirms_a_deletion(mut client: Raw, signer: &Signer) {
    for (token, code) in [
        (signer.token("tim2", 60), Some(4105)),
        (signer.token("tim1", -31), Some(4105)),
        (signer.token("tim1", 60), None),
    ] {
        let deletion = TimRequest {
            password: Some(token),
            ..request(op::DELETE_ACCOUNT)
        };
        assert_eq!(
            client.try_call(deletion).await.error.and_then(|error| error.code),
            code
        );
    }
    client.ack(Command::Logout).await;
}

#[tim_macros::scenario]
async fn late_and_rotated_keys_are_fetched() {
    let issuer = Issuer::start().await;
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = issuer.section();
    cluster.run_all().await;
    let first = Signer::new("one");
    let second = Signer::new("two");
    let (_, refused) = login(&cluster, 0, &first.token("tim1", 60), None).await;
    assert_eq!(code(&refused), Some(5104), "{refused:?}");
    assert!(refused.error.unwrap().info.unwrap().starts_with("TIM-N123"));
    assert!(cluster.status(0).await.to_string().contains("TIM-N123"));
    issuer.publishes(&first);
    gets_in(&cluster, &first, "tim1").await;
    assert!(!cluster.status(0).await.to_string().contains("TIM-N123"));
    // Once the node has fetched the new key, it rejects the old one.
    issuer.publishes(&second);
    gets_in(&cluster, &second, "tim2").await;
    let (_, refused) = login(&cluster, 0, &first.token("tim1", 60), None).await;
    assert_eq!(code(&refused), Some(4115), "{refused:?}");
    // A key set without a usable key withdraws the cached one. The unknown key ID causes the fetch.
    *issuer.published.lock().unwrap() = Some(json!({}));
    cluster.advance(Duration::from_secs(11)).await;
    for signer in [&first, &second] {
        let (_, refused) = login(&cluster, 0, &signer.token("tim2", 60), None).await;
        assert_eq!(code(&refused), Some(5104), "{refused:?}");
    }
}

/// Retries a login until it succeeds. Nodes fetch keys at most every ten seconds.
async fn gets_in(cluster: &TestCluster, signer: &Signer, name: &str) {
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let (_, ack) = login(cluster, 0, &signer.token(name, 60), None).await;
        if ack.ok {
            return;
        }
        assert!(Instant::now() < deadline, "{ack:?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
