"""Runs rustdoc on crates that Cargo has built, against the same builds of their dependencies.

`cargo doc` would first compile every dependency again, as metadata and with other features.
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = Any


def run(*command: str | Path, **variables: str) -> str:
    """Returns the output. RUSTC_BOOTSTRAP allows the unstable options."""
    environment = {**os.environ, "RUSTC_BOOTSTRAP": "1", **variables}
    return subprocess.run(command, env=environment, check=True, stdout=subprocess.PIPE, text=True).stdout


def library_target(package: Json) -> Json:
    return next(target for target in package["targets"] if {"lib", "rlib", "proc-macro"} & set(target["kind"]))


class Build:
    """The workspace in the current directory, and the output directory of its `cargo build --lib`."""

    def __init__(self, directory: Path) -> None:
        metadata = json.loads(run("cargo", "metadata", "--locked", "--format-version=1", "--filter-platform=host-tuple"))
        self.directory = directory
        self.packages = {package["id"]: package for package in metadata["packages"]}
        self.dependencies = {node["id"]: node["deps"] for node in metadata["resolve"]["nodes"]}

    def externs(self, package: Json) -> Iterator[str]:
        """Names each dependency's file. The directory has several builds of a crate, and the library records its own."""
        library = self.directory / f"lib{library_target(package)['name']}.rlib"
        if not library.is_file():
            sys.exit(f"{library} is missing; run e2e/build-programs")
        linked = run("rustc", "-Zls=root", library)
        for dependency in self.dependencies[package["id"]]:
            target = library_target(self.packages[dependency["pkg"]])
            source = target["src_path"].removeprefix(f"{Path.cwd()}/")
            for stem in re.findall(rf"^\d+ ({target['name']}-\w+) ", linked, re.MULTILINE):
                # The list of a build's sources tells two versions apart. The standard library's dependencies have none.
                if any(source in sources.read_text() for sources in self.directory.glob(f"deps/{stem}.d")):
                    for file in self.directory.glob(f"deps/lib{stem}.*"):
                        yield f"--extern={dependency['name']}={file}"

    def document(self, name: str) -> Json:
        """Returns a package's rustdoc JSON."""
        package = next(package for package in self.packages.values() if package["name"] == name)
        target = library_target(package)
        crate = [target["src_path"], f"--crate-name={target['name']}", f"--edition={target['edition']}"]
        dependencies = [f"-Ldependency={self.directory}/deps", *self.externs(package)]
        output = ["-Zunstable-options", "--output-format=json", "--out-dir=-", "--cap-lints=allow"]
        return json.loads(run("rustdoc", *crate, *dependencies, *output, CARGO_PKG_VERSION=package["version"]))
