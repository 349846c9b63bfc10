"""Re-exports for the workloads on a year of history."""

from .results import header, row

__all__ = ["header", "row"]
