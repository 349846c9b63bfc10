//! Selects a cluster's pods.

use kube::api::ListParams;
use tim_crds::labels;

/// Selects a cluster's objects. The instance label alone also matches those of a Helm release with the same
/// name.
pub(super) fn selector(cluster: &str) -> ListParams {
    let labels = format!(
        "{}={},{}={cluster}",
        labels::LABEL_NAME,
        labels::NAME,
        labels::LABEL_INSTANCE
    );
    ListParams::default().labels(&labels)
}
