"""Limits the CPU time or the memory of processes with cgroup v1 or v2."""

import errno
import re
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

MOUNT = Path("/sys/fs/cgroup")
PERIOD_MICROSECONDS = 20_000
REMOVE_SECONDS_MAX = 10


class Group:
    """A new cgroup. With cgroup v1, it is created in `v1_parent`."""

    def __init__(self, v1_parent: str) -> None:
        self.is_v2 = (MOUNT / "cgroup.controllers").exists()
        parent = MOUNT if self.is_v2 else MOUNT / v1_parent
        try:
            self.path = Path(tempfile.mkdtemp(prefix="tim-benchmark-", dir=parent))
        except OSError as error:
            sys.exit(
                f"cannot create a cgroup in {parent}: {error.strerror}. "
                f"Run as root, on a Linux host or in a container where {MOUNT} is writable."
            )

    def add(self, pid: int) -> None:
        """Moves a process into the cgroup, unless it has exited. Its future children inherit the cgroup."""
        with suppress(ProcessLookupError):
            (self.path / "cgroup.procs").write_text(str(pid))

    def close(self) -> None:
        """Removes the cgroup. Stop its processes first."""
        deadline = time.monotonic() + REMOVE_SECONDS_MAX
        while True:
            try:
                return self.path.rmdir()
            except OSError as error:
                if error.errno != errno.EBUSY or time.monotonic() > deadline:
                    sys.exit(f"cannot remove {self.path}: {error.strerror}. Stop its processes and run rmdir on it.")
            time.sleep(0.05)


class Cgroup(Group):
    """Has no CPU limit until `limit` is called."""

    def __init__(self) -> None:
        super().__init__("cpu")
        self.quota = self.path / ("cpu.max" if self.is_v2 else "cpu.cfs_quota_us")
        if not self.quota.exists():
            self.close()
            sys.exit(
                f"cgroups in {self.path.parent} have no {self.quota.name}. Use a kernel with CONFIG_CFS_BANDWIDTH and, "
                f"with cgroup v2, run `echo +cpu > {MOUNT}/cgroup.subtree_control`."
            )
        if not self.is_v2:
            (self.path / "cpu.cfs_period_us").write_text(str(PERIOD_MICROSECONDS))

    def limit(self, percent: int | None) -> None:
        """Sets the limit in percent of one core. None removes it."""
        unlimited = "max" if self.is_v2 else -1
        quota = unlimited if percent is None else PERIOD_MICROSECONDS * percent // 100
        self.quota.write_text(f"{quota} {PERIOD_MICROSECONDS}" if self.is_v2 else str(quota))


class MemoryCgroup(Group):
    """Limits memory, including the page cache."""

    def __init__(self, limit_bytes: int) -> None:
        # Below this process's own cgroup, whose limit then still applies.
        super().__init__("memory" + "".join(re.findall(r":memory:(.*)", Path("/proc/self/cgroup").read_text())))
        limit = self.path / ("memory.max" if self.is_v2 else "memory.limit_in_bytes")
        if not limit.exists():
            self.close()
            sys.exit(f"cgroups have no {limit.name}. Run `echo +memory > {MOUNT}/cgroup.subtree_control`.")
        limit.write_text(str(limit_bytes))
