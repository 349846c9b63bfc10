//! The WebAssembly binding of `tim-e2ee`, which the TypeScript SDK loads. It is empty on other targets.
//!
//! Structured values cross the boundary as JSON. Errors are thrown as JSON text with `reason`, `message`,
//! `account` and, for a refusal by the server, `code`.

#![cfg(target_arch = "wasm32")]

mod device;
mod file;

use serde::Serialize;
use tim_e2ee::{Error, RecoveryKey};
use wasm_bindgen::prelude::*;

pub use device::Device;
pub use file::{FileDecryptor, FileEncryptor, encrypted_size};

/// Returns a new recovery key.
#[wasm_bindgen(js_name = generateRecoveryKey)]
#[must_use]
pub fn generate_recovery_key() -> String {
    RecoveryKey::generate().to_string()
}

/// Returns the network address that a recovery key controls.
#[wasm_bindgen(js_name = addressOf)]
pub fn address_of(recovery_key: &str) -> Result<String, Failure> {
    Ok(recovery_key.parse::<RecoveryKey>()?.address())
}

/// What JavaScript catches.
#[derive(Debug, Serialize)]
pub struct Failure {
    reason: &'static str,
    message: String,
    account: Option<String>,
    code: Option<i32>,
}

impl Failure {
    fn invalid_argument(message: String) -> Self {
        Self {
            reason: "invalidArgument",
            message,
            account: None,
            code: None,
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let (code, message) = match &error {
            Error::Server { code, info } => (Some(*code), info.clone()),
            other => (None, other.to_string()),
        };
        Self {
            reason: error.code(),
            message,
            account: error.account().map(str::to_owned),
            code,
        }
    }
}

impl From<serde_json::Error> for Failure {
    fn from(error: serde_json::Error) -> Self {
        Self::invalid_argument(format!("an argument is invalid: {error}"))
    }
}

impl From<Failure> for JsValue {
    fn from(failure: Failure) -> Self {
        serde_json::to_string(&failure).unwrap_or_default().into()
    }
}
