"""The jobs of the aged benchmark, and PostgreSQL's own tools for the same work.

Each prepares, yields the work to be timed, and then checks the result. The work returns a remark for the log.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

from .aged_data import YEAR_SECONDS, call
from .aged_site import AgedSite
from .databases import Postgres
from .deployment import NAME, SLOTS, Shape, manifest
from .support import Figures, run, times

Work = Callable[[], str]

HALF = SLOTS // 2
# The feature level of the first nodes that sample their databases.
BALANCED_LEVEL = 5
JOB_SECONDS_MAX = 6 * 3_600
# Each poll costs the node a status or a scrape.
POLL_SECONDS = 0.5
MOVING_TABLES = """SELECT relname FROM pg_class c JOIN pg_attribute ON attrelid = c.oid
WHERE relkind = 'r' AND attname = 'slot' AND attnum = 1 AND pg_relation_size(c.oid) > 0"""
INDEXES = f"SELECT indexdef FROM pg_indexes WHERE tablename IN ({MOVING_TABLES})"


def wait(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + JOB_SECONDS_MAX
    while not is_done():
        if time.monotonic() > deadline:
            sys.exit(f"{what} did not end within {JOB_SECONDS_MAX} s")
        time.sleep(POLL_SECONDS)


def tim(site: AgedSite, directory: Path, *arguments: object) -> tuple[Figures, str]:
    """Returns the result of a command and its peak memory, which includes that of the `tim-node` that does the work."""
    command = ("timeout", JOB_SECONDS_MAX, site.program, "--dir", directory, *arguments, "-o", "json")
    words = [str(word) for word in command]
    with tempfile.TemporaryFile("w+") as output, tempfile.TemporaryFile("w+") as errors:
        process = subprocess.Popen(words, stdout=output, stderr=errors)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        output.seek(0)
        errors.seek(0)
        if process.returncode != 0:
            sys.exit(f"{' '.join(words)} failed:\n{errors.read()[-2000:]}")
        return json.load(output), f"{usage.ru_maxrss / 1024:.0f} MiB of memory"


def back_up(site: AgedSite, place: str, *flags: str) -> str:
    result, memory = tim(site, site.directory, "backup", "--to", site.directory / place, *flags)
    written, total = (result.get("writtenBytes") or result["bytes"]) / 2**20, result["bytes"] / 2**20
    return f"wrote {written:,.1f} of {total:,.1f} MiB, {memory}, write pause {result['writePauseMs']} ms"


def dump(site: AgedSite, name: str, *flags: str) -> str:
    source = site.databases[0]
    return run(source.bin / "pg_dump", "-Fc", "-Z0", "-f", site.directory / name, *flags, source.dsn)


def load(site: AgedSite, name: str, target: Postgres) -> str:
    return run(target.bin / "pg_restore", "-d", target.dsn, site.directory / name)


@contextmanager
def pg_dump(site: AgedSite) -> Iterator[Work]:
    yield lambda: dump(site, "dump")


@contextmanager
def pg_restore(site: AgedSite) -> Iterator[Work]:
    if not (site.directory / "dump").exists():
        dump(site, "dump")
    with site.spare_server() as target:
        yield lambda: load(site, "dump", target)
    (site.directory / "dump").unlink()


@contextmanager
def backup(site: AgedSite) -> Iterator[Work]:
    yield lambda: back_up(site, "full")


def build_missing_indexes(source: Postgres, target: Postgres) -> int:
    """Builds the indexes that a restore has left to the nodes, because `pg_restore` builds all. Returns their number."""
    missing = set(source.sql(INDEXES).splitlines()) - set(target.sql("SELECT indexdef FROM pg_indexes").splitlines())
    for definition in sorted(missing):
        target.sql(definition)
    return len(missing)


@contextmanager
def restore(site: AgedSite) -> Iterator[Work]:
    place, key = site.directory / "full", site.directory / f".tim/{NAME}/keys/storage.key"
    if not place.exists():
        back_up(site, "full")
    with site.spare_server() as target:
        path = target.data.parent / "bench.yaml"
        path.write_text(manifest(Shape(1, 1), [target.dsn]))

        def work() -> str:
            _, memory = tim(site, path.parent, "restore", place, path, "--storage-key-file", key)
            return f"{memory}, {build_missing_indexes(site.databases[0], target)} indexes built afterwards"

        yield work
        if (found := target.count("tim_message")) != (stored := site.databases[0].count("tim_message")):
            sys.exit(f"restored {found} of {stored} messages")
    shutil.rmtree(place)


@contextmanager
def incremental(site: AgedSite) -> Iterator[Work]:
    (site.directory / "chain").mkdir()
    back_up(site, "chain/first", "--incremental")
    site.history.add_a_hundredth(site.server)
    yield lambda: back_up(site, "chain/second", "--incremental")
    shutil.rmtree(site.directory / "chain")


@contextmanager
def deletion(site: AgedSite) -> Iterator[Work]:
    """Deletes a member of the largest room. The default delay would fill most of the measured time with waiting."""
    site.restart({"accounts": {"deletion": {"settle_seconds": 1}}})
    member = site.history.conversations[0].sender(-1)
    (account,) = call(site.server, "POST", "import/lookup", {"accounts": [member]})["accounts"]

    def work() -> str:
        call(site.server, "DELETE", f"accounts/{account}")
        wait("the deletion", lambda: not call(site.server, "GET", "deletions")["deletions"])
        return f"a member of a room with {site.history.conversations[0].size:,} messages"

    yield work


@contextmanager
def copy(site: AgedSite) -> Iterator[Work]:
    """Copies the rows that a split moves into the same indexes."""
    source = site.databases[0]
    tables = source.sql(MOVING_TABLES).split()
    script = 'set -o pipefail; "$0" -Xq "$1" -c "$2" | "$0" -Xq "$3" -c "$4"'

    def pipe(table: str, target: Postgres) -> str:
        read = f"COPY (SELECT * FROM {table} WHERE (slot >= {HALF}) IS TRUE) TO STDOUT BINARY"
        return run("bash", "-c", script, source.bin / "psql", source.dsn, read, target.dsn, f"COPY {table} FROM STDIN BINARY")

    with site.spare_server() as target:
        dump(site, "schema", "--schema-only")
        load(site, "schema", target)
        yield lambda: "".join(pipe(table, target) for table in tables)


def split_at(site: AgedSite, slot: int) -> str:
    return timed_phases(site, f"split {NAME} --at {slot} --to d1 --yes")


def timed_phases(site: AgedSite, command: str) -> str:
    """Starts a split with this command, and returns the duration of each phase."""
    starts = {"starting": time.monotonic()}

    def has_ended() -> bool:
        status = site.nodes[0].status()
        if status["repartition"]:
            starts.setdefault(status["repartition"]["phase"], time.monotonic())
        return not status["repartition"] and (len(starts) > 1 or len(status["partitions"]["ranges"]) > 1)

    site.tim(command)
    wait("the split", has_ended)
    ends = [*starts.values(), time.monotonic()][1:]
    phases = (f"{phase} {end - starts[phase]:.1f} s" for phase, end in zip(starts, ends, strict=True))
    return ", ".join(phases)


@contextmanager
def proposed_plan(site: AgedSite) -> Iterator[Figures]:
    """Switches to Balanced mode, and yields the plan that fills d1."""
    path = site.directory / "bench.yaml"
    manual = path.read_text()
    first, separator, secrets = manual.partition("\n---\n")
    cluster = json.loads(first)
    cluster["spec"]["partitioning"] = {"mode": "Balanced", "balance": {"approval": "Manual"}}
    path.write_text(json.dumps(cluster) + separator + secrets)
    wait(
        "the change of mode",
        lambda: succeeds(site, "layout") and "balance" in json.loads(site.tim("layout -o json")),
    )
    yield json.loads(site.tim("layout --wait --timeout 10m -o json"))["balance"]["plan"]
    path.write_text(manual)


def succeeds(site: AgedSite, *arguments: str) -> bool:
    return subprocess.run([site.program, "--dir", site.directory, *arguments], capture_output=True, check=False).returncode == 0


def run_plan(site: AgedSite, plan: Figures) -> str:
    """Compares the plan with its duration and with the growth of the target."""
    size = "SELECT pg_database_size(current_database())"
    empty = int(site.databases[1].sql(size))
    started = time.monotonic()
    phases = timed_phases(site, f"layout --approve {plan['id']}")
    site.tim("layout --wait")
    seconds = time.monotonic() - started
    grown = int(site.databases[1].sql(size)) - empty
    sizes = f"{plan['bytes'] >> 20:,} MiB for {grown >> 20:,} MiB ({times(plan['bytes'], grown)})"
    return f"{phases}; planned {sizes} and {plan['seconds']} s for {seconds:.1f} s ({times(plan['seconds'], seconds)})"


@contextmanager
def split(site: AgedSite) -> Iterator[Work]:
    """Runs the plan of a balanced layout. If the node or the CLI is older than 0.6.0, it splits the slots in half."""
    can_plan = site.nodes[0].status()["featureLevel"]["supported"] >= BALANCED_LEVEL and succeeds(site, "layout", "--help")
    with proposed_plan(site) if can_plan else nullcontext() as plan:
        first_slot = plan["layout"][-1]["from"] if plan else HALF
        # No index has `version`. A scan of the primary key would read a random page for each deleted row.
        moving = f"tim_message WHERE (slot >= {first_slot} AND version >= 0) IS TRUE"
        before = site.databases[0].count(moving)
        yield lambda: f"{before:,} messages: {run_plan(site, plan) if plan else split_at(site, HALF)}"
    if site.databases[0].count(moving) or site.databases[1].count(moving) < before:
        sys.exit(f"the split did not move all messages:\n{site.tim(f'repartition status {NAME}')}")


@contextmanager
def rotation(site: AgedSite) -> Iterator[Work]:
    def work() -> str:
        generation = site.nodes[0].status()["storageKey"]["loaded"] + 1
        site.tim("rotate storage-key --yes")
        wait("the rotation", lambda: site.nodes[0].status()["storageKey"]["completed"] == generation)
        return ""

    yield work


def expiring_a_tenth(site: AgedSite, interval_seconds: int) -> Figures:
    """Returns the configuration under which the oldest tenth of the year has expired."""
    oldest = min(int(each.sql("SELECT min(timestamp_ns) FROM tim_message").strip() or 2**63) for each in site.databases)
    seconds = round(time.time() - oldest / 1e9 - YEAR_SECONDS / 10)
    periods = {"direct_seconds": seconds, "room_seconds": seconds, "clock_grace_seconds": 0}
    return {"storage": {"retention": periods | {"interval_seconds": interval_seconds}}}


@contextmanager
def retention(site: AgedSite) -> Iterator[Work]:
    """The setting needs a restart, so the scan can begin before it is timed."""
    config = expiring_a_tenth(site, interval_seconds=5)
    restarted = time.monotonic()
    site.restart(config)
    node = site.nodes[0]

    def has_ended() -> bool:
        # A database without a range also reports a scan, at once.
        return sum(name.startswith("tim_retention_ended") for name in node.series()) >= len(site.databases)

    def work() -> str:
        if has_ended():
            sys.exit("retention ended before it could be measured. Raise --messages.")
        wait("retention", has_ended)
        removed = node.metrics().get("tim_retention_removed_total", 0)
        return f"{removed:,.0f} entries in {time.monotonic() - restarted:.1f} s, counted from the node's restart"

    yield work
