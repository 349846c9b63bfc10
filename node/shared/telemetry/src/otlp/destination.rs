//! Resolves one signal's exporter settings as the OTLP exporter specification describes.

use super::tls::TlsFiles;
use crate::environment::Environment;
use hyper::Uri;
use hyper::header::{HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;
use std::path::PathBuf;
use std::time::Duration;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
/// Upper limit of the export timeout. It also replaces 0, which the specification defines as unlimited.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Signal {
    Traces,
    Metrics,
    Logs,
}

impl Signal {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Traces => "traces",
            Self::Metrics => "metrics",
            Self::Logs => "logs",
        }
    }
}

/// The protocol and the endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Transport {
    Grpc(Uri),
    /// gRPC to a `unix:` address.
    GrpcSocket(String),
    /// `http/protobuf`. The URL includes the signal's path.
    Http(Uri),
}

/// Where and how one signal is exported. The exporter library reads headers and compression itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Destination {
    pub(crate) transport: Transport,
    pub(crate) timeout: Duration,
    pub(super) tls: TlsFiles,
}

impl Destination {
    /// Returns `None` if the signal is not exported. `configured` is the endpoint from the configuration, or
    /// empty.
    pub(crate) fn resolve(signal: Signal, configured: &str, environment: &Environment) -> Option<Self> {
        let options = Options { signal, environment };
        if !options.is_enabled() {
            return None;
        }
        let transport = options.transport(configured)?;
        options.check_headers();
        options.check_compression(&transport);
        let tls = options.tls_files();
        let is_https = matches!(&transport, Transport::Grpc(uri) | Transport::Http(uri) if uri.scheme_str() == Some("https"));
        if !is_https && tls != TlsFiles::default() {
            environment.warn(format!(
                "the OTLP certificate variables are ignored for {}, whose endpoint is not https://",
                signal.name()
            ));
        }
        Some(Self {
            transport,
            timeout: options.timeout(),
            tls,
        })
    }
}

/// The variables that apply to one signal.
struct Options<'a> {
    signal: Signal,
    environment: &'a Environment,
}

impl<'a> Options<'a> {
    fn variable(&self, name: String) -> Option<(String, &'a str)> {
        self.environment.get(&name).map(|value| (name, value))
    }

    fn specific(&self, option: &str) -> Option<(String, &'a str)> {
        let signal = self.signal.name().to_ascii_uppercase();
        self.variable(format!("OTEL_EXPORTER_OTLP_{signal}_{option}"))
    }

    /// Returns the name and value of the signal's own variable, or else of the general one.
    fn get(&self, option: &str) -> Option<(String, &'a str)> {
        self.specific(option)
            .or_else(|| self.variable(format!("OTEL_EXPORTER_OTLP_{option}")))
    }

    fn is_enabled(&self) -> bool {
        if self.environment.get("OTEL_SDK_DISABLED").is_some_and(is_true) {
            return false;
        }
        let name = format!("OTEL_{}_EXPORTER", self.signal.name().to_ascii_uppercase());
        let Some((name, listed)) = self.variable(name) else {
            return true;
        };
        let mut enabled = false;
        for exporter in listed.split(',').map(|name| name.trim().to_ascii_lowercase()) {
            match exporter.as_str() {
                "otlp" => enabled = true,
                "none" | "" => {}
                // Always available at /metrics.
                "prometheus" if self.signal == Signal::Metrics => {}
                other => self.environment.warn(format!(
                    "{name}: the exporter {other:?} is not supported; valid: otlp, none"
                )),
            }
        }
        enabled
    }

    fn is_http(&self) -> bool {
        let Some((name, value)) = self.get("PROTOCOL") else {
            return false;
        };
        let protocol = value.to_ascii_lowercase();
        // An OTLP/HTTP endpoint is the better guess for `http/json` and `http`.
        let is_http = protocol.starts_with("http");
        let used = if is_http { "http/protobuf" } else { "grpc" };
        if protocol != used {
            self.environment.warn(format!(
                "{name}: {value:?} is not supported, so {used} is used; valid: grpc, http/protobuf"
            ));
        }
        is_http
    }

