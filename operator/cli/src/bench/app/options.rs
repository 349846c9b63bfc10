//! The app workload's arguments, with their defaults and constraints.

use super::schedule::WARM_UP;
use super::topology::Topology;
use crate::arguments::{BenchArguments, BenchClients, BenchLoad, BenchPhase};
use crate::failure::{Failure, Outcome};
use crate::quantity::count;

/// Default of `--rate`.
pub(in crate::bench) const MESSAGES_PER_SECOND: u32 = 300;
/// Default of `--friends`.
const FRIENDS: u32 = 31;
/// Larger rooms get no typing events.
const MEMBERS_MAX: usize = 1_000;
/// The checker keeps every message and delivery of a run in memory.
const DELIVERIES_MAX: u64 = 20_000_000;

#[derive(Debug, Clone)]
pub(in crate::bench) struct AppOptions {
    pub(in crate::bench) clients: BenchClients,
    pub(in crate::bench) friends: u32,
    pub(super) topology: Topology,
    /// At least one. The warm-up has the rate of the first.
    pub(super) phases: Vec<BenchPhase>,
}

impl AppOptions {
    pub(in crate::bench) fn of(arguments: &BenchArguments) -> Self {
        let friends = arguments.friends.unwrap_or(FRIENDS);
        let first = BenchPhase {
            rate: arguments.rate.unwrap_or(MESSAGES_PER_SECOND),
            duration: arguments.duration,
        };
        Self {
            clients: arguments.clients.unwrap_or(BenchClients::App),
            friends,
            topology: Topology {
                accounts: arguments.sessions as usize,
                group_size: friends as usize + 1,
                room_size: arguments.members as usize,
            },
            phases: std::iter::once(first)
                .chain(arguments.then.iter().copied())
                .collect(),
        }
    }

    /// Rejects arguments that the app workload cannot honour, and its own flags in another workload.
    pub(in crate::bench) fn validate(arguments: &BenchArguments) -> Outcome<()> {
        if arguments.sync_burst.is_some() && arguments.clients != Some(BenchClients::Bare) {
            let failure = Failure::usage("--sync-burst needs clients that do not sync by themselves");
            return Err(failure.remedy("run tim bench app --clients bare, or remove the flag"));
        }
        if arguments.load != BenchLoad::App {
            if arguments.clients.is_some()
                || arguments.friends.is_some()
                || arguments.no_probes
                || !arguments.then.is_empty()
            {
                let failure = Failure::usage(
                    "--clients, --friends, --no-probes and --then apply only to the app workload",
                );
                return Err(failure.remedy("run tim bench app, or remove the flag"));
            }
            return Ok(());
        }
        if let Some(flag) = arguments.flag_unused_by_app() {
            let failure = Failure::usage(format!("{flag} does not apply to the app workload"));
            return Err(
                failure.remedy("remove it; --sessions, --friends, --members and --rate size this workload")
            );
        }
        Self::of(arguments).validate_sizes()
    }

    fn validate_sizes(&self) -> Outcome<()> {
        let Topology {
            accounts,
            group_size,
            room_size,
        } = self.topology;
        if room_size > MEMBERS_MAX {
            let failure = Failure::usage(format!("rooms of {room_size} members get no typing events"));
            return Err(failure.remedy(format!("set --members to at most {MEMBERS_MAX}")));
        }
        if !accounts.is_multiple_of(room_size) || !accounts.is_multiple_of(group_size) {
            let failure = Failure::usage(format!(
                "{accounts} sessions do not divide into rooms of {room_size} and groups of {group_size} friends"
            ));
            return Err(
                failure.remedy("set --sessions to a multiple of both --members and --friends plus one")
            );
        }
        let warm_up = BenchPhase {
            duration: WARM_UP,
            ..self.phases[0]
        };
        let phases = self.phases.iter().chain([&warm_up]);
        let messages: f64 = phases
            .map(|phase| f64::from(phase.rate) * phase.duration.as_secs_f64())
            .sum();
        if messages * self.accounts_per_message() > DELIVERIES_MAX as f64 {
            let limit = count(DELIVERIES_MAX);
            let failure = Failure::usage(format!(
                "the run would have more than {limit} deliveries to check"
            ));
            return Err(failure.remedy("lower --rate, --duration or --members"));
        }
        Ok(())
    }

    fn accounts_per_message(&self) -> f64 {
        (self.topology.room_size + 2) as f64 / 2.0
    }

    /// Names the set of accounts. Each topology has its own, so that no other run adds conversations to their
    /// lists.
    pub(in crate::bench) fn accounts_key(&self) -> String {
        let topology = self.topology;
        let friends = self.friends;
        format!("app {}x{friends}x{}", topology.accounts, topology.room_size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::{Arguments, Verb};
    use clap::Parser as _;

    fn parse(words: &str) -> BenchArguments {
        let words = ["tim", "bench"].into_iter().chain(words.split(' '));
        let Some(Verb::Bench(arguments)) = Arguments::try_parse_from(words).unwrap().verb else {
            panic!("expected the bench subcommand");
        };
        arguments
    }

    #[test]
    fn app_has_its_own_default_sizes() {
        let app = parse("app");
        let idle = parse("idle");
        assert!(AppOptions::validate(&app).is_ok());
        assert_eq!(AppOptions::of(&app).accounts_key(), "app 1024x31x16");
        assert_eq!((idle.sessions, idle.members), (1_000, 50));
    }

    #[test]
    fn bad_arguments_name_cause_and_remedy() {
        for (words, cause, remedy) in [
            ("direct --clients bare", "only to the app", "tim bench app"),
            ("rooms --friends 3", "only to the app", "tim bench app"),
            ("direct --no-probes", "only to the app", "tim bench app"),
            ("direct --then 5:1s", "only to the app", "tim bench app"),
            ("mailboxes --encoding json", "only Thrift", "remove"),
            ("private --encoding json", "only Thrift", "remove"),
            ("app --then 300:24h", "deliveries", "lower --rate"),
            ("app --sync-burst first", "do not sync", "--clients bare"),
            ("app --no-friends", "--no-friends does not", "remove it"),
            ("app --rooms 4", "--rooms does not", "remove it"),
            ("app --sessions 48", "groups of 32", "multiple"),
            ("app --members 10", "rooms of 10", "multiple"),
            ("app --members 1024", "no typing", "at most 1000"),
            ("app --duration 24h", "deliveries", "lower --rate"),
        ] {
            let text = crate::bench::validate(&parse(words)).unwrap_err().to_string();
            let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(text.contains(cause) && text.contains(remedy), "{words}: {text}");
        }
    }
}
