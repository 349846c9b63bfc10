//! Certificate metrics.

use tim_telemetry::{Gauge, attribute, gauge, names};

pub(crate) struct CertificateMetrics {
    not_after: Gauge,
}

impl Default for CertificateMetrics {
    fn default() -> Self {
        Self {
            not_after: gauge(&names::CERTIFICATE_NOT_AFTER),
        }
    }
}

impl CertificateMetrics {
    pub(crate) fn not_after(&self, unix_seconds: i64) {
        self.not_after.record(
            unix_seconds as f64,
            &[attribute(&names::CERTIFICATE_PURPOSE, "peer")],
        );
    }
}
