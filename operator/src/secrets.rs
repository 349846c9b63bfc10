//! Reads, creates and renews the Secrets that the operator generates.
//!
//! The storage key, the federation key, the CA and the admin token have no owner, so that they outlive the
//! TimCluster.

use crate::context::Context;
use crate::failure::Failure;
use crate::node_links::OperatorTrust;
use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::api::{Api, ObjectMeta, Patch, PatchParams, PostParams};
use std::collections::{BTreeMap, BTreeSet};
use tim_catalogue::{Report, kubernetes};
use tim_crds::cluster::StorageKeySecret;
use tim_crds::{TimCluster, labels};
use tim_plan::SecretKind;
use tim_plan::action::ObjectId;
use tim_plan::observed::{Certificate, KeyRing, Secrets};
use tim_plan::ownership::{Ownership, controller_reference, missing_prune_protection, retention_patch};
use tim_plan::trust::{
    ADMINISTRATOR_TOKEN_FILE, AUTHORITY_FILE, AUTHORITY_KEY_FILE, Authority, FEDERATION_KEY_FILE, Holder,
    KEY_RING_FILE, OPERATOR_CERTIFICATE_FILE, OPERATOR_KEY_FILE, STORAGE_KEY_FILE, TrustError,
    append_storage_keys, certificate_file, count_storage_keys, inspect, key_file, new_administrator_token,
    new_federation_key, new_key_ring, new_storage_key,
};
use tim_plan::{common_metadata, data_centers, federation, held_data, names, provided_key};
use zeroize::Zeroizing;

/// The Secrets of one cluster, as they were last read.
#[derive(Clone, Default)]
pub(crate) struct ClusterSecrets {
    namespace: String,
    cluster: String,
    cluster_id: String,
    pub(crate) found: BTreeMap<SecretKind, Secret>,
    foreign: BTreeSet<SecretKind>,
    data_center_problem: Option<Report>,
    provided_key_problem: Option<Report>,
    storage_keys: Option<KeyRing>,
    pub(crate) has_held_data: Option<bool>,
    federation_id: Option<String>,
}

impl ClusterSecrets {
    /// Reads the Secrets, with one request each.
    pub(crate) async fn read(context: &Context, cluster: &TimCluster) -> Result<Self, Failure> {
        let namespace = cluster.namespace().unwrap_or_default();
        let api = Api::<Secret>::namespaced(context.client.clone(), &namespace);
        let mut found = BTreeMap::new();
        let mut foreign = BTreeSet::new();
        let mut storage_key = None;
        let mut federation_id = None;
        // Without `spec.federation`, a Secret of that name may be unrelated.
        let is_used =
            |kind: &SecretKind| *kind != SecretKind::Federation || cluster.spec.federation.is_some();
        for kind in SecretKind::ALL.into_iter().filter(is_used) {
            let name = names::secret(&cluster.name_any(), kind);
            let Some(mut secret) = api
                .get_opt(&name)
                .await
                .map_err(Failure::api(format!("read Secret {name}")))?
            else {
                continue;
            };
            secret.metadata.managed_fields = None;
            if kind == SecretKind::Storage {
                storage_key = take_key(&mut secret, STORAGE_KEY_FILE);
            } else if kind == SecretKind::Federation {
                let key = take_key(&mut secret, FEDERATION_KEY_FILE);
                federation_id = key.and_then(|key| federation::cluster_id(&key));
            }
            if kind.is_read_only() {
                // No action needs the content.
                secret.data = None;
                secret
                    .annotations_mut()
                    .remove("kubectl.kubernetes.io/last-applied-configuration");
            }
            if Ownership::of(&secret.metadata, cluster).allows_use_as(kind) {
                found.insert(kind, secret);
            } else {
                foreign.insert(kind);
            }
        }
        let mut provided_key_problem = None;
        let has_held_data = found
            .get(&held_data::secret(cluster))
            .map(|secret| held_data::is_recorded(cluster, &secret.metadata));
        if let Some(reference) = &cluster.spec.storage_key_secret_ref {
            // Without an entry in `found`, no action can write, own or delete a storage key.
            found.remove(&SecretKind::Storage);
            foreign.remove(&SecretKind::Storage);
            let read = read_key(&api, reference).await?;
            provided_key_problem = read.as_ref().err().cloned();
            storage_key = read.ok();
        }
        let shared = shared_secret(&api, cluster).await?;
        let own = storage_key.as_ref().map(|key| key.as_slice());
        let ownership = found
            .get(&SecretKind::Storage)
            .map(|secret| Ownership::of(&secret.metadata, cluster));
        let managed = ownership.is_some_and(Ownership::is_ours);
        Ok(Self {
            storage_keys: own
                .and_then(count_storage_keys)
                .map(|keys| KeyRing { keys, managed }),
            data_center_problem: data_centers::check_secret(cluster, shared.as_ref(), own).err(),
            namespace,
            cluster: cluster.name_any(),
            cluster_id: cluster.cluster_id(),
            found,
            foreign,
            provided_key_problem,
            has_held_data,
            federation_id,
        })
    }

