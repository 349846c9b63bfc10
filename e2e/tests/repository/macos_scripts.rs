//! The scripts that run on macOS avoid the common features that its bash 3.2 and BSD tools lack.

use tim_e2e::generate::repository_root;

/// The scripts that the docs offer on macOS or that the workflows run there, and the scripts that they call.
const SCRIPTS: [&str; 7] = [
    "e2e/images/quick",
    "e2e/release/archive",
    "e2e/release/check",
    "e2e/release/install.sh",
    "e2e/site/build",
    "e2e/site/install",
    "node/clients/bindings/build",
];

/// Each starts at the beginning of a word.
const MISSING_ON_MACOS: [&str; 27] = [
    "cp --",
    "cut --",
    "date -d",
    "declare -A",
    "env --",
    "flock ",
    "grep -P",
    "grep -oP",
    "install -D",
    "ln --",
    "local -A",
    "local -n",
    "mapfile ",
    "mkdir --",
    "mv --",
    "nproc",
    "readarray ",
    "readlink -",
    "realpath ",
    "rm --",
    "sed --",
    "sed -i",
    "sed -z",
    "sha256sum",
    "stat -c",
    "tac ",
    "timeout ",
];

#[test]
fn scripts_for_macos_need_no_gnu_tools() {
    for script in SCRIPTS {
        let text = std::fs::read_to_string(repository_root().join(script)).unwrap();
        for line in text.lines() {
            if line.trim_start().starts_with('#') || line.contains("command -v sha256sum") {
                continue;
            }
            let words = format!(" {}", line.replace(['(', '|', ';'], " "));
            for feature in MISSING_ON_MACOS {
                assert!(
                    !words.contains(&format!(" {feature}")),
                    "{script} uses `{feature}`, which macOS lacks: {line}"
                );
            }
        }
    }
}
