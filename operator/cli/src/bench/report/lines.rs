//! Renders the benchmark report as text.

use super::super::measured::Percentiles;
use super::super::server_load::ServerFigures;
use super::{BenchDocument, Checks, FirstLogins, PhaseFigures, Reconnects, RequestFigures, Storm};
use crate::quantity::{bytes, count};

impl BenchDocument {
    pub(in super::super) fn lines(&self) -> Vec<String> {
        let figures = &self.figures;
        let mut lines = vec![self.throughput()];
        let first = if self.setting.load == "logins" {
            "login"
        } else {
            "echo"
        };
        let rows = [
            (first, &figures.echo),
            ("delivery", &figures.delivery),
            ("last", &figures.last_delivery),
        ];
        lines.extend(
            rows.into_iter()
                .filter_map(|(what, row)| Some(times(what, row.as_ref()?))),
        );
        if let Some(storm) = &figures.storm {
            lines.extend(storm_lines(storm, figures.echo.as_ref()));
        }
        if let Some(reconnects) = &figures.reconnects {
            lines.extend(reconnect_lines(reconnects));
        }
        if let Some(encryption) = &figures.encryption {
            lines.extend(encryption.history_page.map(|page| times("history", &page)));
            lines.extend(
                encryption
                    .first_room_message
                    .map(|first| times("new key", &first)),
            );
            lines.push(format!(
                "cost      {} bytes of ciphertext in a frame of {}, {} requests per history page",
                encryption.ciphertext_bytes, encryption.frame_bytes, encryption.history_page_requests
            ));
        }
        if let Some(app) = &figures.app {
            lines.extend(request_lines(&app.requests));
            lines.extend(app.phases.iter().map(phase_line));
        }
        lines.push(self.checked());
        lines.extend(list_lines(&figures.checks));
        if let Some(server) = &figures.server {
            lines.push(self.server(server));
        }
        if self.setting.strangers > 0 {
            let asked = self.setting.strangers.into();
            let open = figures.strangers;
            lines.push(format!(
                "open      {} of {} unauthenticated connections at the end",
                count(open),
                count(asked)
            ));
        }
        if let Some(first) = &figures.first_logins {
            lines.push(first_logins(first));
        }
        if let Some(each) = figures.bytes_per_session {
            lines.push(format!("memory    {each} bytes per session on the server"));
        }
        lines
    }

    fn throughput(&self) -> String {
        let figures = &self.figures;
        let done = count(figures.operations);
        let what = match self.setting.load.as_str() {
            "idle" => return format!("idle      {done} sessions held for {:.1} s", figures.seconds),
            "reconnect" => {
                let broken = figures
                    .reconnects
                    .as_ref()
                    .map_or(0, |reconnects| reconnects.sessions);
                let broken = count(broken);
                let seconds = figures.seconds;
                return format!("restored  {done} of {broken} sessions within {seconds:.2} s");
            }
            "audience" if self.setting.churn.is_some() => "replaced",
            "logins" => "logins",
            "relay" => "relayed",
            _ => "stored",
        };
        let mut text = format!(
            "{what:9} {done} in {:.1} s: {:.0} per second",
            figures.seconds,
            per(figures.operations, figures.seconds)
        );
        if matches!(self.setting.load.as_str(), "rooms" | "audience") && self.setting.churn.is_none() {
            let rate = per(figures.checks.delivered, figures.seconds);
            text.push_str(&format!(", {rate:.0} deliveries per second"));
        }
        text
    }

    fn server(&self, server: &ServerFigures) -> String {
        let memory: Vec<String> = server
            .resident_bytes
            .iter()
            .map(|resident| bytes(*resident))
            .collect();
        let rate = server
            .operations_per_processor_second
            .map_or_else(String::new, |rate| {
                format!(", {} operations per CPU-second", count(rate.round() as u64))
            });
        format!(
            "server    {:.2} s of CPU time{rate}   memory {}",
            server.processor_seconds,
            memory.join(", ")
        )
    }

    fn checked(&self) -> String {
        let checks = &self.figures.checks;
        let mut text = format!(
            "checked   {} lost   {} duplicated   {} out of order",
            count(checks.lost),
            count(checks.duplicated),
            count(checks.reordered)
        );
        let others = [
            (checks.unanswered, "unanswered"),
            (checks.refused, "refused"),
            (checks.reconnects, "reconnects"),
            (checks.redelivered, "redelivered after a reconnect"),
        ];
        for (number, what) in others.into_iter().filter(|(number, _)| *number > 0) {
            text.push_str(&format!("   {} {what}", count(number)));
        }
        if let Some(why) = &checks.last_refusal {
            text.push_str(&format!(" (last: {})", crate::table::cut(why, 60)));
        }
        text
    }
}

