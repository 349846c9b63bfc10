//! An administrator's statements about a cluster's origin.

use super::{CLUSTER, TestCluster, eventually, operator};
use tim_proto::control::v1::TakeOverRequest;

impl TestCluster {
    /// Does what `tim takeover` does, once the first node can.
    pub async fn take_over(&self) {
        self.see_each_other_at(0, self.nodes.len()).await;
        let mut control = operator::connect(self, 0).await;
        eventually("the takeover", async || {
            let reply = control.take_over(TakeOverRequest {}).await;
            reply.is_ok_and(|reply| reply.into_inner().cause.is_none())
        })
        .await;
    }

    /// Removes the record that the cluster has held data.
    pub fn allow_new_start(&self) {
        let _ = std::fs::remove_file(self.directory.path().join(format!("{CLUSTER}.held-data")));
    }
}
