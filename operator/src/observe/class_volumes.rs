//! Reads the real size of the volumes that a database class has labelled.

use super::databases::ManagedDatabases;
use crate::context::Context;
use crate::failure::Failure;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use kube::api::{Api, ListParams};
use tim_crds::{TimCluster, labels};
use tim_plan::{managed, quantity};

/// CloudNativePG gives its labels to all volumes of a database, also to those without its rows.
const WITH_ROWS: &str = "cnpg.io/pvcRole notin (PG_WAL,PG_TABLESPACE)";

impl ManagedDatabases {
    /// Every instance of a database holds all of its rows, so the smallest volume counts.
    #[tim_macros::boxed]
    pub(super) async fn read_class_volumes(
        &mut self,
        context: &Context,
        cluster: &TimCluster,
    ) -> Result<(), Failure> {
        let spec = cluster.spec.managed_databases.as_ref();
        if spec.is_none_or(|spec| spec.class.is_none()) {
            return Ok(());
        }
        let namespace = cluster.namespace().unwrap_or_default();
        let selector = format!("{},{WITH_ROWS}", labels::LABEL_VOLUME_OF);
        let claims = Api::<PersistentVolumeClaim>::namespaced(context.client.clone(), &namespace)
            .list(&ListParams::default().labels(&selector))
            .await
            .map_err(Failure::api("list the databases' volume claims"))?;
        let all = self.inventory.objects.iter_mut();
        for found in all.filter(|found| found.template.is_some()) {
            let owner = managed::object_name(cluster, &found.name);
            let own = claims
                .iter()
                .filter(|claim| claim.labels().get(labels::LABEL_VOLUME_OF) == Some(&owner));
            let sizes = own.filter_map(|claim| claim.status.as_ref()?.capacity.as_ref()?.get("storage"));
            found.volume = sizes
                .map(|size| size.0.clone())
                .min_by_key(|size| quantity::nanos(size));
        }
        Ok(())
    }
}
