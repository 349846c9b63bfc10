//! Signatures of requests to webhook endpoints and the send hook.

use aws_lc_rs::hmac;
use std::path::Path;
use std::sync::Arc;
use tim_config::reloaded::Reloaded;
use tim_config::secrets::Outbound;
use tim_node_runtime::health::HealthRegistry;

/// Maximum size of a secret.
const SECRET_BYTES_MAX: usize = 4_096;

/// Returns the headers with which a receiver verifies a body's origin and time. See
/// `docs/how-to/webhooks.md`.
pub(crate) fn signature(secret: &[u8], unix_seconds: i64, body: &[u8]) -> Vec<(&'static str, String)> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
    let mut context = hmac::Context::with_key(&key);
    context.update(format!("{unix_seconds}.").as_bytes());
    context.update(body);
    let digits = hex::encode(context.sign());
    vec![
        ("tim-timestamp", unix_seconds.to_string()),
        ("tim-signature", format!("v1={digits}")),
    ]
}

/// A shared secret that follows its file.
pub(crate) type Secret = Arc<Reloaded<Vec<u8>>>;

/// Reads the secret of a setting, and has its problems reported. It is a key for HMAC, so it may be any
/// bytes.
pub(crate) fn watch(health: &HealthRegistry, setting: &str, file: &Outbound) -> Secret {
    watch_with(health, setting, file, read)
}

/// Like [`watch`], for a secret that is sent as text.
pub(crate) fn watch_text(health: &HealthRegistry, setting: &str, file: &Outbound) -> Secret {
    watch_with(health, setting, file, read_text)
}

fn watch_with(
    health: &HealthRegistry,
    setting: &str,
    file: &Outbound,
    read: fn(&Path) -> Result<Vec<u8>, String>,
) -> Secret {
    let file = file.clone();
    let secret = Arc::new(Reloaded::new(file.read_copy(read), move || read(&file)));
    health.watch(setting, &secret);
    secret
}

fn read(file: &Path) -> Result<Vec<u8>, String> {
    let secret = std::fs::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
    trimmed(file, secret)
}

fn read_text(file: &Path) -> Result<Vec<u8>, String> {
    let secret = tim_config::text::read(file).map_err(|error| format!("{}: {error}", file.display()))?;
    trimmed(file, secret.into_bytes())
}

/// Returns a secret without its line ending.
fn trimmed(file: &Path, mut secret: Vec<u8>) -> Result<Vec<u8>, String> {
    let end = secret.trim_ascii_end().len();
    secret.truncate(end);
    match secret.len() {
        1..=SECRET_BYTES_MAX => Ok(secret),
        bytes => Err(format!(
            "{}: {bytes} bytes; must be 1 to {SECRET_BYTES_MAX}",
            file.display()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The value that `printf '1700000000.{"a":1}' | openssl dgst -sha256 -hmac secret` prints.
    #[test]
    fn signature_matches_openssl_hmac() {
        let headers = signature(b"secret", 1_700_000_000, br#"{"a":1}"#);
        assert_eq!(headers[0], ("tim-timestamp", "1700000000".to_owned()));
        assert_eq!(
            headers[1].1,
            "v1=49f24e537407743fa4a0242bb63b94b9a47ee99cbbe071ccd8a22550ae411686"
        );
    }

    #[test]
    fn secret_is_read_without_its_line_ending() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("secret");
        std::fs::write(&file, "hush\n").unwrap();
        assert_eq!(read(&file).unwrap(), b"hush");
        std::fs::write(&file, "\n").unwrap();
        assert!(read(&file).unwrap_err().contains("0 bytes"));
        assert!(read(&folder.path().join("none")).is_err());
    }
}
