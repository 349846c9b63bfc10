"""Runs `tim bench app` in phases, and turns each into a table row."""

import math
import statistics
from collections.abc import Callable
from dataclasses import dataclass

from .costs import Costs
from .deployment import Node
from .generator import Action, generating
from .growth import row
from .seed import Accounts
from .servers import Server
from .support import Figures, percentile

CLIENTS = ("bare", "app", "predicting", "batching")
RAMP_FACTOR = 1.1
# Lets the work that follows the set-up end, which a limited server would otherwise do during the first steps.
RAMP_WARM_UP = "12s"
RAMP_STEPS_MAX = 20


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

    def statements(self, prefix: str = "") -> float:
        calls = [count for text, count in self.costs.calls.items() if text.startswith(prefix)]
        return self.per_message(sum(calls)) if calls else math.nan

    def request(self, kind: str) -> Figures:
        return next(each for each in self.figures["requests"] if each["kind"] == kind)

    def requests(self, field: str) -> int:
        return sum(each[field] for each in self.figures["requests"])


# The value of a phase, and its format.
COLUMNS: dict[str, tuple[Callable[[Phase], float], str]] = {
    "Offered/s": (lambda phase: phase.step.rate, ",.0f"),
    "Stored/s": (Phase.rate, ",.0f"),
    "Delivery p99, ms": (Phase.p99, ",.1f"),
    "Read p99, ms": (lambda phase: percentile(phase.request("read")["latency"]), ",.0f"),
    "Sync p99, ms": (lambda phase: percentile(phase.request("sync")["latency"]), ",.0f"),
    "Refused messages": (lambda phase: phase.figures["refused"], ",.0f"),
    "Failed requests": (lambda phase: phase.requests("errors"), ",.0f"),
    "Node memory, MiB": (lambda phase: phase.costs.resident_bytes / 2**20, ",.0f"),
    "Per message: deliveries": (lambda phase: phase.per_message(phase.figures["delivered"]), ".1f"),
    "Requests": (lambda phase: phase.per_message(phase.requests("count")), ".2f"),
    "Events": (lambda phase: phase.per_message(phase.figures["events"]), ".1f"),
    "Node CPU, ms": (lambda phase: phase.cpu_milliseconds("node"), ".2f"),
    "Database CPU, ms": (lambda phase: phase.cpu_milliseconds("database") or math.nan, ".2f"),
    "Generator CPU, ms": (lambda phase: phase.cpu_milliseconds("generator"), ".2f"),
    "Statements": (Phase.statements, ".1f"),
    "Transactions": (lambda phase: phase.statements("BEGIN"), ".2f"),
    "Peer packets": (lambda phase: phase.per_message(sum(phase.costs.packets.values())), ".1f"),
}


def cells(*phases: Phase) -> list[str]:
    """Returns the medians. A cell is empty if no phase has a value for it."""
    found = [([v for v in map(value, phases) if not math.isnan(v)], form) for value, form in COLUMNS.values()]
    return [format(statistics.median(values), form) if values else "" for values, form in found]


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


def ramp(server: Server, clients: str, start: int) -> list[Phase]:
    """Raises the rate within one run until the latency stays above its limit, and prints each step."""
    options, title = server.options, f"{clients}, rising"
    steps = [Step(title, round(start * RAMP_FACTOR**n), options.duration) for n in range(RAMP_STEPS_MAX)]
    warm_up = Step("Warm-up", max(1, start // 2), RAMP_WARM_UP)
    phases = run_app(server, f"--clients {clients} --stop-above {options.p99_millis}ms", [warm_up, *steps])[1:]
    for phase in phases:
        row(server.name, title, *cells(phase))
    if phases[-1].p99() < options.p99_millis:
        row(server.name, "The last step was within the limit. Start at a higher rate.")
    return phases


def sustained_rate(phases: list[Phase], p99_millis: int) -> float:
    """Returns the highest rate within the latency limit and without errors, or 0."""
    passed = (p for p in phases if p.p99() < p99_millis and not p.figures["refused"] and not p.requests("errors"))
    return max((min(phase.rate(), phase.step.rate) for phase in passed), default=0)
