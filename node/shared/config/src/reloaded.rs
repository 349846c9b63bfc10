//! A credential that is reloaded from files. The value in use is kept until its replacement has worked.

use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How often an idle node tries a replacement at a service that bills or limits requests.
pub const TRIAL_INTERVAL: Duration = Duration::from_secs(10);

/// What the result of a request shows about its credential.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trial {
    /// The server accepted it.
    Worked,
    /// Another value might have worked. The reason must not quote the credential.
    Failed(String),
    /// No value would have worked.
    Inconclusive,
}

/// Why the files' content is not in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Never quotes the credential.
    pub reason: String,
    /// False if the files have never been readable.
    pub previous_in_use: bool,
}

/// A [`Reloaded`] of any type, for the task that reports refusals.
pub trait Input: fmt::Debug + Send + Sync {
    /// Reads the files, and allows one more trial of a refused value.
    fn poll(&self) -> Option<Refusal>;
}

type Reader<T> = Box<dyn FnMut() -> Result<T, String> + Send>;

/// The value in use, and the files' current content.
pub struct Reloaded<T> {
    reader: Mutex<Reader<T>>,
    state: Mutex<State<T>>,
}

struct State<T> {
    /// The last value that has worked, or else the first that was readable.
    kept: Option<T>,
    read: Result<T, String>,
    /// Why `read` failed where `kept` worked.
    refusal: Option<String>,
    /// Whether the next request tries the replacement first.
    is_due: bool,
}

impl<T: PartialEq> State<T> {
    fn replacement(&self) -> Option<&T> {
        self.read
            .as_ref()
            .ok()
            .filter(|read| Some(*read) != self.kept.as_ref())
    }
}

impl<T: Clone + PartialEq> Reloaded<T> {
    /// Reads the first value. `copy` has worked before the node started, and is kept until the files' value
    /// works.
    pub fn new(copy: Option<T>, mut reader: impl FnMut() -> Result<T, String> + Send + 'static) -> Self {
        let read = reader();
        let state = State {
            kept: copy.or_else(|| read.clone().ok()),
            read,
            refusal: None,
            is_due: true,
        };
        Self {
            reader: Mutex::new(Box::new(reader)),
            state: Mutex::new(state),
        }
    }

    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the files again.
    pub fn reload(&self) {
        let mut reader = self.reader.lock().unwrap_or_else(PoisonError::into_inner);
        let read = reader();
        let mut state = self.state();
        if state.read != read {
            let kept = state.kept.take().or_else(|| read.clone().ok());
            *state = State {
                kept,
                read,
                refusal: None,
                is_due: true,
            };
        }
    }

    /// Returns the value in use.
    ///
    /// # Errors
    /// The files have never been readable.
    pub fn current(&self) -> Result<T, String> {
        let state = self.state();
        state.kept.clone().map_or_else(|| state.read.clone(), Ok)
    }

    /// Returns the files' value if it has not worked yet.
    pub fn replacement(&self) -> Option<T> {
        self.state().replacement().cloned()
    }

    /// Returns the last readable value, for a credential that the node cannot try.
    ///
    /// # Errors
    /// The files have never been readable.
    pub fn adopt_untried(&self) -> Result<T, String> {
        if let Some(new) = self.replacement() {
            self.conclude(new, None);
        }
        self.current()
    }

    /// Makes a request. While there is a replacement, a request that fails is repeated with the other value.
    /// If both fail, the result is the replacement's.
    ///
    /// # Errors
    /// The files have never been readable.
    pub async fn attempt<R, F: Future<Output = R>>(
        &self,
        request: impl Fn(T) -> F,
        trial: fn(&R) -> Trial,
    ) -> Result<R, String> {
        // In this order, so that a concurrent adoption cannot hide the new value.
        let new = self.replacement();
        let kept = self.current()?;
        let Some(new) = new else {
            return Ok(request(kept).await);
        };
        let is_due = std::mem::take(&mut self.state().is_due);
        if !is_due {
            let result = request(kept.clone()).await;
            if !matches!(trial(&result), Trial::Failed(_)) {
                return Ok(result);
            }
        }
        let result = request(new.clone()).await;
        match trial(&result) {
            Trial::Worked => self.conclude(new, None),
            Trial::Failed(reason) if is_due => {
                let fallback = request(kept).await;
                match trial(&fallback) {
                    Trial::Worked => self.conclude(new, Some(reason)),
                    Trial::Failed(_) => return Ok(result),
                    Trial::Inconclusive => {}
                }
                return Ok(fallback);
            }
            Trial::Failed(_) | Trial::Inconclusive => {}
        }
        Ok(result)
    }

