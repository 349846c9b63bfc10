//! The libFuzzer entry point. `TIM_FUZZ_TARGET` selects the target.
#![no_main]

use std::sync::LazyLock;
use tim_fuzz::{Check, TARGETS};

#[allow(
    clippy::expect_used,
    reason = "libFuzzer owns `main`, so no error can be returned"
)]
static CHECK: LazyLock<Check> = LazyLock::new(|| {
    let wanted = std::env::var("TIM_FUZZ_TARGET").unwrap_or_default();
    let target = TARGETS.iter().find(|(name, _)| *name == wanted);
    target
        .expect("set TIM_FUZZ_TARGET to a directory name in node/testing/fuzz/seeds")
        .1
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| CHECK(input));
