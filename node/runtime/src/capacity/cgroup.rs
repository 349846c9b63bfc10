//! Reads the memory limit and usage of the process's cgroups, v1 or v2.

use super::memory::MemoryUsage;
use std::fs::read_to_string;
use std::path::{Path, PathBuf};

/// Version 1 reports "no limit" as a number above this.
const LIMIT_BYTES_MAX: u64 = 1 << 62;

/// The names that one version uses.
#[derive(Debug)]
struct Version {
    /// The file system type.
    kind: &'static str,
    /// Version 2 has one hierarchy, which names no controller.
    controller: &'static str,
    limits: &'static [&'static str],
    usage: &'static str,
    /// Keys of `memory.stat`. Unlike `cache` and `file`, they leave out tmpfs, which the kernel cannot drop.
    reclaimable: &'static [&'static str],
}

/// Version 1 comes first, because a hybrid system also mounts version 2, without the memory controller.
static VERSIONS: [Version; 2] = [
    Version {
        kind: "cgroup",
        controller: "memory",
        limits: &["memory.limit_in_bytes"],
        usage: "memory.usage_in_bytes",
        reclaimable: &["total_active_file", "total_inactive_file"],
    },
    Version {
        kind: "cgroup2",
        controller: "",
        // Above `memory.high` the kernel stalls the process, which then fails its probes.
        limits: &["memory.max", "memory.high"],
        usage: "memory.current",
        reclaimable: &["active_file", "inactive_file", "slab_reclaimable"],
    },
];

/// A process's memory cgroup and its visible ancestors.
#[derive(Debug, Clone)]
pub struct Cgroups {
    version: &'static Version,
    directories: Vec<PathBuf>,
}

impl Cgroups {
    /// Finds the cgroups of this process. Returns `None` if the system has none, or has not mounted them.
    pub fn of_this_process() -> Option<Self> {
        let read = |name| read_to_string(Path::new("/proc/self").join(name)).ok();
        Self::parse(&read("cgroup")?, &read("mountinfo")?)
    }

    /// Finds cgroups from the contents of a process's files `cgroup` and `mountinfo`.
    pub fn parse(memberships: &str, mounts: &str) -> Option<Self> {
        VERSIONS.iter().find_map(|version| {
            let own = memberships.lines().find_map(|line| {
                let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
                version.is_among(controllers).then_some(path)
            })?;
            // A later mount hides an earlier one.
            let directories = mounts
                .lines()
                .rev()
                .find_map(|mount| version.directories(mount, own))?;
            Some(Self { version, directories })
        })
    }

    /// Returns the usage of the cgroup with the least free memory, or `None` if none has a limit. Blocks.
    pub fn usage(&self) -> Option<MemoryUsage> {
        let limited = self
            .directories
            .iter()
            .filter_map(|directory| self.version.read(directory));
        limited.min_by_key(|usage| usage.limit_bytes.saturating_sub(usage.used_bytes))
    }
}

impl Version {
    fn is_among(&self, controllers: &str) -> bool {
        controllers.split(',').any(|name| name == self.controller)
    }

    /// Returns the directories of the cgroup `own` and its ancestors, if this line of `mountinfo` has them.
    fn directories(&self, mount: &str, own: &str) -> Option<Vec<PathBuf>> {
        let (place, file_system) = mount.split_once(" - ")?;
        let mut place = place.split(' ');
        let mut file_system = file_system.split(' ');
        let root = place.nth(3)?;
        let mount_point = Path::new(place.next()?);
        let kind = file_system.next()?;
        let options = file_system.nth(1)?;
        if kind != self.kind || !(self.controller.is_empty() || self.is_among(options)) {
            return None;
        }
        let relative = Path::new(own).strip_prefix(root).ok()?;
        Some(relative.ancestors().map(|path| mount_point.join(path)).collect())
    }

    fn read(&self, directory: &Path) -> Option<MemoryUsage> {
        let number = |name: &str| {
            read_to_string(directory.join(name))
                .ok()?
                .trim()
                .parse::<u64>()
                .ok()
        };
        let limits = self.limits.iter().filter_map(|name| number(name));
        let limit_bytes = limits.min().filter(|limit| *limit < LIMIT_BYTES_MAX)?;
        let statistics = read_to_string(directory.join("memory.stat")).ok()?;
        let reclaimable = statistics
            .lines()
            .filter_map(|line| line.split_once(' '))
            .filter(|(key, _)| self.reclaimable.contains(key))
            .filter_map(|(_, bytes)| bytes.parse::<u64>().ok());
        Some(MemoryUsage {
            used_bytes: number(self.usage)?.saturating_sub(reclaimable.sum()),
            limit_bytes,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the used bytes and the limit. `@` in `mounts` is the directory with the files.
    fn usage(memberships: &str, mounts: &str, files: &[(&str, &str)]) -> Option<(u64, u64)> {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = directory.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{text}\n")).unwrap();
        }
        let mounts = mounts.replace('@', directory.path().to_str().unwrap());
        let usage = Cgroups::parse(memberships, &mounts).unwrap().usage()?;
        Some((usage.used_bytes, usage.limit_bytes))
    }

    #[test]
    fn version_1_container_counts_tmpfs_but_not_the_page_cache() {
        let mounts = "40 36 0:36 /pod/node @/memory ro - cgroup cgroup rw,memory\n\
                      41 36 0:37 /pod/node @/cpu ro - cgroup cgroup rw,cpu,cpuacct\n\
                      46 36 0:42 / @/unified rw - cgroup2 cgroup2 rw";
        let statistics =
            "active_file 1\ntotal_cache 600\ntotal_shmem 100\ntotal_active_file 200\ntotal_inactive_file 300";
        for (limit, expected) in [("1000", Some((490, 1_000))), ("9223372036854771712", None)] {
            let files = [
                ("memory/memory.limit_in_bytes", limit),
                ("memory/memory.usage_in_bytes", "990"),
                ("memory/memory.stat", statistics),
            ];
            assert_eq!(
                usage("5:cpu,cpuacct:/\n4:memory:/pod/node\n0::/", mounts, &files),
                expected
            );
        }
    }

    #[test]
    fn version_2_reports_the_tightest_limit_among_the_ancestors() {
        let mounts = "30 23 0:26 / @ rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate";
        let statistics = "file 90\nshmem 60\nactive_file 10\ninactive_file 20\nslab_reclaimable 70";
        for (parent, max, high, expected) in [
            ("max", "max", "max", None),
            ("5000", "1000", "max", Some((400, 1_000))),
            ("max", "1000", "800", Some((400, 800))),
            ("2000", "1000", "max", Some((1_800, 2_000))),
        ] {
            let files = [
                ("slice/memory.max", parent),
                ("slice/memory.current", "1900"),
                ("slice/memory.stat", statistics),
                ("slice/node/memory.max", max),
                ("slice/node/memory.high", high),
                ("slice/node/memory.current", "500"),
                ("slice/node/memory.stat", statistics),
            ];
            assert_eq!(usage("0::/slice/node", mounts, &files), expected);
        }
    }
}
