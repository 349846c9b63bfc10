//! The section `[attachments]` of `node.toml`, and the files that it names.

use std::path::Path;

use tim_crds::cluster::{CredentialSource, S3, S3Checksum, S3Credentials};
use toml::{Table, Value};

const ACCESS_KEY_ID_FILE: &str = "access-key-id";
const SECRET_ACCESS_KEY_FILE: &str = "secret-access-key";

/// Returns the keys of the Secret, each with the name of the file that nodes read it from.
pub fn credential_files(secret: &S3Credentials) -> [(&str, &'static str); 2] {
    [
        (&secret.access_key_id_key, ACCESS_KEY_ID_FILE),
        (&secret.secret_access_key_key, SECRET_ACCESS_KEY_FILE),
    ]
}

/// Returns `[attachments.s3]`. `credentials` is the directory of [`credential_files`].
pub(crate) fn s3_section(s3: &S3, credentials: &Path) -> Table {
    let has_keys = s3.credentials_secret_ref.is_some();
    let file = |name| has_keys.then(|| credentials.join(name).display().to_string());
    // Nodes of earlier releases refuse `credentials`, `checksum` and `virtual_hosted_style`, so their
    // defaults are left out.
    let source = match s3.credentials {
        None | Some(CredentialSource::Static) => None,
        Some(CredentialSource::WebIdentity) => Some("web_identity"),
        Some(CredentialSource::Container) => Some("container"),
        Some(CredentialSource::Instance) => Some("instance"),
    };
    let checksum = match s3.checksum {
        None | Some(S3Checksum::None) => None,
        Some(S3Checksum::Sha256) => Some("sha256"),
    };
    let keys = [
        ("bucket", Some(s3.bucket.clone())),
        ("endpoint", s3.endpoint.clone()),
        ("region", s3.region.clone()),
        ("prefix", s3.prefix.clone()),
        ("credentials", source.map(str::to_owned)),
        ("checksum", checksum.map(str::to_owned)),
        ("access_key_id_file", file(ACCESS_KEY_ID_FILE)),
        ("secret_access_key_file", file(SECRET_ACCESS_KEY_FILE)),
    ];
    let entry = |(key, value): (&str, Option<String>)| Some((key.to_owned(), Value::from(value?)));
    let style = s3
        .virtual_hosted_style
        .then(|| ("virtual_hosted_style".to_owned(), Value::from(true)));
    keys.into_iter().filter_map(entry).chain(style).collect()
}
