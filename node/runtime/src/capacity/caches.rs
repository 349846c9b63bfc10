//! Fits the large caches into the process's memory limit.

use super::cgroup::Cgroups;
use std::sync::LazyLock;

/// From this limit, the caches have their full sizes, which add up to about 40% of it.
const FULL_LIMIT_BYTES: u64 = 2 << 30;

/// Returns the size of a cache that has `full_bytes` where memory is ample.
pub fn cache_bytes(full_bytes: u64) -> u64 {
    static LIMIT_BYTES: LazyLock<Option<u64>> =
        LazyLock::new(|| Some(Cgroups::of_this_process()?.usage()?.limit_bytes));
    within(*LIMIT_BYTES, full_bytes)
}

fn within(limit_bytes: Option<u64>, full_bytes: u64) -> u64 {
    limit_bytes.map_or(full_bytes, |limit| {
        full_bytes * limit.min(FULL_LIMIT_BYTES) / FULL_LIMIT_BYTES
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_shrinks_in_proportion_to_a_small_limit() {
        let limits = [None, Some(u64::MAX), Some(2 << 30), Some(512 << 20)];
        assert_eq!(
            limits.map(|limit| within(limit, 320 << 20) >> 20),
            [320, 320, 320, 80]
        );
    }
}
