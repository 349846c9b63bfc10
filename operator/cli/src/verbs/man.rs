//! `tim man`: generates man pages from the same definition as the help.

use crate::arguments::{ManArguments, command};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::target::shown_path;
use crate::terminal::Terminal;
use crate::verbs::version::VERSION;
use std::io::Write;
use std::path::Path;

/// Writes one page per subcommand to a directory, or prints the top-level page.
///
/// # Errors
/// The directory cannot be written.
pub fn run(terminal: &Terminal, arguments: &ManArguments) -> Outcome {
    let mut root = command();
    root.build();
    let Some(folder) = &arguments.to else {
        let page = page(&root, "tim").map_err(|error| Failure::unexpected(&error))?;
        terminal.data(String::from_utf8_lossy(&page).trim_end());
        return Ok(Exit::Done);
    };
    std::fs::create_dir_all(folder).map_err(|error| Failure::unexpected(&error))?;
    for (name, command) in pages("tim", &root) {
        let path = folder.join(format!("{name}.1"));
        write(&path, command, &name).map_err(|error| Failure::unexpected(&error))?;
        terminal.result(shown_path(&path));
    }
    Ok(Exit::Done)
}

/// Returns the command and all nested subcommands, each with the name of its page.
fn pages<'a>(name: &str, command: &'a clap::Command) -> Vec<(String, &'a clap::Command)> {
    let visible = command.get_subcommands().filter(|inner| !inner.is_hide_set());
    let nested = visible.flat_map(|inner| pages(&format!("{name}-{}", inner.get_name()), inner));
    std::iter::once((name.to_owned(), command))
        .chain(nested)
        .collect()
}

fn write(path: &Path, command: &clap::Command, name: &str) -> std::io::Result<()> {
    std::fs::File::create(path)?.write_all(&page(command, name)?)
}

/// Renders a page. The examples, which help shows first, become a section in man's usual order.
fn page(command: &clap::Command, name: &str) -> std::io::Result<Vec<u8>> {
    let examples = command
        .get_before_help()
        .map(ToString::to_string)
        .unwrap_or_default();
    let has_subcommands = command.has_subcommands();
    let command = command
        .clone()
        .before_help(None::<&str>)
        .before_long_help(None::<&str>);
    let manual = clap_mangen::Man::new(command)
        .title(name.to_uppercase())
        .source(format!("tim {VERSION}"));
    let mut page = Vec::new();
    manual.render_title(&mut page)?;
    manual.render_name_section(&mut page)?;
    manual.render_synopsis_section(&mut page)?;
    write_examples(&mut page, &examples)?;
    manual.render_options_section(&mut page)?;
    if has_subcommands {
        manual.render_subcommands_section(&mut page)?;
    }
    if name == "tim" {
        manual.render_version_section(&mut page)?;
    }
    Ok(page)
}

fn write_examples(page: &mut Vec<u8>, examples: &str) -> std::io::Result<()> {
    writeln!(page, ".SH EXAMPLES\n.nf")?;
    for line in examples.lines().filter(|line| *line != "Examples") {
        // roff treats a leading dot and any backslash as markup.
        writeln!(page, "\\&{}", line.trim_start().replace('\\', "\\\\"))?;
    }
    writeln!(page, ".fi")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_subcommand_has_man_page_with_examples_and_options() {
        let mut root = command();
        root.build();
        for verb in root.get_subcommands() {
            let name = format!("tim-{}", verb.get_name());
            let page = String::from_utf8(page(verb, &name).unwrap()).unwrap();
            assert!(page.contains(".SH EXAMPLES\n.nf\n\\&"), "{page}");
            assert!(
                page.contains(&format!(".TH TIM-{}", verb.get_name().to_uppercase())),
                "{page}"
            );
        }
        let first = String::from_utf8(page(&root, "tim").unwrap()).unwrap();
        assert!(
            first.contains("SUBCOMMANDS") && first.contains("tim\\-status(1)"),
            "{first}"
        );
    }
}