fn per(number: u64, seconds: f64) -> f64 {
    number as f64 / seconds.max(f64::MIN_POSITIVE)
}

fn times(what: &str, times: &Percentiles) -> String {
    format!(
        "{what:9} p50 {:.2} ms   p90 {:.2} ms   p99 {:.2} ms   p99.9 {:.2} ms   max {:.1} ms",
        times.p50_milliseconds,
        times.p90_milliseconds,
        times.p99_milliseconds,
        times.p999_milliseconds,
        times.max_milliseconds
    )
}

fn request_lines(requests: &[RequestFigures]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut mix = Vec::new();
    let mut errors = Vec::new();
    for request in requests {
        let kind = &request.kind;
        lines.extend(request.latency.map(|latency| times(kind, &latency)));
        mix.push(format!("{:.2} {kind}", request.per_message));
        errors.extend(request.last_error.as_ref().map(|last| {
            let errors = count(request.errors);
            let last = crate::table::cut(last, 60);
            format!(
                "errors    {errors} of {} {kind} (last: {last})",
                count(request.count)
            )
        }));
    }
    lines.push(format!("requests  per message: {}", mix.join("   ")));
    lines.extend(errors);
    lines
}

fn phase_line(phase: &PhaseFigures) -> String {
    let delivery = phase
        .delivery
        .map(|times| format!("   delivery p99 {:.2} ms", times.p99_milliseconds));
    let per_message = |number: u64| number as f64 / phase.stored.max(1) as f64;
    format!(
        "phase     {:.0} of {} per second for {:.1} s   {:.1} deliveries and {:.1} events per message{}",
        per(phase.stored, phase.seconds),
        phase.rate,
        phase.seconds,
        per_message(phase.delivered),
        per_message(phase.events),
        delivery.unwrap_or_default()
    )
}

fn list_lines(checks: &Checks) -> Vec<String> {
    let wrong = checks.wrong_conversations.zip(checks.wrong_read_positions);
    let counts = wrong.map(|(entries, positions)| {
        format!(
            "lists     {} wrong entries   {} wrong read positions",
            count(entries),
            count(positions)
        )
    });
    let first = checks
        .first_mismatch
        .iter()
        .map(|first| format!("first     {first}"));
    counts.into_iter().chain(first).collect()
}

fn storm_lines(storm: &Storm, alone: Option<&Percentiles>) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(beside) = &storm.echo {
        let mut line = times("in storm", beside);
        if let Some(alone) = alone {
            let factor = beside.p99_milliseconds / alone.p99_milliseconds.max(f64::MIN_POSITIVE);
            line.push_str(&format!("   ({factor:.1}x baseline p99)"));
        }
        lines.push(line);
    }
    let (p50, p99) = storm.times.map_or((0.0, 0.0), |times| {
        (times.p50_milliseconds, times.p99_milliseconds)
    });
    let mut line = format!(
        "sign-ups  {} registered and logged in: {:.0} per second, p50 {p50:.0} ms, p99 {p99:.0} ms",
        count(storm.newcomers),
        per(storm.newcomers, storm.seconds)
    );
    if storm.refused > 0 {
        line.push_str(&format!("; {} refused", count(storm.refused)));
    }
    if let Some(why) = &storm.last_refusal {
        line.push_str(&format!(" (last: {})", crate::table::cut(why, 60)));
    }
    lines.push(line);
    lines
}

fn reconnect_lines(reconnects: &Reconnects) -> Vec<String> {
    let mut lines: Vec<String> = reconnects
        .times
        .iter()
        .map(|row| times("failover", row))
        .collect();
    lines.push(format!(
        "failed    {} login attempts",
        count(reconnects.failed_logins)
    ));
    for process in &reconnects.memory {
        let after = process.after_bytes.map_or_else(
            || "exited".to_owned(),
            |resident| format!("{} after", bytes(resident)),
        );
        lines.push(format!(
            "process   {}: memory {} before, {} peak, {after}",
            process.pid,
            bytes(process.before_bytes),
            bytes(process.peak_bytes)
        ));
    }
    lines
}

