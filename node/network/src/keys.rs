//! Admits only the newest signing key of each cluster, and applies a rotation of this cluster's key.

use crate::directory::Key;
use crate::identity::{SigningKey, read_key_file};
use crate::refresh::Job;
use crate::{Error, Network, Remote};
use futures::{FutureExt as _, StreamExt as _};
use lru::LruCache;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_federation::{Address, ClusterId, HostRecord, KeyCertificate, Peer as Quota};
use tim_node_runtime::log_limit::LogLimit;
use tim_node_runtime::periodic::Periodic;
use tim_store::Peer;
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

const CACHED_MAX: usize = 8_192;
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// How often open links are compared with the certificates that other nodes have stored.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
const DIALS_AT_ONCE: usize = 8;

type Loaded = Result<Option<Arc<SigningKey>>, Report>;

struct OpenLink {
    cluster: ClusterId,
    certificate: Option<KeyCertificate>,
    closed: CancellationToken,
}

pub(crate) struct State {
    /// The result of each cluster's last check. It is the only copy for a cluster without a row.
    newest: Mutex<LruCache<ClusterId, Option<KeyCertificate>>>,
    links: Mutex<Vec<OpenLink>>,
    /// Held while an unknown cluster's row is read, so that a flood of connections occupies one database
    /// connection.
    reading: tokio::sync::Mutex<()>,
    /// The content of this cluster's key file at the last reload, and its signing key.
    file: Mutex<Option<(Zeroizing<Vec<u8>>, Loaded)>>,
    rotated: Notify,
    warnings: LogLimit,
}

impl Default for State {
    fn default() -> Self {
        Self {
            newest: crate::network::cache(CACHED_MAX),
            links: Mutex::default(),
            reading: tokio::sync::Mutex::default(),
            file: Mutex::default(),
            rotated: Notify::new(),
            warnings: LogLimit::default(),
        }
    }
}

impl Network {
    /// Decides whether the other side of a new connection acts for its cluster, and learns its key, record
    /// and quota.
    #[crate::boxed]
    pub async fn admit(&self, remote: &Remote) -> Result<(), Error> {
        let cluster = remote.cluster;
        let presented = remote.certificate();
        if !self.permits(cluster) {
            return Err(Error::Denied(cluster));
        }
        let newest = self.learn_key(cluster, presented).await?;
        if let Err(refusal) = KeyCertificate::admit(presented, newest.as_ref(), self.root_key(cluster)) {
            self.figures.lock().refused_keys += 1;
            let observed = format!("cluster {cluster}: {refusal}");
            self.keys
                .warnings
                .warn(&Report::new(&causes::CLUSTER_KEY_REFUSED, observed));
            return Err(Error::unreachable(cluster, refusal));
        }
        if let Some(proof) = &remote.proof {
            self.watch_key(cluster);
            if let Err(error) = self.learn_cluster(cluster, &proof.record).await {
                tracing::debug!(%cluster, %error, "cannot use a cluster's record");
            }
        }
        Ok(())
    }

    /// Cancels `closed` once the key of an admitted connection is replaced.
    pub(crate) fn track_link(&self, remote: &Remote, closed: CancellationToken) {
        self.keys.links.lock().push(OpenLink {
            cluster: remote.cluster,
            certificate: remote.certificate().cloned(),
            closed,
        });
        // A newer key may have arrived since the admission.
        self.close_replaced_links(remote.cluster);
    }

    fn close_replaced_links(&self, cluster: ClusterId) {
        let mut links = self.keys.links.lock();
        let newest = self.keys.newest.lock().peek(&cluster).cloned();
        let root = self.root_key(cluster);
        if let Some(newest) = newest {
            for link in links.iter().filter(|link| link.cluster == cluster) {
                if KeyCertificate::admit(link.certificate.as_ref(), newest.as_ref(), root).is_err() {
                    link.closed.cancel();
                }
            }
        }
        links.retain(|link| !link.closed.is_cancelled());
    }

