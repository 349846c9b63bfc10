//! `tim recover` through the operator, after two of three volumes are lost.

use std::time::Duration;

use anyhow::Context as _;
use kube::ResourceExt as _;
use serde_json::Value;
use tim_crds::labels;
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::progress::while_progressing;
use tim_e2e::kubernetes::tim_cluster::Cluster;

/// The nodes' status pages cannot be watched.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

async fn until_status(sandbox: &Sandbox, wanted: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
    let mut status = Value::Null;
    let polling = async {
        loop {
            let output = sandbox.tim(&["status", "chat", "--output", "json"]).await?;
            status = serde_json::from_str(&output.stdout).context(output.stderr)?;
            if wanted(&status) {
                return anyhow::Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let outcome = while_progressing(polling).await;
    outcome.with_context(|| format!("{status:#}"))??;
    Ok(status)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_lost_quorum_is_recovered_by_one_command() -> anyhow::Result<()> {
    Sandbox::run("recover", async |sandbox| {
        let cluster = Cluster::of_the_examples(sandbox).await?;
        let has_three_voters =
            |status: &Value| status["verdict"] == "HEALTHY" && status["roomToLoseANode"] == true;
        until_status(sandbox, has_three_voters).await?;

        let claims = ["delete", "pvc", "data-chat-1", "data-chat-2", "--wait=false"];
        sandbox.kubectl(&claims).await?;
        let pods = ["delete", "pod", "chat-1", "chat-2", "--grace-period=1"];
        sandbox.kubectl(&pods).await?;
        let lost = until_status(sandbox, |status| {
            let reason = status["reason"].as_str().unwrap_or_default();
            reason.contains("quorum permanently lost")
        })
        .await?;
        anyhow::ensure!(lost["roomToLoseANode"] == false, "{lost:#}");

        let recovered = sandbox.tim(&["recover", "chat", "--yes"]).await?;
        anyhow::ensure!(recovered.success, "{recovered:?}");
        until_status(sandbox, has_three_voters).await?;
        let object = cluster.get().await?;
        anyhow::ensure!(
            !object.annotations().contains_key(labels::ANNOTATION_RECOVER),
            "the request remains"
        );
        let again = sandbox.tim(&["recover", "chat", "--yes", "--force"]).await?;
        anyhow::ensure!(again.stderr.contains("TIM-N133"), "{again:?}");
        Ok(())
    })
    .await
}
