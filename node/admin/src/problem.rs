//! Errors of the admin APIs, as problem documents (RFC 9457) with the error code, the field and the remedy.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tim_catalogue::{Cause, Report, administration as causes, configuration, protocol};
use tim_core::conversation::Refusal;
use tim_node_service::{AttachmentError, Error, tim};
use tim_wire::ErrorCode;
use utoipa::ToSchema;

/// A failed call. Nothing was changed, unless its code states otherwise.
#[derive(Debug, Clone, PartialEq)]
pub struct Problem {
    status: StatusCode,
    pub report: Report,
    pub field: Option<String>,
    /// The code for the tim APIs, if it does not follow from the HTTP status.
    wire: Option<ErrorCode>,
    is_server_error: bool,
}

/// An error, with its cause and remedy.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Problem)]
pub(super) struct Document<'problem> {
    /// The HTTP status.
    status: u16,
    /// Error code. See `tim explain CODE` or docs/reference/errors.md.
    code: &'problem str,
    /// Summary of the error type.
    title: &'problem str,
    /// Details of this occurrence.
    detail: &'problem str,
    /// The invalid field or parameter, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<&'problem str>,
    /// Suggested fix.
    remedy: &'problem str,
}

impl Problem {
    pub(super) fn new(status: StatusCode, cause: &'static Cause, observed: impl Into<String>) -> Self {
        Self::of(status, Report::new(cause, observed))
    }

    pub(super) fn of(status: StatusCode, report: Report) -> Self {
        Self {
            status,
            report,
            field: None,
            wire: None,
            is_server_error: status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED,
        }
    }

    /// A field or parameter is invalid.
    pub(super) fn field(field: &str, observed: &str) -> Self {
        Self::invalid(&causes::INVALID_REQUEST, field, observed)
    }

    /// A field or parameter is invalid, with a specific cause.
    pub(super) fn invalid(cause: &'static Cause, field: &str, observed: &str) -> Self {
        let observed = format!("{field}: {observed}");
        Self {
            field: Some(field.to_owned()),
            ..Self::new(StatusCode::BAD_REQUEST, cause, observed)
        }
    }

    /// Says that the invalid field belongs to the object at `path`.
    pub(super) fn within(self, path: &str) -> Self {
        let Some(field) = &self.field else { return self };
        let observed = format!("{path}.{}", self.report.observed());
        Self {
            field: Some(format!("{path}.{field}")),
            report: Report::new(self.report.cause(), observed).with_remedy(self.report.remedy()),
            ..self
        }
    }

    pub(super) fn no_such_account() -> Self {
        let observed = "no account has this ID or name";
        Self::new(StatusCode::NOT_FOUND, &causes::NO_SUCH_ACCOUNT, observed)
    }

    pub(super) fn no_such_room() -> Self {
        let observed = "the room does not exist or was cancelled";
        Self::new(StatusCode::NOT_FOUND, &causes::NO_SUCH_ROOM, observed)
    }

    /// The error of a call whose path names a message.
    pub(super) fn of_message(error: Error) -> Self {
        match error {
            Error::Rule(Refusal::NoSuchMessage) => {
                let observed = "the message does not exist in this conversation or was deleted";
                Self::new(StatusCode::NOT_FOUND, &protocol::NO_SUCH_OBJECT, observed)
            }
            error => error.into(),
        }
    }

    /// A database is unavailable.
    pub(super) fn database(report: Report) -> Self {
        Self::of(StatusCode::SERVICE_UNAVAILABLE, report)
    }

