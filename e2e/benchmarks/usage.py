"""Reads CPU time and TCP statistics from Linux."""

import os
import re
import sys
import time
from contextlib import suppress
from pathlib import Path

from .support import run

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")


def children(pid: int) -> list[int]:
    return [int(word) for word in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def own_cpu_seconds(pid: int) -> float:
    # The clock ID that clock_getcpuclockid(3) returns. /proc has a resolution of only 10 ms.
    return time.clock_gettime(~pid << 3 | 2)


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time of a process and of its running and exited children."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        seconds = own_cpu_seconds(pid) + (int(fields[13]) + int(fields[14])) / TICKS_PER_SECOND
        running = children(pid)
    except OSError as error:
        sys.exit(f"cannot read the CPU time of process {pid}, which has probably crashed: {error}")
    for child in running:
        with suppress(OSError):
            seconds += own_cpu_seconds(child)
    return seconds


def resident_bytes(pid: int) -> int:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def machine_busy_seconds() -> float:
    """Returns a clock that advances by the share of the cores that are not idle."""
    cores = [line.split() for line in Path("/proc/stat").read_text().splitlines() if re.match(r"cpu\d", line)]
    # The idle times are exact, whereas the kernel only samples the others.
    return time.monotonic() - sum(int(core[4]) + int(core[5]) for core in cores) / TICKS_PER_SECOND / len(cores)


def packets_sent(ports: list[int]) -> dict[str, int]:
    """Returns the number of TCP segments with data that each end of each connection to these ports has sent."""
    return tcp_counter("data_segs_out", ports)


def packets_from(ports: list[int]) -> dict[str, int]:
    """Like `packets_sent`, for the ends that listen."""
    return tcp_counter("data_segs_out", ports, ("sport",))


def packets_to(ports: list[int]) -> dict[str, int]:
    """Like `packets_sent`, for the ends that have connected."""
    return tcp_counter("data_segs_out", ports, ("dport",))


def bytes_sent(ports: list[int]) -> dict[str, int]:
    """Like `packets_sent`, for their payload."""
    return tcp_counter("bytes_acked", ports)


def tcp_counter(name: str, ports: list[int], ends: tuple[str, ...] = ("sport", "dport")) -> dict[str, int]:
    if not ports:
        return {}
    condition = " or ".join(f"{end} = :{port}" for port in ports for end in ends)
    text = run("ss", "-tinHO", "state", "established", f"( {condition} )")
    found = re.findall(rf"(\S+:\d+) +(\S+:\d+) .*\b{name}:(\d+)", text)
    return {f"{local} {remote}": int(count) for local, remote, count in found}
