//! Derives how many connections fit within the system's limits. The listeners enforce the result.

mod cgroup;
mod descriptors;
mod memory;

pub use cgroup::Cgroups;
pub use descriptors::{BorderBudget, DescriptorBudget, PortBudget};
pub use memory::{MemoryCap, MemoryGate, MemoryUsage};
