use super::authority::{Authority, Issued};
use super::*;
use base64::Engine;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const NODE_0: &str = "tim://chat/node/chat-0";
const NODE_1: &str = "tim://chat/node/chat-1";

/// Runs a TLS handshake over an in-memory pipe, and returns each side's result.
async fn meet(server: &Trust, client: &Trust, expected: &str) -> (Result<(), String>, Result<(), String>) {
    let (near, far) = tokio::io::duplex(1 << 16);
    let acceptor = tokio_rustls::TlsAcceptor::from(server.server_config());
    let config = client.client_config(expected.parse().unwrap()).unwrap();
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    let serve = async {
        let mut stream = acceptor.accept(far).await.map_err(|error| error.to_string())?;
        stream
            .write_all(b"secret")
            .await
            .map_err(|error| error.to_string())?;
        stream.shutdown().await.map_err(|error| error.to_string())
    };
    let connect = async {
        let name = rustls_pki_types::ServerName::try_from("node").unwrap();
        let mut stream = connector
            .connect(name, near)
            .await
            .map_err(|error| error.to_string())?;
        let mut text = String::new();
        stream
            .read_to_string(&mut text)
            .await
            .map_err(|error| error.to_string())?;
        assert_eq!(text, "secret");
        Ok(())
    };
    tokio::join!(serve, connect)
}

#[tokio::test]
async fn nodes_of_one_cluster_complete_the_handshake() {
    let authority = Authority::new();
    let server = authority.trust(NODE_0);
    let client = authority.trust(NODE_1);
    assert_eq!(meet(&server, &client, NODE_0).await, (Ok(()), Ok(())));
}

#[tokio::test]
async fn peer_of_another_cluster_or_authority_is_refused() {
    let authority = Authority::new();
    let server = authority.trust(NODE_0);
    for stranger in [
        authority.trust("tim://other/node/chat-1"),
        authority.trust("tim://other/operator"),
        Authority::new().trust(NODE_1),
    ] {
        let (served, got) = meet(&server, &stranger, NODE_0).await;
        assert!(served.is_err() && got.is_err(), "{served:?} {got:?}");
    }
}

#[tokio::test]
async fn client_refuses_an_unexpected_node() {
    let authority = Authority::new();
    let server = authority.trust(NODE_0);
    let client = authority.trust(NODE_1);
    for expected in [NODE_1, "tim://chat/operator", "tim://other/node/chat-0"] {
        assert!(meet(&server, &client, expected).await.1.is_err(), "{expected}");
    }
}

#[tokio::test]
async fn expired_certificate_is_refused_on_either_side() {
    let authority = Authority::new();
    let expired = Trust::new(authority.issue_expired(NODE_1).material(NODE_1)).unwrap();
    assert!(expired.status().expired);
    let valid = authority.trust(NODE_0);
    assert!(!valid.status().expired);
    assert!(
        meet(&valid, &expired, NODE_0)
            .await
            .0
            .unwrap_err()
            .contains("xpired")
    );
    assert!(
        meet(&expired, &valid, NODE_1)
            .await
            .1
            .unwrap_err()
            .contains("xpired")
    );
}

#[test]
fn mismatched_material_is_refused_with_its_error_code() {
    let authority = Authority::new();
    let one = authority.issue(NODE_0);
    let two = authority.issue(NODE_0);
    let check = |chain: &str, key: &str, uri: &str| {
        Material::from_pem(
            one.roots.as_bytes(),
            chain.as_bytes(),
            key.as_bytes(),
            &uri.parse().unwrap(),
        )
        .map(|_| ())
        .map_err(|error| error.cause().code)
    };
    assert_eq!(check(&one.chain, &one.key, NODE_0), Ok(()));
    assert_eq!(check(&one.chain, &two.key, NODE_0), Err("TIM-N109"));
    assert_eq!(check("", &one.key, NODE_0), Err("TIM-N109"));
    assert_eq!(check(&one.chain, "nonsense", NODE_0), Err("TIM-N109"));
    assert_eq!(check(&one.chain, &one.key, NODE_1), Err("TIM-N109"));
    assert_eq!(
        check(&one.chain, &one.key, "tim://other/node/chat-0"),
        Err("TIM-N103")
    );
}