    fn transport(&self, configured: &str) -> Option<Transport> {
        let specific = self.specific("ENDPOINT");
        let is_base = specific.is_none();
        let configured =
            (!configured.is_empty()).then(|| ("the configured OTLP endpoint".to_owned(), configured));
        let (name, endpoint) = specific.or(configured).or_else(|| self.get("ENDPOINT"))?;
        let is_http = self.is_http();
        if !is_http && endpoint.starts_with("unix:") {
            return Some(Transport::GrpcSocket(endpoint.to_owned()));
        }
        let mut url = match self.get("INSECURE") {
            _ if endpoint.contains("://") => endpoint.to_owned(),
            Some((_, insecure)) if is_true(insecure) => format!("http://{endpoint}"),
            _ => format!("https://{endpoint}"),
        };
        if is_http && is_base {
            let (base, query) = url.split_at(url.find('?').unwrap_or(url.len()));
            url = format!("{}/v1/{}{query}", base.trim_end_matches('/'), self.signal.name());
        }
        match parse_url(&url) {
            Ok(uri) if is_http => Some(Transport::Http(uri)),
            Ok(uri) => Some(Transport::Grpc(uri)),
            // The value is not shown because it may contain credentials.
            Err(reason) => {
                let signal = self.signal.name();
                self.environment
                    .warn(format!("{name} {reason}; {signal} are not exported"));
                None
            }
        }
    }

    fn timeout(&self) -> Duration {
        let Some((name, value)) = self.get("TIMEOUT") else {
            return TIMEOUT_DEFAULT;
        };
        match value.parse() {
            Ok(0) => TIMEOUT_MAX,
            Ok(millis) => Duration::from_millis(millis).min(TIMEOUT_MAX),
            Err(_) => {
                self.environment.warn(format!(
                    "{name}: {value:?} is not a number of milliseconds and is ignored"
                ));
                TIMEOUT_DEFAULT
            }
        }
    }

    fn tls_files(&self) -> TlsFiles {
        let file = |option| self.get(option).map(|(_, path)| PathBuf::from(path));
        let certificate = file("CLIENT_CERTIFICATE");
        let key = file("CLIENT_KEY");
        if certificate.is_some() != key.is_some() {
            self.environment.warn(
                "no client certificate is sent unless both OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and \
                 OTEL_EXPORTER_OTLP_CLIENT_KEY are set"
                    .to_owned(),
            );
        }
        TlsFiles {
            trusted: file("CERTIFICATE"),
            identity: certificate.zip(key),
        }
    }

    /// The exporter library skips malformed headers silently. Values are secrets, so only the position is
    /// reported.
    fn check_headers(&self) {
        let Some((name, headers)) = self.get("HEADERS") else {
            return;
        };
        for (index, header) in headers.split_terminator(',').enumerate() {
            let is_valid = header.split_once('=').is_some_and(|(key, value)| {
                let value: Vec<u8> = percent_decode_str(value.trim()).collect();
                HeaderName::try_from(key.trim()).is_ok()
                    && !value.is_empty()
                    && HeaderValue::from_bytes(&value).is_ok()
            });
            if !is_valid {
                let position = index + 1;
                self.environment.warn(format!(
                    "{name}: entry {position} is not a valid NAME=VALUE header and is ignored"
                ));
            }
        }
    }

    fn check_compression(&self, transport: &Transport) {
        let Some((name, value)) = self.get("COMPRESSION") else {
            return;
        };
        let is_gzip = value.eq_ignore_ascii_case("gzip") && matches!(transport, Transport::Http(_));
        if !is_gzip && !value.eq_ignore_ascii_case("none") {
            self.environment.warn(format!(
                "{name}: {value:?} is not supported and is ignored; valid: none, or gzip with http/protobuf"
            ));
        }
    }
}

fn is_true(value: &str) -> bool {
    value.eq_ignore_ascii_case("true")
}

