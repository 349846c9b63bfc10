//! Passes the log to an app that has no `tracing` subscriber, as in Python, Kotlin and Swift.

use std::fmt::{Debug, Write as _};
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::field::Field;
use tracing::{Event, Level, Metadata, Subscriber, span};

use crate::{Error, Result};

static LOGGER: Mutex<Option<(Arc<dyn Logger>, LogLevel)>> = Mutex::new(None);

/// The importance of a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum LogLevel {
    /// A failure that needs an action.
    Error,
    /// A failure that the user may notice.
    Warn,
    /// A change of the connection.
    Info,
    /// Retries and other details.
    Debug,
}

/// Receives log lines. They hold no message content, login names or secrets.
#[cfg_attr(feature = "uniffi", uniffi::export(with_foreign))]
pub trait Logger: Send + Sync {
    /// Is called on any thread, and must neither block nor throw.
    fn log(&self, level: LogLevel, text: String);
}

/// Sends the lines of all messengers, down to `level`, to a logger that replaces the previous one.
#[cfg_attr(feature = "uniffi", uniffi::export)]
pub fn set_logger(logger: Arc<dyn Logger>, level: LogLevel) -> Result<()> {
    let mut current = LOGGER.lock();
    if current.is_none() && tracing::subscriber::set_global_default(Forwarder).is_err() {
        return Err(Error::invalid(
            "this process has a tracing subscriber; read the log there",
        ));
    }
    *current = Some((logger, level));
    Ok(())
}

struct Forwarder;

impl Subscriber for Forwarder {
    /// Other crates may log frames.
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && metadata.target().starts_with("tim_")
    }

    fn event(&self, event: &Event<'_>) {
        let level = match *event.metadata().level() {
            Level::ERROR => LogLevel::Error,
            Level::WARN => LogLevel::Warn,
            Level::INFO => LogLevel::Info,
            _ => LogLevel::Debug,
        };
        let Some((logger, _)) = LOGGER.lock().clone().filter(|(_, lowest)| level <= *lowest) else {
            return;
        };
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            let _ = match field.name() {
                "message" => write!(text, "{value:?}"),
                name => write!(text, " {name}={value:?}"),
            };
        });
        logger.log(level, text);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Logger for Mutex<Vec<String>> {
        fn log(&self, level: LogLevel, text: String) {
            self.lock().push(format!("{level:?} {text}"));
        }
    }

    #[test]
    fn logger_gets_our_lines_down_to_its_level() {
        let lines = Arc::new(Mutex::new(Vec::new()));
        set_logger(lines.clone(), LogLevel::Info).unwrap();
        tracing::info!(count = 1, "probe");
        tracing::debug!("probe");
        tracing::warn!(target: "tungstenite", "probe");
        let mut lines = lines.lock();
        lines.retain(|line| line.contains("probe"));
        assert_eq!(*lines, ["Info probe count=1"]);
    }
}
