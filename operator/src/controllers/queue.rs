//! Limits concurrent reconciliations and starts them in order of arrival.
//!
//! The limit of `kube::runtime::Controller` takes waiting objects in hash order. Once more are due than it
//! can run, the same ones are requeued and taken again, and the others starve.

use super::DEBOUNCE;
use futures::future::BoxFuture;
use kube::runtime::Controller;
use kube::runtime::controller::{Action, Config};
use kube::runtime::reflector::{ObjectRef, Store};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// The reconciliations of one controller. It holds at most one per object.
pub(super) struct Queue<K: kube::Resource<DynamicType = ()> + 'static> {
    objects: Store<K>,
    permits: Semaphore,
    stop: CancellationToken,
}

impl<K> Queue<K>
where
    K: kube::Resource<DynamicType = ()> + Clone + std::fmt::Debug + serde::de::DeserializeOwned,
    K: Send + Sync + 'static,
{
    /// Configures the controller to leave the limit to the returned queue. A concurrency of 0 means no limit.
    pub(super) fn attach(
        controller: Controller<K>,
        concurrency: u16,
        stop: CancellationToken,
    ) -> (Controller<K>, Arc<Self>) {
        let queue = Self::new(controller.store(), concurrency, stop.clone());
        let controller = controller
            .with_config(Config::default().debounce(DEBOUNCE))
            .graceful_shutdown_on(stop.cancelled_owned());
        (controller, queue)
    }

    fn new(objects: Store<K>, concurrency: u16, stop: CancellationToken) -> Arc<Self> {
        let permits = Semaphore::new(match concurrency {
            0 => Semaphore::MAX_PERMITS,
            limit => limit.into(),
        });
        Arc::new(Self {
            objects,
            permits,
            stop,
        })
    }

    /// Waits for the object's turn and reconciles its latest version. Does nothing after a deletion or a
    /// shutdown.
    pub(super) fn run<E, F>(
        self: &Arc<Self>,
        object: &K,
        reconcile: impl FnOnce(Arc<K>) -> F + Send + 'static,
    ) -> BoxFuture<'static, Result<Action, E>>
    where
        F: Future<Output = Result<Action, E>> + Send + 'static,
    {
        let queue = Arc::clone(self);
        let key = ObjectRef::from_obj(object);
        Box::pin(async move {
            let permit = queue.stop.run_until_cancelled(queue.permits.acquire()).await;
            match (&permit, queue.objects.get(&key)) {
                // Boxed, so that a waiting entry stays small.
                (Some(Ok(_)), Some(latest)) if !queue.stop.is_cancelled() => {
                    Box::pin(reconcile(latest)).await
                }
                _ => Ok(Action::await_change()),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use kube::ResourceExt as _;
    use kube::runtime::{reflector, watcher::Event};
    use parking_lot::Mutex;
    use tim_crds::TimCluster;

    #[tokio::test]
    async fn objects_are_reconciled_in_order_of_arrival_at_their_latest_version() {
        let version = |name: &str, generation| {
            let mut cluster = TimCluster::new(name, Default::default());
            cluster.metadata.generation = Some(generation);
            cluster
        };
        let (objects, mut writer) = reflector::store();
        let stop = CancellationToken::new();
        let queue = Queue::new(objects, 1, stop.clone());
        let running = queue.permits.acquire().await.unwrap();
        let seen = Arc::new(Mutex::new(Vec::new()));
        let waiting = ["c", "deleted", "a", "last", "late"].map(|name| {
            writer.apply_watcher_event(&Event::Apply(version(name, 1)));
            let seen = Arc::clone(&seen);
            let stop = stop.clone();
            queue.run(&version(name, 1), move |cluster| async move {
                seen.lock().push(format!(
                    "{} {:?}",
                    cluster.name_any(),
                    cluster.metadata.generation
                ));
                if name == "last" {
                    stop.cancel();
                }
                Ok::<_, ()>(Action::await_change())
            })
        });
        let mut all = join_all(waiting);
        assert!(futures::poll!(&mut all).is_pending());
        writer.apply_watcher_event(&Event::Delete(version("deleted", 1)));
        writer.apply_watcher_event(&Event::Apply(version("a", 2)));
        drop(running);
        all.await;
        assert_eq!(*seen.lock(), ["c Some(1)", "a Some(2)", "last Some(1)"]);
    }
}
