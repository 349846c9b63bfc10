//! The request to create a missing database again, empty, so that it can be refilled.
//!
//! The annotation `timcluster.io/recreate` holds it as `DATABASE/ID`. The ledger records it once the object
//! exists, so it takes effect once, however long the annotation stays.

use tim_crds::{TimCluster, labels::ANNOTATION_RECREATE};

use super::Ledger;

/// Returns the annotation's value. `id` must differ from that of the previous request.
pub fn request(database: &str, id: &str) -> String {
    format!("{database}/{id}")
}

impl Ledger {
    /// Returns the cluster's request, if it names this database and has not been fulfilled.
    pub(crate) fn open_recreation<'a>(&self, cluster: &'a TimCluster, database: &str) -> Option<&'a str> {
        let request = cluster.metadata.annotations.as_ref()?.get(ANNOTATION_RECREATE)?;
        let (name, _) = request.split_once('/')?;
        (name == database && self.recreated.as_ref() != Some(request)).then_some(request.as_str())
    }
}
