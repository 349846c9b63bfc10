//! Shell completion scripts, and kubectl's completion of `kubectl tim …`.

use crate::arguments::{CompletionArguments, command};
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::terminal::Terminal;

/// Prints a shell's completion script.
///
/// # Errors
/// None.
pub fn run(terminal: &Terminal, arguments: &CompletionArguments) -> Outcome {
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command(), "tim", &mut script);
    terminal.result(String::from_utf8_lossy(&script).trim_end());
    Ok(Exit::Done)
}

/// Implements kubectl's completion protocol: one candidate per line, then the "no files" directive.
///
/// # Errors
/// None.
pub fn run_for_kubectl(terminal: &Terminal, words: &[String]) -> Outcome {
    const NO_FILES: &str = ":4";
    for candidate in candidates(words) {
        terminal.result(candidate);
    }
    terminal.result(NO_FILES);
    Ok(Exit::Done)
}

fn candidates(words: &[String]) -> Vec<String> {
    let (begun, before) = words
        .split_last()
        .map_or(("", &[][..]), |(last, before)| (last.as_str(), before));
    let root = command();
    let verb = before.iter().fold(&root, |command, word| {
        command.find_subcommand(word).unwrap_or(command)
    });
    let options = (!std::ptr::eq(verb, &root))
        .then_some(verb)
        .into_iter()
        .chain([&root])
        .flat_map(clap::Command::get_arguments)
        .filter(|argument| !argument.is_hide_set())
        .filter_map(|argument| argument.get_long().map(|long| format!("--{long}")));
    let verbs = verb.get_subcommands().map(|inner| inner.get_name().to_owned());
    let mut found: Vec<String> = verbs
        .chain(options)
        .filter(|word| word.starts_with(begun))
        .collect();
    if begun.is_empty() {
        found.retain(|word| !word.starts_with('-'));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(words: &[&str]) -> Vec<String> {
        candidates(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn completes_subcommands_then_options() {
        assert_eq!(of(&["sta"]), ["status"]);
        assert!(of(&["status", "--wa"]).contains(&"--watch".to_owned()));
        assert!(of(&[""]).contains(&"split".to_owned()));
        assert!(of(&["status", ""]).is_empty());
        assert_eq!(of(&["repartition", "r"]), ["resume", "rollback"]);
        assert_eq!(of(&["repartition", "status", "chat", "--wa"]), ["--wait"]);
    }
}
