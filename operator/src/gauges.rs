//! The gauges of each TimCluster. They are read from the watched objects, so a deleted cluster has no series.

use kube::ResourceExt as _;
use kube::runtime::reflector::Store;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tim_crds::cluster::{BalanceStatus, DatabaseShare, ManagedDatabaseStatus};
use tim_crds::{Condition, TimCluster};
use tim_plan::backup::schedule;
use tim_telemetry::names::{self, Metric};
use tim_telemetry::{KeyValue, attribute};

/// The conditions that describe a cluster's health as a whole.
const EXPORTED_CONDITIONS: [&str; 7] = [
    "Ready",
    "Available",
    "Degraded",
    "Stalled",
    "Reconciled",
    "Paused",
    tim_plan::access::CONDITION,
];
/// A count that is not updated for this long belongs to a deleted cluster.
const EXPIRY: Duration = Duration::from_secs(3_600);

type Samples = Vec<(u64, Vec<KeyValue>)>;

/// The number of nodes on a fallback, by the cluster's UID. The status does not have it.
#[derive(Default)]
pub(crate) struct FallbackNodes(Mutex<HashMap<String, (usize, Instant)>>);

impl FallbackNodes {
    pub(crate) fn set(&self, uid: &str, count: usize) {
        let mut all = self.0.lock();
        all.retain(|other, (_, updated)| other != uid && updated.elapsed() < EXPIRY);
        if count > 0 {
            all.insert(uid.to_owned(), (count, Instant::now()));
        }
    }

    fn get(&self, uid: &str) -> usize {
        self.0.lock().get(uid).map_or(0, |(count, _)| *count)
    }
}

/// Registers the gauges of the clusters in a store.
pub(crate) fn register(clusters: &Store<TimCluster>, fallback: Arc<FallbackNodes>) {
    export(&names::OPERATOR_CLUSTER_CONDITION, clusters, condition_samples);
    export_value(&names::OPERATOR_CLUSTER_NODE_DESIRED, clusters, |cluster| {
        cluster.spec.replicas.try_into().ok()
    });
    export_value(&names::OPERATOR_CLUSTER_NODE_READY, clusters, |cluster| {
        let status = cluster.status.as_ref();
        status.map_or(0, |status| status.ready_replicas).try_into().ok()
    });
    export_value(&names::OPERATOR_CLUSTER_NODE_FALLBACK, clusters, move |cluster| {
        fallback.get(cluster.metadata.uid.as_deref()?).try_into().ok()
    });
    export(&names::OPERATOR_DATABASE_UNTIL_FULL, clusters, |cluster| {
        database_samples(cluster, |database| {
            Some(database.days_until_full?.saturating_mul(86_400))
        })
    });
    export(&names::OPERATOR_DATABASE_SPLIT_TIME, clusters, |cluster| {
        database_samples(cluster, |database| Some(database.split_seconds))
    });
    export(&names::OPERATOR_DATABASE_STATE, clusters, |cluster| {
        let databases = cluster.status.iter().flat_map(|status| &status.databases);
        let sample = |database: &ManagedDatabaseStatus| {
            let name = attribute(&names::DATABASE_NAME, database.name.clone());
            (
                1,
                vec![
                    name,
                    attribute(&names::DATABASE_STATE, format!("{:?}", database.state)),
                ],
            )
        };
        databases.map(sample).collect()
    });
    export(&names::OPERATOR_BALANCE_STATE, clusters, |cluster| {
        let state = balance(cluster).map(|balance| format!("{:?}", balance.state));
        Vec::from_iter(state.map(|state| (1, vec![attribute(&names::BALANCE_STATE, state)])))
    });
    export_value(&names::OPERATOR_BALANCE_PROGRESS, clusters, |cluster| {
        Some(balance(cluster)?.plan.as_ref()?.percent.unwrap_or(0).into())
    });
    export_value(&names::OPERATOR_BACKUP_HEALTHY, clusters, |cluster| {
        let healthy = conditions(cluster).find(|condition| condition.type_ == schedule::HEALTHY)?;
        Some((healthy.status == "True").into())
    });
    export_value(&names::OPERATOR_BACKUP_LAST_SUCCESS, clusters, |cluster| {
        let backup = cluster.status.as_ref()?.backup.as_ref()?;
        backup
            .last_successful_time
            .as_ref()?
            .0
            .as_second()
            .try_into()
            .ok()
    });
}

