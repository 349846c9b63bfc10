//! The arguments of `tim backup` and `tim restore`.

use clap::{Args, Subcommand};
use std::path::PathBuf;

/// `tim backup`.
#[derive(Debug, Clone, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct BackupArguments {
    /// Cluster name; required if there is more than one
    #[arg(value_name = "CLUSTER")]
    pub cluster: Option<String>,
    /// A new directory or s3://BUCKET/PREFIX for the backup (local clusters)
    #[arg(long, value_name = "PLACE")]
    pub to: Option<String>,
    /// Copy only the changes since the latest incremental backup beside PLACE (local clusters)
    #[arg(long, requires = "to")]
    pub incremental: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub s3: S3Options,
    #[command(subcommand)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub action: Option<BackupAction>,
}

/// Subcommands of `tim backup`.
#[derive(Debug, Clone, Subcommand)]
pub enum BackupAction {
    /// List backups, and show whether each is whole
    #[command(before_help = "\
Examples
  tim backup list backups                the backups in a directory
  tim backup list s3://backups/chat --s3-access-key-id-file id --s3-secret-access-key-file secret
  kubectl tim backup list chat -n chat   the TimBackups of a cluster")]
    List(BackupListArguments),
    /// Check a backup without restoring it
    #[command(before_help = "\
Examples
  tim backup verify backups/monday                                  compare all checksums
  tim backup verify backups/monday --storage-key-file storage.key   also decrypt everything
  tim backup verify backups/monday --recovery-key-file recovery.key
The exit code is 3 if the backup lacks data that the cluster had lost.")]
    Verify(VerifyArguments),
    /// Create the recovery key, which opens the cluster's later backups
    #[command(before_help = "\
Examples
  kubectl tim backup create-key chat --recovery-key-file recovery.key -n chat
The cluster gets only the public half. Keep the file apart from the cluster and the backups.")]
    CreateKey(CreateKeyArguments),
    /// Recreate a cluster's keys from a backup and the recovery key
    #[command(before_help = "\
Examples
  kubectl tim backup recover-keys s3://backups/chat --recovery-key-file recovery.key --cluster chat -n chat
  tim backup recover-keys backups --recovery-key-file recovery.key --to keys
No existing key is replaced.")]
    RecoverKeys(RecoverKeysArguments),
}

/// `tim backup create-key`.
#[derive(Debug, Clone, Args)]
pub struct CreateKeyArguments {
    /// Cluster name; required if there is more than one. On Kubernetes, it need not exist yet
    #[arg(value_name = "CLUSTER")]
    pub cluster: Option<String>,
    /// File for the private key; an existing one is used as it is
    #[arg(long, value_name = "FILE")]
    pub recovery_key_file: PathBuf,
    /// Replace the cluster's recovery key; earlier backups still need the old one
    #[arg(long)]
    pub replace: bool,
}

/// `tim backup recover-keys`.
#[derive(Debug, Clone, Args)]
pub struct RecoverKeysArguments {
    /// A backup, or the directory or s3://BUCKET/PREFIX above several, of which the newest is used
    #[arg(value_name = "PLACE")]
    pub place: String,
    /// The file that tim backup create-key has written
    #[arg(long, value_name = "FILE")]
    pub recovery_key_file: PathBuf,
    /// Create the Secrets for a TimCluster of this name
    #[arg(long, value_name = "NAME", conflicts_with = "to")]
    pub cluster: Option<String>,
    /// Write the keys to files in this directory
    #[arg(long, value_name = "DIRECTORY")]
    pub to: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub s3: S3Options,
}

/// `tim backup list`.
#[derive(Debug, Clone, Args)]
pub struct BackupListArguments {
    /// A directory or s3://BUCKET/PREFIX; on Kubernetes also a cluster name (default there: all TimBackups)
    #[arg(value_name = "PLACE")]
    pub place: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub s3: S3Options,
}

/// `tim backup verify`.
#[derive(Debug, Clone, Args)]
pub struct VerifyArguments {
    /// The backup's directory, or s3://BUCKET/PREFIX
    #[arg(value_name = "PLACE")]
    pub place: String,
    /// Storage key of the cluster that was backed up; without a key, only checksums are compared
    #[arg(long, value_name = "FILE")]
    pub storage_key_file: Option<PathBuf>,
    /// Its recovery key, in place of the storage key
    #[arg(long, value_name = "FILE", conflicts_with = "storage_key_file")]
    pub recovery_key_file: Option<PathBuf>,
    /// Record in this TimCluster that you have a copy of its storage key
    #[arg(
        long,
        value_name = "NAME",
        requires = "storage_key_file",
        conflicts_with = "recovery_key_file"
    )]
    pub cluster: Option<String>,
    /// Your copy of its federation key; --cluster requires it with spec.federation
    #[arg(long, value_name = "FILE", requires = "cluster")]
    pub federation_key_file: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub s3: S3Options,
}

/// `tim restore`.
#[derive(Debug, Clone, Args)]
pub struct RestoreArguments {
    /// The backup's directory, or s3://BUCKET/PREFIX
    #[arg(value_name = "PLACE")]
    pub place: String,
    /// Manifests of the new cluster (default: as for tim up)
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// The original cluster's directory, such as .tim/chat, whose withdrawal log is replayed (default: the
    /// one with the storage key file)
    #[arg(long, value_name = "DIR")]
    pub withdrawals_from: Option<PathBuf>,
    /// The cluster to restore; required if the manifests have more than one
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// Recovery key of the cluster that was backed up, in place of the other keys
    #[arg(long, value_name = "FILE", conflicts_with_all = ["storage_key_file", "federation_key_file"])]
    pub recovery_key_file: Option<PathBuf>,
    /// Its storage key
    #[arg(long, value_name = "FILE", required_unless_present = "recovery_key_file")]
    pub storage_key_file: Option<PathBuf>,
    /// Its federation key; required with the storage key and spec.federation
    #[arg(long, value_name = "FILE")]
    pub federation_key_file: Option<PathBuf>,
    /// Leave out damaged attachments, or with =all also damaged rows, and then exit with 3
    #[arg(long, value_name = "PARTS", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "attachments", value_parser = ["attachments", "all"])]
    pub skip_damaged: Option<String>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
    pub s3: S3Options,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
#[allow(missing_docs, reason = "a doc comment here would become clap's help text")]
pub struct S3Options {
    /// URL of an S3-compatible server (default: AWS)
    #[arg(long, value_name = "URL")]
    pub s3_endpoint: Option<String>,
    /// Region of the bucket (default: us-east-1)
    #[arg(long, value_name = "NAME")]
    pub s3_region: Option<String>,
    /// File with the S3 access key ID
    #[arg(long, value_name = "FILE")]
    pub s3_access_key_id_file: Option<String>,
    /// File with the S3 secret access key
    #[arg(long, value_name = "FILE")]
    pub s3_secret_access_key_file: Option<String>,
    /// PEM file with the certificate authorities to trust for the S3 endpoint
    #[arg(long, value_name = "FILE")]
    pub s3_ca_file: Option<String>,
    /// Checksum to send with each upload; Object Lock on AWS requires sha256 (default: none)
    #[arg(long, value_name = "ALGORITHM", value_parser = ["none", "sha256"])]
    pub s3_checksum: Option<String>,
}
