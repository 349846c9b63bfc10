//! The certificate authorities that the operating system trusts.

use rustls_pki_types::CertificateDer;
use std::io;

/// Reads the system's CA certificates, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`. Blocks.
///
/// # Errors
/// If there are none. The error lists the files that could not be read.
pub fn load() -> io::Result<Vec<CertificateDer<'static>>> {
    let rustls_native_certs::CertificateResult { certs, errors, .. } =
        rustls_native_certs::load_native_certs();
    if certs.is_empty() {
        let reason = format!("no native root CA certificates found (errors: {errors:?})");
        return Err(io::Error::other(reason));
    }
    Ok(certs)
}