fn conditions(cluster: &TimCluster) -> impl Iterator<Item = &Condition> {
    cluster.status.iter().flat_map(|status| &status.conditions)
}

fn balance(cluster: &TimCluster) -> Option<&BalanceStatus> {
    cluster.status.as_ref()?.balance.as_ref()
}

fn condition_samples(cluster: &TimCluster) -> Samples {
    conditions(cluster)
        .filter(|condition| EXPORTED_CONDITIONS.contains(&condition.type_.as_str()))
        .map(|condition| {
            let attributes = vec![
                attribute(&names::CONDITION_TYPE, condition.type_.clone()),
                attribute(&names::CONDITION_STATUS, condition.status.clone()),
                attribute(&names::CONDITION_REASON, condition.reason.clone()),
            ];
            (1, attributes)
        })
        .collect()
}

fn database_samples(cluster: &TimCluster, read: fn(&DatabaseShare) -> Option<u64>) -> Samples {
    let sample = |database: &DatabaseShare| {
        Some((
            read(database)?,
            vec![attribute(&names::DATABASE_NAME, database.name.clone())],
        ))
    };
    balance(cluster)
        .into_iter()
        .flat_map(|balance| &balance.databases)
        .filter_map(sample)
        .collect()
}

fn export_value(
    metric: &Metric,
    clusters: &Store<TimCluster>,
    read: impl Fn(&TimCluster) -> Option<u64> + Send + Sync + 'static,
) {
    export(metric, clusters, move |cluster| {
        Vec::from_iter(read(cluster).map(|value| (value, Vec::new())))
    });
}

