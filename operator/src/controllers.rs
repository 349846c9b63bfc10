//! Runs one set of controllers per watched namespace.

pub(crate) mod backoff;
mod backup;
mod cluster;
mod queue;
mod repartition;
pub(crate) mod repartition_trace;
mod requests;
mod status;

use crate::context::Context;
use crate::settings::Settings;
use anyhow::Context as _;
use futures::StreamExt as _;
use futures::future::join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::{Ingress, NetworkPolicy};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{Api, PartialObjectMeta};
use kube::runtime::controller::{Action, Error};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::{Controller, WatchStreamExt as _, reflector, watcher};
use kube::{Client, ResourceExt as _};
use queue::Queue;
use std::sync::Arc;
use std::time::Duration;
use tim_crds::{TimCluster, TimRepartition, labels};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Changes to one object within this time trigger a single reconciliation.
const DEBOUNCE: Duration = Duration::from_millis(200);
/// Objects per page of the list that precedes a watch. With its managed fields, a parsed object can take 100
/// kB.
const PAGE_SIZE: u32 = 25;

fn watch_config() -> watcher::Config {
    watcher::Config::default().page_size(PAGE_SIZE)
}

/// Returns a token that is cancelled on a termination signal.
pub(crate) fn stop_token() -> anyhow::Result<CancellationToken> {
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    let token = CancellationToken::new();
    let stop = token.clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        tracing::info!("shutting down after running reconciliations finish");
        stop.cancel();
    });
    Ok(token)
}

/// Runs all controllers until `stop`.
pub(crate) async fn run(context: Arc<Context>, settings: &Settings, stop: CancellationToken) {
    let namespaces: Vec<Option<&str>> = match settings.watch_namespaces.as_slice() {
        [] => vec![None],
        some => some.iter().map(|namespace| Some(namespace.trim())).collect(),
    };
    let concurrency = settings.concurrency;
    let context = &context;
    let stop = &stop;
    let all = namespaces.into_iter().map(|namespace| async move {
        let scope = Scope {
            client: context.client.clone(),
            namespace: namespace.map(str::to_owned),
        };
        let optional = Optional {
            ingresses: scope.can_list::<Ingress>().await,
            backups: scope.can_list::<tim_crds::TimBackup>().await,
        };
        let clusters = clusters(Arc::clone(context), &scope, optional, concurrency, stop.clone());
        let repartitions = repartitions(Arc::clone(context), &scope, concurrency, stop.clone());
        let backups = optional
            .backups
            .then(|| backup::run(Arc::clone(context), &scope, concurrency, stop.clone()));
        futures::future::join3(
            clusters,
            repartitions,
            futures::future::OptionFuture::from(backups),
        )
        .await
    });
    join_all(all).await;
}

/// One namespace, or all of them.
struct Scope {
    client: Client,
    namespace: Option<String>,
}

/// The kinds that handwritten roles or the installed CRDs may lack. A watch that keeps failing would delay
/// all others.
#[derive(Clone, Copy)]
struct Optional {
    ingresses: bool,
    backups: bool,
}

impl Scope {
    /// Returns false, with a warning, if the kind is forbidden or not installed.
    async fn can_list<K>(&self) -> bool
    where
        K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
        K: Clone + std::fmt::Debug + serde::de::DeserializeOwned,
    {
        let cause = match self
            .api::<K>()
            .list_metadata(&kube::api::ListParams::default().limit(1))
            .await
        {
            Err(kube::Error::Api(status)) if status.code == 403 => &tim_catalogue::kubernetes::FORBIDDEN,
            Err(kube::Error::Api(status)) if status.code == 404 => &tim_catalogue::kubernetes::CRD_MISSING,
            _ => return true,
        };
        let kind = K::plural(&());
        tracing::warn!(
            code = cause.code,
            "not watching {kind}; update the CRDs and roles, then restart the operator"
        );
        false
    }

    fn api<K>(&self) -> Api<K>
    where
        K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
    {
        match &self.namespace {
            Some(namespace) => Api::namespaced(self.client.clone(), namespace),
            None => Api::all(self.client.clone()),
        }
    }
}

fn clusters(
    context: Arc<Context>,
    scope: &Scope,
    optional: Optional,
    concurrency: u16,
    stop: CancellationToken,
) -> impl Future<Output = ()> + use<> {
    let (store, writer) = reflector::store();
    let changes = watcher(scope.api::<TimCluster>(), watch_config())
        // Managed fields take more memory than the rest of the object.
        .modify(|cluster| cluster.metadata.managed_fields = None)
        .reflect(writer)
        .applied_objects();
    crate::gauges::register(&store, Arc::clone(&context.fallback_nodes));
    let mut controller = Controller::for_stream(changes, store);
    controller = watch_labelled::<StatefulSet>(controller, scope, &context);
    controller = watch_labelled::<Pod>(controller, scope, &context);
    controller = watch_labelled::<PersistentVolumeClaim>(controller, scope, &context);
    controller = watch_labelled::<Service>(controller, scope, &context);
    controller = watch_labelled::<ServiceAccount>(controller, scope, &context);
    controller = watch_labelled::<PodDisruptionBudget>(controller, scope, &context);
    controller = watch_labelled::<NetworkPolicy>(controller, scope, &context);
    if optional.ingresses {
        controller = watch_labelled::<Ingress>(controller, scope, &context);
    }
    controller = watch_neighbours(controller, scope, &context);
    if optional.backups {
        controller = backup::watch(controller, scope, &context);
    }
    let known = controller.store();
    let on_secret = Arc::clone(&context);
    let on_repartition = Arc::clone(&context);
    let on_error = Arc::clone(&context);
    let (controller, queue) = Queue::attach(controller, concurrency, stop);
    controller
        .watches(
            scope.api::<PartialObjectMeta<Secret>>(),
            watch_config(),
            move |secret| {
                let users = known.state().into_iter().filter(|cluster| uses(cluster, &secret));
                users
                    .map(|cluster| changed(&on_secret, ObjectRef::from_obj(&*cluster)))
                    .collect::<Vec<_>>()
            },
        )
        .watches(
            scope.api::<TimRepartition>(),
            watch_config(),
            move |repartition| {
                let cluster =
                    ObjectRef::new(&repartition.spec.cluster_ref.name).within(&repartition.namespace()?);
                Some(changed(&on_repartition, cluster))
            },
        )
        .run(
            move |due, context| queue.run(&due, |latest| cluster::reconcile(latest, context)),
            on_failure,
            context,
        )
        .for_each(move |result| {
            if let Err(Error::QueueError(error)) = result {
                tracing::info!(
                    error = tim_catalogue::chain(&error),
                    "a watch failed; restarting it"
                );
                on_error.cache.clear();
            }
            futures::future::ready(())
        })
}

