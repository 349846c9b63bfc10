//! Copies externally issued listener certificates from Secrets to the files that nodes read.
//!
//! If a Secret is missing, the nodes use their own certificate, so that Kubernetes manifests also run
//! locally.

use crate::directory::ClusterDirectory;
use crate::file::{Readers, write_if_changed};
use crate::objects::{ObjectError, ObjectStore};
use k8s_openapi::api::core::v1::Secret;
use std::collections::BTreeMap;
use std::path::PathBuf;
use tim_crds::TimCluster;
use tim_crds::cluster::ListenerName;
use tim_plan::observed::ListenerCertificate;
use tim_plan::trust::{LISTENER_CERTIFICATE_FILE, LISTENER_KEY_FILE, listener_parts};
use tim_trust::tls::ServerCertificate;

/// The listener certificates whose Secrets exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct IssuedCertificates {
    /// Their state, for the planner.
    pub observed: BTreeMap<ListenerName, ListenerCertificate>,
    /// The directory of each, for the nodes' configuration.
    pub folders: BTreeMap<ListenerName, PathBuf>,
}

impl IssuedCertificates {
    /// Removes each `certificateSecretRef` whose Secret is missing from the spec.
    pub fn leave_out_missing(&self, cluster: &mut TimCluster) {
        for listener in &mut cluster.spec.listeners {
            if !self.folders.contains_key(&listener.name) {
                listener.certificate_secret_ref = None;
            }
        }
    }
}

/// Writes the certificates to files. An unusable certificate leaves the existing files unchanged.
///
/// # Errors
/// A Secret cannot be read, or a file cannot be written.
pub fn write(
    store: &ObjectStore,
    directory: &ClusterDirectory,
    cluster: &TimCluster,
) -> Result<IssuedCertificates, ObjectError> {
    let mut issued = IssuedCertificates::default();
    for (listener, name) in cluster.spec.certificate_secrets() {
        let Some(secret) = store.get::<Secret>(name)? else {
            continue;
        };
        let folder = directory.certificates().join(listener.as_str());
        let (certificate, key) = listener_parts(&secret);
        let judged = ServerCertificate::from_pem(certificate, key)
            .map(|certificate| (certificate.not_before(), certificate.not_after()));
        if judged.is_ok() {
            write_if_changed(&folder.join(LISTENER_KEY_FILE), key.1, Readers::Owner)?;
            write_if_changed(
                &folder.join(LISTENER_CERTIFICATE_FILE),
                certificate.1,
                Readers::Everyone,
            )?;
        }
        issued
            .observed
            .insert(listener, ListenerCertificate::judged(judged));
        issued.folders.insert(listener, folder);
    }
    Ok(issued)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::LocalDirectory;
    use jiff::Timestamp;
    use k8s_openapi::ByteString;
    use tim_crds::cluster::{CertificateSecret, Listener};
    use tim_plan::trust::{Authority, Holder};

    fn secret(certificate: &str, key: &str) -> Secret {
        let mut secret = Secret::default();
        secret.metadata.name = Some("chat-tls".into());
        let part = |name: &str, text: &str| (name.to_owned(), ByteString(text.as_bytes().to_vec()));
        secret.data = Some([part("tls.crt", certificate), part("tls.key", key)].into());
        secret
    }

    #[test]
    fn missing_secret_falls_back_and_broken_one_keeps_last_files() {
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path()).cluster("chat");
        let store = ObjectStore::new(folder.path().join(".tim/objects"));
        let mut cluster = TimCluster::new("chat", tim_crds::TimClusterSpec::default());
        let mut client = Listener::default_of(ListenerName::Client);
        client.tls = true;
        client.certificate_secret_ref = Some(CertificateSecret {
            name: "chat-tls".into(),
        });
        cluster.spec.listeners = vec![client];

        let issued = write(&store, &directory, &cluster).unwrap();
        assert_eq!(issued, IssuedCertificates::default());
        let mut without = cluster.clone();
        issued.leave_out_missing(&mut without);
        assert_eq!(without.spec.certificate_secrets().count(), 0);

        let authority = Authority::new("chat", Timestamp::now()).unwrap();
        let leaf = authority
            .issue("chat", &Holder::Operator, Timestamp::now())
            .unwrap();
        store
            .apply(&secret(&leaf.certificate, &leaf.key), |_, _| {})
            .unwrap();
        let issued = write(&store, &directory, &cluster).unwrap();
        let found = &issued.observed[&ListenerName::Client];
        assert!(matches!(found, ListenerCertificate::Found(_)), "{found:?}");
        let file = issued.folders[&ListenerName::Client].join("tls.crt");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), leaf.certificate);

        store
            .apply(&secret(&leaf.certificate, "nothing"), |_, _| {})
            .unwrap();
        let issued = write(&store, &directory, &cluster).unwrap();
        let ListenerCertificate::Unusable(reason) = &issued.observed[&ListenerName::Client] else {
            panic!("{issued:?}");
        };
        assert!(
            reason.starts_with("tls.key contains no unencrypted PEM private key"),
            "{reason}"
        );
        let key = std::fs::read_to_string(file.with_file_name("tls.key")).unwrap();
        assert_eq!(key, *leaf.key);
        issued.leave_out_missing(&mut cluster);
        assert_eq!(cluster.spec.certificate_secrets().count(), 1);
    }
}