    /// Checks that a storage key in a new place has the keys of the `previous` one, if that still exists.
    pub(crate) async fn check_move(
        &mut self,
        context: &Context,
        cluster: &TimCluster,
        previous: &StorageKeySecret,
    ) -> Result<(), Failure> {
        let api = self.api(context);
        let wanted = provided_key::location(cluster);
        if let (Ok(new), Ok(used)) = (read_key(&api, &wanted).await?, read_key(&api, previous).await?) {
            self.provided_key_problem = provided_key::check_continues(&wanted, &new, &used).err();
        }
        Ok(())
    }

    /// Returns the planner's view of the Secrets.
    pub(crate) fn observed(&self, nodes: &[String]) -> Secrets {
        let authority = self.authority().ok();
        let vouched = |holder: &Holder, certificate: Option<String>| {
            let certificate = certificate?;
            let known = authority
                .as_ref()?
                .has_issued(&self.cluster_id, holder, &certificate);
            if known { inspect(&certificate).ok() } else { None }
        };
        let certificates = nodes
            .iter()
            .filter_map(|node| {
                let text = self.text(SecretKind::NodeTls, &certificate_file(node));
                Some((node.clone(), vouched(&self.holder(node), text)?))
            })
            .collect::<BTreeMap<String, Certificate>>();
        let operator = self.text(SecretKind::Authority, OPERATOR_CERTIFICATE_FILE);
        Secrets {
            present: self.found.keys().copied().collect(),
            foreign: self.foreign.clone(),
            authority_not_after: authority
                .as_ref()
                .and_then(|authority| authority.not_after().ok()),
            certificates,
            operator_certificate: vouched(&Holder::Operator, operator),
            data_center_problem: self.data_center_problem.clone(),
            provided_key_problem: self.provided_key_problem.clone(),
            storage_keys: self.storage_keys,
            has_held_data: self.has_held_data,
            federation_id: self.federation_id.clone(),
        }
    }

    /// Returns the metadata of a Secret that exists and is usable.
    pub(crate) fn metadata(&self, kind: SecretKind) -> Option<&ObjectMeta> {
        self.found.get(&kind).map(|secret| &secret.metadata)
    }

    /// Returns the names of the Secrets that have lost their owner reference. Retained keys never have one.
    pub(crate) fn orphans(&self, cluster: &TimCluster) -> Vec<String> {
        let orphans = self.found.iter().filter(|(kind, secret)| {
            !SecretKind::RETAINED.contains(kind)
                && Ownership::of(&secret.metadata, cluster) == Ownership::Orphaned
        });
        orphans.map(|(_, secret)| secret.name_any()).collect()
    }

    /// Returns the metadata of the Secrets that the operator created.
    pub(crate) fn generated(&self, cluster: &TimCluster) -> Vec<&ObjectMeta> {
        let all = self.found.values().map(|secret| &secret.metadata);
        all.filter(|metadata| Ownership::of(metadata, cluster).is_ours())
            .collect()
    }

    /// Returns the metadata of the retained keys.
    pub(crate) fn retained(&self) -> impl Iterator<Item = &ObjectMeta> {
        SecretKind::RETAINED
            .into_iter()
            .filter_map(|kind| self.metadata(kind))
    }

