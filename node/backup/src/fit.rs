//! Divides the slots so that a backup fits the capacities of the databases.

use std::collections::BTreeMap;
use tim_catalogue::{Report, storage};
use tim_core::id::{DatabaseName, Epoch, Slot};
use tim_core::map::{HomePlacement, PartitionMap, Range};
use tim_core::placement::SLOT_COUNT;

/// The balancer moves no smaller range either.
const BUCKET_SLOTS: u32 = 256;
/// The fraction of its capacity up to which a database is filled. The second one, above which the balancer
/// calls it full, applies if the first is not enough.
const FILL_LIMITS: [f64; 2] = [0.8, 0.9];
/// The most further databases that an error asks for.
const FURTHER_MAX: usize = 1_024;
const BISECTIONS: u32 = 48;

/// The bytes of a backup's rows, by slot.
#[derive(Debug, Clone)]
pub struct Sizes(Vec<f64>);

impl Default for Sizes {
    fn default() -> Self {
        Self(vec![0.0; (SLOT_COUNT / BUCKET_SLOTS) as usize])
    }
}

impl Sizes {
    pub fn add(&mut self, slot: Slot, bytes: f64) {
        self.0[(slot.0.min(SLOT_COUNT - 1) / BUCKET_SLOTS) as usize] += bytes;
    }

    fn total(&self) -> f64 {
        self.0.iter().sum()
    }

    /// Returns the first slot and the bytes of each bucket.
    fn buckets(&self) -> impl Iterator<Item = (Slot, f64)> {
        let slots = (0..SLOT_COUNT).step_by(BUCKET_SLOTS as usize).map(Slot);
        slots.zip(self.0.iter().copied())
    }

    /// Fills the databases one after another, each up to its allowance. Returns the first slot and the index
    /// of those that get a range, or `None` if rows are left over.
    fn fill(&self, allowances: &[f64]) -> Option<Vec<(Slot, usize)>> {
        let mut starts: Vec<(Slot, usize)> = Vec::new();
        let mut index = 0;
        let mut held = 0.0;
        for (slot, bytes) in self.buckets() {
            while held + bytes > *allowances.get(index)? {
                index += 1;
                held = 0.0;
            }
            held += bytes;
            if starts.last().is_none_or(|(_, last)| *last != index) {
                starts.push((slot, index));
            }
        }
        Some(starts)
    }
}

/// The room in the databases of a restore.
#[derive(Debug, Clone, Default)]
pub struct Capacities {
    /// A database that is missing has no known limit.
    pub bytes: BTreeMap<DatabaseName, u64>,
    /// The databases outside the configured map that get a range if the others are too small.
    pub spares: Vec<DatabaseName>,
}

/// A database that may get a range.
#[derive(Clone, Copy)]
struct Member<'a> {
    name: &'a DatabaseName,
    /// Its slots in the configured map.
    weight: f64,
    capacity: f64,
}

impl Capacities {
    /// Returns `configured` if the rows fit into it, and otherwise a map that gives each database one range,
    /// as close to its configured share of the bytes as the capacities allow.
    ///
    /// # Errors
    /// The rows fit in no such map (`TIM-S235`).
    pub fn fit(&self, sizes: &Sizes, configured: &PartitionMap) -> Result<PartitionMap, Report> {
        let mut members = self.members(configured);
        let used = members.len();
        let fits = |member: &Member<'_>| {
            let own = sizes.buckets();
            let own = own.filter(|(slot, _)| configured.range_of(*slot).database == *member.name);
            own.map(|(_, bytes)| bytes).sum::<f64>() <= FILL_LIMITS[0] * member.capacity
        };
        if members.iter().all(fits) {
            return Ok(configured.clone());
        }
        let weight = f64::from(SLOT_COUNT) / used as f64;
        members.extend(self.spares.iter().map(|name| self.member(name, weight)));
        for limit in FILL_LIMITS {
            for count in used..=members.len() {
                if let Some(map) = divide(sizes, &members[..count], limit) {
                    return Ok(map);
                }
            }
        }
        Err(refusal(sizes, &members))
    }

    fn members<'a>(&self, map: &'a PartitionMap) -> Vec<Member<'a>> {
        let mut members: Vec<Member<'a>> = Vec::new();
        for range in map.ranges() {
            let slots = f64::from(map.end_of(range.from).0 - range.from.0);
            match members.iter_mut().find(|member| *member.name == range.database) {
                Some(member) => member.weight += slots,
                None => members.push(self.member(&range.database, slots)),
            }
        }
        members
    }

    fn member<'a>(&self, name: &'a DatabaseName, weight: f64) -> Member<'a> {
        let capacity = self.bytes.get(name).map_or(f64::INFINITY, |bytes| *bytes as f64);
        Member {
            name,
            weight,
            capacity,
        }
    }
}

/// Searches for the fewest bytes per unit of weight with which all rows find a place.
fn divide(sizes: &Sizes, members: &[Member<'_>], limit: f64) -> Option<PartitionMap> {
    let fill = |level: f64| {
        let allowance = |member: &Member<'_>| (level * member.weight).min(limit * member.capacity);
        sizes.fill(&Vec::from_iter(members.iter().map(allowance)))
    };
    let mut low = 0.0;
    let mut high = sizes.total();
    let mut best = fill(high)?;
    for _ in 0..BISECTIONS {
        let middle = f64::midpoint(low, high);
        match fill(middle) {
            Some(starts) => (best, high) = (starts, middle),
            None => low = middle,
        }
    }
    let ranges = best.into_iter().map(|(from, index)| Range {
        from,
        database: members[index].name.clone(),
        epoch: Epoch(1),
        homes: HomePlacement::PerConversation,
    });
    PartitionMap::new(ranges.collect(), 0).ok()
}

/// Counts the further databases of the last one's capacity that the rows need. The operator and
/// `tim restore` read that number from the message.
fn refusal(sizes: &Sizes, members: &[Member<'_>]) -> Report {
    let capacity = members.last().map_or(0.0, |member| member.capacity);
    let needed = FILL_LIMITS.into_iter().find_map(|limit| {
        let present = members.iter().map(|member| member.capacity);
        let all = present.chain(std::iter::repeat_n(capacity, FURTHER_MAX));
        let starts = sizes.fill(&Vec::from_iter(all.map(|capacity| limit * capacity)))?;
        Some(starts.last()?.1 + 1)
    });
    let total = shown(sizes.total());
    if let Some(needed) = needed {
        let further = needed.saturating_sub(members.len());
        let capacity = shown(capacity);
        let observed = format!(
            "the backup has about {total} of rows, and needs {further} more of the databases of {capacity}"
        );
        return Report::new(&storage::RESTORE_DOES_NOT_FIT, observed);
    }
    let largest = shown(sizes.0.iter().copied().fold(0.0, f64::max));
    let observed = format!(
        "the backup has about {total} of rows, of which {largest} must be in one database; raise the capacity"
    );
    Report::new(&storage::RESTORE_DOES_NOT_FIT, observed).with_remedy("raise the capacity of the databases")
}

fn shown(bytes: f64) -> String {
    let units = [("Gi", 1 << 30), ("Mi", 1 << 20)].into_iter();
    let mut units = units.map(|(unit, size): (&str, u32)| (unit, f64::from(size)));
    let (unit, size) = units.find(|(_, size)| bytes >= *size).unwrap_or(("Ki", 1_024.0));
    format!("{:.1}{unit}", bytes / size)
}
