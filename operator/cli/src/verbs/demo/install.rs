//! `tim up --kubernetes`.

use super::site::{LABEL, Owner, RELEASE, Site};
use super::tool::{output, output_for};
use super::{images, loader};
use crate::admission::Administered;
use crate::arguments::{Global, StatusArguments, UpArguments, WaitFor};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::invocation::Invocation;
use crate::target::KubernetesTarget;
use crate::target::forward::Forward;
use crate::terminal::Terminal;
use crate::verbs::status;
use kube::config::Kubeconfig;
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use tim_catalogue::command_line::{CONTEXT_NOT_LOCAL, KUBERNETES_TOO_OLD, OTHER_INSTALLATION};
use tim_kube::Connection;
use tokio::signal::unix::{SignalKind, signal};

const CHART: &str = "charts/tim-operator";
/// The minor version in the chart's `kubeVersion`. A test compares them.
const KUBERNETES_MINOR_MIN: u32 = 33;
const EXAMPLE: &str = "examples/chat.yaml";
const CLIENT_PORT: u16 = 5080;
/// The collector of `examples/observability`.
const COLLECTOR: &str = "http://collector:4317";

/// Installs or updates everything, and forwards the client port until it is interrupted.
///
/// # Errors
/// The context is not local or has another installation, a tool fails, or the cluster does not become
/// healthy.
pub async fn up(terminal: &Terminal, global: &Global, arguments: &UpArguments) -> Outcome {
    let checkout = checkout()?;
    let site = Site::select(terminal, global).await?;
    let custom = arguments.load_with.as_deref().map(loader::custom);
    let Some(loader) = custom.or_else(|| loader::of(&site.cluster, &checkout)) else {
        let observed = format!("context {}", site.context);
        let failure = Failure::new(&CONTEXT_NOT_LOCAL, observed).exit(Exit::Refused);
        return Err(match loader::advice(&site.cluster) {
            Some(advice) => failure.remedy(advice),
            None => failure,
        });
    };
    let mut cluster = example(&checkout, arguments)?;
    check(&site, arguments).await?;
    if arguments.dry_run {
        terminal.result(format!(
            "would load images with {}, and install {CHART} and {EXAMPLE} (dry run: nothing was changed)",
            loader.join(" ")
        ));
        return Ok(Exit::Done);
    }
    let tag = images::provide(terminal, &checkout, &loader).await?;
    terminal.message("installing the operator");
    install(&site, &checkout, &tag, arguments.observability).await?;
    terminal.message(format!("applying {EXAMPLE}"));
    cluster["spec"]["image"] = json!(node_image(&tag));
    let name = cluster["metadata"]["name"].as_str().unwrap_or_default();
    apply(&site, name, &cluster).await?;

    let global = Global {
        context: Some(site.context.clone()),
        namespace: Some(site.namespace.clone()),
        ..global.clone()
    };
    let healthy = StatusArguments {
        cluster: Some(name.to_owned()),
        cluster_option: None,
        watch: false,
        verbose: false,
        wait_for: Some(WaitFor::Healthy),
    };
    let target = KubernetesTarget::open(&global).await?;
    status::run(terminal, &target, &global, Some(site.wait_max), &healthy).await?;
    // Between two steps of a rollout, all nodes are healthy too.
    output(&mut site.kubectl(&[
        "wait",
        "timcluster",
        name,
        "--for=condition=Ready",
        &site.timeout(),
    ]))
    .await?;
    suggest(terminal, &site, &global, arguments.observability);
    if arguments.detach {
        return Ok(Exit::Done);
    }
    let administered = Administered::new(&global, name);
    forward(terminal, &site, name, arguments.port, &administered).await
}

fn checkout() -> Outcome<PathBuf> {
    let here = std::env::current_dir().map_err(|error| Failure::unexpected(&error))?;
    let root = here.ancestors().find(|directory| directory.join(CHART).is_dir());
    root.map(Path::to_owned).ok_or_else(|| {
        Failure::usage("--kubernetes builds from the source, but this directory is not in a checkout")
            .remedy("run cargo tim up --kubernetes in a clone of TimCluster")
    })
}

/// Returns the example's TimCluster with the options applied.
fn example(checkout: &Path, arguments: &UpArguments) -> Outcome<Value> {
    let invalid = |error: &dyn std::fmt::Display| Failure::usage(format!("{EXAMPLE}: {error}"));
    let text = tim_config::text::read(&checkout.join(EXAMPLE)).map_err(|error| invalid(&error))?;
    let source = tim_local::documents::Source {
        files: vec![checkout.join(EXAMPLE)],
        cluster: None,
        replicas: None,
    };
    // Only validates, because its result lacks the fields that a local cluster cannot use.
    source.load().map_err(crate::verbs::up::source_failure)?;
    let mut cluster: Value = serde_yaml::from_str(&text).map_err(|error| invalid(&error))?;
    if let Some(replicas) = arguments.replicas {
        cluster["spec"]["replicas"] = json!(replicas);
    }
    if arguments.observability {
        cluster["spec"]["telemetry"]["otlpEndpoint"] = json!(COLLECTOR);
        let ratio = &mut cluster["spec"]["config"]["inline"]["telemetry"]["trace_ratio"];
        if ratio.is_null() {
            *ratio = json!(1.0);
        }
    }
    Ok(cluster)
}

