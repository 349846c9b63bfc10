//! Prints the supervisor's events: startup progress, and later the changes that matter to the user.

use crate::exit::Exit;
use crate::quantity::short_duration;
use crate::table::{WIDTH_MAX, wrap};
use crate::target::shown_path;
use crate::terminal::{Colour, Painted, Terminal};
use crate::verbs::version::VERSION;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tim_crds::document::Skipped;
use tim_local::changes::FieldChange;
use tim_local::databases::{self, DatabaseLocation};
use tim_local::directory::{ClusterDirectory, LocalDirectory};
use tim_local::documents::AppliedSource;
use tim_local::event::{Event, Step};
use tim_local::objects::ObjectStore;

/// Prefix of the line that completes a start.
pub(super) const READY: &str = "Ready in";
const SPINNER_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct EventPrinter {
    terminal: Terminal,
    began: Instant,
    waiting: ProgressBar,
    last_wait: String,
    /// The date of an earlier run's data, until it has been reported.
    kept: Option<String>,
    /// Whether running nodes were adopted. Their message counts date from their own start, and so are stale.
    adopted: bool,
    exit: Exit,
}

impl EventPrinter {
    pub(super) fn new(terminal: Terminal, began: Instant) -> Self {
        let target = if terminal.can_redraw() {
            ProgressDrawTarget::stderr()
        } else {
            ProgressDrawTarget::hidden()
        };
        let waiting = ProgressBar::with_draw_target(None, target);
        let style = ProgressStyle::with_template("  {spinner} {msg}")
            .unwrap_or_else(|_| ProgressStyle::default_spinner());
        let ticks = if terminal.unicode() {
            "⠋⠙⠹⠸⠼⠴⠦⠧⠇⠏ "
        } else {
            "|/-\\ "
        };
        waiting.set_style(style.tick_chars(ticks));
        Self {
            terminal,
            began,
            waiting,
            last_wait: String::new(),
            kept: None,
            adopted: false,
            exit: Exit::Done,
        }
    }

    pub(super) fn exit(&self) -> Exit {
        self.exit
    }

    /// Restarts the startup timer, to exclude the time spent at a prompt.
    pub(super) fn begin(&mut self) {
        self.began = Instant::now();
    }

    /// Prints the first line.
    pub(super) fn headline(&self, files: &[PathBuf], clusters: &[String]) {
        let files: Vec<String> = files.iter().map(|file| shown_path(file)).collect();
        self.terminal.message(format!(
            "tim {VERSION} · {} · TimCluster {}",
            files.join(", "),
            clusters.join(", ")
        ));
        self.terminal.message("");
    }

