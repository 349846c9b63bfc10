"""Checks that npm lock files have their native packages for every platform. Run e2e/release/check-pins.

npm skips an optional package that it cannot find, so a missing one fails only when its program starts.
The other packages are the same everywhere, and every `npm ci` checks them.
"""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

PLATFORMS = [("linux", "x64"), ("linux", "arm64"), ("darwin", "x64"), ("darwin", "arm64")]
QUERY_SECONDS = 120

Package = dict[str, Any]


def locked(packages: dict[str, Package], parent: str, name: str) -> Package | None:
    """Finds a dependency as Node.js does, in the nearest node_modules directory."""
    for directory in [Path(parent), *Path(parent).parents]:
        if package := packages.get(str(directory / "node_modules" / name)):
            return package
    return None


def runs_on(package: Package, system: str, cpu: str) -> bool:
    return system in package["os"] and cpu in package["cpu"] and "glibc" in package.get("libc", ["glibc"])


def is_published(name: str, package: Package) -> bool:
    query = ["npm", "view", f"{name}@{package['version']}", "dist.integrity"]
    result = subprocess.run(query, stdout=subprocess.PIPE, text=True, timeout=QUERY_SECONDS, check=False)
    return bool(result.stdout.strip() == package["integrity"])


def problems(packages: dict[str, Package]) -> Iterator[str]:
    for path, parent in packages.items():
        native = {}
        for name in parent.get("optionalDependencies", {}):
            package = locked(packages, path, name)
            if package is None:
                yield f"{name} is not locked. Delete the lock file and node_modules, and run npm install."
            elif "os" in package and "cpu" in package:
                native[name] = package
        if not native:
            continue
        for system, cpu in PLATFORMS:
            names = [name for name, package in native.items() if runs_on(package, system, cpu)]
            if not names:
                yield f"{path} has no package for {system} on {cpu}. Pin another version."
            for name in names:
                if not is_published(name, native[name]):
                    yield f"the registry did not return the locked checksum of {name}. Check the connection, or pin another version."


def main() -> int:
    status = 0
    for file in sys.argv[1:]:
        for problem in problems(json.loads(Path(file).read_text())["packages"]):
            print(f"pins: {file}: {problem}", file=sys.stderr)
            status = 1
        print(f"checked {file} on {len(PLATFORMS)} platforms")
    return status


if __name__ == "__main__":
    sys.exit(main())
