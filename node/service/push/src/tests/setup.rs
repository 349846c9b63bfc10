//! Credential files and address validation.

use super::Fixture;
use crate::{Providers, Refusal};
use serde_json::Value;

#[tokio::test]
async fn addresses_are_validated_per_provider() {
    let mut fixture = Fixture::start().await;
    let providers = fixture.providers();
    assert_eq!(providers.names(), ["web", "apns", "fcm"]);
    let long = "a".repeat(2_049);
    for provider in providers.names() {
        assert_eq!(
            providers.validate(provider, &fixture.address(provider, "a1")),
            Ok(())
        );
        for address in ["", "a1/../a2", "a1\"", &long] {
            assert!(matches!(
                providers.validate(provider, address),
                Err(Refusal::Address(_))
            ));
            assert_eq!(providers.send(provider, address, 0, 0).await.label(), "rejected");
        }
    }
    assert_eq!(providers.validate("sms", "a1"), Err(Refusal::NotConfigured));

    fixture.config.web.key_file = "".into();
    let providers = fixture.providers();
    assert_eq!(
        (providers.names(), providers.vapid_key()),
        (vec!["apns", "fcm"], None)
    );
    let endpoint = fixture.receiver.endpoint("a1");
    assert_eq!(providers.validate("web", &endpoint), Err(Refusal::NotConfigured));
    assert_eq!(providers.send("web", &endpoint, 0, 0).await.label(), "rejected");
    assert!(fixture.receiver.try_next().is_none());
}

#[tokio::test]
async fn bad_files_are_reported_by_key_without_their_content() {
    let fixture = Fixture::start().await;
    let account = std::fs::read(fixture.receiver.file("fcm.json")).unwrap();
    let account_with = |field: &str, value: &str| {
        let mut account: Value = serde_json::from_slice(&account).unwrap();
        account[field] = value.into();
        Some(account.to_string())
    };
    let p384 = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384)
        .unwrap()
        .serialize_pem();
    let garbage = || Some("hunter2".to_owned());
    let fcm = "push.fcm.service_account_file";
    for (name, content, key, reason) in [
        ("vapid.pem", None, "push.web.key_file", "cannot read"),
        ("vapid.pem", Some(p384.clone()), "push.web.key_file", "P-256"),
        ("apns.p8", garbage(), "push.apns.key_file", "P-256"),
        ("tls.crt", garbage(), "push.ca_file", "CA certificates"),
        ("fcm.json", garbage(), fcm, "not JSON"),
        ("fcm.json", account_with("private_key", &p384), fcm, "private_key"),
        ("fcm.json", account_with("project_id", "a/b"), fcm, "project_id"),
        ("fcm.json", account_with("token_uri", "hunter2"), fcm, "token_uri"),
    ] {
        let file = fixture.receiver.file(name);
        let original = std::fs::read(&file).unwrap();
        match content {
            Some(content) => std::fs::write(&file, content).unwrap(),
            None => std::fs::remove_file(&file).unwrap(),
        }
        let error = Providers::new(&fixture.config).unwrap_err().to_string();
        assert!(
            [key, name, reason].iter().all(|part| error.contains(part)),
            "{error}"
        );
        assert!(!error.contains("hunter2"), "{error}");
        std::fs::write(&file, original).unwrap();
    }
}

#[tokio::test]
async fn fcm_key_is_kept_until_its_replacement_gets_a_token() {
    use tim_config::reloaded::Input as _;
    let fixture = Fixture::start().await;
    let file = fixture.receiver.file("fcm.json");
    let right: Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    let elsewhere = format!("{}-wrong", right["token_uri"].as_str().unwrap());
    for (field, value, reason) in [
        ("private_key", "hunter2", "private_key"),
        ("project_id", "another", "another project"),
        ("token_uri", elsewhere.as_str(), "access token"),
    ] {
        let providers = fixture.providers();
        let mut wrong = right.clone();
        wrong[field] = value.into();
        std::fs::write(&file, wrong.to_string()).unwrap();
        fixture.deliver(&providers, "fcm", "ab").await;
        let key = providers.fcm_key().unwrap();
        let refusal = key.poll().unwrap();
        assert!(
            refusal.previous_in_use && refusal.reason.contains(reason),
            "{refusal:?}"
        );

        std::fs::write(&file, format!("{right}{}", " ".repeat(field.len()))).unwrap();
        assert!(key.poll().is_none() && key.replacement().is_some());
        providers.try_new_key().await;
        assert!(key.replacement().is_none());
    }
}
