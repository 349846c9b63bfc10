//! Third-party implementations check this crate's requests. `e2e/push/install` provides them.

use super::{Fixture, header};
use crate::Outcome;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

fn source(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../../e2e/push")
        .join(name)
}

fn installed(name: &str) -> PathBuf {
    let default = || std::env::home_dir().unwrap().join(".cache/timcluster/bin");
    let bin = std::env::var_os("TIM_TEST_BIN").map_or_else(default, PathBuf::from);
    let path = bin.join(".push").join(name);
    assert!(
        path.exists(),
        "{} is missing: run e2e/push/install",
        path.display()
    );
    path
}

/// Returns the verifier's error, if any.
async fn verify(check: &str, input: &Value) -> Option<String> {
    let mut python = Command::new(installed("python/bin/python"));
    python.arg(source("verify.py")).arg(check).arg(input.to_string());
    let output = python.output().await.unwrap();
    (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

#[tokio::test]
#[ignore = "needs e2e/push/install"]
async fn full_py_vapid_accepts_web_push() {
    let mut fixture = Fixture::start().await;
    // The key is created as in docs/how-to/push.md, and also in OpenSSL's older format.
    for command in [
        "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256",
        "ecparam -name prime256v1 -genkey",
    ] {
        let key = Command::new("openssl")
            .args(command.split(' '))
            .output()
            .await
            .unwrap();
        fixture.config.web.key_file = fixture.receiver.file("openssl.pem").into();
        std::fs::write(&fixture.config.web.key_file, key.stdout).unwrap();
        let push = fixture.deliver(&fixture.providers(), "web", "a1").await;
        let mut input = json!({
            "authorization": header(&push, "authorization"),
            "origin": fixture.config.web.exempt_origins[0],
            "key_file": fixture.config.web.key_file,
        });
        assert_eq!(verify("vapid", &input).await, None);

        input["authorization"] = header(&push, "authorization").replacen('.', ".e30", 1).into();
        assert!(
            verify("vapid", &input)
                .await
                .unwrap()
                .contains("invalid signature")
        );
    }
}

#[tokio::test]
#[ignore = "needs e2e/push/install"]
async fn full_fcm_requests_match_the_discovery_document() {
    let fixture = Fixture::start().await;
    let providers = fixture.providers();
    for address in ["c123456789-123456789_1", "c123456789-123456789_1:APA91b"] {
        let push = fixture.deliver(&providers, "fcm", address).await;
        let mut input = json!({
            "body": serde_json::from_slice::<Value>(&push.body).unwrap(),
            "token_request": str::from_utf8(&fixture.receiver.token_requests()[0]).unwrap(),
            "service_account_file": fixture.config.fcm.service_account_file,
        });
        assert_eq!(verify("fcm", &input).await, None);

        input["body"]["message"]["android"]["priority"] = "URGENT".into();
        assert!(verify("fcm", &input).await.unwrap().contains("priority"));
    }
}

#[tokio::test]
#[ignore = "needs e2e/push/install"]
async fn full_pushy_accepts_apns() {
    const EXPIRED_AT_MILLIS: i64 = 1_700_000_000_000;
    let mut fixture = Fixture::start().await;
    let [valid, expired, unknown] = ["a1", "b2", "c3"].map(|digits| digits.repeat(32));
    let apns = &fixture.config.apns;
    let key = rcgen::KeyPair::from_pem(&std::fs::read_to_string(&apns.key_file).unwrap()).unwrap();
    std::fs::write(fixture.receiver.file("apns.pub"), key.public_key_pem()).unwrap();
    let mut server = Command::new("java")
        .arg("-cp")
        .arg(installed("jars").join("*"))
        .arg(source("MockApns.java"))
        .args(["tls.crt", "tls.key", "apns.pub"].map(|name| fixture.receiver.file(name)))
        .args([&apns.team_id, &apns.key_id, &apns.topic, &valid, &expired])
        .arg(EXPIRED_AT_MILLIS.to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let port = BufReader::new(server.stdout.take().unwrap())
        .lines()
        .next_line()
        .await;
    let port: u16 = port.unwrap().expect("the server exited").parse().unwrap();
    fixture.config.apns.url = format!("https://127.0.0.1:{port}");
    fixture.config.timeout_millis = 60_000;

    let providers = fixture.providers();
    let rejected = |cause: &str| Outcome::Rejected {
        cause: cause.to_owned(),
    };
    for (device, registered_at_millis, outcome) in [
        (&valid, 0, Outcome::Sent),
        (&expired, EXPIRED_AT_MILLIS - 1, Outcome::Gone),
        (
            &expired,
            EXPIRED_AT_MILLIS + 1,
            rejected("returned 410 Unregistered"),
        ),
        (&unknown, 0, rejected("returned 400 DeviceTokenNotForTopic")),
    ] {
        assert_eq!(
            providers.send("apns", device, registered_at_millis, 0).await,
            outcome
        );
    }

    fixture.config.apns.key_file = fixture.receiver.file("vapid.pem").into();
    let outcome = fixture.providers().send("apns", &valid, 0, 0).await;
    let cause = "returned 403 InvalidProviderToken".to_owned();
    assert_eq!(outcome, Outcome::Denied { cause });
}
