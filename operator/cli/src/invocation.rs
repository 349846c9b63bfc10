//! How the user called `tim`, so that suggested commands act on the same cluster when pasted.

use crate::arguments::Global;

/// The program and the options that select the target.
#[derive(Debug, Clone)]
pub struct Invocation {
    program: &'static str,
    options: String,
}

impl Invocation {
    /// Returns the invocation of this process.
    pub fn of(global: &Global, kubectl_plugin: bool) -> Self {
        let program = if kubectl_plugin {
            "kubectl tim"
        } else if runs_through_cargo() {
            "cargo tim"
        } else {
            "tim"
        };
        Self::new(program, global)
    }

    fn new(program: &'static str, global: &Global) -> Self {
        let directory = global.dir.as_ref().map(|path| path.display().to_string());
        let selecting = [
            ("dir", &directory),
            ("context", &global.context),
            ("namespace", &global.namespace),
        ];
        let options = selecting
            .iter()
            .filter_map(|(name, value)| Some(format!(" --{name} {}", quote(value.as_ref()?))))
            .collect();
        Self { program, options }
    }

    /// Plain `tim`, without options.
    #[cfg(test)]
    pub(crate) fn plain() -> Self {
        Self {
            program: "tim",
            options: String::new(),
        }
    }

    /// Returns the complete command line for these arguments.
    pub fn command(&self, arguments: &str) -> String {
        format!("{} {arguments}{}", self.program, self.options)
    }
}

/// Whether `cargo run` (`cargo tim`) started this process.
pub fn runs_through_cargo() -> bool {
    std::env::var_os("CARGO").is_some() && std::env::var_os("CARGO_MANIFEST_DIR").is_some()
}

/// Quotes a word for a POSIX shell if needed.
fn quote(word: &str) -> String {
    let is_plain = |character: char| character.is_alphanumeric() || "-_./:@".contains(character);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::Arguments;
    use clap::Parser;

    fn suggested(program: &'static str, options: &[&str]) -> String {
        let arguments = Arguments::try_parse_from(["tim"].iter().chain(options)).unwrap();
        Invocation::new(program, &arguments.global).command("status chat")
    }

    #[test]
    fn suggested_commands_keep_the_target_options() {
        assert_eq!(suggested("tim", &[]), "tim status chat");
        assert_eq!(
            suggested("kubectl tim", &["-n", "eu", "--context", "prod", "-o", "json"]),
            "kubectl tim status chat --context prod --namespace eu"
        );
        assert_eq!(
            suggested("tim", &["--dir", "bob's $HOME"]),
            r"tim status chat --dir 'bob'\''s $HOME'"
        );
    }
}
