//! The HPA example, with the real HPA controller. The test cluster has no custom metrics API.

use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use serde_json::json;
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::until_there;

#[tokio::test]
#[ignore = "slow"]
async fn full_hpa_example_scales_the_cluster_and_requests_its_metric() -> anyhow::Result<()> {
    Sandbox::run("hpa", async |sandbox| {
        let cluster = Cluster::apply_examples(sandbox).await?;
        cluster.patch(json!({"replicas": 1})).await?;
        cluster.until_serving(1).await?;
        sandbox.apply_file("examples/hpa.yaml").await?;
        cluster.until_serving(3).await?;

        // The controller requests metrics only after it has accepted the scale subresource's selector.
        let requests_metric = |hpa: &HorizontalPodAutoscaler| {
            let mut conditions = hpa.status.iter().flat_map(|status| &status.conditions).flatten();
            conditions.any(|condition| condition.reason.as_deref() == Some("FailedGetPodsMetric"))
        };
        until_there(&sandbox.api(), "chat", "a metric request", requests_metric).await?;
        Ok(())
    })
    .await
}
