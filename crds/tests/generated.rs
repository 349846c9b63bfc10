//! The committed CRDs match the Rust types.

use std::{fs, path::PathBuf};

/// Keeps each definition well below the 262,144 bytes that client-side `kubectl apply` can store in its
/// annotation.
const SIZE_BYTES_MAX: usize = 100_000;

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("yaml")
}

#[test]
fn committed_files_are_current() -> anyhow::Result<()> {
    for file in tim_crds::yaml::all()? {
        let committed = fs::read_to_string(folder().join(&file.name)).unwrap_or_default();
        assert!(
            committed == file.text,
            "{} is stale; run: cargo test -p tim-crds --test generated -- --ignored",
            file.name
        );
        assert!(
            file.text.len() < SIZE_BYTES_MAX,
            "{} has {} bytes",
            file.name,
            file.text.len()
        );
    }
    Ok(())
}

#[test]
fn files_parse_as_their_definitions() -> anyhow::Result<()> {
    for (file, definition) in tim_crds::yaml::all()?.iter().zip(tim_crds::yaml::definitions()?) {
        let parsed: serde_json::Value = serde_yaml::from_str(&file.text)?;
        assert_eq!(parsed, serde_json::to_value(definition)?, "{}", file.name);
    }
    Ok(())
}

#[test]
#[ignore = "writes the files instead of checking them"]
fn write_files() -> anyhow::Result<()> {
    fs::create_dir_all(folder())?;
    for file in tim_crds::yaml::all()? {
        fs::write(folder().join(&file.name), &file.text)?;
    }
    Ok(())
}
