//! Log output, as JSON or text. It goes to stderr, because stdout is reserved for results.

use crate::environment::Environment;
use std::fs::File;
use std::io::IsTerminal;
use tracing_subscriber::filter::{Directive, LevelFilter};
use tracing_subscriber::fmt::time::SystemTime;
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{EnvFilter, Layer};

pub(crate) type BoxedLayer<S> = Box<dyn Layer<S> + Send + Sync>;

/// Libraries that log every unreachable or misbehaving peer. The node reports what matters once. A filter
/// that names one of them enables it again. PostgreSQL sends a notice for each `IF NOT EXISTS` that skips.
const QUIET: &str = "openraft=off,libp2p=off,yamux=off,sqlx::postgres::notice=warn";

/// Builds the filter from `RUST_LOG`, or else from the configuration. A mistake in it never hides warnings.
pub(crate) fn filter(configured: &str, environment: &Environment) -> EnvFilter {
    let (source, text) = match environment.get("RUST_LOG") {
        Some(text) => ("RUST_LOG", text),
        None => ("the log filter", configured),
    };
    let mut filter = EnvFilter::new(QUIET);
    let mut default = LevelFilter::WARN;
    let mut explicit_default = None;
    for written in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        if let Some(level) = level(written) {
            explicit_default = Some(level);
        } else if let Some(directive) = directive(written) {
            filter = filter.add_directive(directive);
        } else {
            default = LevelFilter::INFO;
            environment.warn(format!(
                "{source}: {written:?} is ignored; valid: LEVEL or TARGET=LEVEL, with the levels off, error, warn, \
                 info, debug and trace"
            ));
        }
    }
    filter.add_directive(explicit_default.unwrap_or(default).into())
}

/// Parses a level, including the names that other logging libraries use.
fn level(name: &str) -> Option<LevelFilter> {
    match name.trim().to_ascii_lowercase().as_str() {
        "" => None,
        "warning" => Some(LevelFilter::WARN),
        "information" | "notice" => Some(LevelFilter::INFO),
        "err" | "fatal" | "critical" => Some(LevelFilter::ERROR),
        other => other.parse().ok(),
    }
}

fn directive(written: &str) -> Option<Directive> {
    match written.rsplit_once('=').filter(|_| !written.ends_with(']')) {
        Some((target, name)) => format!("{}={}", target.trim(), level(name)?).parse().ok(),
        // `RUST_LOG` syntax takes any other word for a target, but a single word is more likely a misspelt
        // level.
        None if written.contains(['_', ':', '[']) => written.parse().ok(),
        None => None,
    }
}

pub(crate) fn layer<S>(json: bool, file: Option<File>) -> BoxedLayer<S>
where
    S: tracing::Subscriber + for<'span> LookupSpan<'span>,
{
    let colour = file.is_none() && std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    let writer = file.map_or_else(|| BoxMakeWriter::new(std::io::stderr), BoxMakeWriter::new);
    let base = tracing_subscriber::fmt::layer()
        .with_writer(writer)
        .with_timer(SystemTime)
        .with_ansi(colour);
    if json {
        base.json()
            .flatten_event(true)
            .with_current_span(true)
            .with_span_list(false)
            .boxed()
    } else {
        base.with_target(false).boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn openraft_logs_are_off_unless_the_filter_names_it() {
        let shown = |text: &str| filter(text, &Environment::default()).to_string();
        assert!(shown("info").contains("openraft=off"));
        let named = shown("info,openraft=debug");
        assert!(
            named.contains("openraft=debug") && !named.contains("openraft=off"),
            "{named}"
        );
        assert!(shown("no=such=level").contains("info"));
    }

    #[test]
    fn mistakes_in_a_filter_never_hide_warnings() {
        for (written, expected, warnings) in [
            ("warning", "warn", 0),
            (" WARNING ", "warn", 0),
            ("error", "error", 0),
            ("info, tim_node = Warning", "info,tim_node=warn", 0),
            ("tim_node=debug", "warn,tim_node=debug", 0),
            ("inof", "info", 1),
            ("debug,tim_node=loud", "debug", 1),
        ] {
            let environment = Environment::default();
            let actual = filter(written, &environment).to_string();
            assert_eq!(
                actual,
                EnvFilter::new(format!("{QUIET},{expected}")).to_string(),
                "{written}"
            );
            assert_eq!(environment.into_warnings().len(), warnings, "{written}");
        }
    }
}
