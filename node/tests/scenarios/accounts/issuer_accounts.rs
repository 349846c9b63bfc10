//! Accounts of a JWT issuer's users: other ways to reach them, and tokens and keys as providers issue them.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::{Administered, JSON};
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::person::by_token;
use crate::support::raw::{self, Raw};
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, http};
use aws_lc_rs::rsa::{KeyPair as RsaKeyPair, KeySize};
use aws_lc_rs::signature::{self, Ed25519KeyPair, KeyPair as _};
use axum::http::{HeaderMap, StatusCode};
use base64::Engine as _;
use base64::engine::general_purpose::{URL_SAFE, URL_SAFE_NO_PAD};
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};
use tim_wire::{Command, Encoding, IdScheme, TimAck, TimAuth, Token};

const SECRET: &str = "a secret that the issuer shares with the nodes";
const ISSUER: &str = "[accounts.jwt]\nissuer = \"id\"\naudience = \"chat\"\n";
const NAMES: &str = "[accounts]\nids = \"names\"\n";
const MANY_SESSIONS: &str = "[sessions]\nper_account_max = 20\nper_device_class_max = 20\n";

/// The section `[accounts.jwt]`, which further keys can continue.
fn issuer(cluster: &TestCluster) -> String {
    let file = cluster.directory.path().join("jwt.secret");
    std::fs::write(&file, SECRET).unwrap();
    format!(
        "{ISSUER}algorithms = [\"HS256\"]\nsecret_file = \"{}\"\n",
        file.display()
    )
}

fn claims(subject: impl Into<Value>) -> Value {
    let now = tim_environment::clock::unix_time().as_secs();
    json!({"iss": "id", "aud": "chat", "sub": subject.into(), "iat": now, "exp": 32_000_000_000_u64})
}

fn with_token(token: String) -> TimAuth {
    by_token(Token::Text(token))
}

fn signed(claims: &Value) -> TimAuth {
    let key = EncodingKey::from_secret(SECRET.as_bytes());
    with_token(jsonwebtoken::encode(&Header::default(), claims, &key).unwrap())
}

fn password(name: &str, password: &str) -> TimAuth {
    TimAuth {
        domain: None,
        ..raw::auth(name, password)
    }
}

/// The account ID, or the error code.
fn outcome(ack: TimAck) -> Result<String, i32> {
    match ack.error {
        None => Ok(ack.n.unwrap()),
        Some(error) => Err(error.code.unwrap()),
    }
}

async fn session(cluster: &TestCluster, node: usize, auth: &TimAuth) -> (Raw, Result<String, i32>) {
    let (client, ack) = Raw::attempt(cluster.port(node), auth).await;
    (client, outcome(ack))
}

async fn log_in(cluster: &TestCluster, auth: &TimAuth) -> Result<String, i32> {
    session(cluster, 0, auth).await.1
}

async fn post(cluster: &TestCluster, command: Command, auth: &TimAuth) -> TimAck {
    raw::post(cluster.port(0), command, Encoding::Json, auth).await
}

async fn restart(cluster: &mut TestCluster, extra: String) {
    cluster.kill(0);
    cluster.extra = extra;
    cluster.run_all().await;
}

async fn change_password(cluster: &TestCluster, name: &str, old: &str, new: &str) {
    let (mut client, _) = session(cluster, 0, &password(name, old)).await;
    client.change_password(old, new).await;
}

#[tim_macros::scenario]
async fn an_issuer_disables_registration_and_takes_over_older_accounts() {
    let mut cluster = TestCluster::start_with(1, &["d0"], MANY_SESSIONS).await;
    let carol = password("carol", "mine");
    let token = signed(&claims("carol"));
    let id = outcome(post(&cluster, Command::Register, &carol).await);

    let with_issuer = format!("{MANY_SESSIONS}{}", issuer(&cluster));
    restart(&mut cluster, with_issuer.clone()).await;
    let refused = post(&cluster, Command::Register, &password("dave", "mine")).await;
    let error = refused.error.unwrap();
    assert_eq!(error.code, Some(4107));
    assert!(error.info.unwrap().contains("accounts.jwt.allow_registration"));
    let (_, about) = http::get(cluster.port(0), "/chat/about").await.unwrap();
    assert!(about.contains("\"registration\":false"), "{about}");

    assert_eq!(
        log_in(&cluster, &carol).await,
        id,
        "no token has claimed the account yet"
    );
    assert_eq!(log_in(&cluster, &token).await, id);
    assert_eq!(log_in(&cluster, &carol).await, Err(4105));
    assert_eq!(outcome(post(&cluster, Command::Token, &carol).await), Err(4102));

    // The hash was locked, not erased.
    restart(&mut cluster, with_issuer + "keep_passwords = true\n").await;
    assert_eq!(log_in(&cluster, &token).await, id);
    assert_eq!(log_in(&cluster, &carol).await, id);
}

