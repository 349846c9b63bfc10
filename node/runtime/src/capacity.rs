//! Derives how many connections and cached bytes fit within the system's limits.

mod caches;
mod cgroup;
mod descriptors;
mod memory;

pub use caches::cache_bytes;
pub use cgroup::Cgroups;
pub use descriptors::{BorderBudget, DescriptorBudget, PortBudget};
pub use memory::{MemoryCap, MemoryGate, MemoryUsage};
