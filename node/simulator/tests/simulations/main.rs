//! Seeded simulations, with and without planted bugs.

mod datacenters;
mod federation;
mod moving;
mod mutations;
mod runs;
mod streaming;

/// The seeds of a long simulation: all of them with `e2e/test-all.sh --full`, otherwise the first fifth.
fn seeds(count: u64) -> std::ops::RangeInclusive<u64> {
    match std::env::var_os("TIM_TEST_FULL") {
        Some(_) => 1..=count,
        None => 1..=count.div_ceil(5),
    }
}