#[tim_macros::scenario]
async fn a_token_login_locks_every_password_but_an_administrators() {
    let cluster = TestCluster::prepare(2, &["d0"]);
    let more = format!(
        "{NAMES}{MANY_SESSIONS}{}allow_registration = true",
        issuer(&cluster)
    );
    let it = Administered::start_on(cluster, &more).await;
    let cluster = &it.cluster;
    assert!(
        post(cluster, Command::Register, &password("registered", "first"))
            .await
            .ok
    );
    change_password(cluster, "registered", "first", "mine").await;
    let created = json!({"name": "created", "password": "mine"});
    assert_eq!(it.api("POST", "/accounts", created).await.0, 201);
    let imported = json!({"name": "imported", "passwordHash": bcrypt::hash("mine", 4).unwrap()});
    assert_eq!(it.api("POST", "/accounts/import", imported).await.0, 200);
    for name in ["registered", "created", "imported"] {
        let (mut squatter, id) = session(cluster, 1, &password(name, "mine")).await;
        assert_eq!(id.as_deref(), Ok(name));
        let saved = post(cluster, Command::Token, &password(name, "mine")).await;
        let (mut owner, id) = session(cluster, 0, &signed(&claims(name))).await;
        assert_eq!(id.as_deref(), Ok(name));
        assert_eq!(squatter.closed().await, Some(1008), "{name}");
        assert_eq!(
            session(cluster, 1, &password(name, "mine")).await.1,
            Err(4105),
            "{name}"
        );
        assert!(log_in(cluster, &signed(&claims(name))).await.is_ok());
        assert_eq!(log_in(cluster, &with_token(saved.n.unwrap())).await, Err(4115));
        owner.ping().await;
    }

    let reset = ("PUT", "/accounts/registered/password");
    assert_eq!(
        it.call(0, &it.admin, reset, json!({"password": "given"})).await.0,
        204
    );
    let token = signed(&claims("registered"));
    assert!(log_in(cluster, &token).await.is_ok());
    change_password(cluster, "registered", "given", "changed").await;
    assert!(log_in(cluster, &signed(&claims("registered"))).await.is_ok());
    assert!(log_in(cluster, &password("registered", "changed")).await.is_ok());
}

#[tim_macros::scenario]
async fn the_callback_sees_only_verified_tokens() {
    let receiver = Receiver::start().await;
    receiver.says(b"\x01");
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    cluster.extra = format!(
        "{NAMES}users = \"anyone\"\n{}[accounts.callback]\ntimeout_millis = 30000\nurl = \"http://127.0.0.1:{}/auth\"\n",
        issuer(&cluster),
        receiver.port
    );
    cluster.run_all().await;
    let last = || serde_json::from_slice::<Value>(&receiver.requests("/auth").pop().unwrap().body).unwrap();
    let token = signed(&claims("dave"));
    assert!(log_in(&cluster, &token).await.is_ok());
    assert_eq!(last()["name"], "dave");
    assert!(last()["token"].is_string());
    let as_carol = TimAuth {
        token: token.token,
        ..password("carol", "guess")
    };
    post(&cluster, Command::Token, &as_carol).await;
    assert_eq!(
        (&last()["name"], &last()["token"]),
        (&json!("carol"), &Value::Null)
    );
}