    fn root_key(&self, cluster: ClusterId) -> Option<ClusterId> {
        self.settings.borrow().root_keys.get(&cluster).copied()
    }

    fn cached_key(&self, cluster: ClusterId) -> Option<KeyCertificate> {
        self.keys.newest.lock().peek(&cluster).cloned().flatten()
    }

    /// Returns the certificate that a cluster's row should have.
    pub(crate) fn key_for_row(&self, cluster: ClusterId, row: &Peer) -> Option<KeyCertificate> {
        let cached = self.cached_key(cluster);
        KeyCertificate::newest([row.key.as_ref(), cached.as_ref()], self.root_key(cluster))
    }

    /// Merges a certificate with the stored one, and returns the newest. It must come from a holder of the
    /// cluster's identity key, or have the pinned root key.
    async fn learn_key(
        &self,
        cluster: ClusterId,
        learnt: Option<&KeyCertificate>,
    ) -> Result<Option<KeyCertificate>, Error> {
        let row = match self.read_peer(cluster).await {
            Ok(row) => row,
            // Without the row, a replaced key looks like one that was never rotated.
            Err(error) if !self.keys.newest.lock().contains(&cluster) => return Err(error),
            Err(_) => Peer::default(),
        };
        let mut newest = self.cache_key(cluster, row.key.as_ref(), learnt);
        // Cluster IDs are free to create, so a certificate is stored only with a record or a quota.
        let is_kept = row.record.is_some() || row.is_known;
        if is_kept
            && self
                .key_for_row(cluster, &row)
                .is_some_and(|key| row.key != Some(key))
        {
            match self.store_peer(cluster, None).await {
                Ok(row) => newest = self.cache_key(cluster, row.key.as_ref(), None),
                // The next check of the open links repeats it.
                Err(error) => tracing::debug!(%cluster, %error, "cannot store a cluster's key certificate"),
            }
        }
        self.close_replaced_links(cluster);
        Ok(newest)
    }

    fn cache_key(
        &self,
        cluster: ClusterId,
        stored: Option<&KeyCertificate>,
        learnt: Option<&KeyCertificate>,
    ) -> Option<KeyCertificate> {
        let root = self.root_key(cluster);
        let mut cache = self.keys.newest.lock();
        let cached = cache.get_or_insert_mut(cluster, || None);
        *cached = KeyCertificate::newest([stored, cached.as_ref(), learnt], root);
        cached.clone()
    }

    async fn read_peer(&self, cluster: ClusterId) -> Result<Peer, Error> {
        let read = async {
            let _turn = match self.quota_of(cluster) {
                Quota::Unknown => Some(self.keys.reading.lock().await),
                Quota::Known(_) => None,
            };
            self.runtime.databases.peer(&cluster).boxed().await
        };
        let row = timeout(READ_TIMEOUT, read).await;
        let row = row.map_err(|_| Error::unreachable(cluster, "its stored key was not read in time"))??;
        if row.is_known {
            self.usage.known.lock().put(cluster, ());
        }
        Ok(row)
    }

    /// Looks for a newer certificate in the background, with a backoff, because the peer may have stolen the
    /// previous signing key.
    fn watch_key(&self, cluster: ClusterId) {
        if self.quota_of(cluster) != Quota::Unknown && self.cached_key(cluster).is_some() {
            self.refreshes.after_failure(Job::FindKey(cluster));
        }
    }

    /// Queries the directory under the pinned root key, under which only its holder can publish.
    pub(crate) async fn find_key(&self, cluster: ClusterId) -> Result<(), Error> {
        let Some(pinned) = self.learn_key(cluster, None).await? else {
            return Ok(());
        };
        if let Some(record) = self
            .find::<HostRecord>(Key::Address(Address(pinned.root().0)))
            .await?
        {
            self.learn_key(cluster, Some(&KeyCertificate::of(cluster, record)?))
                .await?;
        }
        Ok(())
    }

