//! The requests that providers receive, and token renewal.

use super::{Fixture, header};
use crate::Outcome;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use tim_test_support::push::TOKEN_ENDPOINT;

const NOW: i64 = 1_800_000_000;

/// Decodes the claims of the only JSON Web Token in `text`.
fn claims(text: &str) -> Value {
    let claims = BASE64_URL_SAFE_NO_PAD.decode(text.split('.').nth(1).unwrap());
    serde_json::from_slice(&claims.unwrap()).unwrap()
}

#[tokio::test]
async fn payloads_are_constant() {
    let fixture = Fixture::start().await;
    let providers = fixture.providers();

    let web = fixture.deliver(&providers, "web", "a1").await;
    assert!(web.body.is_empty());
    let headers = ["content-length", "ttl", "topic", "urgency"].map(|name| header(&web, name));
    assert_eq!(headers, ["0", "86400", "wake", "high"]);
    assert!(header(&web, "authorization").ends_with(&format!(",k={}", providers.vapid_key().unwrap())));

    let apns = fixture.deliver(&providers, "apns", "a1").await;
    let aps = json!({"alert": {"loc-key": "NEW_MESSAGE"}, "sound": "default", "mutable-content": 1});
    assert_eq!(
        serde_json::from_slice::<Value>(&apns.body).unwrap(),
        json!({"aps": aps})
    );
    let headers = ["apns-topic", "apns-push-type", "apns-collapse-id"].map(|name| header(&apns, name));
    assert_eq!(headers, ["test.chat", "alert", "wake"]);

    for (field, address) in [
        ("fid", "c123456789-123456789_1"),
        ("token", "c123456789-123456789_1:APA91b"),
    ] {
        let fcm = fixture.deliver(&providers, "fcm", address).await;
        let android = json!({"collapseKey": "wake", "priority": "HIGH", "ttl": "86400s"});
        let message = json!({"message": {field: address, "data": {"tim": "wake"}, "android": android}});
        assert_eq!(serde_json::from_slice::<Value>(&fcm.body).unwrap(), message);
    }
}

#[tokio::test]
async fn tokens_are_reused_and_renewed_in_time() {
    let fixture = Fixture::start().await;
    let providers = fixture.providers();
    let endpoint = fixture.receiver.endpoint("a1");
    let received = || header(&fixture.receiver.try_next().unwrap(), "authorization").to_owned();

    let origin = &fixture.config.web.exempt_origins[0];
    for (hours, expiry_hours) in [(0, 12), (1, 12), (11, 23)] {
        let web = providers.web.as_ref().unwrap();
        web.send(&endpoint, None, NOW + hours * 3_600).await.unwrap();
        let expected =
            json!({"aud": origin, "sub": "mailto:admin@chat.test", "exp": NOW + expiry_hours * 3_600});
        assert_eq!(claims(&received()), expected);
    }
    // The last step sets the clock back.
    for (minutes, issued_minutes) in [(0, 0), (20, 0), (55, 55), (0, 0)] {
        let apns = providers.apns.as_ref().unwrap();
        apns.send("a1", 0, NOW + minutes * 60).await.unwrap();
        let expected = json!({"iss": "TEAM123456", "iat": NOW + issued_minutes * 60});
        assert_eq!(claims(&received()), expected);
    }
    for (minutes, token) in [(0, "Bearer token1"), (55, "Bearer token1"), (59, "Bearer token2")] {
        let fcm = providers.fcm.as_ref().unwrap();
        let (first, second) = tokio::join!(
            fcm.send("a1", NOW + minutes * 60),
            fcm.send("a2", NOW + minutes * 60)
        );
        assert_eq!((first, second), (Ok(()), Ok(())));
        assert_eq!([received(), received()], [token, token]);
    }
}

#[tokio::test]
async fn refused_tokens_are_replaced() {
    let fixture = Fixture::start().await;
    let providers = fixture.providers();
    for (provider, status, body) in [
        ("apns", 403, r#"{"reason": "ExpiredProviderToken"}"#),
        ("fcm", 401, r#"{"error": {"status": "UNAUTHENTICATED"}}"#),
    ] {
        fixture.receiver.respond("bad", status, body);
        let outcome = providers.send(provider, "bad", 0, 0).await;
        assert!(
            matches!(outcome, Outcome::Retry { after, .. } if after.as_secs() == 1),
            "{outcome:?}"
        );
        let refused = fixture.receiver.try_next().unwrap();
        let next = fixture.deliver(&providers, provider, "a1").await;
        assert_ne!(header(&refused, "authorization"), header(&next, "authorization"));
    }
}

#[tokio::test]
async fn token_endpoint_failures_are_reported_and_cached() {
    let fixture = Fixture::start().await;
    let providers = fixture.providers();
    let fcm = providers.fcm.as_ref().unwrap();
    for (minutes, status, body, label, cause) in [
        (
            0,
            400,
            r#"{"error": "invalid_grant"}"#,
            "rejected",
            "returned 400 invalid_grant",
        ),
        (1, 500, "", "retry", "returned 500"),
        (2, 200, "{}", "retry", "the response has no access_token"),
    ] {
        fixture.receiver.respond(TOKEN_ENDPOINT, status, body);
        for _ in 0..2 {
            let outcome = fcm.send("a1", NOW + minutes * 60).await.unwrap_err().outcome(0);
            assert_eq!(outcome.label(), label);
            assert!(format!("{outcome:?}").contains(&format!("cannot get an access token: {cause}")));
        }
    }
    assert_eq!(fixture.receiver.token_requests().len(), 3);
    assert!(fixture.receiver.try_next().is_none());
}