fn first_logins(first: &FirstLogins) -> String {
    let p50 = first.times.map_or(0.0, |times| times.p50_milliseconds);
    format!(
        "warm-up   {} first logins: {:.0} per second, p50 {p50:.1} ms",
        count(first.logins),
        per(first.logins, first.seconds)
    )
}

#[cfg(test)]
mod tests {
    use super::super::{AppFigures, Figures, Setting};
    use super::*;

    fn row(p99_milliseconds: f64) -> Option<Percentiles> {
        Some(Percentiles {
            p50_milliseconds: 1.0,
            p90_milliseconds: 2.0,
            p99_milliseconds,
            p999_milliseconds: 40.0,
            max_milliseconds: 50.0,
            count: 3,
        })
    }

    fn shown(load: &str, figures: Figures) -> String {
        let setting = Setting {
            load: load.into(),
            addresses: Vec::new(),
            pairs: 1,
            chain: false,
            rooms: 1,
            members: 2,
            absent: 0,
            silent: 0,
            sessions: 1,
            churn: None,
            strangers: 0,
            rate: None,
            window: 1,
            payload_bytes: 64,
            duration_seconds: 1.0,
            app: None,
        };
        BenchDocument::new(setting, figures).lines().join("\n")
    }

    #[test]
    fn storm_report_shows_effect_on_message_latency() {
        let text = shown(
            "storm",
            Figures {
                echo: row(4.0),
                storm: Some(Storm {
                    newcomers: 120,
                    refused: 0,
                    last_refusal: None,
                    seconds: 2.0,
                    times: row(600.0),
                    echo: row(6.0),
                }),
                ..Figures::default()
            },
        );
        assert!(
            text.contains("(1.5x baseline p99)") && text.contains("60 per second"),
            "{text}"
        );
    }

    #[test]
    fn sessions_that_did_not_come_back_are_lost() {
        let figures = Figures {
            seconds: 3.25,
            operations: 4_999,
            checks: Checks {
                lost: 1,
                ..Checks::default()
            },
            reconnects: Some(Reconnects {
                sessions: 5_000,
                back: 4_999,
                failed_logins: 7,
                last_seconds: 3.25,
                times: row(3_000.0),
                memory: Vec::new(),
            }),
            ..Figures::default()
        };
        let text = shown("reconnect", figures);
        assert!(text.contains("4,999 of 5,000 sessions within 3.25 s"), "{text}");
        assert!(
            text.contains("1 lost") && text.contains("7 login attempts"),
            "{text}"
        );
    }

    #[test]
    fn messages_without_an_answer_fail_the_run() {
        let checks = Checks {
            unanswered: 3,
            ..Checks::default()
        };
        assert_eq!(checks.violations(), ["3 unanswered"]);
    }

    #[test]
    fn app_report_shows_requests_and_fails_on_wrong_lists() {
        let checks = Checks {
            wrong_conversations: Some(2),
            wrong_read_positions: Some(1),
            ..Checks::default()
        };
        assert_eq!(
            checks.violations(),
            ["2 wrong list entries", "1 wrong read positions"]
        );
        let phase = PhaseFigures {
            rate: 2,
            seconds: 1.0,
            stored: 2,
            refused: 0,
            delivered: 16,
            events: 25,
            delivery: None,
            requests: Vec::new(),
        };
        let requests = vec![RequestFigures {
            kind: "read".into(),
            count: 5,
            per_message: 2.5,
            errors: 2,
            last_error: Some("overloaded".into()),
            latency: row(7.0),
        }];
        let text = shown(
            "app",
            Figures {
                checks,
                app: Some(AppFigures {
                    requests,
                    phases: vec![phase],
                }),
                ..Figures::default()
            },
        );
        for part in [
            "2.50 read",
            "8.0 deliveries and 12.5 events per message",
            "p99 7.00 ms",
            "2 of 5 read (last: overloaded)",
            "2 wrong entries",
        ] {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn server_usage_is_shown_per_operation() {
        let text = shown(
            "relay",
            Figures {
                seconds: 2.0,
                operations: 20_000,
                server: Some(ServerFigures {
                    resident_bytes: vec![1_000_000],
                    resident_bytes_grown: 0,
                    processor_seconds: 0.5,
                    operations_per_processor_second: None,
                }),
                ..Figures::default()
            },
        );
        assert!(
            text.contains("0.50 s of CPU time, 40,000 operations per CPU-second"),
            "{text}"
        );
    }
}
