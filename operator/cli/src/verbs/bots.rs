//! `tim bots`: creates a bot through a node's admin API.

use crate::admin_api::{Call, Endpoint};
use crate::arguments::{BotsAction, Global};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::write_document;
use crate::terminal::{Terminal, sanitize};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

const SCHEMA_VERSION: u32 = 1;
/// In base64, it fits the 64 KiB of a profile.
const PICTURE_BYTES_MAX: usize = 45 << 10;

/// Output of `tim bots create`.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BotDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// The new bot.
    pub bot: Bot,
}

/// A bot account and its secrets.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Bot {
    /// Account ID.
    pub account: String,
    /// The credential for the admin API and the SDKs.
    pub token: String,
    /// Expiry of the credential, in Unix milliseconds.
    pub expires_unix_millis: i64,
    /// The key of the webhook's signatures; null without a webhook.
    pub webhook_secret: Option<String>,
}

/// Runs the subcommand.
///
/// # Errors
/// The picture is unusable, or the node is unreachable or refuses the request.
pub async fn run(terminal: &Terminal, global: &Global, action: &BotsAction) -> Outcome {
    let new = match action {
        BotsAction::Create(new) => new,
        BotsAction::List(it) => {
            return super::lists::accounts(terminal, global, "/bots", (&it.list, &it.admin)).await;
        }
    };
    let picture = new.picture.as_deref().map(read_picture).transpose()?;
    let endpoint = Endpoint::open(global, &new.admin).await?;
    let body = json!({
        "name": new.name,
        "domain": new.domain,
        "nickname": new.nickname,
        "picture": picture,
        "webhookUrl": new.webhook,
    })
    .to_string();
    let call = Call {
        method: Method::POST,
        path: "/bots",
        content_type: "application/json",
        body: body.as_bytes(),
    };
    let bot: Bot = endpoint.once(&call).await?;
    if global.output.is_document() {
        let document = BotDocument {
            schema_version: SCHEMA_VERSION,
            bot,
        };
        write_document(terminal, global.output, &document)?;
        return Ok(Exit::Done);
    }
    terminal.result(format!("BOT_ACCOUNT={}", sanitize(&bot.account)));
    terminal.result(format!("BOT_TOKEN={}", sanitize(&bot.token)));
    if let Some(secret) = &bot.webhook_secret {
        terminal.result(format!("BOT_SECRET={}", sanitize(secret)));
    }
    terminal.message("Save these values: they cannot be shown again.");
    Ok(Exit::Done)
}

fn read_picture(path: &Path) -> Outcome<String> {
    let unusable = |problem: &str| Failure::usage(format!("--picture {}: {problem}", path.display()));
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(PICTURE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    read.map_err(|error| unusable(&error.to_string()))?;
    data_url(&bytes).map_err(unusable)
}

/// Returns an image in the form that the chat page shows.
fn data_url(image: &[u8]) -> Result<String, &'static str> {
    let format = match image {
        _ if image.len() > PICTURE_BYTES_MAX => {
            return Err("larger than 45 KiB; scale it down, for example to 128 pixels");
        }
        [0x89, b'P', b'N', b'G', ..] => "png",
        [0xff, 0xd8, 0xff, ..] => "jpeg",
        [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'E', b'B', b'P', ..] => "webp",
        _ => return Err("not a PNG, JPEG or WebP image"),
    };
    Ok(format!("data:image/{format};base64,{}", STANDARD.encode(image)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn picture_is_a_small_image() {
        assert_eq!(data_url(b"\x89PNG").unwrap(), "data:image/png;base64,iVBORw==");
        assert!(data_url(b"<svg/>").unwrap_err().contains("PNG"));
        assert!(
            data_url(&vec![0xff; PICTURE_BYTES_MAX + 1])
                .unwrap_err()
                .contains("45 KiB")
        );
    }
}
