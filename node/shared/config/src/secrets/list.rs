//! Lists the secret files of a configuration.

use super::{Inbound, Outbound};
use crate::{NodeConfig, TenantSettings};
use std::path::Path;

/// A secret file of either kind.
#[derive(Debug)]
pub enum SecretFile<'a> {
    /// It may fall back.
    Outbound(&'a mut Outbound),
    /// It never falls back.
    Inbound(&'a mut Inbound),
}

impl SecretFile<'_> {
    /// Returns the configured path.
    pub fn path(&self) -> &Path {
        match self {
            Self::Outbound(file) => file,
            Self::Inbound(file) => file,
        }
    }
}

impl<'a> From<&'a mut Outbound> for SecretFile<'a> {
    fn from(file: &'a mut Outbound) -> Self {
        Self::Outbound(file)
    }
}

impl<'a> From<&'a mut Inbound> for SecretFile<'a> {
    fn from(file: &'a mut Inbound) -> Self {
        Self::Inbound(file)
    }
}

/// Pairs each field of `$section` with its key. The field's type decides its kind.
macro_rules! files {
    ($section:ident, $prefix:expr, $($($field:ident).+),+ $(,)?) => {
        [$((
            format!("{}{}", $prefix, [$(stringify!($field)),+].join(".")),
            SecretFile::from(&mut $section.$($field).+),
        )),+]
    };
}

impl NodeConfig {
    /// Returns the secret files and directories that are set, by key. A tenant's keys begin with
    /// `tenants.DOMAIN.`.
    pub fn secret_files(&mut self) -> Vec<(String, SecretFile<'_>)> {
        let mut files = Vec::from(files!(
            self,
            "",
            trust.storage_key_file,
            trust.keyring_file,
            trust.tls_directory,
            storage.dsn_directory,
            federation.key_file,
            data_center.link_key_file,
            listeners.client.certificate_file,
            listeners.client.key_file,
            listeners.admin.certificate_file,
            listeners.admin.key_file,
            listeners.server_api.certificate_file,
            listeners.server_api.key_file,
            attachments.s3.access_key_id_file,
            attachments.s3.secret_access_key_file,
            attachments.s3.session_token_file,
            backup.s3.access_key_id_file,
            backup.s3.secret_access_key_file,
            backup.s3.session_token_file,
            presence.redis.url_file,
            accounts.database.dsn_file,
            accounts.jwt.jwks_file,
            accounts.jwt.secret_file,
            admin.first_token_file,
            admin.tokens_file,
            webhooks.secret_file,
            send_hook.secret_file,
            push.web.key_file,
            push.apns.key_file,
            push.fcm.service_account_file,
            calls.turn_secret_file,
        ));
        files.extend(self.tenants.list.iter_mut().flat_map(of_tenant));
        for provider in &mut self.accounts.providers {
            let key = provider.setting("client_secret_file");
            files.push((key, SecretFile::from(&mut provider.client_secret_file)));
        }
        files.retain(|(_, file)| !file.path().as_os_str().is_empty());
        files
    }
}

fn of_tenant(tenant: &mut TenantSettings) -> Vec<(String, SecretFile<'_>)> {
    let prefix = |section: &str| format!("tenants.{}.{section}.", tenant.domain);
    let mut files = Vec::new();
    if let Some(jwt) = &mut tenant.jwt {
        files.extend(files!(jwt, prefix("jwt"), jwks_file, secret_file));
    }
    if let Some(webhooks) = &mut tenant.webhooks {
        files.extend(files!(webhooks, prefix("webhooks"), secret_file));
    }
    if let Some(send_hook) = &mut tenant.send_hook {
        files.extend(files!(send_hook, prefix("send_hook"), secret_file));
    }
    if let Some(push) = &mut tenant.push {
        files.extend(files!(
            push,
            prefix("push"),
            web.key_file,
            apns.key_file,
            fcm.service_account_file
        ));
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use toml::Value;

    /// The paths that lead to no secret.
    const PUBLIC: [&str; 3] = [".ca_file", "chat_page.logo_file", "node.data_directory"];

    /// Sets every other path, and collects its key.
    fn fill(key: &str, value: &mut Value, keys: &mut BTreeSet<String>) {
        let is_path = key.ends_with("_file") || key.ends_with("_directory");
        match value {
            Value::Table(table) => table
                .iter_mut()
                .for_each(|(name, value)| fill(&format!("{key}.{name}"), value, keys)),
            Value::Array(items) => items.iter_mut().for_each(|item| fill(key, item, keys)),
            Value::String(path) if is_path && !PUBLIC.iter().any(|public| key.ends_with(public)) => {
                path.push('x');
                keys.insert(key[1..].to_owned());
            }
            _ => {}
        }
    }

    #[test]
    fn every_path_is_inbound_outbound_or_public() {
        let tenant = "[[tenants.list]]\ndomain = 'list'\njwt = {}\nwebhooks = {}\nsend_hook = {}\npush = {}";
        let mut tree = Value::try_from(toml::from_str::<NodeConfig>(tenant).unwrap()).unwrap();
        let mut keys = BTreeSet::new();
        fill("", &mut tree, &mut keys);
        let mut config: NodeConfig = tree.try_into().unwrap();
        assert_eq!(
            BTreeSet::from_iter(config.secret_files().into_iter().map(|(key, _)| key)),
            keys
        );
    }
}
