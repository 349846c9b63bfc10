"""Re-exports for the workloads on a year of history."""

from .deployment import NAME

__all__ = ["NAME"]
