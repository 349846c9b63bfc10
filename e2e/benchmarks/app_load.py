"""Runs `tim bench app` in phases, and turns each into a table row."""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from .costs import Costs
from .deployment import Node
from .generator import Action, generating
from .results import Values, row
from .seed import Accounts
from .servers import Server
from .support import Figures, percentile, spread

CLIENTS = ("bare", "app", "watch")
RAMP_FACTOR = 1.1
# Lets the work that follows the set-up end, which a limited server would otherwise do during the first steps.
RAMP_WARM_UP = "12s"
RAMP_STEPS_MAX = 20
TOTAL_CPU, DELIVERY_P99 = "Node and database CPU, ms", "Delivery p99, ms"


@dataclass(frozen=True)
class Step:
    """The plan of a phase."""

    title: str
    rate: int
    duration: str
    action: Action | None = None


@dataclass(frozen=True)
class Phase:
    step: Step
    figures: Figures
    costs: Costs

    def rate(self) -> float:
        return float(self.figures["stored"] / self.figures["seconds"])

    def p99(self) -> float:
        return percentile(self.figures["delivery"])

    def per_message(self, amount: float) -> float:
        return amount / int(self.figures["stored"]) if self.figures["stored"] and self.step.rate else math.nan

    def cpu_milliseconds(self, *processes: str) -> float:
        return self.per_message(1e3 * sum(self.costs.seconds[process] for process in processes))

    def counted(self, counts: Mapping[str, float]) -> float:
        """Returns their sum per message, or NaN without any."""
        return self.per_message(sum(counts.values())) if counts else math.nan

    def request(self, kind: str) -> Figures:
        return next(each for each in self.figures["requests"] if each["kind"] == kind)

    def requests(self, field: str) -> int:
        return sum(each[field] for each in self.figures["requests"])

    def is_within(self, p99_millis: int) -> bool:
        return self.p99() < p99_millis and not self.figures["refused"] and not self.requests("errors")

    def values(self) -> Values:
        return {title: value(self) for title, value in COLUMNS.items()}


COLUMNS: dict[str, Callable[[Phase], float]] = {
    "Offered/s": lambda phase: phase.step.rate,
    "Stored/s": Phase.rate,
    DELIVERY_P99: Phase.p99,
    "Read p99, ms": lambda phase: percentile(phase.request("read")["latency"]),
    "Sync p99, ms": lambda phase: percentile(phase.request("sync")["latency"]),
    "Refused messages": lambda phase: phase.figures["refused"],
    "Failed requests": lambda phase: phase.requests("errors"),
    "Node memory, MiB": lambda phase: phase.costs.resident_bytes / 2**20,
    "Per message: deliveries": lambda phase: phase.per_message(phase.figures["delivered"]),
    "Requests": lambda phase: phase.per_message(phase.requests("count")),
    "Events": lambda phase: phase.per_message(phase.figures["events"]),
    TOTAL_CPU: lambda phase: phase.cpu_milliseconds("node", "database"),
    "Node CPU, ms": lambda phase: phase.cpu_milliseconds("node"),
    "Database CPU, ms": lambda phase: phase.cpu_milliseconds("database") or math.nan,
    "Generator CPU, ms": lambda phase: phase.cpu_milliseconds("generator"),
    "Statements": lambda phase: phase.counted(phase.costs.calls),
    "Write transactions": lambda phase: phase.per_message(phase.costs.total("tim_database_write_duration_seconds_count")),
    "Round trips": lambda phase: phase.counted(phase.costs.database_packets),
    "Packets to clients": lambda phase: phase.counted(phase.costs.client_packets),
    "Peer writes": lambda phase: phase.per_message(phase.costs.total("tim_peer_writes")),
    "Peer packets": lambda phase: phase.per_message(sum(phase.costs.packets.values())),
}


def run_app(
    server: Server, arguments: str, steps: list[Step], nodes: list[Node] | None = None, users: Accounts | None = None
) -> list[Phase]:
    """Uses all of the server's nodes and users by default."""
    users = users or server.users()
    arguments += f" --sessions {users.count} --rate {steps[0].rate} --duration {steps[0].duration}"
    arguments += "".join(f" --then {step.rate}:{step.duration}" for step in steps[1:])
    arguments += " --no-probes" * (users in server.probed)
    server.probed.add(users)
    with generating(server, nodes or server.nodes, users, f"app {arguments}") as generator:
        costs = generator.follow([step.action for step in steps])
        phases = generator.figures()["app"]["phases"]
    server.await_quiet()
    return list(map(Phase, steps, phases, costs))


def ramp(server: Server, clients: str, start: int, duration: str) -> list[Phase]:
    """Raises the rate within one run until the latency stays above its limit, and prints each step."""
    options, title = server.options, f"{clients}, rising"
    steps = [Step(title, round(start * RAMP_FACTOR**n), duration) for n in range(RAMP_STEPS_MAX)]
    arguments = f"--clients {clients} --stop-above {options.p99_millis}ms"
    phases = run_app(server, arguments, [Step("Warm-up", max(1, start // 2), RAMP_WARM_UP), *steps])[1:]
    for phase in phases:
        row(server.name, title, *("" if math.isnan(value) else spread([value]) for value in phase.values().values()))
    if phases[-1].p99() < options.p99_millis:
        row(server.name, "The last step was within the limit. Start at a higher rate.")
    return phases