/// Watches the metadata of the objects that have a cluster's labels. Any change to an object updates its
/// metadata.
fn watch_labelled<K>(
    controller: Controller<TimCluster>,
    scope: &Scope,
    context: &Arc<Context>,
) -> Controller<TimCluster>
where
    K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
    K: Clone + std::fmt::Debug + serde::de::DeserializeOwned + Send + 'static,
{
    let context = Arc::clone(context);
    let labelled = watch_config().labels(&format!("{}={}", labels::LABEL_NAME, labels::NAME));
    controller.watches(scope.api::<PartialObjectMeta<K>>(), labelled, move |object| {
        let cluster =
            ObjectRef::new(object.labels().get(labels::LABEL_INSTANCE)?).within(&object.namespace()?);
        Some(changed(&context, cluster))
    })
}

/// Reconciles the clusters whose `federation.bootstrap` names a TimCluster that has changed.
fn watch_neighbours(
    controller: Controller<TimCluster>,
    scope: &Scope,
    context: &Arc<Context>,
) -> Controller<TimCluster> {
    let known = controller.store();
    let context = Arc::clone(context);
    let api = scope.api::<PartialObjectMeta<TimCluster>>();
    controller.watches(api, watch_config(), move |neighbour| {
        let name = neighbour.name_any();
        let dependents = known.state().into_iter().filter(|cluster| {
            let mut federation = cluster.spec.federation.iter();
            federation.any(|spec| spec.named_clusters().any(|named| named == name))
                && cluster.namespace() == neighbour.namespace()
        });
        dependents
            .map(|cluster| changed(&context, ObjectRef::from_obj(&*cluster)))
            .collect::<Vec<_>>()
    })
}

/// Invalidates the cached objects of a cluster before its reconciliation is queued.
fn changed(context: &Context, cluster: ObjectRef<TimCluster>) -> ObjectRef<TimCluster> {
    context.cache.invalidate(&cluster);
    cluster
}

fn repartitions(
    context: Arc<Context>,
    scope: &Scope,
    concurrency: u16,
    stop: CancellationToken,
) -> impl Future<Output = ()> + use<> {
    let controller = Controller::new(scope.api::<TimRepartition>(), watch_config());
    let (controller, queue) = Queue::attach(controller, concurrency, stop);
    controller
        .run(
            move |due, context| queue.run(&due, |latest| repartition::reconcile(latest, context)),
            on_failure,
            context,
        )
        .for_each(|_| futures::future::ready(()))
}

/// Returns whether the cluster references the Secret, or the Secret was generated for it.
fn uses(cluster: &TimCluster, secret: &PartialObjectMeta<Secret>) -> bool {
    if cluster.metadata.namespace != secret.metadata.namespace {
        return false;
    }
    let name = secret.name_any();
    // References may be anywhere in the pod overlay. A false match costs one read.
    serde_json::to_string(&cluster.spec).is_ok_and(|spec| spec.contains(&format!(":\"{name}\"")))
        || cluster.spec.managed_databases.is_some()
            && (name.starts_with(&tim_plan::managed::object_name(cluster, "db-"))
                || name == tim_plan::managed::objects::ledger_name(cluster))
        || tim_plan::names::last_working_secret(&cluster.name_any()) == name
        || tim_plan::names::host_certificate(&cluster.name_any()) == name
        || tim_plan::names::object_storage_secret(&cluster.name_any()) == name
        || tim_plan::names::databases_secret(&cluster.name_any()) == name
        || tim_plan::names::federation_settings_secret(&cluster.name_any()) == name
        || tim_plan::names::is_config_secret(&cluster.name_any(), &name)
        || tim_plan::SecretKind::ALL
            .iter()
            .any(|kind| tim_plan::names::secret(&cluster.name_any(), *kind) == name)
}

/// Backs off after consecutive failures. A write conflict is retried at once.
fn on_failure<K: kube::Resource>(
    object: Arc<K>,
    failure: &crate::failure::Failure,
    context: Arc<Context>,
) -> Action {
    let uid = object.meta().uid.clone().unwrap_or_default();
    let count = backoff::count_failure(&context.failures, uid);
    Action::requeue(backoff::delay(count, failure.is_conflict()))
}