#[tim_macros::scenario]
async fn every_subject_has_its_own_account_and_large_tokens_fit_the_limit() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let limits = "[limits]\nlogin_frame_bytes_max = 16384\n";
    cluster.extra = format!("{NAMES}{MANY_SESSIONS}{limits}{}", issuer(&cluster));
    cluster.run_all().await;
    for name in ["alice@example.org", "auth0%7C64ab", "Борис"] {
        assert_eq!(
            log_in(&cluster, &signed(&claims(name))).await.as_deref(),
            Ok(name)
        );
    }
    assert_eq!(log_in(&cluster, &signed(&claims(42))).await.as_deref(), Ok("42"));
    // printf %s 'auth0|64ab' | sha256sum | cut -c -32
    let hashed = "~90b298fe1bf87eb762314bc48232ad13";
    let named = |name: &str| TimAuth {
        name: Some(name.to_owned()),
        ..signed(&claims("auth0|64ab"))
    };
    for name in ["", "auth0|64ab", hashed] {
        assert_eq!(log_in(&cluster, &named(name)).await.as_deref(), Ok(hashed));
    }
    assert_eq!(log_in(&cluster, &named("bob")).await, Err(4115));
    assert!(cluster.log(0).contains("the name in the login differs"));
    let mut ids = vec![hashed.to_owned()];
    for name in ["Артур", "トム", &"a".repeat(255), &"a".repeat(254), hashed] {
        let id = log_in(&cluster, &signed(&claims(name))).await.unwrap();
        assert!(!ids.contains(&id), "{name}");
        ids.push(id);
    }

    let with_groups = |bytes: usize| {
        let mut claims = claims("alice");
        claims["groups"] = json!(["g".repeat(bytes)]);
        signed(&claims)
    };
    assert_eq!(
        log_in(&cluster, &with_groups(9_000)).await.as_deref(),
        Ok("alice")
    );
    let mut client = Raw::connect(cluster.port(0)).await;
    client.send_struct(Command::Auth, &with_groups(16_384)).await;
    let (code, reason) = client.closed_because().await.unwrap();
    assert!(
        code == 1009 && reason.contains("limits.login_frame_bytes_max"),
        "{reason}"
    );
}

/// Two names with the same derived ID, under every salt and in every domain.
const OWNER: &str = "alice.henderson@example.org";
const COLLIDER: &str = "dmina.lnnnizwkiFexample.oro";

fn jwt(name: &str, domain: &str) -> TimAuth {
    let mut claims = claims(name);
    claims["org"] = json!(domain);
    signed(&claims)
}

fn in_domain(name: &str, domain: &str) -> TimAuth {
    TimAuth {
        domain: Some(domain.to_owned()),
        ..password(name, "secret")
    }
}

/// Returns whether a call of the tim 2.0 admin API succeeds.
async fn call_2_0(it: &Administered, path: &str, body: Value) -> bool {
    it.post(path, JSON, &body.to_string()).await.1["ok"] == true
}

/// Returns which of the paths from a name to its account lead there.
async fn open_paths(it: &Administered, name: &str, domain: &str, id: &str) -> Vec<&'static str> {
    let cluster = &it.cluster;
    let auth = in_domain(name, domain);
    let lookup = format!("/accounts?name={name}&domain={domain}&selfRegistered=true");
    let tokens = format!("/accounts/{id}/tokens");
    let (_, token) = it.api("POST", &tokens, Value::Null).await;
    let named_token = TimAuth {
        pwd: None,
        token: Some(Token::Text(token["token"].as_str().unwrap().to_owned())),
        ..auth.clone()
    };
    let line = json!({"name": name, "domain": domain, "passwordHash": "-8617911111022407800"});
    let reset = json!({"loginname": name, "domain": domain, "pwd": "secret"});
    let paths = [
        ("login token", log_in(cluster, &named_token).await.is_ok()),
        ("JWT", log_in(cluster, &jwt(name, domain)).await.is_ok()),
        ("lookup", it.get(0, &lookup).await.0 == 200),
        (
            "import",
            it.api("POST", "/accounts/import", line).await.1["existing"] == 1,
        ),
        (
            "token by name",
            call_2_0(it, "/timToken", json!({"name": name, "domain": domain})).await,
        ),
        ("reset by name", call_2_0(it, "/timResetAuth", reset).await),
        ("password", log_in(cluster, &auth).await.is_ok()),
        ("token request", post(cluster, Command::Token, &auth).await.ok),
    ];
    paths
        .into_iter()
        .filter_map(|(path, is_open)| is_open.then_some(path))
        .collect()
}

