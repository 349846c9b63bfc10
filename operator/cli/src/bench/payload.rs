//! The text of a benchmark message: sequence number, send time, run ID and padding.

use std::sync::LazyLock;
use std::time::Duration;

/// Identifies this process's messages. A login also delivers the unconfirmed ones of earlier runs.
static RUN: LazyLock<String> = LazyLock::new(|| format!("{:08x}", rand::random::<u32>()));

/// Returns `SEQUENCE NANOSECONDS RUN`, padded with dots to `bytes`.
pub(super) fn write(sequence: u64, since_start: Duration, bytes: usize) -> String {
    let mut text = format!("{sequence} {} {} ", since_start.as_nanos(), *RUN);
    while text.len() < bytes {
        text.push('.');
    }
    text
}

/// Returns the sequence and time of a payload, unless another run wrote it.
pub(super) fn read(text: &str) -> Option<(u64, Duration)> {
    let mut parts = text.split(' ');
    let sequence = parts.next()?.parse().ok()?;
    let nanoseconds = parts.next()?.parse().ok()?;
    (parts.next()? == *RUN).then(|| (sequence, Duration::from_nanos(nanoseconds)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payload_has_requested_length_and_round_trips() {
        let text = write(42, Duration::from_nanos(77), 64);
        assert_eq!(text.len(), 64);
        assert_eq!(read(&text), Some((42, Duration::from_nanos(77))));
        assert_eq!(read("probe"), None);
    }

    #[test]
    fn payload_of_another_run_is_ignored() {
        let text = write(3, Duration::from_secs(1), 16);
        assert_eq!(read(&text.replace(&*RUN, "earlier")), None);
    }
}