fn parse_url(url: &str) -> Result<Uri, &'static str> {
    const MALFORMED: &str = "is not an http:// or https:// URL";
    let uri: Uri = url.parse().map_err(|_| MALFORMED)?;
    let authority = uri.authority().ok_or(MALFORMED)?;
    if authority.as_str().contains('@') {
        return Err("contains credentials, which belong in OTEL_EXPORTER_OTLP_HEADERS");
    }
    let is_port_valid = authority.port().is_some() || authority.as_str() == authority.host();
    match uri.scheme_str() {
        Some("http" | "https") if is_port_valid && !authority.host().is_empty() => Ok(uri),
        _ => Err(MALFORMED),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";
    const LOGS_ENDPOINT: &str = "OTEL_EXPORTER_OTLP_LOGS_ENDPOINT";
    const PROTOCOL: &str = "OTEL_EXPORTER_OTLP_PROTOCOL";
    const HTTP: (&str, &str) = (PROTOCOL, "http/protobuf");

    /// The destination of logs as `PROTOCOL URL`, and the warnings.
    fn resolve(configured: &str, variables: &[(&str, &str)]) -> (String, String) {
        let environment = Environment::of(variables);
        let destination = Destination::resolve(Signal::Logs, configured, &environment);
        let shown = match destination.map(|destination| destination.transport) {
            Some(Transport::Grpc(uri)) => format!("grpc {uri}"),
            Some(Transport::GrpcSocket(path)) => format!("grpc {path}"),
            Some(Transport::Http(uri)) => format!("http {uri}"),
            None => "off".to_owned(),
        };
        (shown, environment.into_warnings().join("\n"))
    }

    #[test]
    fn endpoints_resolve_as_specified() {
        let insecure = ("OTEL_EXPORTER_OTLP_INSECURE", "TRUE");
        for (configured, variables, expected) in [
            ("", &[][..], "off"),
            ("", &[("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://t")], "off"),
            (
                "",
                &[(ENDPOINT, "http://e:1"), (LOGS_ENDPOINT, "")],
                "grpc http://e:1/",
            ),
            ("http://c", &[(ENDPOINT, "http://e")], "grpc http://c/"),
            (
                "http://c",
                &[(LOGS_ENDPOINT, "https://[::1]:2")],
                "grpc https://[::1]:2/",
            ),
            ("", &[(ENDPOINT, "e:4317")], "grpc https://e:4317/"),
            ("", &[(ENDPOINT, "e:4317"), insecure], "grpc http://e:4317/"),
            ("https://c", &[insecure], "grpc https://c/"),
            ("", &[(ENDPOINT, "unix:///run/otel")], "grpc unix:///run/otel"),
            ("http://c:4318", &[HTTP], "http http://c:4318/v1/logs"),
            (
                "",
                &[HTTP, (ENDPOINT, "https://e/otlp/?a=b")],
                "http https://e/otlp/v1/logs?a=b",
            ),
            ("", &[HTTP, (LOGS_ENDPOINT, "http://l/in")], "http http://l/in"),
            (
                "http://c",
                &[HTTP, ("OTEL_EXPORTER_OTLP_LOGS_PROTOCOL", "gRPC")],
                "grpc http://c/",
            ),
            ("http://c", &[("OTEL_SDK_DISABLED", "TRUE")], "off"),
            ("http://c", &[("OTEL_LOGS_EXPORTER", "None")], "off"),
            ("http://c", &[("OTEL_LOGS_EXPORTER", "otlp")], "grpc http://c/"),
        ] {
            let expected = (expected.to_owned(), String::new());
            assert_eq!(resolve(configured, variables), expected, "{variables:?}");
        }
    }

    #[test]
    fn unusable_values_are_reported_without_their_secrets() {
        for (variable, expected) in [
            ((LOGS_ENDPOINT, "https://user:secret@l"), "off"),
            ((LOGS_ENDPOINT, "http://l:port"), "off"),
            ((LOGS_ENDPOINT, "ftp://l"), "off"),
            (("OTEL_LOGS_EXPORTER", "console"), "off"),
            ((PROTOCOL, "http/json"), "http http://c/v1/logs"),
            ((PROTOCOL, "thrift"), "grpc http://c/"),
            (("OTEL_EXPORTER_OTLP_TIMEOUT", "10s"), "grpc http://c/"),
            (("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"), "grpc http://c/"),
            (
                ("OTEL_EXPORTER_OTLP_HEADERS", "a=b,Authorization: secret"),
                "grpc http://c/",
            ),
            (("OTEL_EXPORTER_OTLP_CLIENT_KEY", "/key"), "grpc http://c/"),
        ] {
            let (destination, warnings) = resolve("http://c", &[variable]);
            assert_eq!(destination, expected, "{variable:?}");
            assert!(
                warnings.contains(variable.0) && !warnings.contains("secret"),
                "{warnings}"
            );
        }
    }
}