    /// Loads a newer signing key from the key file. Fails if the file lacks the cluster's newest key.
    pub(crate) fn reload_key(&self) -> Result<(), Report> {
        let signing_key = self.signing_key_in_file()?;
        let stored = self.cached_key(self.id());
        let root = self.root_key(self.id());
        let used = self.identity.key_certificate();
        let read = signing_key.as_ref().map(|key| &key.certificate);
        let newest = KeyCertificate::newest([stored.as_ref(), used.as_ref(), read], root);
        KeyCertificate::admit(read, newest.as_ref(), root).map_err(|refusal| self.outdated(&refusal))?;
        if let Some(new) = read.filter(|new| Some(*new) != used.as_ref()) {
            tracing::info!(key = %new.key(), "using a new signing key");
            self.identity.signing_key.lock().clone_from(&signing_key);
            self.keys.rotated.notify_one();
            // Wakes the directory, which publishes the certificate.
            self.settings.send_modify(|_| {});
        }
        Ok(())
    }

    /// Returns the signing key in the key file, which is decoded only when it has changed.
    fn signing_key_in_file(&self) -> Loaded {
        let path = &self.runtime.config.federation.key_file;
        let bytes = Zeroizing::new(std::fs::read(path).unwrap_or_default());
        let mut last = self.keys.file.lock();
        if let Some((_, loaded)) = last.as_ref().filter(|(seen, _)| *seen == bytes) {
            return loaded.clone();
        }
        let loaded = read_key_file(self.scheme(), path).and_then(|(file, signing_key)| {
            if file.cluster() == self.id() {
                Ok(signing_key.map(Arc::new))
            } else {
                Err(self.outdated(&format_args!("it is not the key of {}", self.id())))
            }
        });
        *last = Some((bytes, loaded.clone()));
        loaded
    }

    fn outdated(&self, reason: &dyn std::fmt::Display) -> Report {
        let path = self.runtime.config.federation.key_file.display();
        Report::new(&causes::CLUSTER_KEY_OUTDATED, format!("{path}: {reason}"))
    }

    /// Closes links whose key another node has seen replaced, and announces this cluster's rotations. Never
    /// returns.
    #[crate::boxed]
    pub(crate) async fn follow_keys(&self) {
        Periodic::new(&self.runtime.health, "federation keys", CHECK_INTERVAL)
            .woken_by(&self.keys.rotated)
            .run_with((), |(), task| self.check_keys(task.was_woken()))
            .await;
    }

    #[crate::boxed]
    async fn check_keys(&self, has_rotated: bool) -> Result<(), Report> {
        let mut clusters = BTreeSet::new();
        for link in self.keys.links.lock().iter() {
            clusters.extend(Some(link.cluster).filter(|_| !link.closed.is_cancelled()));
        }
        let mut error = None;
        if has_rotated {
            self.announce_key(clusters).boxed().await;
        } else {
            for cluster in clusters {
                error = error.or(self.learn_key(cluster, None).boxed().await.err());
                self.watch_key(cluster);
            }
        }
        let own = self.identity.key_certificate();
        match error.or(self.learn_key(self.id(), own.as_ref()).boxed().await.err()) {
            Some(Error::Storage(report)) => Err(report),
            _ => Ok(()),
        }
    }

    /// Replaces all links, because only a handshake carries the new key. Unreachable clusters get it with
    /// their next link.
    async fn announce_key(&self, mut clusters: BTreeSet<ClusterId>) {
        for link in self.keys.links.lock().drain(..) {
            link.closed.cancel();
        }
        clusters.extend(self.usage.known.lock().iter().map(|(cluster, ())| *cluster));
        let dial = |cluster| self.channel(cluster).map(drop);
        futures::stream::iter(clusters)
            .for_each_concurrent(DIALS_AT_ONCE, dial)
            .await;
    }
}
