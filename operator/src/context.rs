//! State shared by all reconciliations.

use crate::controllers::backoff::{ClusterRetries, Failures, objects_in_backoff};
use crate::controllers::repartition_trace::RepartitionTraces;
use crate::events::Events;
use crate::gauges::FallbackNodes;
use crate::node_links::NodeLinks;
use crate::observe::Cache;
use crate::operations::Operations;
use crate::settings::Settings;
use kube::Client;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tim_plan::platform::Platform;
use tim_telemetry::{Counter, Histogram, names};

/// Clients, caches and metrics.
pub(crate) struct Context {
    pub(crate) client: Client,
    /// Control API of the nodes.
    pub(crate) links: NodeLinks,
    pub(crate) events: Events,
    /// Image for clusters that set none.
    pub(crate) default_image: String,
    /// Image of new evaluation databases.
    pub(crate) database_image: String,
    /// The resources that a database template may have, as `PLURAL.GROUP`.
    pub(crate) database_resources: Vec<String>,
    /// What short forms expand with.
    pub(crate) platform: Platform,
    /// The version of each object right after it was applied, by UID. Differences at that version are not
    /// drift.
    pub(crate) applied_versions: Mutex<HashMap<String, String>>,
    /// Consecutive failed reconciliations, by the object's UID.
    pub(crate) failures: Arc<Failures>,
    /// Actions that failed, by cluster.
    pub(crate) retries: Arc<ClusterRetries>,
    pub(crate) fallback_nodes: Arc<FallbackNodes>,
    pub(crate) repartition_traces: RepartitionTraces,
    pub(crate) operations: Operations,
    /// Kubernetes objects as they were last read.
    pub(crate) cache: Cache,
    /// Writes to the API server.
    pub(crate) api_writes: Counter,
    /// Duration of reconciles.
    pub(crate) reconcile_duration: Histogram,
}

impl Context {
    pub(crate) fn new(client: Client, settings: &Settings) -> Self {
        let failures = Arc::<Failures>::default();
        let retries = Arc::<ClusterRetries>::default();
        let counted = (Arc::clone(&failures), Arc::clone(&retries));
        tim_telemetry::observe_u64(&names::OPERATOR_BACKOFF_OBJECT_COUNT, move || {
            vec![(objects_in_backoff(&counted.0, &counted.1), Vec::new())]
        });
        Self {
            links: NodeLinks::default(),
            events: Events::new(client.clone(), &settings.identity),
            default_image: settings.default_image.clone(),
            database_image: settings.database_image.clone(),
            database_resources: settings.database_resources.clone(),
            platform: settings.platform.clone(),
            applied_versions: Mutex::default(),
            failures,
            retries,
            fallback_nodes: Arc::default(),
            repartition_traces: RepartitionTraces::default(),
            operations: Operations::default(),
            cache: Cache::default(),
            api_writes: tim_telemetry::counter(&names::OPERATOR_API_WRITES),
            reconcile_duration: tim_telemetry::histogram(&names::OPERATOR_RECONCILE_DURATION),
            client,
        }
    }
}