fn write(directory: &Path, issued: &Issued) {
    std::fs::write(directory.join("ca.crt"), &issued.roots).unwrap();
    std::fs::write(directory.join("chat-0.crt"), &issued.chain).unwrap();
    std::fs::write(directory.join("chat-0.key"), &issued.key).unwrap();
}

fn write_ring(path: &Path, id: &str) {
    let byte = id.bytes().last().unwrap();
    let secret = base64::engine::general_purpose::STANDARD.encode([byte; 32]);
    std::fs::write(
        path,
        format!("primary = \"{id}\"\n[[key]]\nid = \"{id}\"\nsecret = \"{secret}\"\n"),
    )
    .unwrap();
}

#[tokio::test]
async fn files_are_replaced_while_in_use_and_a_bad_set_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let keyring_file = folder.path().join("keyring.toml");
    let old = Authority::new();
    let new = Authority::new();
    write(folder.path(), &old.issue(NODE_0));
    write_ring(&keyring_file, "k1");
    let files = TrustFiles {
        tls_directory: folder.path().to_owned(),
        stem: "chat-0".to_owned(),
        identity: NODE_0.parse().unwrap(),
        keyring_file: keyring_file.clone(),
    };
    let mut reloader = TrustReloader::load(files).unwrap();
    let server = reloader.trust();
    let keys = reloader.keys();
    assert_eq!(meet(&server, &old.trust(NODE_1), NODE_0).await, (Ok(()), Ok(())));
    let now = tokio::time::Instant::now();
    assert_eq!(
        reloader.look(now, true),
        ReloadOutcome::default(),
        "nothing has changed"
    );

    std::fs::write(folder.path().join("chat-0.key"), old.issue(NODE_0).key).unwrap();
    std::fs::write(&keyring_file, "nonsense").unwrap();
    let failed = reloader.look(now, true);
    assert!(failed.material.is_some() && failed.key_ring.is_some());
    assert_eq!(
        reloader.look(now, true),
        failed,
        "a changed report would be logged again"
    );
    for (issued, reason) in [
        (old.issue_expired(NODE_0), "expired"),
        (new.issue(NODE_0), "not issued"),
    ] {
        let authority = std::fs::read(folder.path().join("ca.crt")).unwrap();
        write(folder.path(), &issued);
        std::fs::write(folder.path().join("ca.crt"), authority).unwrap();
        let refusal = reloader.look(now, true).material.unwrap();
        assert!(refusal.observed().contains(reason), "{refusal}");
    }
    assert_eq!(meet(&server, &old.trust(NODE_1), NODE_0).await, (Ok(()), Ok(())));
    assert_eq!(keys.load().primary().id(), "k1");

    write(folder.path(), &new.issue(NODE_0));
    write_ring(&keyring_file, "k2");
    let first_key = keys.load().primary().tag();
    assert_eq!(reloader.look(now, true).material, None);
    assert_eq!(meet(&server, &new.trust(NODE_1), NODE_0).await, (Ok(()), Ok(())));
    assert!(
        meet(&server, &old.trust(NODE_1), NODE_0).await.0.is_err(),
        "roots are replaced too"
    );
    for (steps, primary, accepts_first) in [
        (0, "k1", true),
        (1, "k2", true),
        (1, "k2", true),
        (2, "k2", false),
    ] {
        let outcome = reloader.look(now + steps * reload::RING_STEP, true);
        let ring = keys.load();
        assert_eq!(
            (ring.primary().id(), ring.find(&first_key).is_some()),
            (primary, accepts_first)
        );
        assert_eq!(outcome.key_ring.is_some(), primary == "k1");
    }
}