#[tim_macros::scenario]
async fn colliding_name_reaches_no_account_however_it_was_bound() {
    let cluster = TestCluster::prepare(1, &["d0"]);
    let more = format!(
        "tim_2_0_api = true\n{MANY_SESSIONS}{}domain_claim = \"org\"\nallow_registration = true\nkeep_passwords = true",
        issuer(&cluster)
    );
    let it = Administered::start_on(cluster, &more).await;
    let cluster = &it.cluster;
    let hash = tim_node_service::accounts::hash_password("secret").unwrap();
    let admin = async |call, body| assert!(it.call(0, &it.admin, call, body).await.0 < 300);
    let import = ("POST", "/accounts/import");
    for way in [
        "register",
        "jwt",
        "import",
        "old-password",
        "old-jwt",
        "old-token",
        "old-assign",
    ] {
        let id = IdScheme::default().account_id(OWNER, way);
        assert_eq!(IdScheme::default().account_id(COLLIDER, way), id);
        if way.starts_with("old") {
            // Like an account from before the upgrade, it has no name.
            admin(import, json!({"account": id, "passwordHash": hash})).await;
        }
        match way {
            "register" => assert!(post(cluster, Command::Register, &in_domain(OWNER, way)).await.ok),
            "import" => {
                admin(
                    import,
                    json!({"name": OWNER, "domain": way, "passwordHash": hash}),
                )
                .await
            }
            "old-password" => assert!(log_in(cluster, &in_domain(OWNER, way)).await.is_ok()),
            "old-token" => assert!(call_2_0(&it, "/timToken", json!({"name": OWNER, "domain": way})).await),
            "old-assign" => {
                let (mut intruder, _) = session(cluster, 0, &jwt(COLLIDER, way)).await;
                assert_eq!(log_in(cluster, &jwt(OWNER, way)).await, Err(4115));
                let path = format!("/accounts/{id}/name");
                for (name, status) in [("bob", 400), (OWNER, 204)] {
                    let body = json!({"name": name, "domain": way});
                    assert_eq!(it.api("PUT", &path, body).await.0, status);
                }
                assert_eq!(intruder.closed().await, Some(1008));
            }
            _ => assert!(log_in(cluster, &jwt(OWNER, way)).await.is_ok()),
        }
        assert_eq!(open_paths(&it, COLLIDER, way, &id).await, [""; 0], "{way}");
        let registered = post(cluster, Command::Register, &in_domain(COLLIDER, way)).await;
        assert_eq!(outcome(registered), Err(4101), "{way}");
        let open = open_paths(&it, OWNER, way, &id).await;
        // With `keep_passwords`, the JWT login has not adopted the registered account.
        assert_eq!(open.contains(&"import"), way != "register", "{way}");
        let others = open.iter().filter(|path| **path != "import");
        assert_eq!(others.count(), 7, "{way}: {open:?}");
    }
}

#[tim_macros::scenario]
async fn binding_holds_in_every_data_center() {
    let mut sites = Deployment::prepare(&[1, 1]);
    for site in [EAST, WEST] {
        sites[site].extra = format!("{MANY_SESSIONS}{}domain_claim = \"org\"", issuer(&sites[site]));
    }
    sites.run_all().await;
    // East is the registrar. The binding reaches the other side by a creation, by a lookup, and by
    // replication.
    for (domain, first, other) in [
        ("created", WEST, EAST),
        ("fetched", EAST, WEST),
        ("sent", EAST, WEST),
    ] {
        assert!(log_in(&sites[first], &jwt(OWNER, domain)).await.is_ok());
        if domain == "sent" {
            tokio::time::sleep(std::time::Duration::from_secs(5)).await;
            sites.cut(EAST, WEST);
        }
        assert_eq!(
            log_in(&sites[other], &jwt(COLLIDER, domain)).await,
            Err(4115),
            "{domain}"
        );
        assert!(
            log_in(&sites[other], &jwt(OWNER, domain)).await.is_ok(),
            "{domain}"
        );
    }
}

/// Returns two data centres whose link is cut.
async fn separated_sites(jwt_keys: &str) -> Deployment {
    let mut sites = Deployment::prepare(&[1, 1]);
    for site in [EAST, WEST] {
        sites[site].extra = format!("{MANY_SESSIONS}{}{jwt_keys}", issuer(&sites[site]));
    }
    sites.run_all().await;
    sites.cut(EAST, WEST);
    sites.until_peer(WEST, EAST, "Unreachable").await;
    sites
}

