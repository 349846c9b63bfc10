//! Fuzz targets. `cargo test` replays their committed inputs; `node/testing/fuzz/run` fuzzes them.
#![allow(missing_docs, reason = "internal crate")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic is how a target reports a bug"
)]

mod targets;

pub use targets::{Check, TARGETS};

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, Engine as _};
    use std::fs;

    #[test]
    fn every_target_survives_its_seeds_and_corpus() {
        assert_eq!(fs::read_dir("seeds").unwrap().count(), super::TARGETS.len());
        for (name, check) in super::TARGETS {
            let passes = |input: Vec<u8>| std::panic::catch_unwind(|| check(&input)).is_ok();
            for seed in fs::read_dir(format!("seeds/{name}")).unwrap() {
                let path = seed.unwrap().path();
                assert!(passes(fs::read(&path).unwrap()), "{}", path.display());
            }
            let corpus = fs::read_to_string(format!("corpus/{name}.b64")).unwrap();
            assert!(!corpus.is_empty(), "{name} has no corpus");
            for line in corpus.lines() {
                assert!(passes(BASE64_STANDARD.decode(line).unwrap()), "{name}: {line}");
            }
        }
    }
}
