"""Modules of e2e/benchmark.py."""
