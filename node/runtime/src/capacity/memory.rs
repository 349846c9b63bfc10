//! Decides how many connections a node may have near its memory limit.
//!
//! The result is a number of connections, and not a closed door. The allocator keeps much of the memory of
//! sessions that have left, so usage may never fall again, but new sessions reuse that memory.

use tim_config::NodeConfig;

/// The most that an unauthenticated connection holds besides its login frame.
const UNAUTHENTICATED_BYTES: u64 = 40 << 10;
const UNAUTHENTICATED_MIN: usize = 16;
/// A generous estimate of a session's memory.
const SESSION_BYTES: u64 = 64 << 10;
/// Readings without growth before the cap may rise: 10 s.
const STEADY_READINGS: u32 = 100;

/// A cgroup's memory, without the cache that the kernel can reclaim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryUsage {
    pub used_bytes: u64,
    pub limit_bytes: u64,
}

/// The limits that hold while memory is short.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryCap {
    pub connections: usize,
    pub unauthenticated: usize,
    /// The reading that led to them.
    pub usage: MemoryUsage,
}

#[derive(Debug)]
pub struct MemoryGate {
    /// Password hashes take this much at once.
    hash_bytes: u64,
    unauthenticated_bytes: u64,
    cap: Option<MemoryCap>,
    steady_readings: u32,
}

impl MemoryGate {
    pub fn new(config: &NodeConfig) -> Self {
        let passwords = &config.accounts.passwords;
        Self {
            hash_bytes: (u64::from(passwords.workers) * u64::from(passwords.memory_kib))
                .saturating_mul(1_024),
            unauthenticated_bytes: UNAUTHENTICATED_BYTES + u64::from(config.limits.login_frame_bytes_max),
            cap: None,
            steady_readings: 0,
        }
    }

    /// Takes a reading, which is `None` without a limit, and the number of open connections. Returns the cap,
    /// if any.
    pub fn observe(&mut self, usage: Option<MemoryUsage>, connections: usize) -> Option<MemoryCap> {
        self.cap = usage.and_then(|usage| self.next(usage, connections));
        self.cap
    }

    fn next(&mut self, usage: MemoryUsage, connections: usize) -> Option<MemoryCap> {
        let used = usage.used_bytes;
        let limit = usage.limit_bytes;
        let headroom = (limit / 10).saturating_add(self.hash_bytes).min(limit / 4);
        let threshold = limit - headroom;
        let below_current = connections - connections / 10;
        let connections = match self.cap.filter(|cap| cap.usage.limit_bytes == limit) {
            None if used < threshold => return None,
            None => below_current,
            Some(_) if used < threshold - limit / 20 => return None,
            Some(mut cap) if used < cap.usage.used_bytes + limit / 50 => {
                self.steady_readings = (self.steady_readings + 1) % STEADY_READINGS;
                // If sessions cannot explain the usage, their number at the threshold says nothing about what
                // fits.
                let has_few_sessions = connections as u64 * SESSION_BYTES < used / 2;
                let room = (limit - headroom / 2).saturating_sub(used) / SESSION_BYTES;
                if self.steady_readings == 0 && has_few_sessions && room > 0 {
                    cap.connections = cap.connections.max(connections + room as usize);
                }
                return Some(cap);
            }
            // Usage keeps growing, so fewer of the sessions that leave are replaced.
            Some(cap) => cap.connections.min(below_current),
        };
        self.steady_readings = 0;
        Some(MemoryCap {
            connections,
            unauthenticated: ((headroom / 4 / self.unauthenticated_bytes) as usize).max(UNAUTHENTICATED_MIN),
            usage,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cap_rises_while_usage_is_steady_and_not_due_to_sessions() {
        for (used_mib, mut connections, expected, why) in [
            (900, 0, [648, 1_296], "new sessions reuse freed memory"),
            (900, 20_000, [18_000, 18_000], "sessions fill the node"),
            (950, 10, [9, 9], "half of the headroom is gone"),
        ] {
            let mut gate = MemoryGate::new(&NodeConfig::default());
            let usage = Some(MemoryUsage {
                used_bytes: used_mib << 20,
                limit_bytes: 1_000 << 20,
            });
            for cap in expected {
                for _ in 0..STEADY_READINGS {
                    gate.observe(usage, connections);
                }
                connections = gate.observe(usage, connections).unwrap().connections;
                assert_eq!(connections, cap, "{why}");
            }
        }
    }

    #[test]
    fn cap_follows_usage_with_hysteresis() {
        let mut gate = MemoryGate::new(&NodeConfig::default());
        for (used_mib, limit_mib, connections, expected, why) in [
            (880, 1_000, 900, None, "a tenth and one hash are free"),
            (881, 1_000, 1_000, Some(900), "the threshold"),
            (890, 1_000, 0, Some(900), "the allocator keeps freed memory"),
            (901, 1_000, 900, Some(810), "usage grows"),
            (921, 1_000, 1_000, Some(810), "growth never raises the cap"),
            (831, 1_000, 500, Some(810), "just below the threshold"),
            (830, 1_000, 500, None, "well below it"),
            (880, 1_000, 500, None, "rising again"),
            (881, 1_000, 500, Some(450), "the threshold again"),
            (881, 1_010, 500, None, "the container was resized"),
            (47, 64, 10, None, "the headroom is at most a quarter"),
            (48, 64, 10, Some(9), "a small container's threshold"),
        ] {
            let usage = MemoryUsage {
                used_bytes: used_mib << 20,
                limit_bytes: limit_mib << 20,
            };
            let cap = gate.observe(Some(usage), connections);
            assert_eq!(cap.map(|cap| cap.connections), expected, "{why}");
        }
        assert_eq!(gate.observe(None, 10), None);
    }
}
