//! The text of an error with its causes.

use std::error::Error;

/// Formats an error and its sources, the innermost last. Text that one layer repeats from the next appears
/// once.
///
/// Report every failed outbound request with it: HTTP and gRPC clients keep a refused connection or an
/// untrusted certificate out of their own message.
pub fn chain(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    for source in std::iter::successors(error.source(), |&error| error.source()) {
        let layer = source.to_string();
        if !text.contains(&layer) {
            text.push_str(": ");
            text.push_str(&layer);
        }
    }
    text
}