    /// Returns the retained keys that would be pruned, or deleted with the cluster.
    pub(crate) fn unprotected_keys(&self, cluster: &TimCluster) -> Vec<ObjectId> {
        let exposed = self
            .retained()
            .filter(|metadata| retention_patch(metadata, cluster).is_some());
        exposed
            .filter_map(|metadata| Some(ObjectId::new("Secret", metadata.name.clone()?)))
            .collect()
    }

    /// Returns the operator's TLS credentials for this cluster, or `None` until its certificate is issued.
    pub(crate) fn operator_trust(&self) -> Option<OperatorTrust> {
        Some(OperatorTrust {
            cluster_id: self.cluster_id.clone(),
            roots: self.text(SecretKind::Authority, AUTHORITY_FILE)?,
            certificate: self.text(SecretKind::Authority, OPERATOR_CERTIFICATE_FILE)?,
            key: Zeroizing::new(self.text(SecretKind::Authority, OPERATOR_KEY_FILE)?),
        })
    }

    /// Creates a Secret. Succeeds if it already exists.
    pub(crate) async fn create(
        &self,
        context: &Context,
        cluster: &TimCluster,
        kind: SecretKind,
    ) -> Result<(), Failure> {
        let data = match kind {
            SecretKind::Cluster => texts([(KEY_RING_FILE, new_key_ring().map_err(trust)?.as_str())]),
            SecretKind::Storage => {
                let shared = shared_secret(&self.api(context), cluster).await?;
                let keys = data_centers::check_secret(cluster, shared.as_ref(), None)
                    .map_err(|report| Failure::Trust(report.to_string()))?;
                let key = keys.map_or_else(new_storage_key, |keys| Ok(keys.storage));
                texts([(STORAGE_KEY_FILE, key.map_err(trust)?.as_str())])
            }
            SecretKind::Authority => {
                let authority = Authority::new(&self.cluster_id, Timestamp::now()).map_err(trust)?;
                texts([
                    (AUTHORITY_FILE, authority.bundle()),
                    (AUTHORITY_KEY_FILE, authority.key()),
                ])
            }
            // A CA created by an earlier action of the same plan is not in `found`. The next plan adds its
            // bundle.
            SecretKind::NodeTls => self.bundle_data(),
            SecretKind::Administrator => {
                let token = new_administrator_token().map_err(trust)?;
                texts([(ADMINISTRATOR_TOKEN_FILE, token.as_str())])
            }
            SecretKind::Federation => {
                let key = new_federation_key().map_err(trust)?;
                texts([(FEDERATION_KEY_FILE, key.as_str())])
            }
        };
        let secret = self.secret(cluster, kind, data);
        context.api_writes.add(1, &[]);
        match self.api(context).create(&PostParams::default(), &secret).await {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(status)) if status.is_already_exists() => Ok(()),
            Err(error) => Err(Failure::api(format!("create Secret {}", secret.name_any()))(
                error,
            )),
        }
    }

    /// Appends keys until the ring has `generation` of them. The write names the version that was read, so it
    /// cannot replace a key that another operator has just appended.
    pub(crate) async fn append_storage_keys(
        &self,
        context: &Context,
        cluster: &TimCluster,
        generation: u32,
    ) -> Result<(), Failure> {
        let api = self.api(context);
        let name = names::secret(&self.cluster, SecretKind::Storage);
        let read = api.get(&name).await;
        let mut secret = read.map_err(Failure::api(format!("read Secret {name}")))?;
        let is_ours = Ownership::of(&secret.metadata, cluster).is_ours();
        let text = take_key(&mut secret, STORAGE_KEY_FILE)
            .filter(|_| is_ours)
            .unwrap_or_default();
        let Some(ring) = append_storage_keys(&text, generation).map_err(trust)? else {
            return Ok(());
        };
        let patch = serde_json::json!({
            "metadata": {"resourceVersion": secret.resource_version()},
            "data": texts([(STORAGE_KEY_FILE, ring.as_str())]),
        });
        context.api_writes.add(1, &[]);
        let written = api
            .patch(&name, &PatchParams::default(), &Patch::Merge(patch))
            .await;
        written
            .map(drop)
            .map_err(Failure::api(format!("write Secret {name}")))
    }

    /// Annotates the Secret of [`held_data::secret`], and changes nothing else of it.
    pub(crate) async fn record_held_data(
        &self,
        context: &Context,
        cluster: &TimCluster,
    ) -> Result<(), Failure> {
        let name = names::secret(&self.cluster, held_data::secret(cluster));
        let annotations = BTreeMap::from([(labels::ANNOTATION_HELD_DATA, &self.cluster_id)]);
        let patch = serde_json::json!({"metadata": {"annotations": annotations}});
        context.api_writes.add(1, &[]);
        let api = self.api(context);
        let written = api
            .patch(&name, &PatchParams::default(), &Patch::Merge(patch))
            .await;
        written
            .map(drop)
            .map_err(Failure::api(format!("annotate Secret {name}")))
    }

    /// Generates a new CA. The old certificate stays in the bundle.
    pub(crate) async fn renew_authority(
        &self,
        context: &Context,
        cluster: &TimCluster,
    ) -> Result<(), Failure> {
        let renewed = self
            .authority()?
            .renewed(&self.cluster_id, Timestamp::now())
            .map_err(trust)?;
        let mut data = self.data(SecretKind::Authority);
        data.extend(texts([
            (AUTHORITY_FILE, renewed.bundle()),
            (AUTHORITY_KEY_FILE, renewed.key()),
        ]));
        self.apply(context, cluster, SecretKind::Authority, data).await
    }

    /// Issues certificates for nodes and optionally for the operator. Other certificates are unchanged.
    pub(crate) async fn issue(
        &self,
        context: &Context,
        cluster: &TimCluster,
        nodes: &[String],
        operator: bool,
    ) -> Result<(), Failure> {
        // Read again, because an earlier action of this plan may have created the CA.
        let fresh = Self::read(context, cluster).await?;
        let authority = fresh.authority()?;
        let now = Timestamp::now();
        if operator {
            let leaf = authority
                .issue(&self.cluster_id, &Holder::Operator, now)
                .map_err(trust)?;
            let mut data = fresh.data(SecretKind::Authority);
            data.extend(texts([
                (OPERATOR_CERTIFICATE_FILE, leaf.certificate.as_str()),
                (OPERATOR_KEY_FILE, &leaf.key),
            ]));
            fresh.apply(context, cluster, SecretKind::Authority, data).await?;
        }
        let mut data = fresh.data(SecretKind::NodeTls);
        data.extend(texts([(AUTHORITY_FILE, authority.bundle())]));
        for node in nodes {
            let leaf = authority
                .issue(&self.cluster_id, &self.holder(node), now)
                .map_err(trust)?;
            let certificate = certificate_file(node);
            let key = key_file(node);
            data.extend(texts([
                (certificate.as_str(), leaf.certificate.as_str()),
                (key.as_str(), &leaf.key),
            ]));
        }
        fresh.apply(context, cluster, SecretKind::NodeTls, data).await
    }

    fn holder(&self, node: &str) -> Holder {
        Holder::Node {
            name: node.to_owned(),
            dns_names: names::node_dns_names(&self.cluster, &self.namespace, node),
            addresses: Vec::new(),
        }
    }

    fn authority(&self) -> Result<Authority, Failure> {
        let text = |file: &str| {
            let name = names::secret(&self.cluster, SecretKind::Authority);
            self.text(SecretKind::Authority, file)
                .ok_or_else(|| Failure::Trust(format!("Secret {name} has no {file}")))
        };
        Authority::from_pem(&text(AUTHORITY_FILE)?, &Zeroizing::new(text(AUTHORITY_KEY_FILE)?)).map_err(trust)
    }

    fn bundle_data(&self) -> BTreeMap<String, ByteString> {
        self.text(SecretKind::Authority, AUTHORITY_FILE)
            .map_or_else(BTreeMap::new, |bundle| texts([(AUTHORITY_FILE, bundle.as_str())]))
    }

    fn data(&self, kind: SecretKind) -> BTreeMap<String, ByteString> {
        self.found
            .get(&kind)
            .and_then(|secret| secret.data.clone())
            .unwrap_or_default()
    }

    fn text(&self, kind: SecretKind, file: &str) -> Option<String> {
        let bytes = self.found.get(&kind)?.data.as_ref()?.get(file)?;
        String::from_utf8(bytes.0.clone()).ok()
    }

    fn api(&self, context: &Context) -> Api<Secret> {
        Api::namespaced(context.client.clone(), &self.namespace)
    }

    async fn apply(
        &self,
        context: &Context,
        cluster: &TimCluster,
        kind: SecretKind,
        data: BTreeMap<String, ByteString>,
    ) -> Result<(), Failure> {
        let secret = self.secret(cluster, kind, data);
        let name = secret.name_any();
        if self.foreign.contains(&kind) {
            let observed = format!(
                "Secret {}/{name} exists and is not controlled by TimCluster {}",
                self.namespace, self.cluster
            );
            return Err(Failure::NameTaken(Report::new(&kubernetes::NAME_TAKEN, observed)));
        }
        context.api_writes.add(1, &[]);
        let parameters = PatchParams::apply(labels::MANAGER).force();
        self.api(context)
            .patch(&name, &parameters, &Patch::Apply(&secret))
            .await
            .map_err(Failure::api(format!("write Secret {name}")))?;
        Ok(())
    }

    fn secret(&self, cluster: &TimCluster, kind: SecretKind, data: BTreeMap<String, ByteString>) -> Secret {
        let is_retained = SecretKind::RETAINED.contains(&kind);
        let owner = controller_reference(cluster)
            .filter(|_| !is_retained)
            .map(|owner| vec![owner]);
        let annotations = is_retained.then(|| {
            let protection = missing_prune_protection(&ObjectMeta::default()).into_iter();
            protection
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect()
        });
        let mut secret = Secret {
            metadata: ObjectMeta {
                name: Some(names::secret(&self.cluster, kind)),
                namespace: Some(self.namespace.clone()),
                labels: Some(BTreeMap::from([
                    (labels::LABEL_NAME.to_owned(), labels::NAME.to_owned()),
                    (labels::LABEL_INSTANCE.to_owned(), self.cluster.clone()),
                    (labels::LABEL_MANAGED_BY.to_owned(), labels::MANAGER.to_owned()),
                ])),
                annotations,
                owner_references: owner,
                ..ObjectMeta::default()
            },
            data: Some(data),
            type_: Some(String::from("Opaque")),
            ..Secret::default()
        };
        common_metadata::add_typed(&common_metadata::of_retained(cluster), &mut secret.metadata);
        secret
    }
}

