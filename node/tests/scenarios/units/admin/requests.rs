//! How bodies and parameters are read, and the errors for invalid ones.

use axum::http::StatusCode;
use serde::Deserialize;
use tim_catalogue::node::OVERLOADED;
use tim_core::id::Slot;
use tim_core::placement::SLOT_COUNT;
use tim_node_admin::internals::{
    Integer, Problem, SystemMessage, id_text, params, position, read, token, unknown,
};
use tim_node_service::Error;
use tim_store::AccountPosition;
use tim_wire::{ErrorCode, IdScheme};
use utoipa::ToSchema;

#[derive(Debug, PartialEq, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct Sample {
    name: String,
    device_limit: Option<u32>,
}

fn refused(body: &str) -> String {
    read::<Sample>(body.as_bytes()).unwrap_err().wire().1
}

#[test]
fn bodies_are_read_or_refused_with_the_field() {
    let sample: Sample = read(br#"{"name": "a", "deviceLimit": 3}"#).unwrap();
    assert_eq!(sample.device_limit, Some(3));
    for (body, wanted) in [
        ("", "A104 the body is not JSON"),
        ("[1]", "A104 the body is not a JSON object"),
        (
            r#"{"deviceLimt": 3}"#,
            "C101 deviceLimt: is not a field of this request; did you mean deviceLimit?",
        ),
        (r#"{"deviceLimit": 3}"#, "C105 name: is missing"),
        (r#"{"name": 3}"#, "A104 name: invalid type"),
        (
            r#"{"name": "a", "deviceLimit": -1}"#,
            "A104 deviceLimit: invalid value",
        ),
    ] {
        let told = refused(body);
        assert!(told.contains(wanted), "{body}: {told}");
    }
}

#[test]
fn integer_is_a_number_or_a_string() {
    let integer = |json: &str| {
        serde_json::from_str::<Integer<i64>>(json)
            .ok()
            .map(|given| given.0)
    };
    for json in ["9007199254740993", r#""9007199254740993""#] {
        assert_eq!(integer(json), Some(9_007_199_254_740_993));
    }
    for json in ["1.5", r#""x""#, "true", "[1]", "9223372036854775808"] {
        assert_eq!(integer(json), None, "{json}");
    }
}

#[test]
fn parameters_are_read_or_refused_with_their_name() {
    let sample: Sample = params("name=a%20b&deviceLimit=3").unwrap();
    assert_eq!((sample.name.as_str(), sample.device_limit), ("a b", Some(3)));
    for (query, wanted) in [
        ("name=a&limit=1", "C101 limit: is not a field"),
        (
            "name=a&deviceLimit=x",
            "A104 deviceLimit: \\\"x\\\" is not a number",
        ),
        ("", "C105 name: is missing"),
        ("name=a&name=b", "duplicate field"),
    ] {
        let told = params::<Sample>(query).unwrap_err().wire().1;
        assert!(told.replace('"', "\\\"").contains(wanted), "{query}: {told}");
    }
}

fn id(ids: &IdScheme, json: &str) -> Result<String, &'static str> {
    id_text(ids, &serde_json::from_str(json).unwrap())
}

#[test]
fn upstream_number_is_converted_and_valid_ids_keep_their_meaning() {
    let derived = IdScheme::default();
    let names = IdScheme::default().with_names_as_ids();
    let number = derived
        .number_of("UHuS8PoK2LX")
        .unwrap()
        .cast_signed()
        .to_string();
    let quoted = format!("\"{number}\"");
    for json in [number.as_str(), quoted.as_str()] {
        assert_eq!(id(&derived, json).unwrap(), "UHuS8PoK2LX");
        let error = id(&IdScheme::default().with_key([7; 16]), json).unwrap_err();
        assert!(error.contains("set accounts.ids to derived"), "{error}");
        let error = id(&IdScheme::with_mask_seed("j"), json).unwrap_err();
        assert!(error.contains("accounts.seed or accounts.mask_seed"), "{error}");
    }
    assert_eq!(id(&names, &quoted).unwrap(), number);
    assert!(id(&names, &number).unwrap_err().contains("as a string"));
    let mut decimals = (1_000..100_000).map(|number: u32| number.to_string());
    let digits = decimals.find(|text| derived.is_valid(text)).unwrap();
    assert_eq!(id(&derived, &format!("\"{digits}\"")).unwrap(), digits);
}

#[test]
fn errors_use_the_requests_field_names() {
    let given = r#"{"accounts": [], "text": "x", "operation": 2}"#;
    let given: SystemMessage = serde_json::from_str(given).unwrap();
    let problem = given.message().unwrap_err();
    assert_eq!(problem.told().1, "operation: 2; valid: 1, 31 to 127");
}

#[test]
fn token_returns_its_position_and_any_other_text_is_refused() {
    let last = AccountPosition {
        slot: Slot(SLOT_COUNT - 1),
        key: std::array::from_fn(|index| index as u8),
    };
    assert_eq!(position(Some(&token(last))), Ok(last));
    assert_eq!(position(None), Ok(AccountPosition::default()));
    for text in ["", "5", "100000-0", "1-x"] {
        assert!(position(Some(text)).is_err(), "{text}");
    }
}

#[test]
fn client_errors_use_admin_api_field_names() {
    let refusal = Error::Invalid("auth.pwd: 0 bytes; 1 to 256 are needed".to_owned());
    let problem = Problem::from(refusal);
    assert_eq!(problem.field.as_deref(), Some("password"));
    assert_eq!(
        problem.report.observed(),
        "password: 0 bytes; 1 to 256 are needed"
    );
    assert_eq!(
        (problem.status(), problem.wire().0),
        (StatusCode::BAD_REQUEST, ErrorCode::Parameters)
    );
    let exists = Problem::from(Error::AccountExists);
    assert_eq!(
        (exists.status().as_u16(), exists.wire().0),
        (409, ErrorCode::HasExist)
    );
    let busy = Problem::from(Error::overloaded("too many logins"));
    assert_eq!((busy.status().as_u16(), busy.name()), (503, OVERLOADED.name));
}

#[test]
fn unknown_field_error_suggests_the_nearest_name() {
    let known = ["name".to_owned(), "password".to_owned()];
    let problem = unknown("pasword", known.iter());
    let text = problem.report.to_string();
    assert!(
        text.contains("TIM-C101 pasword: is not a field") && text.contains("mean password?"),
        "{text}"
    );
    let text = unknown("replyTo", known.iter()).report.to_string();
    assert!(text.contains("valid: name, password"), "{text}");
}
