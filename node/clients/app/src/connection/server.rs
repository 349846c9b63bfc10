//! The server's addresses and certificate authorities.

use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::BuilderVerifierExt as _;
use tim_client::{Address, Server};

use crate::{Config, Error, Result};

/// Returns the server at these URLs, with the configuration's trust.
pub(crate) fn at(urls: &str, config: &Config) -> Result<Server> {
    let mut server: Server = urls.parse().map_err(Error::invalid)?;
    if let Some(authorities) = &config.certificate_authorities {
        return server.trusting(authorities.as_bytes()).map_err(Error::invalid);
    }
    if server.addresses.iter().any(Address::tls) {
        let failed = |error| {
            Error::invalid(format!(
                "cannot use the platform's certificates ({error}); set certificate_authorities"
            ))
        };
        server.tls = Some(Arc::new(public_trust().map_err(failed)?));
    }
    Ok(server)
}

/// Returns the TLS configuration for a server whose URL is not known yet.
pub(crate) fn trust(config: &Config) -> Result<Option<Arc<ClientConfig>>> {
    Ok(at("wss://partner.invalid:443", config)?.tls)
}

fn public_trust() -> Result<ClientConfig, rustls::Error> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    // Android's verifier panics unless the app has handed it the JVM, which the bindings cannot do.
    let builder = if cfg!(target_os = "android") {
        let roots = webpki_roots::TLS_SERVER_ROOTS.to_vec();
        builder.with_root_certificates(RootCertStore { roots })
    } else {
        builder.with_platform_verifier()?
    };
    Ok(builder.with_no_client_auth())
}

/// Appends other data centres. A server with TLS gains no plain address, which would get the credential.
pub(crate) fn add_data_centers(server: &mut Server, urls: &[String]) {
    let needs_tls = server.addresses.iter().any(Address::tls);
    for address in urls.iter().filter_map(|url| url.parse::<Address>().ok()) {
        let is_usable = if address.tls() {
            server.tls.is_some()
        } else {
            !needs_tls
        };
        if is_usable && !server.addresses.contains(&address) {
            server.addresses.push(address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failover_never_drops_tls() {
        for (urls, count) in [("ws://east:1", 2), ("wss://east:1", 1)] {
            let mut server = urls.parse().unwrap();
            add_data_centers(&mut server, &["ws://east:1".into(), "ws://west:1".into()]);
            assert_eq!(server.addresses.len(), count);
        }
    }
}
