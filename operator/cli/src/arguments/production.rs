//! The arguments of `tim prepare` and `tim expand`.

use clap::Args;
use std::path::PathBuf;

/// `tim prepare`.
#[derive(Debug, Clone, Args)]
pub struct PrepareArguments {
    /// Manifest with one TimCluster
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Directory for storage.key and recovery.key; existing files are used as they are
    #[arg(long, value_name = "DIRECTORY")]
    pub keys: PathBuf,
    /// File with the S3 access key ID of spec.objectStorage
    #[arg(long, value_name = "FILE", requires = "s3_secret_access_key_file")]
    pub s3_access_key_id_file: Option<PathBuf>,
    /// File with the S3 secret access key of spec.objectStorage
    #[arg(long, value_name = "FILE", requires = "s3_access_key_id_file")]
    pub s3_secret_access_key_file: Option<PathBuf>,
}

/// `tim expand`.
#[derive(Debug, Clone, Args)]
pub struct ExpandArguments {
    /// Cluster name; required if there is more than one
    #[arg(value_name = "CLUSTER")]
    pub cluster: Option<String>,
}
