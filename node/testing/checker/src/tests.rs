//! Injects faults into seeded random runs. The checker must report those faults and no others.

mod conversation;
mod stream;

const SEEDS: std::ops::Range<u64> = 0..300;
