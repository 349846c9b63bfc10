//! `tim explain`: looks up error codes offline.

use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::{OutputFormat, write_document};
use crate::suggestion;
use crate::table::{Align, Table, WIDTH_MAX, wrap};
use crate::terminal::{Colour, Painted, Terminal};
use schemars::JsonSchema;
use serde::Serialize;
use tim_catalogue::wire::WireCode;
use tim_catalogue::{Cause, Severity, command_line};

/// How many codes are listed for a word that is no code.
const MENTIONS_MAX: usize = 10;

/// Output of `tim explain`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExplainDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// The requested code, or all codes if none was given.
    pub codes: Vec<Explanation>,
}

/// Explanation of one error code.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Explanation {
    /// Error code.
    pub code: String,
    /// Name used in telemetry or in the protocol.
    pub name: String,
    /// Summary of the error.
    pub what: String,
    /// Cause of the error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// Effect of the error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub meaning: Option<String>,
    /// Suggested fix.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// Whether the error clears automatically once its cause is resolved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retried: Option<bool>,
}

impl Explanation {
    /// Returns whether the name, the summary or the cause contains the text, which must be in upper case.
    fn mentions(&self, text: &str) -> bool {
        let mut parts = [&self.name, &self.what].into_iter().chain(&self.why);
        parts.any(|part| part.to_ascii_uppercase().contains(text))
    }
}

impl From<&Cause> for Explanation {
    fn from(cause: &Cause) -> Self {
        Self {
            code: cause.code.into(),
            name: cause.name.into(),
            what: cause.what.into(),
            why: Some(cause.why.into()),
            meaning: Some(cause.meaning.into()),
            remedy: Some(cause.remedy.into()),
            retried: Some(cause.severity == Severity::Retried),
        }
    }
}

impl From<&WireCode> for Explanation {
    fn from(code: &WireCode) -> Self {
        Self {
            code: code.code.to_string(),
            name: code.name.into(),
            what: code.meaning.into(),
            why: None,
            meaning: None,
            remedy: None,
            retried: None,
        }
    }
}

/// Explains one code, or lists all.
///
/// # Errors
/// The code is unknown (`TIM-L105`).
pub fn run(terminal: &Terminal, format: OutputFormat, code: Option<&str>) -> Outcome {
    let codes = match code {
        Some(code) => vec![find(code)?],
        None => all().collect(),
    };
    match format {
        OutputFormat::Json | OutputFormat::Yaml => {
            write_document(
                terminal,
                format,
                &ExplainDocument {
                    schema_version: 1,
                    codes,
                },
            )?;
        }
        OutputFormat::Name => codes.iter().for_each(|code| terminal.result(&code.code)),
        OutputFormat::Table | OutputFormat::Wide => match (code, codes.first()) {
            (Some(_), Some(explanation)) => show(terminal, explanation),
            _ => list(terminal, &codes),
        },
    }
    Ok(Exit::Done)
}

fn all() -> impl Iterator<Item = Explanation> {
    let wire = tim_catalogue::wire::ALL.iter().map(Explanation::from);
    tim_catalogue::all().map(Explanation::from).chain(wire)
}

fn find(code: &str) -> Outcome<Explanation> {
    if let Some(cause) = tim_catalogue::find(code) {
        return Ok(cause.into());
    }
    if let Some(known) = code.trim().parse().ok().and_then(tim_catalogue::wire::explain) {
        return Ok(known.into());
    }
    Err(unknown(code))
}

/// Suggests a similar code for a mistyped one, and lists the codes that mention any other word.
fn unknown(word: &str) -> Failure {
    let refuse = |hint: &str| {
        let observed = format!("\"{word}\" is not a known code{hint}");
        Failure::new(&command_line::UNKNOWN_CODE, observed)
    };
    let wanted = word.trim().to_ascii_uppercase();
    let wanted = wanted.trim_start_matches("TIM-");
    let codes = tim_catalogue::all().map(|cause| cause.code.trim_start_matches("TIM-"));
    if let Some(nearest) = suggestion::nearest(wanted, codes)
        && wanted.starts_with(char::is_alphabetic)
    {
        return refuse(&format!("; did you mean TIM-{nearest}?"));
    }
    let mentions: Vec<Explanation> = all().filter(|known| known.mentions(wanted)).collect();
    if wanted.is_empty() || mentions.is_empty() {
        return refuse("");
    }
    let mut failure = refuse("").remedy("run tim explain with one of the codes that mention it:");
    for known in mentions.iter().take(MENTIONS_MAX) {
        failure = failure.detail(format!("{:10}{}", known.code, known.what));
    }
    if mentions.len() > MENTIONS_MAX {
        let more = mentions.len() - MENTIONS_MAX;
        failure = failure.detail(format!(
            "and {more} more; tim explain --output yaml prints all codes"
        ));
    }
    failure
}

fn show(terminal: &Terminal, explanation: &Explanation) {
    const LABEL: usize = 9;
    let title = format!("{}  {}", explanation.code, explanation.name);
    terminal.result(Painted::new(title, Colour::Strong).to_string());
    let healing = explanation.retried.map(|retried| {
        if retried {
            "Transient: retried automatically until the cause is resolved."
        } else {
            "Needs action: this error does not clear automatically."
        }
    });
    let parts = [
        ("what", Some(explanation.what.as_str())),
        ("why", explanation.why.as_deref()),
        ("effect", explanation.meaning.as_deref()),
        ("recovery", healing),
        ("try", explanation.remedy.as_deref()),
    ];
    for (label, text) in parts {
        for (index, line) in wrap(text.unwrap_or_default(), WIDTH_MAX - LABEL - 2)
            .iter()
            .enumerate()
        {
            let label = if index == 0 { label } else { "" };
            terminal.result(format!("  {label:LABEL$}{line}"));
        }
    }
}

fn list(terminal: &Terminal, codes: &[Explanation]) {
    let mut table = Table::new(&[("CODE", Align::Left), ("WHAT", Align::Left)]);
    for explanation in codes {
        table.row([explanation.code.clone(), explanation.what.clone()]);
    }
    table.lines().iter().for_each(|line| terminal.result(line));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_of_the_catalogue_and_of_the_wire_is_explained() {
        for cause in tim_catalogue::all() {
            assert_eq!(find(cause.code).unwrap().what, cause.what);
        }
        assert_eq!(find("4104").unwrap().name, "PARAMS");
        assert_eq!(find("s103").unwrap().code, "TIM-S103");
    }

    #[test]
    fn word_lists_the_codes_that_mention_it() {
        let message = find("jwt").unwrap_err().to_string();
        assert!(message.contains("The JWT issuer's keys"), "{message}");
        assert!(!message.contains("did you mean"), "{message}");
        let common = find("database").unwrap_err().to_string();
        assert_eq!(common.lines().count(), MENTIONS_MAX + 2, "{common}");
        for unrelated in ["xyzzy", ""] {
            let message = find(unrelated).unwrap_err().to_string();
            assert!(
                message.contains("known code") && !message.contains(['?', '\n']),
                "{message}"
            );
        }
    }

    #[test]
    fn unknown_code_suggests_the_closest() {
        let failure = find("TIM-S13").unwrap_err();
        assert_eq!(failure.code(), "TIM-L105");
        assert!(failure.to_string().contains("did you mean TIM-S1"), "{failure}");
    }
}
