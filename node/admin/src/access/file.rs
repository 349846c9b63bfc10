//! Loads and reloads the files with admin credentials.

use super::{Access, Credentials, Token};
use sha2::{Digest as _, Sha256};
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, configuration};
use tim_config::secrets::Grant;
use tim_config::{Administrators, FIRST_ADMINISTRATOR, Role};
use tim_node_runtime::health::{Component, Effect, HealthRegistry};
use tim_node_runtime::periodic::Periodic;
use zeroize::Zeroizing;

/// Maximum size of a credentials file.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// Allowed length of the bootstrap token, which may be chosen by hand: too long to guess at the rate limit
/// for failures, and short enough for a header.
const FIRST_TOKEN_LENGTH: RangeInclusive<usize> = 20..=1_024;

/// Reads all credentials from the configuration and the files. An unusable file contributes none.
pub fn known(config: &tim_config::Admin) -> Credentials {
    let configured = config.revocations.administrators(Administrators {
        tokens: config.tokens.clone(),
        users: config.users.clone(),
    });
    let read = if config.tokens_file.as_os_str().is_empty() {
        Ok(Administrators::default())
    } else if config.revocations.contains(Grant::TokensFile) {
        Err(Report::new(
            &configuration::INVALID_VALUE,
            Grant::TokensFile.refusal(),
        ))
    } else {
        read(&config.tokens_file)
    };
    let mut known = match read {
        Ok(read) => Credentials::of([&configured, &read], None),
        Err(report) => Credentials::of([&configured, &Administrators::default()], Some(report)),
    };
    match first_token(&config.first_token_file) {
        Ok(found) => known.tokens.extend(found),
        Err(report) => {
            known.problem.get_or_insert(report);
        }
    }
    known
}

fn read(path: &Path) -> Result<Administrators, Report> {
    let key = "admin.tokens_file";
    let text = text(path).map_err(|error| unreadable(path, key, &error.to_string()))?;
    Administrators::parse(&text, &path.display().to_string()).map_err(|error| error.report().clone())
}

/// Reads the bootstrap token, which was created with the cluster. Returns `None` if the file is absent or
/// empty.
fn first_token(path: &Path) -> Result<Option<Token>, Report> {
    let key = "admin.first_token_file";
    let text = match text(path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(unreadable(path, key, &error.to_string())),
    };
    let token = text.trim();
    if token.is_empty() {
        return Ok(None);
    }
    let is_token = token.bytes().all(|byte| byte.is_ascii_graphic());
    if !is_token || !FIRST_TOKEN_LENGTH.contains(&token.len()) {
        let least = FIRST_TOKEN_LENGTH.start();
        let most = FIRST_TOKEN_LENGTH.end();
        let reason = format!("a token must be {least} to {most} ASCII characters without spaces");
        return Err(unreadable(path, key, &reason));
    }
    Ok(Some(Token {
        name: FIRST_ADMINISTRATOR.to_owned(),
        role: Role::Admin,
        sha256: Sha256::digest(token.as_bytes()).into(),
        tenant: None,
    }))
}

fn text(path: &Path) -> std::io::Result<Zeroizing<String>> {
    let text = Zeroizing::new(tim_config::text::read(path)?);
    if text.len() as u64 > FILE_BYTES_MAX {
        let reason = format!("more than {FILE_BYTES_MAX} bytes");
        return Err(std::io::Error::new(ErrorKind::FileTooLarge, reason));
    }
    Ok(text)
}

fn unreadable(path: &Path, key: &str, reason: &str) -> Report {
    let observed = format!("{} ({key}): {reason}", path.display());
    Report::new(&configuration::UNREADABLE_FILE, observed)
}

impl Access {
    /// Reloads the files periodically until the process ends.
    #[crate::boxed]
    pub async fn follow(self: Arc<Self>, interval: Duration, health: Arc<HealthRegistry>) {
        self.tell(&health);
        Periodic::new(&health, "admin credentials", interval)
            .delayed()
            .run(|| self.reload(&health))
            .await;
    }

    async fn reload(&self, health: &HealthRegistry) -> Result<(), Report> {
        let config = self.config.clone();
        // Reading may block on an unresponsive disk.
        let Ok(known) = tokio::task::spawn_blocking(move || known(&config)).await else {
            return Ok(());
        };
        let known = known.usable(self.has_tenants);
        if known != **self.known.load() {
            let tokens = known.tokens.len();
            let users = known.users.len();
            tracing::info!(tokens, users, "admin credentials reloaded");
            self.known.store(Arc::new(known));
        }
        self.tell(health);
        Ok(())
    }

    fn tell(&self, health: &HealthRegistry) {
        match &self.known.load().problem {
            Some(report) => health.raise(Component::Administrators, Effect::Told, report.clone()),
            None => health.clear(&Component::Administrators),
        }
    }
}
