//! The section `[attachments]` of `node.toml`, and the files that it names.

use tim_crds::cluster::{CredentialSource, S3, S3Checksum, S3Credentials};
use toml::{Table, Value};

/// One key of a Secret with S3 credentials.
pub(crate) struct CredentialFile<'a> {
    pub(crate) key: &'a str,
    /// The name of the file that nodes read it from.
    pub(crate) name: &'static str,
    /// The key of an S3 section that holds the file's path.
    pub(crate) setting: &'static str,
}

pub(crate) fn credential_files(secret: &S3Credentials) -> [CredentialFile<'_>; 2] {
    [
        CredentialFile {
            key: &secret.access_key_id_key,
            name: "access-key-id",
            setting: "access_key_id_file",
        },
        CredentialFile {
            key: &secret.secret_access_key_key,
            name: "secret-access-key",
            setting: "secret_access_key_file",
        },
    ]
}

/// Returns `[attachments.s3]` or `[backup.s3]`, without the paths of [`credential_files`].
pub(crate) fn s3_section(s3: &S3) -> Table {
    // The defaults of `credentials`, `checksum` and `virtual_hosted_style` are left to the node.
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
    ];
    let entry = |(key, value): (&str, Option<String>)| Some((key.to_owned(), Value::from(value?)));
    let style = s3
        .virtual_hosted_style
        .then(|| ("virtual_hosted_style".to_owned(), Value::from(true)));
    keys.into_iter().filter_map(entry).chain(style).collect()
}