/// Reads a storage key ring.
async fn read_key(
    api: &Api<Secret>,
    reference: &StorageKeySecret,
) -> Result<Result<Zeroizing<Vec<u8>>, Report>, Failure> {
    let secret = api.get_opt(&reference.name).await;
    let secret = secret.map_err(Failure::api(format!("read Secret {}", reference.name)))?;
    Ok(provided_key::read(reference, secret.as_ref()).map(|key| Zeroizing::new(key.to_vec())))
}

/// Reads the Secret of `spec.dataCenter.secretRef`.
async fn shared_secret(api: &Api<Secret>, cluster: &TimCluster) -> Result<Option<Secret>, Failure> {
    let Some(data_center) = &cluster.spec.data_center else {
        return Ok(None);
    };
    let name = &data_center.secret_ref.name;
    let secret = api.get_opt(name).await;
    secret.map_err(Failure::api(format!("read Secret {name}")))
}

fn take_key(secret: &mut Secret, file: &str) -> Option<Zeroizing<Vec<u8>>> {
    Some(Zeroizing::new(secret.data.as_mut()?.remove(file)?.0))
}

fn texts<'text>(files: impl IntoIterator<Item = (&'text str, &'text str)>) -> BTreeMap<String, ByteString> {
    files
        .into_iter()
        .map(|(name, text)| (name.to_owned(), ByteString(text.as_bytes().to_vec())))
        .collect()
}

fn trust(error: TrustError) -> Failure {
    Failure::Trust(error.to_string())
}