#[tim_macros::scenario]
async fn first_sign_on_works_on_both_sides_of_a_cut() {
    let sites = separated_sites("domain_claim = \"org\"").await;
    let alice = log_in(&sites[WEST], &jwt("alice", "org")).await.unwrap();
    assert_eq!(log_in(&sites[EAST], &jwt("alice", "org")).await.unwrap(), alice);
    log_in(&sites[EAST], &jwt(OWNER, "org")).await.unwrap();
    log_in(&sites[WEST], &jwt(COLLIDER, "org")).await.unwrap();

    sites.heal(EAST, WEST);
    for site in [EAST, WEST] {
        crate::support::eventually("the block", async || sites[site].log(0).contains("TIM-N171")).await;
        assert_eq!(log_in(&sites[site], &jwt("alice", "org")).await.unwrap(), alice);
        for name in [OWNER, COLLIDER] {
            assert!(log_in(&sites[site], &jwt(name, "org")).await.is_err(), "{name}");
        }
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn first_sign_on_needs_a_decision_where_clients_register_too() {
    let sites = separated_sites("allow_registration = true").await;
    assert_eq!(log_in(&sites[WEST], &signed(&claims("alice"))).await, Err(5104));
}

fn signed_by(algorithm: &str, key_id: &str, sign: impl Fn(&[u8]) -> Vec<u8>) -> TimAuth {
    let parts = [json!({"alg": algorithm, "kid": key_id}), claims("alice")];
    let message = parts
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let signature = URL_SAFE_NO_PAD.encode(sign(message.as_bytes()));
    with_token(format!("{message}.{signature}"))
}

#[tim_macros::scenario]
async fn key_sets_are_read_as_providers_publish_them() {
    let rsa = RsaKeyPair::generate(KeySize::Rsa2048).unwrap();
    let edwards = Ed25519KeyPair::generate().unwrap();
    let modulus = [
        &[0][..],
        rsa.public_key().modulus().big_endian_without_leading_zero(),
    ]
    .concat();
    let keys = json!({"keys": [
        {"kty": "AKP", "kid": 7},
        {"kty": "RSA", "kid": "rsa", "n": URL_SAFE.encode(modulus), "e": "AQAB"},
        {"kty": "OKP", "kid": "ed", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(edwards.public_key())},
    ]});
    // As behind a web application firewall.
    let publish = move |headers: HeaderMap| async move {
        let has_agent = headers.contains_key("user-agent");
        has_agent.then(|| keys.to_string()).ok_or(StatusCode::FORBIDDEN)
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let router = axum::Router::new().route("/", axum::routing::get(publish));
    tokio::spawn(async move { axum::serve(listener, router).await });
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let algorithms = r#"["RS256", "PS384", "PS512", "EdDSA"]"#;
    cluster.extra =
        format!("{NAMES}{MANY_SESSIONS}{ISSUER}algorithms = {algorithms}\njwks_url = \"{url}\"\n");
    cluster.run_all().await;

    let by_rsa = |algorithm, padding: &'static dyn signature::RsaEncoding| {
        signed_by(algorithm, "rsa", |message| {
            let mut signature = vec![0; rsa.public_modulus_len()];
            let random = aws_lc_rs::rand::SystemRandom::new();
            rsa.sign(padding, &random, message, &mut signature).unwrap();
            signature
        })
    };
    let tokens = [
        by_rsa("RS256", &signature::RSA_PKCS1_SHA256),
        by_rsa("PS384", &signature::RSA_PSS_SHA384),
        by_rsa("PS512", &signature::RSA_PSS_SHA512),
        signed_by("EdDSA", "ed", |message| edwards.sign(message).as_ref().to_vec()),
    ];
    for token in tokens {
        assert_eq!(log_in(&cluster, &token).await.as_deref(), Ok("alice"));
    }
}

#[tim_macros::scenario]
async fn bulk_import_adds_no_usable_password_to_an_issuers_account() {
    let cluster = TestCluster::prepare(1, &["d0"]);
    let more = format!("{NAMES}{MANY_SESSIONS}{}", issuer(&cluster));
    let it = Administered::start_on(cluster, &more).await;
    log_in(&it.cluster, &signed(&claims("kim"))).await.unwrap();
    let hash = bcrypt::hash("secret", 4).unwrap();
    for (name, opens) in [("kim", false), ("new", true)] {
        let record = json!({"type": "account", "account": name, "passwordHash": hash});
        assert_eq!(it.api("POST", "/import", record).await.0, 200);
        assert_eq!(
            log_in(&it.cluster, &password(name, "secret")).await.is_ok(),
            opens
        );
    }
}
