//! `managedDatabases.caSecret`: makes the nodes verify a database whose controller publishes its CA apart
//! from its DSN.

use tim_catalogue::{Report, kubernetes_classes::DATABASE_CA_MISSING};
use tim_crds::{
    TimCluster,
    cluster::{ManagedDatabaseStatus, SecretKey},
};

use super::{is_same_kind, object_name, template_kind};
use crate::objects::{DatabaseSecrets, SecretData, paths};

/// The key under which the nodes get the CA.
const KEY: &str = "ca.crt";

/// Returns where a database's CA is, if the spec names one for its kind.
pub fn reference(cluster: &TimCluster, database: &ManagedDatabaseStatus) -> Option<SecretKey> {
    let secret = cluster.spec.managed_databases.as_ref()?.ca_secret.as_ref()?;
    let is_current = is_same_kind(database.template.as_ref(), Some(template_kind(cluster)?));
    is_current.then(|| SecretKey {
        name: object_name(cluster, &database.name) + &secret.suffix,
        key: secret.key.clone(),
    })
}

/// Returns the CA, and nothing else of its Secret, which may have the private key too.
///
/// # Errors
/// The Secret or its key is missing (`TIM-K216`).
pub fn certificate(reference: &SecretKey, secret: Option<&SecretData>) -> Result<Vec<u8>, Report> {
    let found = secret.and_then(|secret| secret.get(&reference.key));
    found.filter(|pem| !pem.is_empty()).cloned().ok_or_else(|| {
        let observed = format!(
            "managedDatabases.caSecret: there is no Secret {} with the key {}",
            reference.name, reference.key
        );
        Report::new(&DATABASE_CA_MISSING, observed)
    })
}

/// Rewrites what was read of a database's Secret, so that its DSN verifies the server with `certificate`.
/// Without one, the Secret counts as missing: the nodes keep the DSN that they have, and get no unverified
/// one.
pub fn require(secrets: &mut DatabaseSecrets, database: &ManagedDatabaseStatus, certificate: Option<&[u8]>) {
    let Some(certificate) = certificate else {
        secrets.referenced.remove(&database.name);
        return;
    };
    let Some(secret) = secrets.referenced.get_mut(&database.name) else {
        return;
    };
    if let Some(dsn) = secret.get_mut(&database.dsn_secret_ref.key) {
        let file = format!("{}/{}.{KEY}", paths::DATABASES, database.name);
        let text = verifying(String::from_utf8_lossy(dsn).trim(), &file);
        *dsn = text.into_bytes();
    }
    secret.insert(KEY.to_owned(), certificate.to_vec());
}

fn verifying(dsn: &str, file: &str) -> String {
    let added = if dsn.starts_with("postgres") {
        format!("sslmode=verify-full&sslrootcert={file}")
    } else if dsn.starts_with("mysql") || dsn.starts_with("mariadb") {
        format!("ssl-mode=VERIFY_IDENTITY&ssl-ca={file}")
    } else {
        return dsn.to_owned();
    };
    let (address, query) = dsn.split_once('?').unwrap_or((dsn, ""));
    let is_kept = |parameter: &&str| {
        let name = parameter.split('=').next().unwrap_or_default();
        !["", "sslmode", "sslrootcert", "sslca"].contains(&name.replace(['-', '_'], "").as_str())
    };
    let mut parameters: Vec<&str> = query.split('&').filter(is_kept).collect();
    parameters.push(&added);
    format!("{address}?{}", parameters.join("&"))
}