/// Returns a certificate and key for a DNS name, as an external authority would issue them.
fn issued(name: &str, ends_in: i32) -> (String, String) {
    let mut params = rcgen::CertificateParams::new(vec![name.to_owned()]).unwrap();
    params.not_before = rcgen::date_time_ymd(2020, 1, 1);
    params.not_after = rcgen::date_time_ymd(ends_in, 1, 1);
    let key = rcgen::KeyPair::generate().unwrap();
    (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
}

#[test]
fn server_certificate_errors_name_their_file() {
    let (certificate, key) = issued("chat.example.com", 2021);
    let (_, other_key) = issued("chat.example.com", 2021);
    let read = |certificate: &str, key: &str| {
        ServerCertificate::from_pem(("tls.crt", certificate.as_bytes()), ("tls.key", key.as_bytes()))
    };
    let refused = |certificate: &str, key: &str| read(certificate, key).unwrap_err().to_string();
    assert_eq!(refused("", &key), "tls.crt contains no PEM certificate");
    assert_eq!(refused(&key, &key), "tls.crt contains no PEM certificate");
    assert!(
        refused(&certificate, &certificate).starts_with("tls.key contains no unencrypted PEM private key")
    );
    assert!(refused(&certificate, &other_key).starts_with("the key in tls.key does not match"));

    let good = read(&certificate, &key).unwrap();
    assert_eq!(good.name(), "chat.example.com");
    assert!(good.check_time(good.not_before()).is_ok());
    let ended = good.check_time(good.not_after()).unwrap_err();
    assert_eq!(ended.cause().code, "TIM-N132");
    assert!(ended.to_string().contains("01 Jan 2021"), "{ended}");
    let early = good.check_time(good.not_before() - 1).unwrap_err();
    assert_eq!(early.cause().code, "TIM-N131");
}

/// A verifier that accepts every certificate, to see which one is presented.
#[derive(Debug)]
struct Curious;

impl rustls::client::danger::ServerCertVerifier for Curious {
    fn verify_server_cert(
        &self,
        _: &rustls_pki_types::CertificateDer<'_>,
        _: &[rustls_pki_types::CertificateDer<'_>],
        _: &rustls_pki_types::ServerName<'_>,
        _: &[u8],
        _: rustls_pki_types::UnixTime,
    ) -> Result<rustls::client::danger::ServerCertVerified, rustls::Error> {
        Ok(rustls::client::danger::ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &rustls_pki_types::CertificateDer<'_>,
        _: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &rustls_pki_types::CertificateDer<'_>,
        _: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        provider.signature_verification_algorithms.supported_schemes()
    }
}

#[tokio::test]
async fn issued_certificate_is_served_unless_sni_names_the_node() {
    let (certificate, key) = issued("chat.example.com", 2021);
    let issued = ServerCertificate::from_pem(("c", certificate.as_bytes()), ("k", key.as_bytes())).unwrap();
    let node = Authority::new().trust(NODE_0);
    let server = Arc::new(node.server_config_with(&issued).unwrap());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let client = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Curious))
        .with_no_client_auth();
    let connector = tokio_rustls::TlsConnector::from(Arc::new(client));
    for (asked, shown) in [
        ("chat.example.com", "dns"),
        ("localhost", "dns"),
        ("127.0.0.1", "dns"),
        ("chat-0", NODE_0),
    ] {
        let (near, far) = tokio::io::duplex(1 << 16);
        let acceptor = tokio_rustls::TlsAcceptor::from(server.clone());
        let name = rustls_pki_types::ServerName::try_from(asked).unwrap();
        let (client, _server) =
            tokio::try_join!(connector.connect(name, near), acceptor.accept(far)).unwrap();
        let presented = client.get_ref().1.peer_certificates().unwrap()[0].clone();
        let identity = PeerIdentity::of_certificate(&presented);
        let identity = identity.map_or_else(|_| "dns".to_owned(), |identity| identity.to_string());
        assert_eq!(identity, shown, "{asked}");
    }
}
