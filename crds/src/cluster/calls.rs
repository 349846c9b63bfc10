//! The TURN server that relays calls.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Voice and video calls.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Calls {
    /// Relays the calls that find no direct path. Nodes issue its credentials; the operator does not deploy
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub turn: Option<Turn>,
}

impl Calls {
    /// Returns whether no field is set, so that serialisation can omit the section.
    pub fn is_empty(&self) -> bool {
        self.turn.is_none()
    }
}

/// A TURN server with a shared secret, such as coturn with `use-auth-secret`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Turn {
    /// URLs at which clients reach it, such as `turn:turn.example.org:3478`.
    #[schemars(length(min = 1, max = 8))]
    pub urls: Vec<String>,
    /// Secret that contains the shared secret. Nodes reload its content without a restart.
    pub secret_ref: TurnSecret,
}

/// One key of a Secret that holds a TURN server's shared secret.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct TurnSecret {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Key in the Secret.
    #[serde(default = "secret")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

fn secret() -> String {
    "secret".into()
}