    /// Detects data from an earlier run. It is reported once its message count is known.
    pub(super) fn kept_data(&mut self, folder: &ClusterDirectory) {
        let newest = std::fs::read_dir(folder.data())
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|entry| entry.metadata().ok()?.modified().ok())
            .max()
            .and_then(|time| jiff::Timestamp::try_from(time).ok());
        self.kept = newest.map(|time| {
            let zoned = time.to_zoned(jiff::tz::TimeZone::system());
            zoned.strftime("%Y-%m-%d").to_string()
        });
    }

    fn tell_of_kept_data(&mut self, messages: Option<u64>) {
        if let Some(date) = self.kept.take() {
            self.above(&kept_text(&date, messages.filter(|_| !self.adopted)));
        }
    }

    /// Prints the result of applying the manifests.
    pub(super) fn applied(
        &mut self,
        applied: &AppliedSource,
        store: &ObjectStore,
        directory: &LocalDirectory,
    ) {
        let cluster = &applied.cluster.object;
        let name = cluster.metadata.name.clone().unwrap_or_default();
        let places = databases::places(store, &directory.cluster(&name), cluster).unwrap_or_default();
        let ranges = if let Some(managed) = &cluster.spec.managed_databases {
            cluster.spec.databases.len() + managed.count as usize
        } else if cluster.spec.partitioning.layout.is_empty() {
            places.len()
        } else {
            cluster.spec.partitioning.layout.len()
        };
        let mut parts = vec![
            plural(usize::try_from(cluster.spec.replicas).unwrap_or(0), "node"),
            plural(ranges, "partition"),
        ];
        // An unusable DSN is reported separately, as a problem.
        for kind in places.iter().filter_map(DatabaseLocation::known_kind) {
            if !parts.iter().any(|part| part == kind) {
                parts.push(kind.to_owned());
            }
        }
        self.step("configuration valid", &parts.join(", "));
        for change in &applied.cluster.reverted {
            self.note(&format!("{change}: the manifest overrides an earlier command"));
        }
        for change in applied
            .cluster
            .changes
            .iter()
            .filter(|change| !applied.cluster.reverted.contains(change))
        {
            self.note(&format!("{change}: changed in the manifest"));
        }
        for change in &applied.kept_size {
            self.note(&format!(
                "{change}: kept from tim scale, until the manifest changes it"
            ));
        }
        if !applied.kept_databases.is_empty() {
            self.note(&format!(
                "{} kept: created by tim scale, split or move; tim database remove removes unused ones",
                applied.kept_databases.join(", ")
            ));
        }
        self.skipped(&applied.skipped);
    }

    fn skipped(&self, skipped: &[Skipped]) {
        if !skipped.is_empty() {
            let names: Vec<String> = skipped
                .iter()
                .map(|document| format!("{} {}", document.kind, document.name))
                .collect();
            self.note(&format!("skipped (Kubernetes only): {}", names.join(", ")));
        }
    }

    fn note(&self, text: &str) {
        for line in wrap(text, WIDTH_MAX - 4) {
            self.above(&format!("    {line}"));
        }
    }

    fn step(&self, what: &str, detail: &str) {
        let mark = Painted::new("✔", Colour::Good);
        let time = short_duration(self.began.elapsed());
        for (index, line) in wrap(detail, WIDTH_MAX - 52)
            .iter()
            .map(String::as_str)
            .chain([""])
            .enumerate()
        {
            match index {
                0 => self.above(format!("  {mark} {what:36}{time:>9}   {line}").trim_end()),
                _ if line.is_empty() => {}
                _ => self.above(&format!("{:51}{line}", "")),
            }
        }
    }

    /// Prints a line above the spinner.
    fn above(&self, line: &str) {
        self.waiting.suspend(|| self.terminal.message(line));
    }

    /// Prints an event.
    pub(super) fn tell(&mut self, event: Event) {
        match event {
            Event::Done { step, detail, schema } => {
                self.step(&title(step, schema), &self.detail(step, detail))
            }
            Event::Waiting { step, detail } => self.wait(step, &detail),
            Event::Ready { messages } => {
                self.tell_of_kept_data(messages);
                self.waiting.finish_and_clear();
                self.terminal
                    .message(format!("{READY} {}.", short_duration(self.began.elapsed())));
            }
            Event::Adopted { nodes } => {
                self.adopted = true;
                self.note(&format!("adopted running nodes: {}", nodes.join(", ")));
            }
            Event::Problem(report) => {
                // The existing data may be the cause, in which case `--fresh` helps.
                self.tell_of_kept_data(None);
                self.event(&Event::Problem(report));
            }
            other => self.event(&other),
        }
    }

    fn detail(&self, step: Step, detail: String) -> String {
        if step == Step::Trust {
            "stored with the data, never printed".to_owned()
        } else {
            detail
        }
    }

    /// Shows a wait in the spinner on a terminal, and otherwise on its own line.
    fn wait(&mut self, step: Step, detail: &str) {
        let text = format!("{}: {detail}", waiting_title(step));
        if self.terminal.can_redraw() {
            self.waiting.enable_steady_tick(SPINNER_INTERVAL);
            let text = crate::table::cut(&text, WIDTH_MAX - 4);
            self.waiting.set_message(self.terminal.for_messages(&text));
        } else if text != self.last_wait {
            self.note(&text);
            self.last_wait = text;
        }
    }

    fn event(&mut self, event: &Event) {
        if let Event::StoppedAll { killed } = event
            && *killed > 0
        {
            self.exit = Exit::Interrupted;
        }
        let Some(text) = event_text(event) else {
            return;
        };
        let time = jiff::Zoned::now().strftime("%H:%M:%S").to_string();
        self.waiting.suspend(|| {
            for (index, line) in wrap(&text, WIDTH_MAX - 10).iter().enumerate() {
                let time = if index == 0 { time.as_str() } else { "" };
                self.terminal.result(format!("{time:8}  {line}"));
            }
        });
    }
}

fn title(step: Step, schema: Option<u64>) -> String {
    match (step, schema) {
        (Step::Trust, _) => "certificates and cluster key".into(),
        (Step::Databases, Some(number)) => format!("databases migrated (schema {number})"),
        (Step::Databases, None) => "databases migrated".into(),
        (Step::Nodes, _) => "nodes serving".into(),
        (Step::Leader, _) => "control group has a leader".into(),
    }
}

fn kept_text(date: &str, messages: Option<u64>) -> String {
    let messages = messages.map_or_else(String::new, |count| format!(", {}", plural_u64(count, "message")));
    format!("  data from {date} kept{messages}, --fresh starts over")
}

fn waiting_title(step: Step) -> &'static str {
    match step {
        Step::Trust => "certificates",
        Step::Databases => "databases",
        Step::Nodes => "nodes",
        Step::Leader => "control group",
    }
}

