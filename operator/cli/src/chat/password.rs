//! Reads a user's password from a file, the environment or a prompt.
//!
//! It is never stored, and never taken from the command line, which other users of the machine can read.

use crate::failure::{Failure, Outcome};
use crate::terminal::Terminal;
use nix::sys::termios::{LocalFlags, SetArg, Termios, tcgetattr, tcsetattr};
use std::io::{BufRead, stdin};
use std::path::Path;
use tim_catalogue::command_line;
use tim_config::text;

/// The environment variable with the password.
const VARIABLE: &str = "TIM_PASSWORD";
/// The remedy if a prompt is impossible.
const REMEDY: &str = "choose another name with --as, or supply the password in TIM_PASSWORD or with \
 --password-file FILE (- for standard input)";

/// Returns the first line of `file` (standard input for `-`), or else the value of [`VARIABLE`].
///
/// # Errors
/// The file cannot be read, or begins with an empty line.
pub(crate) fn given(file: Option<&Path>) -> Outcome<Option<String>> {
    let Some(file) = file else {
        return Ok(std::env::var(VARIABLE)
            .ok()
            .filter(|password| !password.is_empty()));
    };
    let refused = |why: &str| Failure::usage(format!("--password-file {}: {why}", file.display()));
    let read = if file == Path::new("-") {
        // The rest of the input stays in the shared buffer, for the chat.
        let mut line = Vec::new();
        stdin()
            .lock()
            .read_until(b'\n', &mut line)
            .and_then(|_| text::decode(&line))
    } else {
        first_line(file)
    };
    let line = read.map_err(|error| refused(&error.to_string()))?;
    let password = line.trim_end_matches(['\r', '\n']);
    if password.is_empty() {
        return Err(refused("the first line is empty; it must contain the password"));
    }
    Ok(Some(password.to_owned()))
}

fn first_line(file: &Path) -> std::io::Result<String> {
    let mut line = String::new();
    text::Reader::new(std::fs::File::open(file)?, None)?.read_line(&mut line)?;
    Ok(line)
}

/// Prompts for an account's password without echo.
///
/// # Errors
/// There is no terminal.
pub(super) async fn ask(terminal: &Terminal, name: &str) -> Outcome<String> {
    let password = prompt(terminal, &format!("Password for {name}:")).await?;
    password.ok_or_else(|| {
        let observed = format!("no password is available for \"{name}\" on this server");
        Failure::new(&command_line::ACCOUNT_REFUSED, observed).remedy(REMEDY)
    })
}

/// Reads a secret without showing it. Returns `None` if there is no terminal.
pub(crate) async fn prompt(terminal: &Terminal, question: &str) -> Outcome<Option<String>> {
    let hidden = Hidden::begin().filter(|_| terminal.can_ask());
    if hidden.is_none() {
        return Ok(None);
    }
    terminal.message(question);
    // Read on another thread, so that Ctrl-C can end the command and restore the echo.
    let read = tokio::task::spawn_blocking(|| {
        let mut line = String::new();
        stdin().lock().read_line(&mut line).map(|_| line)
    });
    let line = read.await.map_err(|error| Failure::unexpected(&error))?;
    let line = line.map_err(|error| Failure::unexpected(&error))?;
    Ok(Some(line.trim_end_matches(['\r', '\n']).to_owned()))
}

/// Disables the terminal's echo until it is dropped.
pub(super) struct Hidden(Termios);

impl Hidden {
    pub(super) fn begin() -> Option<Self> {
        let before = tcgetattr(stdin()).ok()?;
        let mut hidden = before.clone();
        hidden.local_flags.remove(LocalFlags::ECHO);
        // Still echo the final line break.
        hidden.local_flags.insert(LocalFlags::ECHONL);
        tcsetattr(stdin(), SetArg::TCSAFLUSH, &hidden).ok()?;
        Some(Self(before))
    }
}

impl Drop for Hidden {
    fn drop(&mut self) {
        // Fails only if the terminal is gone.
        let _ = tcsetattr(stdin(), SetArg::TCSANOW, &self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_of_a_file_is_the_password() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("password");
        std::fs::write(&file, "\u{feff}two words \r\nnot this\n").unwrap();
        assert_eq!(given(Some(&file)).unwrap().as_deref(), Some("two words "));
        std::fs::write(&file, "\n").unwrap();
        assert!(
            given(Some(&file))
                .unwrap_err()
                .to_string()
                .contains("first line is empty")
        );
        let missing = given(Some(&folder.path().join("missing"))).unwrap_err();
        assert!(missing.to_string().contains("--password-file"), "{missing}");
    }
}