/// Finds obstacles before the build.
async fn check(site: &Site, arguments: &UpArguments) -> Outcome<()> {
    if arguments.port.is_some() && arguments.detach {
        return Err(Failure::usage(
            "--kubernetes --detach forwards no port; omit --port",
        ));
    }
    output(&mut site.helm(&["version"])).await?;
    check_version(site).await?;
    site.has_namespace().await?;
    if site.owner_of_crds().await? == Owner::Other {
        let observed = format!(
            "context {} has the CRDs of another TimCluster operator",
            site.context
        );
        let failure = Failure::new(&OTHER_INSTALLATION, observed).exit(Exit::Refused);
        return Err(failure.remedy("use that installation, or another --context"));
    }
    Ok(())
}

/// Refuses a server that is too old for the chart. Leaves a version of an unknown form to Helm.
async fn check_version(site: &Site) -> Outcome<()> {
    let text = output(&mut site.kubectl(&["get", "--raw=/version", "--request-timeout=30s"])).await?;
    let server: Value = serde_json::from_str(&text).unwrap_or_default();
    let version = server["gitVersion"].as_str().unwrap_or_default();
    let minor = version
        .strip_prefix("v1.")
        .and_then(|rest| rest.split('.').next()?.parse::<u32>().ok());
    if minor.is_none_or(|minor| minor >= KUBERNETES_MINOR_MIN) {
        return Ok(());
    }
    let observed = format!(
        "context {} runs Kubernetes {version}; the chart needs 1.{KUBERNETES_MINOR_MIN} or newer",
        site.context
    );
    Err(Failure::new(&KUBERNETES_TOO_OLD, observed).exit(Exit::Refused))
}

fn node_image(tag: &str) -> String {
    format!("localhost/timcluster/tim-node:{tag}")
}

async fn install(site: &Site, checkout: &Path, tag: &str, observability: bool) -> Outcome<()> {
    if !site.has_namespace().await? {
        let metadata = json!({"name": site.namespace, "labels": {LABEL: "true"}});
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
        output_for(
            &mut site.kubectl(&["create", "--filename=-"]),
            &namespace.to_string(),
        )
        .await?;
    }
    let examples = checkout.join("examples");
    let mut values = json!({
        "image": {"registry": "localhost", "tag": tag, "pullPolicy": "Never"},
        "nodeImage": node_image(tag),
        "replicas": 1,
        "rbac": {"scope": "namespaced"},
        "podDisruptionBudget": {"enabled": false},
        "grafanaDashboard": {"enabled": true},
    });
    if observability {
        output(
            site.kubectl(&["apply", "--kustomize"])
                .arg(examples.join("observability")),
        )
        .await?;
        values["telemetry"] = json!({"otlpEndpoint": COLLECTOR});
    }
    // Helm does not wait, because an interrupted wait can leave its release locked.
    let mut helm = site.helm(&["upgrade", "--install", "--values=-", RELEASE]);
    output_for(helm.arg(checkout.join(CHART)), &values.to_string()).await?;
    let operator = format!("deployment/{RELEASE}-operator");
    let ready = output(
        site.kubectl(&["rollout", "status", &operator])
            .arg(site.timeout()),
    )
    .await;
    let remedy = format!("{} describe pods shows the cause", shown_kubectl(site));
    ready.map_err(|failure| failure.remedy(remedy))?;
    Ok(())
}

/// Returns once the status describes this version of the cluster.
async fn apply(site: &Site, name: &str, cluster: &Value) -> Outcome<()> {
    let mut apply = site.kubectl(&[
        "apply",
        "--filename=-",
        "--output=jsonpath={.metadata.generation}",
    ]);
    let generation = output_for(&mut apply, &cluster.to_string()).await?;
    let observed = format!("--for=jsonpath={{.status.observedGeneration}}={generation}");
    output(
        site.kubectl(&["wait", "timcluster", name, &observed])
            .arg(site.timeout()),
    )
    .await?;
    Ok(())
}

fn shown_kubectl(site: &Site) -> String {
    format!(
        "kubectl --context {} --namespace {}",
        site.context, site.namespace
    )
}

fn suggest(terminal: &Terminal, site: &Site, global: &Global, observability: bool) {
    let invocation = Invocation::of(global, false);
    terminal.message("\nTry next");
    for arguments in [
        "chat --as alice bob",
        "invitations create",
        "status",
        "down --kubernetes",
    ] {
        terminal.message(format!("  {}", invocation.command(arguments)));
    }
    if observability {
        for (service, port) in [("grafana", 3000), ("jaeger", 16686)] {
            let kubectl = shown_kubectl(site);
            terminal.message(format!("  {kubectl} port-forward service/{service} {port}"));
        }
    }
}

async fn forward(
    terminal: &Terminal,
    site: &Site,
    cluster: &str,
    port: Option<u16>,
    administered: &Administered,
) -> Outcome {
    let file = Kubeconfig::read().map_err(|error| Failure::unexpected(&error))?;
    let connection = Connection::from_kubeconfig(file, Some(site.context.clone())).await;
    let mut connection = connection.map_err(|error| Failure::unexpected(&error))?;
    connection.config.read_timeout = None;
    let client = connection.client().map_err(|error| Failure::unexpected(&error))?;
    let default_port = || TcpListener::bind((Ipv4Addr::LOCALHOST, CLIENT_PORT)).map_or(0, |_| CLIENT_PORT);
    let local = SocketAddr::from((Ipv4Addr::LOCALHOST, port.unwrap_or_else(default_port)));
    let forward = Forward::start(client, &site.namespace, cluster, CLIENT_PORT, local).await?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(|error| Failure::unexpected(&error))?;
    let address = forward.address();
    terminal.message(format!(
        "\nChat at http://{address}/chat, or connect to ws://{address}/tim"
    ));
    for line in administered.invitation(&format!("http://{address}/chat")).await {
        terminal.message(line);
    }
    terminal.message("Ctrl-C ends the forwarding. The cluster keeps running.");
    interrupt.recv().await;
    Ok(Exit::Done)
}
