//! The outcome of each response.

use super::Fixture;
use crate::Outcome;
use serde_json::json;

const REGISTERED_AT_MILLIS: i64 = 5_000;

#[derive(Debug)]
enum Expected {
    Sent,
    Gone,
    /// The seconds before the first retry, without jitter.
    Retry(u64),
    Rejected(&'static str),
    Denied(&'static str),
}
use Expected::*;

async fn check(provider: &str, cases: Vec<(u16, String, Expected)>) {
    let fixture = Fixture::start().await;
    let providers = fixture.providers();
    let address = fixture.address(provider, "a1");
    for (status, body, expected) in cases {
        fixture.receiver.respond("a1", status, &body);
        let outcome = providers.send(provider, &address, REGISTERED_AT_MILLIS, 0).await;
        let is_expected = match (&outcome, &expected) {
            (Outcome::Sent, Sent) | (Outcome::Gone, Gone) => true,
            (Outcome::Retry { after, .. }, Retry(seconds)) => {
                (*seconds..=seconds * 5 / 4).contains(&after.as_secs())
            }
            (Outcome::Rejected { cause }, Rejected(expected))
            | (Outcome::Denied { cause }, Denied(expected)) => cause == expected,
            _ => false,
        };
        assert!(is_expected, "{status} {body}: {outcome:?}, expected {expected:?}");
        assert_eq!(fixture.receiver.try_next().unwrap().device, "a1");
        assert!(
            fixture.receiver.try_next().is_none(),
            "{status} caused a second request"
        );
    }
}

fn reason(reason: &str) -> String {
    json!({"reason": reason}).to_string()
}

#[tokio::test]
async fn web_push() {
    let none = String::new;
    let oversized = json!({"reason": "Unread", "padding": "x".repeat(4_096)}).to_string();
    let cases = vec![
        (201, none(), Sent),
        (201, oversized.clone(), Sent),
        (404, none(), Gone),
        (410, none(), Gone),
        (406, none(), Retry(10)),
        (429, none(), Retry(10)),
        (500, none(), Retry(10)),
        (503, none(), Retry(1)),
        (302, none(), Rejected("returned 302; redirects are not followed")),
        (307, none(), Rejected("returned 307; redirects are not followed")),
        (400, oversized, Rejected("returned 400")),
        (401, reason("no token for /web/a1"), Rejected("returned 401")),
        (403, reason("BadJwtToken"), Denied("returned 403 BadJwtToken")),
    ];
    check("web", cases).await;
}

#[tokio::test]
async fn apns() {
    let unregistered = |millis: i64| json!({"reason": "Unregistered", "timestamp": millis}).to_string();
    let cases = vec![
        (200, String::new(), Sent),
        (410, unregistered(5_000), Gone),
        (410, reason("ExpiredToken"), Gone),
        (410, unregistered(4_999), Rejected("returned 410 Unregistered")),
        (429, reason("TooManyRequests"), Retry(60)),
        (500, reason("InternalServerError"), Retry(900)),
        (400, reason("IdleTimeout"), Retry(1)),
        (
            400,
            reason("BadDeviceToken"),
            Rejected("returned 400 BadDeviceToken"),
        ),
        (
            400,
            reason("DeviceTokenNotForTopic"),
            Rejected("returned 400 DeviceTokenNotForTopic"),
        ),
        (
            403,
            reason("InvalidProviderToken"),
            Denied("returned 403 InvalidProviderToken"),
        ),
        (
            400,
            reason("TopicDisallowed"),
            Denied("returned 400 TopicDisallowed"),
        ),
        (404, reason("BadPath"), Rejected("returned 404 BadPath")),
    ];
    check("apns", cases).await;
}

#[tokio::test]
async fn fcm() {
    let status = |status: &str| json!({"error": {"status": status}}).to_string();
    let code =
        |code: &str| json!({"error": {"status": "OTHER", "details": [{}, {"errorCode": code}]}}).to_string();
    let invalid = |field: &str| {
        let details = json!([{"errorCode": "INVALID_ARGUMENT"}, {"fieldViolations": [{"field": field}]}]);
        json!({"error": {"status": "INVALID_ARGUMENT", "details": details}}).to_string()
    };
    let cases = vec![
        (200, "{}".to_owned(), Sent),
        (400, code("INVALID_ARGUMENT"), Gone),
        (400, invalid("message.token"), Gone),
        (
            400,
            invalid("message.android.ttl"),
            Rejected("returned 400 INVALID_ARGUMENT"),
        ),
        (
            403,
            status("PERMISSION_DENIED"),
            Denied("returned 403 PERMISSION_DENIED"),
        ),
        (404, code("UNREGISTERED"), Gone),
        (404, status("NOT_FOUND"), Denied("returned 404 NOT_FOUND")),
        (429, code("QUOTA_EXCEEDED"), Retry(60)),
        (500, code("INTERNAL"), Retry(10)),
        (503, code("UNAVAILABLE"), Retry(1)),
        (
            400,
            status("INVALID_ARGUMENT"),
            Rejected("returned 400 INVALID_ARGUMENT"),
        ),
        (
            401,
            code("THIRD_PARTY_AUTH_ERROR"),
            Rejected("returned 401 THIRD_PARTY_AUTH_ERROR"),
        ),
        (
            403,
            code("SENDER_ID_MISMATCH"),
            Rejected("returned 403 SENDER_ID_MISMATCH"),
        ),
    ];
    check("fcm", cases).await;
}
