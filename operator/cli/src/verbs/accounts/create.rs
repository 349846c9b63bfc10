//! `tim accounts create`: creates one account through a node's admin API.

use crate::admin_api::{Call, Endpoint};
use crate::arguments::{AccountsArguments, Global};
use crate::chat::password;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::write_document;
use crate::terminal::{Terminal, sanitize};
use hyper::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

const SCHEMA_VERSION: u32 = 1;

/// Output of `tim accounts create`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NewAccountDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// Account ID.
    pub account: String,
}

#[derive(Deserialize)]
struct Created {
    account: String,
}

pub(super) async fn run(terminal: &Terminal, global: &Global, arguments: &AccountsArguments) -> Outcome {
    let new = &arguments.new;
    let endpoint = Endpoint::open(global, &arguments.admin).await?;
    let password = match password::given(new.password_file.as_deref())? {
        None => password::prompt(terminal, "Password of the new account:").await?,
        given => given,
    };
    let password = password.ok_or_else(|| {
        Failure::usage("the new account needs a password")
            .remedy("set TIM_PASSWORD, or pass --password-file FILE (- for standard input)")
    })?;
    let domain = &arguments.list.domain;
    let body =
        json!({"name": new.name, "password": password, "domain": domain, "displayName": new.display_name});
    let body = body.to_string();
    let call = Call {
        method: Method::POST,
        path: "/accounts",
        content_type: "application/json",
        body: body.as_bytes(),
    };
    let Created { account } = endpoint.once(&call).await?;
    if global.output.is_document() {
        let document = NewAccountDocument {
            schema_version: SCHEMA_VERSION,
            account,
        };
        write_document(terminal, global.output, &document)?;
    } else {
        terminal.result(sanitize(&account));
    }
    Ok(Exit::Done)
}
