//! Replays the committed inputs. The targets limit the memory of the whole process, so this must be its only
//! test.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use std::fs;

#[test]
fn every_target_survives_its_seeds_and_corpus() {
    assert_eq!(fs::read_dir("seeds").unwrap().count(), tim_fuzz::TARGETS.len());
    for (name, check) in tim_fuzz::TARGETS {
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
