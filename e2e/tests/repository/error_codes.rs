//! Every error code in use is in the catalogue, every catalogue entry is used, and every user-visible failure
//! has a code.
//!
//! The types `Failure`, `Refusal` and `Report` guarantee a catalogue entry. These tests search the sources
//! for the paths that bypass them: bare exit codes, writes to standard error, error logs, HTTP error statuses
//! and hand-written conditions. Each one without a code must be listed with a reason.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use tim_e2e::generate::repository_root;

/// The directories of the product's sources.
const SOURCES: [&str; 3] = ["node", "operator", "crds"];
/// Paths within them that users never encounter: the catalogue itself, procedural macros, generated code and
/// test support.
const NOT_PROGRAMS: [&str; 6] = [
    "node/shared/catalogue",
    "node/shared/macros",
    "node/shared/proto/generated",
    "node/testing/simulator",
    "node/testing/fuzz",
    "crds/src/testing",
];
/// Extensions of the files that may mention a code.
const ENDINGS: [&str; 10] = ["rs", "md", "yaml", "yml", "tpl", "toml", "json", "sh", "txt", "1"];

/// Words that look like codes but are not, as (file, word, reason).
const NO_CODES: [(&str, &str, &str); 3] = [
    (
        "node/shared/catalogue/src/tests.rs",
        "TIM-X999",
        "looked for in vain",
    ),
    ("operator/cli/tests/cli/frame.rs", "TIM-X999", "explained in vain"),
    ("e2e/tests/repository/error_codes.rs", "TIM-X999", "this list"),
];

/// Prefixes of expressions that may report an error without the types that carry codes.
const MARKS: [&str; 16] = [
    "Exit::Failed",
    "Exit::Usage",
    "Exit::Unhealthy",
    "Exit::TimedOut",
    "Exit::Refused",
    "Exit::Interrupted",
    "ExitCode::FAILURE",
    "ExitCode::from(",
    "process::exit(",
    "eprintln!(",
    "eprint!(",
    "error!(",
    "StatusCode::",
    "ConditionUpdate::no(",
    "ConditionUpdate::unknown(",
    "ConditionUpdate::yes(",
];
/// Conditions that indicate a problem when true. All others do when false or unknown.
const BAD_WHEN_TRUE: [&str; 4] = ["\"Degraded\"", "\"Failed\"", "\"Stalled\"", "\"Waiting\""];

