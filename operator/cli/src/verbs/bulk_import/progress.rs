//! Shows how many records are done: as a bar on a terminal, and otherwise as periodic lines.

use crate::terminal::{Terminal, sanitize};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use parking_lot::Mutex;
use std::time::{Duration, Instant};
use tim_import_format::Mode;

const LINE_INTERVAL: Duration = Duration::from_secs(5);

pub(super) fn verb(mode: Mode) -> &'static str {
    match mode {
        Mode::Apply => "Importing",
        Mode::Validate => "Checking",
        Mode::Compare => "Comparing",
    }
}

pub(crate) struct Progress<'a> {
    terminal: &'a Terminal,
    bar: ProgressBar,
    verb: &'static str,
    last_line: Mutex<Option<Instant>>,
}

impl<'a> Progress<'a> {
    /// `total` is an estimate.
    pub(crate) fn new(terminal: &'a Terminal, verb: &'static str, total: Option<u64>) -> Self {
        let target = if terminal.can_redraw() && total != Some(0) {
            ProgressDrawTarget::stderr()
        } else {
            ProgressDrawTarget::hidden()
        };
        let template = match total {
            Some(_) => "{msg} [{bar:30}] {human_pos} of {human_len} records, {eta} left",
            None => "{msg} {human_pos} records",
        };
        let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
        let bar = ProgressBar::with_draw_target(total, target)
            .with_style(style.progress_chars("=> "))
            .with_message(verb)
            .with_finish(ProgressFinish::AndClear);
        Self {
            terminal,
            bar,
            verb,
            last_line: Mutex::new(None),
        }
    }

    pub(crate) fn advance(&self, records: usize) {
        self.bar.inc(records as u64);
        let done = self.bar.position();
        if self.bar.length().is_some_and(|total| total < done) {
            self.bar.set_length(done);
        }
        let mut last_line = self.last_line.lock();
        if !self.terminal.can_redraw() && last_line.is_none_or(|last| last.elapsed() >= LINE_INTERVAL) {
            *last_line = Some(Instant::now());
            let total = self.bar.length().map(|total| format!(" of {total}"));
            self.terminal.message(format!(
                "{}: {done}{} records",
                self.verb,
                total.unwrap_or_default()
            ));
        }
    }

    /// Prints a line, which may quote the input, above the bar.
    pub(crate) fn message(&self, line: &str) {
        self.bar.suspend(|| self.terminal.message(sanitize(line)));
    }
}
