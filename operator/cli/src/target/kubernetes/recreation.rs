//! What `tim refill` asks of the operator.

use super::KubernetesTarget;
use crate::failure::Outcome;
use jiff::Timestamp;
use tim_catalogue::kubernetes_databases::DATABASE_MISSING;
use tim_crds::labels;
use tim_plan::managed::recreation;

impl KubernetesTarget {
    /// Returns whether the operator reports that a managed database's object is gone.
    pub(crate) async fn lacks_database(&self, cluster: &str, database: &str) -> Outcome<bool> {
        let status = self.cluster(cluster).await?.status.unwrap_or_default();
        let mut entries = status.databases.iter();
        Ok(entries.any(|entry| entry.name == database && entry.message.starts_with(DATABASE_MISSING.code)))
    }

    /// Asks the operator to create that object again.
    pub(crate) async fn request_recreation(&self, cluster: &str, database: &str) -> Outcome<()> {
        let request = recreation::request(database, &Timestamp::now().to_string());
        let annotations = serde_json::json!({labels::ANNOTATION_RECREATE: request});
        self.annotate(cluster, annotations).await
    }
}