fn export(
    metric: &Metric,
    clusters: &Store<TimCluster>,
    read: impl Fn(&TimCluster) -> Samples + Send + Sync + 'static,
) {
    let clusters = clusters.clone();
    tim_telemetry::observe_u64(metric, move || {
        let mut samples = Vec::new();
        for cluster in clusters.state() {
            // Shared, because the SDK copies the attributes of each series several times.
            let namespace = Arc::<str>::from(cluster.namespace().unwrap_or_default());
            let identity = [
                attribute(&names::K8S_NAMESPACE_NAME, namespace),
                attribute(&names::CLUSTER_NAME, Arc::<str>::from(cluster.name_any())),
            ];
            for (value, mut attributes) in read(&cluster) {
                attributes.extend_from_slice(&identity);
                samples.push((value, attributes));
            }
        }
        samples
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use kube::runtime::{reflector, watcher::Event};
    use tim_crds::cluster::BalanceState;
    use tim_plan::condition::{ConditionUpdate, merge};

    fn cluster(number: usize, reason: &'static str) -> TimCluster {
        let mut cluster = TimCluster::new(&format!("c{number}"), Default::default());
        cluster.metadata.uid = Some(number.to_string());
        cluster.spec.replicas = 3;
        let updates = EXPORTED_CONDITIONS.map(|type_| ConditionUpdate::yes(type_, reason, ""));
        let status = cluster.status.get_or_insert_default();
        status.conditions = merge(&[], updates.into(), None, jiff::Timestamp::UNIX_EPOCH);
        status.ready_replicas = 2;
        let database = |name: &str, days_until_full| DatabaseShare {
            name: name.to_owned(),
            days_until_full,
            split_seconds: 90,
            ..DatabaseShare::default()
        };
        status.balance.get_or_insert_default().databases =
            vec![database("d0", Some(2)), database("d1", None)];
        cluster
    }

    #[tokio::test]
    async fn every_cluster_has_exactly_the_series_of_its_current_state() {
        /// More conditions than the SDK's default limit of series.
        const CLUSTERS: usize = 400;
        let telemetry = tim_telemetry::start(&tim_telemetry::Settings::new("tim-operator", "0")).unwrap();
        let (store, mut writer) = reflector::store();
        let fallback = Arc::<FallbackNodes>::default();
        register(&store, Arc::clone(&fallback));
        let sums = || {
            let text = telemetry.prometheus_text();
            [
                "reason=\"Old\"",
                "reason=\"New\"",
                "node_desired{",
                "node_ready{",
                "node_fallback{",
            ]
            .map(|part| {
                let lines = text.lines().filter(|line| line.contains(part));
                let values = lines.map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap());
                values.sum::<usize>()
            })
        };
        for number in 0..CLUSTERS {
            writer.apply_watcher_event(&Event::Apply(cluster(number, "Old")));
        }
        fallback.set("0", 1);
        fallback.set("1", 2);
        assert_eq!(sums(), [7 * CLUSTERS, 0, 3 * CLUSTERS, 2 * CLUSTERS, 3]);

        writer.apply_watcher_event(&Event::Apply(cluster(0, "New")));
        fallback.set("0", 0);
        for number in 1..CLUSTERS {
            writer.apply_watcher_event(&Event::Delete(cluster(number, "Old")));
        }
        assert_eq!(sums(), [0, 7, 3, 2, 0]);

        // The alert TimDatabaseFillingUp uses these names.
        let text = telemetry.prometheus_text();
        let of_databases = |gauge: &str| {
            let start = format!("tim_operator_database_{gauge}_seconds{{");
            ["d0", "d1"].map(|name| {
                let label = format!("tim_database_name=\"{name}\"");
                let line = text
                    .lines()
                    .find(|line| line.starts_with(&start) && line.contains(&label))?;
                line.rsplit(' ').next()?.parse::<u64>().ok()
            })
        };
        assert_eq!(of_databases("until_full"), [Some(2 * 86_400), None], "{text}");
        assert_eq!(of_databases("split_time"), [Some(90); 2], "{text}");

        // The alert TimDatabaseRetired uses these names.
        let mut shrunk = cluster(0, "New");
        let retired = serde_json::json!([
            {"name": "db-2", "state": "Retired", "since": "2027-01-01T00:00:00Z", "dsnSecretRef": {"name": "s"}}
        ]);
        shrunk.status.as_mut().unwrap().databases = serde_json::from_value(retired).unwrap();
        writer.apply_watcher_event(&Event::Apply(shrunk));
        let text = telemetry.prometheus_text();
        let state = text
            .lines()
            .find(|line| line.starts_with("tim_operator_database_state{"));
        let labels = [
            "tim_database_name=\"db-2\"",
            "tim_operator_database_state=\"Retired\"",
        ];
        assert!(
            labels.iter().all(|label| state.unwrap().contains(label)),
            "{text}"
        );

        let of_balancer = || -> Vec<String> {
            let text = telemetry.prometheus_text();
            let lines = text
                .lines()
                .filter_map(|line| line.strip_prefix("tim_operator_balance_"));
            lines.map(str::to_owned).collect()
        };
        assert_eq!(of_balancer().len(), 1, "no plan, so no progress");
        let mut halted = cluster(0, "New");
        let status = halted.status.as_mut().unwrap().balance.as_mut().unwrap();
        status.state = BalanceState::Halted;
        status.plan.get_or_insert_default().percent = Some(40);
        writer.apply_watcher_event(&Event::Apply(halted));
        let [progress, state] = <[String; 2]>::try_from(of_balancer()).unwrap();
        assert!(
            progress.starts_with("progress_percent{") && progress.ends_with(" 40"),
            "{progress}"
        );
        // The alerts TimBalanceNeedsAction and TimBalanceWaiting use these names.
        assert!(state.starts_with("state{") && state.ends_with(" 1"), "{state}");
        assert!(state.contains("tim_operator_balance_state=\"Halted\""), "{state}");
    }
}