/// Formats an event, or returns `None` if it is not shown.
fn event_text(event: &Event) -> Option<String> {
    Some(match event {
        Event::Problem(report) => report.to_string(),
        Event::Healed(report) => format!("resolved: {} {}", report.cause().code, report.observed()),
        Event::Recovered {
            node,
            how,
            restarted_after,
            sessions_back,
            messages_lost,
        } => {
            let mut text = format!(
                "{node} exited ({how}), serving again after {}",
                seconds(*restarted_after)
            );
            if let Some((count, after)) = sessions_back {
                text.push_str(&format!(
                    "; {} restored after {}",
                    plural_u64(*count, "session"),
                    seconds(*after)
                ));
            }
            if let Some(lost) = messages_lost {
                text.push_str(&format!(", {} lost", plural_u64(*lost, "message")));
            }
            text
        }
        Event::Slow { node, silent } => format!(
            "{node} is slow: no response for {}; it is not restarted while it makes progress",
            seconds(*silent)
        ),
        Event::PortMoved { note } => note.clone(),
        Event::Responding { node } => format!("{node} is responding again"),
        Event::Restarting { node, cause } => format!("{node} {cause}; restarting"),
        Event::Serving { node, after } => format!("{node} serving ({})", seconds(*after)),
        Event::Stopped { node, again: false } => format!("{node} stopped"),
        Event::Changed {
            file,
            changes,
            reverted,
        } => changed_text(file.as_ref(), changes, reverted),
        Event::Refused { message } => format!("{message} (the cluster is unchanged)"),
        Event::Repartition { name, phase, reason } => {
            let reason = reason
                .as_ref()
                .map_or_else(String::new, |reason| format!(": {reason}"));
            format!("{name} {phase}{reason}")
        }
        Event::Stopping { nodes } => {
            format!(
                "stopping {}; press Ctrl-C again to stop immediately",
                plural(*nodes, "node")
            )
        }
        Event::StoppedAll { killed: 0 } => "stopped; acknowledged messages are durable, data kept".to_owned(),
        Event::StoppedAll { killed } => format!(
            "stopped, {} killed; acknowledged messages are durable, data kept",
            plural(*killed, "node")
        ),
        // `Restarting` reports these.
        Event::Ended { .. } | Event::Stopped { again: true, .. } => return None,
        Event::Done { .. } | Event::Waiting { .. } | Event::Ready { .. } | Event::Adopted { .. } => {
            return None;
        }
    })
}

fn changed_text(file: Option<&PathBuf>, changes: &[FieldChange], reverted: &[FieldChange]) -> String {
    let what: Vec<String> = changes
        .iter()
        .map(|change| {
            let back = if reverted.contains(change) {
                " (reverted to the manifest)"
            } else {
                ""
            };
            format!("{change}{back}")
        })
        .collect();
    let who = file.map_or_else(
        || "changed by a command".to_owned(),
        |file| format!("{} changed", shown_path(file)),
    );
    format!("{who}: {}", what.join(", "))
}

fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

fn plural(count: usize, noun: &str) -> String {
    plural_u64(u64::try_from(count).unwrap_or(u64::MAX), noun)
}

fn plural_u64(count: u64, noun: &str) -> String {
    if count == 1 {
        format!("1 {noun}")
    } else {
        format!("{} {noun}s", crate::quantity::count(count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovery_line_shows_outage_duration() {
        let event = Event::Recovered {
            node: "chat-1".into(),
            how: "signal 9".into(),
            restarted_after: Duration::from_millis(430),
            sessions_back: Some((3, Duration::from_millis(910))),
            messages_lost: Some(0),
        };
        assert_eq!(
            event_text(&event).unwrap(),
            "chat-1 exited (signal 9), serving again after 0.4 s; 3 sessions restored after 0.9 s, 0 \
             messages lost"
        );
    }

    #[test]
    fn schema_and_kept_data_are_shown_if_known() {
        assert_eq!(title(Step::Databases, Some(7)), "databases migrated (schema 7)");
        assert_eq!(title(Step::Databases, None), "databases migrated");
        assert_eq!(
            kept_text("2026-11-19", Some(1_204)),
            "  data from 2026-11-19 kept, 1,204 messages, --fresh starts over"
        );
        assert_eq!(
            kept_text("2026-11-19", None),
            "  data from 2026-11-19 kept, --fresh starts over"
        );
    }

    #[test]
    fn change_line_shows_source_fields_and_reverts() {
        let change = FieldChange {
            path: "replicas".into(),
            before: Some("5".into()),
            after: Some("3".into()),
        };
        let file = PathBuf::from("examples/chat.yaml");
        let text = changed_text(
            Some(&file),
            std::slice::from_ref(&change),
            std::slice::from_ref(&change),
        );
        assert_eq!(
            text,
            "examples/chat.yaml changed: replicas 5 → 3 (reverted to the manifest)"
        );
        assert_eq!(
            changed_text(None, &[change], &[]),
            "changed by a command: replicas 5 → 3"
        );
    }
}