    /// Adopts or refuses a value, unless the files have changed during its trial.
    fn conclude(&self, tried: T, refusal: Option<String>) {
        let mut state = self.state();
        if state.replacement() == Some(&tried) {
            if refusal.is_none() {
                state.kept = Some(tried);
            }
            state.refusal = refusal;
        }
    }
}

impl<T: Clone + PartialEq + Send> Input for Reloaded<T> {
    fn poll(&self) -> Option<Refusal> {
        self.reload();
        let mut state = self.state();
        state.is_due = true;
        let reason = state.read.as_ref().err().or(state.refusal.as_ref())?.clone();
        Some(Refusal {
            reason,
            previous_in_use: state.kept.is_some(),
        })
    }
}

/// Prints no value, because each is a secret.
impl<T> fmt::Debug for Reloaded<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Reloaded").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use std::sync::Arc;
    use std::task::{Context, Poll, Waker};

    /// Returns the values that one request sends to a server that accepts those in `accepted`.
    fn sent(input: &Reloaded<char>, accepted: &str) -> String {
        let sent = RefCell::new(String::new());
        let request = |value| {
            sent.borrow_mut().push(value);
            std::future::ready(match accepted {
                "down" => Trial::Inconclusive,
                _ if accepted.contains(value) => Trial::Worked,
                _ => Trial::Failed(format!("not {value}")),
            })
        };
        let attempt = std::pin::pin!(input.attempt(request, Trial::clone));
        let result = attempt.poll(&mut Context::from_waker(Waker::noop()));
        let sent = sent.take();
        let has_worked = result == Poll::Ready(Ok(Trial::Worked));
        assert_eq!(has_worked, sent.chars().any(|value| accepted.contains(value)));
        sent
    }

    #[test]
    fn value_is_kept_until_its_replacement_has_worked() {
        let file = Arc::new(Mutex::new(None));
        let read = Arc::clone(&file);
        let input = Reloaded::new(None, move || {
            read.lock().unwrap().ok_or_else(|| "missing".to_owned())
        });
        // The file, the values that the server accepts, those that two requests send, and the refusal.
        for step @ (content, accepted, expected, refusal) in [
            (None, "a", ["", ""], Some(("missing", false))),
            (Some('a'), "a", ["a", "a"], None),
            (None, "a", ["a", "a"], Some(("missing", true))),
            (Some('b'), "a", ["ba", "a"], Some(("not b", true))),
            (Some('a'), "down", ["a", "a"], None),
            (Some('b'), "down", ["b", "a"], None),
            (Some('b'), "", ["ba", "ab"], None),
            (Some('b'), "a", ["ba", "a"], Some(("not b", true))),
            (Some('b'), "ab", ["b", "b"], None),
            (Some('b'), "a", ["b", "b"], None),
        ] {
            *file.lock().unwrap() = content;
            input.reload();
            assert_eq!(
                [sent(&input, accepted), sent(&input, accepted)],
                expected,
                "{step:?}"
            );
            let found = input.poll();
            let found = found
                .as_ref()
                .map(|found| (found.reason.as_str(), found.previous_in_use));
            assert_eq!(found, refusal, "{step:?}");
        }
        *file.lock().unwrap() = Some('c');
        input.reload();
        let requests = ["b", "c", "c"].map(|accepted| sent(&input, accepted));
        assert_eq!(
            requests,
            ["cb", "bc", "c"],
            "the server switches between two polls"
        );
    }
}
