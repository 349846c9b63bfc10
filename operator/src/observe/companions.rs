//! Reads what accompanies the databases from a template: their companions and their CAs.

use super::databases::{ManagedDatabases, discover, unusable};
use super::references::{data, secret};
use crate::context::Context;
use crate::failure::Failure;
use kube::ResourceExt as _;
use kube::api::{Api, ApiResource, DynamicObject, ListParams, ObjectMeta};
use std::collections::{BTreeMap, BTreeSet};
use tim_catalogue::Report;
use tim_crds::TimCluster;
use tim_crds::cluster::ObjectKind;
use tim_plan::managed::companions::{self, Changes};
use tim_plan::managed::{Presence, authority};
use tim_plan::objects::DatabaseSecrets;
use tim_plan::observed::Dsn;

/// What is known about the databases that have the spec's kind. Maps are by database, unless stated.
#[derive(Clone, Default)]
pub(crate) struct Companions {
    /// The metadata of each database's own object.
    pub(crate) owners: BTreeMap<String, ObjectMeta>,
    pub(crate) changes: BTreeMap<String, Changes>,
    /// The API resource of each kind of companion that can be used.
    pub(crate) resources: BTreeMap<ObjectKind, ApiResource>,
    /// The CA of each database that must be verified, or `None` while it is unknown.
    authorities: BTreeMap<String, Option<Vec<u8>>>,
}

impl ManagedDatabases {
    #[tim_macros::boxed]
    pub(super) async fn read_companions(&mut self, context: &Context, cluster: &TimCluster) {
        let mut owners = self.companions.owners.clone();
        owners.retain(|name, _| {
            let presence = self
                .inventory
                .ledger
                .get(name)
                .map(|entry| self.inventory.presence(entry));
            matches!(presence, Some(Presence::Ours(found)) if !found.is_outdated && !found.is_retired)
        });
        let kinds: BTreeSet<ObjectKind> = owners
            .values()
            .flat_map(|owner| companions::kinds(cluster, owner))
            .collect();
        let mut live = BTreeMap::new();
        for kind in kinds {
            match list(context, cluster, &kind).await {
                Ok((resource, objects)) => {
                    self.companions.resources.insert(kind.clone(), resource);
                    live.insert(kind, objects);
                }
                Err(report) if companions::is_wanted(cluster, &kind) => self.inventory.faults.push(report),
                // Its objects are removed once the kind is allowed again, or with their database.
                Err(_) => {}
            }
        }
        for (database, owner) in owners {
            match companions::changes(cluster, &database, &owner, &live) {
                Ok(changes) if changes == Changes::default() => {}
                Ok(changes) => {
                    self.inventory.outdated_companions.insert(database.clone());
                    self.companions.changes.insert(database, changes);
                }
                Err(report) => self.inventory.faults.push(report),
            }
        }
    }

    #[tim_macros::boxed]
    pub(super) async fn read_authorities(
        &mut self,
        context: &Context,
        cluster: &TimCluster,
    ) -> Result<(), Failure> {
        let spec = cluster.spec.managed_databases.as_ref();
        // Whether an unusable class has a CA is unknown.
        let is_unknown = spec.is_some_and(|spec| spec.class.is_some() && spec.template.is_none());
        for database in self.inventory.ledger.databases.clone() {
            if is_unknown && database.template.is_some() {
                self.companions.authorities.insert(database.name, None);
                continue;
            }
            let dsn = self.inventory.dsns.get(&database.name);
            let is_published = matches!(dsn, Some(Dsn::Found { .. }));
            let Some(reference) = authority::reference(cluster, &database) else {
                continue;
            };
            let found = secret(context, cluster, &reference.name).await?.map(data);
            let certificate = authority::certificate(&reference, found.as_ref());
            if let Err(report) = &certificate
                && is_published
            {
                self.inventory.faults.push(report.clone());
                self.inventory.dsns.insert(database.name.clone(), Dsn::KeyMissing);
            }
            self.companions
                .authorities
                .insert(database.name, certificate.ok());
        }
        Ok(())
    }

    /// Adds the CAs to the Secrets from which the nodes get their DSNs.
    pub(super) fn add_authorities(&self, secrets: &mut DatabaseSecrets) {
        for database in &self.inventory.ledger.databases {
            if let Some(certificate) = self.companions.authorities.get(&database.name) {
                authority::require(secrets, database, certificate.as_deref());
            }
        }
    }
}

/// Lists all objects of a kind, because one without the cluster's labels may have a companion's name.
async fn list(
    context: &Context,
    cluster: &TimCluster,
    kind: &ObjectKind,
) -> Result<(ApiResource, Vec<ObjectMeta>), Report> {
    let resource = discover(context, cluster, kind).await?;
    let namespace = cluster.namespace().unwrap_or_default();
    let api = Api::<DynamicObject>::namespaced_with(context.client.clone(), &namespace, &resource);
    let objects = api.list(&ListParams::default()).await;
    let objects = objects.map_err(|error| unusable(kind, &tim_catalogue::chain(&error)))?;
    Ok((
        resource,
        objects.into_iter().map(|object| object.metadata).collect(),
    ))
}