    /// Returns the cause's name in telemetry.
    pub fn name(&self) -> &'static str {
        self.report.cause().name
    }

    /// See [`Error::is_server_error`].
    pub(super) fn is_server_error(&self) -> bool {
        self.is_server_error
    }

    /// Returns the error code and text for the tim APIs.
    pub fn wire(&self) -> (ErrorCode, String) {
        let code = self.wire.unwrap_or_else(|| self.code_of_status());
        (code, self.report.to_string())
    }

    fn code_of_status(&self) -> ErrorCode {
        match self.status {
            StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE => ErrorCode::Parameters,
            StatusCode::NOT_FOUND => ErrorCode::Account,
            StatusCode::CONFLICT => ErrorCode::HasExist,
            StatusCode::TOO_MANY_REQUESTS => ErrorCode::Overload,
            StatusCode::NOT_IMPLEMENTED => ErrorCode::Interface,
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => ErrorCode::PermissionDenied,
            _ if self.report.cause().code.starts_with("TIM-S") => ErrorCode::Database,
            _ => ErrorCode::Overload,
        }
    }

    fn with_wire(mut self, code: ErrorCode) -> Self {
        self.wire = Some(code);
        self
    }

    /// Returns the catalogue code and the details.
    pub fn told(&self) -> (&'static str, &str) {
        (self.report.cause().code, self.report.observed())
    }

    pub fn status(&self) -> StatusCode {
        self.status
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let code = tim::error_code(&error);
        match (&error, error.explanation(), error.cause()) {
            (Error::NoSuchRoom(_), ..) => {
                Self::new(StatusCode::NOT_FOUND, &causes::NO_SUCH_ROOM, error.to_string()).with_wire(code)
            }
            (Error::Attachment(refused), _, Some(cause)) => {
                let status = match refused {
                    AttachmentError::NoSuchUpload | AttachmentError::NotFound => StatusCode::NOT_FOUND,
                    AttachmentError::TooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
                    _ => StatusCode::CONFLICT,
                };
                Self::new(status, cause, error.to_string()).with_wire(code)
            }
            (Error::Refused(refused), ..) => {
                let status = match code {
                    ErrorCode::Parameters => StatusCode::BAD_REQUEST,
                    ErrorCode::NotExist | ErrorCode::Account => StatusCode::NOT_FOUND,
                    _ => StatusCode::CONFLICT,
                };
                Self::new(status, refused.cause, error.to_string()).with_wire(code)
            }
            (Error::AccountExists, ..) => {
                let observed = "an account with this name and domain already exists";
                Self::new(StatusCode::CONFLICT, &causes::ACCOUNT_EXISTS, observed)
            }
            (Error::NoSuchAccount | Error::InvalidId(_), ..) => Self::no_such_account(),
            (Error::Invalid(_) | Error::RoomNotNamed, ..) => {
                let detail = error.to_string();
                let (path, observed) = detail.split_once(": ").unwrap_or(("", &detail));
                Self::field(request_field(path), observed)
            }
            (_, Some(rule), _) if *rule.cause == protocol::REFUSED_BY_A_RULE => {
                Self::new(StatusCode::CONFLICT, &causes::AGAINST_THE_RULES, rule.what).with_wire(code)
            }
            (_, Some(object), _) => Self::new(
                StatusCode::BAD_REQUEST,
                &causes::INVALID_REQUEST,
                format!("{}: {}", object.what, object.remedy),
            ),
            (.., None) => Self::new(StatusCode::BAD_REQUEST, &causes::INVALID_REQUEST, code.info()),
            (Error::PushAddressRefused(_), _, Some(cause)) => {
                Self::new(StatusCode::BAD_REQUEST, cause, error.to_string()).with_wire(code)
            }
            (Error::PushNotConfigured(_) | Error::Network(_), _, Some(cause)) => {
                Self::new(StatusCode::CONFLICT, cause, error.to_string()).with_wire(code)
            }
            (Error::RateLimited { .. }, _, Some(cause)) => {
                Self::new(StatusCode::TOO_MANY_REQUESTS, cause, error.to_string())
            }
            (.., Some(cause)) => Self {
                is_server_error: error.is_server_error(),
                ..Self::new(StatusCode::SERVICE_UNAVAILABLE, cause, error.to_string())
            },
        }
    }
}

/// Maps a field name of the client protocol to its name in this API.
fn request_field(path: &str) -> &str {
    match path {
        "auth.pwd" => "password",
        "read.mid" => "readNumber",
        "nodes.usermap" => "profile",
        "nodes.roommap" => "room",
        path => path.rsplit('.').next().unwrap_or(path),
    }
}

/// Returns the error for an unknown name, which suggests a similar known one or lists them all.
pub fn unknown<'name>(name: &str, known: impl Iterator<Item = &'name String>) -> Problem {
    const SIMILARITY_MIN: f64 = 0.8;
    let known: Vec<&str> = known.map(String::as_str).collect();
    let scored = known.iter().map(|one| (strsim::jaro_winkler(one, name), one));
    let hint = match scored.max_by(|one, other| one.0.total_cmp(&other.0)) {
        Some((similarity, nearest)) if similarity >= SIMILARITY_MIN => format!("did you mean {nearest}?"),
        _ => format!("valid: {}", known.join(", ")),
    };
    let observed = format!("is not a field of this request; {hint}");
    Problem::invalid(&configuration::UNKNOWN_FIELD, name, &observed)
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let document = Document {
            status: self.status.as_u16(),
            code: self.report.cause().code,
            title: self.report.cause().what,
            detail: self.report.observed(),
            field: self.field.as_deref(),
            remedy: self.report.remedy(),
        };
        let body = serde_json::to_vec(&document).unwrap_or_default();
        let kind = (header::CONTENT_TYPE, "application/problem+json");
        let mut response = (self.status, [kind], body).into_response();
        if self.status == StatusCode::UNAUTHORIZED {
            let scheme = header::HeaderValue::from_static("Bearer");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, scheme);
        }
        response
    }
}
