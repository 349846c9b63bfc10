//! The operator's settings, from flags or environment variables.

use clap::{Parser, Subcommand};
use std::net::SocketAddr;
use tim_plan::platform::{self, Platform};

/// Kubernetes operator that manages TimCluster and TimRepartition resources.
#[derive(Debug, Clone, Parser)]
#[command(name = "tim-operator", version)]
pub(crate) struct Settings {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,

    /// Namespaces to watch; defaults to all, which requires a ClusterRole
    #[arg(
        long = "watch-namespace",
        env = "TIM_OPERATOR_WATCH_NAMESPACES",
        value_delimiter = ','
    )]
    pub(crate) watch_namespaces: Vec<String>,

    /// Operator namespace, which holds the leader election Lease
    #[arg(long, env = "POD_NAMESPACE", default_value = "default")]
    pub(crate) namespace: String,

    /// Replica name used in the Lease and in Events
    #[arg(long, env = "POD_NAME", default_value = "tim-operator")]
    pub(crate) identity: String,

    /// Name of the leader election Lease
    #[arg(long, env = "TIM_OPERATOR_LEASE", default_value = "tim-operator")]
    pub(crate) lease: String,

    /// Listen address for health, readiness and metrics; the default covers IPv4 and IPv6
    #[arg(long, env = "TIM_OPERATOR_LISTEN", default_value = "[::]:8080")]
    pub(crate) listen: SocketAddr,

    /// OTLP endpoint; defaults to OTEL_EXPORTER_OTLP_ENDPOINT
    #[arg(long, env = "TIM_OPERATOR_OTLP_ENDPOINT", default_value = "")]
    pub(crate) otlp_endpoint: String,

    /// Log filter in RUST_LOG syntax
    #[arg(long, env = "TIM_OPERATOR_LOG", default_value = "info")]
    pub(crate) log: String,

    /// Write logs as plain text instead of JSON
    #[arg(long, env = "TIM_OPERATOR_LOG_TEXT")]
    pub(crate) log_text: bool,

    /// Node image for clusters that do not set spec.image
    #[arg(long, env = "TIM_OPERATOR_NODE_IMAGE", default_value = concat!("timcluster/tim-node:", env!("CARGO_PKG_VERSION")))]
    pub(crate) default_image: String,

    /// PostgreSQL image for managed databases that have no template
    #[arg(long, env = "TIM_OPERATOR_DATABASE_IMAGE", default_value = tim_plan::managed::objects::DEFAULT_IMAGE)]
    pub(crate) database_image: String,

    /// Resources that a database template may have, as PLURAL.GROUP; defaults to none
    #[arg(
        long = "database-resource",
        env = "TIM_OPERATOR_DATABASE_RESOURCES",
        value_delimiter = ','
    )]
    pub(crate) database_resources: Vec<String>,

    /// Certificate issuer, database classes and OTLP endpoint for all clusters, as JSON
    #[arg(long, env = platform::VARIABLE, default_value = "{}", value_parser = Platform::parse)]
    pub(crate) platform: Platform,

    /// Maximum number of clusters reconciled concurrently
    #[arg(long, env = "TIM_OPERATOR_CONCURRENCY", default_value_t = 16)]
    pub(crate) concurrency: u16,
}

/// Utility subcommands.
#[derive(Debug, Clone, Subcommand)]
pub(crate) enum Command {
    /// Probe a health URL and exit non-zero on failure (used by `helm test`)
    Check {
        /// URL to probe
        #[arg(long)]
        url: String,
    },
}

impl Settings {
    /// Returns the settings for logs, metrics and traces.
    pub(crate) fn telemetry(&self) -> tim_telemetry::Settings {
        let mut telemetry = tim_telemetry::Settings::new("tim-operator", env!("CARGO_PKG_VERSION"));
        telemetry.otlp_endpoint.clone_from(&self.otlp_endpoint);
        telemetry.log_filter.clone_from(&self.log);
        telemetry.log_json = !self.log_text;
        telemetry.service_instance_id.clone_from(&self.identity);
        telemetry.trace_ratio = 1.0;
        telemetry
    }
}