/// Matches of [`MARKS`] that need no code, as (file, part of the expression, reason).
const NEED_NONE: [(&str, &str, &str); 54] = [
    (
        "node/service/src/accounts/sign_on/failure.rs",
        "StatusCode::",
        "the body is a failure, whose message begins with its code",
    ),
    (
        "operator/cli/src/admin_api.rs",
        "StatusCode::NOT_FOUND",
        "reads a node's response",
    ),
    (
        "node/edge/src/attachments/tus.rs",
        "StatusCode::",
        "the route adds the body, with the code of an invalid field",
    ),
    (
        "node/edge/src/attachments.rs",
        "StatusCode::",
        "the body of each failure has the code of its error",
    ),
    (
        "operator/plan/src/cluster/federation.rs",
        r#""NotReported""#,
        "the other conditions say why the node does not respond",
    ),
    (
        "operator/plan/src/cluster/status/data_centers.rs",
        "no node has reported on every data centre",
        "the other conditions say why no node responds",
    ),
    (
        CONDITIONS,
        "see the Stalled condition",
        "that condition has the code",
    ),
    (
        CONDITIONS,
        "a node is waiting to be created",
        "progress; it becomes an error with a code at its deadline",
    ),
    (
        "operator/cli/src/admin_api.rs",
        "TOO_MANY_REQUESTS",
        "what a node answered, compared",
    ),
    (
        "node/src/command_line.rs",
        "Token for {name}",
        "what was asked for, on the terminal alone",
    ),
    (
        "node/src/command_line.rs",
        "Add this to admin.tokens_file",
        "where the lines behind it go",
    ),
    (
        "node/src/command_line.rs",
        r#"eprintln!("tim-node: {report}")"#,
        "a report begins with its code",
    ),
    (
        "node/src/command_line.rs",
        "ExitCode::from(exit_code)",
        "ends what has shown the report",
    ),
    (
        "operator/src/check.rs",
        r#"eprintln!("tim-operator: {report}")"#,
        "a report begins with its code",
    ),
    (
        "operator/src/check.rs",
        "ExitCode::from(exit_code)",
        "ends what has shown the report",
    ),
    (
        "operator/src/main.rs",
        "ExitCode::FAILURE",
        "ends what has logged the error with its code",
    ),
    (
        "operator/cli/src/lib.rs",
        "Exit::Interrupted",
        "Ctrl-C is no error",
    ),
    (
        "operator/cli/src/verbs/up/event_printer.rs",
        "Exit::Interrupted",
        "a second Ctrl-C is no error",
    ),
    (
        "operator/cli/src/verbs/status.rs",
        "Exit::Unhealthy",
        "the status that was shown has the code",
    ),
    (
        "operator/cli/src/verbs/repartition/wait.rs",
        "Exit::Unhealthy",
        "the line about the phase that was shown has the code",
    ),
    (
        "operator/cli/src/target/forward.rs",
        "StatusCode::SWITCHING_PROTOCOLS",
        "checks a response; the caller adds the code",
    ),
    (
        "node/src/admin_port.rs",
        "StatusCode::NOT_FOUND",
        "lists the pages that there are",
    ),
    (
        "node/src/admin_port.rs",
        "StatusCode::SERVICE_UNAVAILABLE",
        "a node that starts; the causes on the page have codes",
    ),
    (
        "node/src/admin_port.rs",
        "StatusCode::FORBIDDEN",
        "says from where a drain is asked for",
    ),
    (
        "node/edge/src/http.rs",
        "StatusCode::UPGRADE_REQUIRED",
        "says how to connect",
    ),
    (
        "node/edge/src/http.rs",
        "StatusCode::NOT_FOUND",
        "a page that says what this port is",
    ),
    (
        "node/edge/src/http.rs",
        "StatusCode::SERVICE_UNAVAILABLE, told",
        "a report begins with its code",
    ),
    (
        "node/edge/src/http.rs",
        "StatusCode::PAYLOAD_TOO_LARGE",
        "a report begins with its code",
    ),
    (
        "node/edge/src/http.rs",
        "StatusCode::REQUEST_TIMEOUT",
        "a report begins with its code",
    ),
    (
        "operator/src/health.rs",
        "StatusCode::SERVICE_UNAVAILABLE",
        "an operator that starts, and what it waits for",
    ),
    (
        "operator/plan/src/repartition/status.rs",
        "reason, message()",
        "a phase that has not been reached",
    ),
    (
        "operator/plan/src/repartition/status.rs",
        "reason, failure",
        "what the node says begins with its code",
    ),
    (
        "operator/plan/src/repartition/status.rs",
        r#""NotWaiting""#,
        "good news",
    ),
    (CONDITIONS, r#""Deleting""#, "wished for"),
    (CONDITIONS, r#""Stopped""#, "wished for"),
    (CONDITIONS, r#""Paused""#, "wished for"),
    (
        CONDITIONS,
        r#""NotAllNodesServe""#,
        "a start; what keeps one has a code",
    ),
    (
        CONDITIONS,
        r#""NoNodeServes""#,
        "Degraded and Ready say why, with a code",
    ),
    (CONDITIONS, r#""Blocked""#, "Ready says by what, with a code"),
    (
        CONDITIONS,
        r#""ElectingLeader""#,
        "nodes report a code if it lasts",
    ),
    (CONDITIONS, r#""Working""#, "work goes on"),
    (CONDITIONS, "MOVING_DATA", "progress; what stops it has a code"),
    (
        CONDITIONS,
        "UPDATING_DATABASE",
        "progress; it gets a code if it lasts",
    ),
    (
        CONDITIONS,
        r#""Missing""#,
        "made within moments; what keeps it has a code",
    ),
    (CONDITIONS, r#""NotAsked""#, "nobody to ask"),
    (CONDITIONS, r#""MapUnknown""#, "nobody to ask"),
    (CONDITIONS, r#""NoLayout""#, "nothing to compare"),
    (
        CONDITIONS,
        "balance.message",
        "the message has the code of a fault",
    ),
    (
        "operator/plan/src/cluster/status/production.rs",
        r#""Incomplete""#,
        "advice for a cluster that works; a code would make it a warning",
    ),
    (CONDITIONS, r#""Same""#, "good news"),
    (CONDITIONS, r#""Idle""#, "good news"),
    (CONDITIONS, r#""AsExpected""#, "good news"),
    (CONDITIONS, r#""None""#, "good news"),
    (CONDITIONS, r#""NotStalled""#, "good news"),
];
const CONDITIONS: &str = "operator/plan/src/cluster/status/conditions.rs";

pub(crate) struct Source {
    pub(crate) path: String,
    /// The file's text without its unit tests.
    pub(crate) text: String,
}

/// Collects the wanted files below `folder`, as paths relative to the repository's root.
pub(crate) fn files(folder: &Path, wanted: &dyn Fn(&Path) -> bool, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        let name = entry.file_name();
        if path.is_dir() && !path.is_symlink() {
            // Detect cargo's output by its tag, because a module may be named `target` too.
            let is_built = path.join("CACHEDIR.TAG").exists();
            if !is_built && !name.to_string_lossy().starts_with('.') {
                files(&path, wanted, found);
            }
        } else if wanted(&path) {
            found.push(path);
        }
    }
}

fn relative(path: &Path) -> String {
    let root = repository_root();
    path.strip_prefix(root).unwrap().to_string_lossy().into_owned()
}

/// Returns the product's sources, without tests.
pub(crate) fn sources() -> Vec<Source> {
    let mut paths = Vec::new();
    let is_source = |path: &Path| path.extension().is_some_and(|ending| ending == "rs");
    for part in SOURCES {
        files(&repository_root().join(part), &is_source, &mut paths);
    }
    let sources: Vec<Source> = paths
        .iter()
        .map(|path| (relative(path), path))
        .filter(|(shown, _)| !NOT_PROGRAMS.iter().any(|part| shown.starts_with(part)))
        .filter(|(shown, _)| !shown.contains("/tests/") && !shown.ends_with("/tests.rs"))
        .map(|(path, file)| {
            let text = std::fs::read_to_string(file).unwrap();
            let text = text.split("#[cfg(test)]").next().unwrap_or_default().to_owned();
            Source { path, text }
        })
        .collect();
    assert!(sources.len() > 200, "the sources were found");
    sources
}

/// Returns the words that have the form of an error code.
fn codes(text: &str) -> Vec<&str> {
    text.match_indices("TIM-")
        .filter_map(|(start, _)| text.get(start..start + 8))
        .filter(|word| {
            let [letter, digits @ ..] = &word.as_bytes()[4..] else {
                return false;
            };
            letter.is_ascii_uppercase() && digits.iter().all(u8::is_ascii_digit)
        })
        .collect()
}

#[test]
fn every_code_that_is_named_anywhere_is_in_the_catalogue() {
    let is_text = |path: &Path| {
        let ending = path
            .extension()
            .map(|ending| ending.to_string_lossy().into_owned());
        ending.is_some_and(|ending| ENDINGS.contains(&ending.as_str()))
    };
    let mut paths = Vec::new();
    files(&repository_root(), &is_text, &mut paths);
    let mut unknown = Vec::new();
    let mut known = 0;
    for path in paths {
        let Ok(text) = std::fs::read_to_string(&path) else {
            continue;
        };
        let shown = relative(&path);
        for code in codes(&text) {
            let listed = NO_CODES
                .iter()
                .any(|(file, word, _)| *file == shown && *word == code);
            if tim_catalogue::find(code).is_some() {
                known += 1;
            } else if !listed {
                unknown.push(format!("{shown}: {code}"));
            }
        }
    }
    assert!(known > 200, "files were read");
    assert!(unknown.is_empty(), "{unknown:#?}");
}

#[test]
fn every_cause_is_documented_and_used() {
    let page = std::fs::read_to_string(repository_root().join("docs/reference/errors.md")).unwrap();
    let sources = sources();
    let catalogue = names_in_the_catalogue();
    let named: HashSet<&str> = sources
        .iter()
        .flat_map(|source| capitalised_words(&source.text))
        .collect();
    let mut wrong = Vec::new();
    for cause in tim_catalogue::all() {
        let head = format!("### {} · {}\n", cause.code, cause.reason);
        let place = page
            .split_once(&head)
            .map_or("", |(_, rest)| rest.split("\n#").next().unwrap_or_default());
        for part in [cause.what, cause.why, cause.meaning, cause.remedy] {
            if !place.contains(part) {
                wrong.push(format!("{}: the page does not say: {part}", cause.code));
            }
        }
        let name = &catalogue[cause.code];
        let told =
            named.contains(name.as_str()) || sources.iter().any(|source| source.text.contains(cause.code));
        if !told {
            wrong.push(format!("{} ({name}): nothing tells it", cause.code));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Returns the name of each cause's constant, by code.
pub(crate) fn names_in_the_catalogue() -> std::collections::HashMap<String, String> {
    let mut paths = Vec::new();
    files(
        &repository_root().join("node/shared/catalogue/src"),
        &|_| true,
        &mut paths,
    );
    let mut names = std::collections::HashMap::new();
    for path in paths {
        let text = std::fs::read_to_string(path).unwrap();
        // An entry of `causes!` begins with `CONSTANT = "CODE" {`.
        for (name, rest) in text.lines().filter_map(|line| line.split_once(" = \"")) {
            if let [code] = codes(rest)[..] {
                names.insert(code.to_owned(), name.trim().to_owned());
            }
        }
    }
    names
}

/// Returns the whole words that begin with a capital letter, as the names of constants do.
pub(crate) fn capitalised_words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|character: char| !character.is_alphanumeric() && character != '_')
        .filter(|word| word.starts_with(char::is_uppercase))
}

/// Returns whether the text contains `name` as a whole word.
pub(crate) fn has_word(text: &str, name: &str) -> bool {
    let is_part = |character: Option<char>| character.is_some_and(|one| one.is_alphanumeric() || one == '_');
    text.match_indices(name).any(|(start, _)| {
        !is_part(text[..start].chars().next_back()) && !is_part(text[start + name.len()..].chars().next())
    })
}

#[test]
fn every_failure_path_has_a_code() {
    let sources = sources();
    let mut without = Vec::new();
    let mut used = vec![false; NEED_NONE.len()];
    for source in &sources {
        for mark in MARKS {
            for (start, _) in source.text.match_indices(mark) {
                let expression = expression(&source.text, start);
                if carries_code(mark, &source.text[..start], expression) || is_of_problem(mark, source) {
                    continue;
                }
                let excused =
                    |(path, part, _): &(&str, &str, &str)| *path == source.path && expression.contains(part);
                let excuse = NEED_NONE.iter().position(excused);
                match excuse {
                    Some(place) => used[place] = true,
                    None => {
                        let line = source.text[..start].lines().count();
                        without.push(format!("{}:{line}: {expression}", source.path));
                    }
                }
            }
        }
    }
    assert!(without.is_empty(), "{without:#?}");
    let stale: Vec<_> = NEED_NONE.iter().zip(used).filter(|(_, used)| !used).collect();
    assert!(stale.is_empty(), "nothing is so any more: {stale:#?}");
}

/// Returns the text from `start` to the end of its call or line.
fn expression(text: &str, start: usize) -> &str {
    let rest = &text[start..];
    let line = rest.lines().next().unwrap_or_default();
    let Some(open) = line.find('(') else {
        return line;
    };
    let mut depth = 0_usize;
    for (place, character) in rest.char_indices().skip(open) {
        match character {
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return &rest[..=place];
        }
    }
    rest
}

/// Statuses that are not failures.
const WELL: [&str; 5] = [
    "StatusCode::OK",
    "StatusCode::CREATED",
    "StatusCode::NO_CONTENT",
    "StatusCode::PARTIAL_CONTENT",
    "StatusCode::NOT_MODIFIED",
];

/// Returns whether the match is the status of an admin API `Problem`, which always has a cause.
fn is_of_problem(mark: &str, source: &Source) -> bool {
    let of_administrators = source.path.starts_with("node/admin/") && has_word(&source.text, "Problem");
    mark == "StatusCode::" && of_administrators
}

/// Returns whether the expression appears to report a code.
fn carries_code(mark: &str, before: &str, expression: &str) -> bool {
    // A condition that is true is a failure only if it is in `BAD_WHEN_TRUE`.
    if mark == "ConditionUpdate::yes(" && !BAD_WHEN_TRUE.iter().any(|kind| expression.contains(kind)) {
        return true;
    }
    let of_failure = before.ends_with(".exit(") || before.ends_with("exit: ");
    let logged = mark == "error!(" && has_word(expression, "code");
    let well = WELL.iter().any(|status| expression.starts_with(status));
    of_failure || logged || well || !codes(expression).is_empty()
}
