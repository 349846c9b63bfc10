//! How fast an event spreads in a room on 200 clusters that are 50 ms apart.
//!
//! The dropping clusters accept connections and pass nothing on, so their neighbours do not skip them.

use std::collections::BTreeMap;

use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tim_core::id::ConversationId;
use tim_federation::{ClusterId, Rings};

use crate::queue::Queue;

const CLUSTERS: usize = 200;
const DELAY_MS: u64 = 50;
const SWEEP_INTERVAL_MS: u64 = 30_000;
const HORIZON_MS: u64 = 600_000;

/// Delivery to the clusters that do not drop events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Spread {
    /// The p99 latency.
    pub p99_ms: u64,
    /// The highest latency; `u64::MAX` if an event did not arrive within 10 minutes.
    pub max_ms: u64,
    /// The most peers that one cluster pushes to.
    pub max_neighbours: usize,
}

/// Sends one event from each working cluster in each of `rooms` rooms.
#[must_use]
pub fn measure(rooms: u64, dropping_percent: usize) -> Spread {
    let mut latencies = Vec::new();
    let mut max_neighbours = 0;
    let working = CLUSTERS - CLUSTERS * dropping_percent / 100;
    for seed in 0..rooms {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let ids: Vec<_> = (0..CLUSTERS).map(|_| ClusterId(random.random())).collect();
        let indices: BTreeMap<_, _> = ids.iter().zip(0..).collect();
        let rings = Rings::new(ConversationId(random.random()), &ids);
        let of = |id: &ClusterId| {
            rings
                .neighbours(*id, |_| true)
                .iter()
                .map(|one| indices[one])
                .collect()
        };
        let neighbours: Vec<Vec<usize>> = ids[..working].iter().map(of).collect();
        max_neighbours = neighbours.iter().map(Vec::len).fold(max_neighbours, usize::max);
        for origin in 0..working {
            let mut arrivals = spread(&neighbours, origin, &mut random);
            arrivals.swap_remove(origin);
            latencies.extend(arrivals);
        }
    }
    latencies.sort_unstable();
    Spread {
        p99_ms: latencies
            .get(latencies.len() * 99 / 100)
            .copied()
            .unwrap_or_default(),
        max_ms: latencies.last().copied().unwrap_or_default(),
        max_neighbours,
    }
}

enum Step {
    Arrive,
    /// The cluster compares heads with a random one, and fetches the event if that one has it.
    Sweep,
}

fn spread(neighbours: &[Vec<usize>], origin: usize, random: &mut ChaCha8Rng) -> Vec<u64> {
    let mut arrivals = vec![u64::MAX; neighbours.len()];
    let mut queue = Queue::default();
    queue.push(0, (origin, Step::Arrive));
    for cluster in 0..neighbours.len() {
        queue.push(random.random_range(0..SWEEP_INTERVAL_MS), (cluster, Step::Sweep));
    }
    while let Some((now, (cluster, step))) = queue.pop().filter(|(now, _)| *now < HORIZON_MS) {
        match step {
            _ if arrivals.get(cluster) != Some(&u64::MAX) => {}
            Step::Arrive => {
                arrivals[cluster] = now;
                neighbours[cluster]
                    .iter()
                    .for_each(|to| queue.push(now + DELAY_MS, (*to, Step::Arrive)));
            }
            Step::Sweep
                if arrivals
                    .get(random.random_range(0..CLUSTERS))
                    .is_some_and(|at| *at <= now) =>
            {
                queue.push(now + 2 * DELAY_MS, (cluster, Step::Arrive));
            }
            Step::Sweep => queue.push(now + SWEEP_INTERVAL_MS, (cluster, Step::Sweep)),
        }
    }
    arrivals
}
