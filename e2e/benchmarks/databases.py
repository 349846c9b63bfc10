"""Private PostgreSQL and MariaDB servers."""

import os
import shutil
import subprocess
import sys
import time
from pathlib import Path

from .support import free_port, run

# PostgreSQL's default for a server.
CONNECTIONS_PER_DATABASE = 100
CONNECTIONS_MAX = 2_000
START_SECONDS_MAX = 60


class Postgres:
    """A private server with the default configuration."""

    def __init__(self, directory: Path) -> None:
        self.bin = Path(run("pg_config", "--bindir").strip())
        self.user = ["runuser", "-u", "postgres", "--"] if os.geteuid() == 0 else []
        self.data = directory / "postgres"
        self.port = free_port()
        self.dsn = f"postgres://postgres@127.0.0.1:{self.port}/postgres?sslmode=disable"
        if not self.data.exists():
            self.data.mkdir()
            if self.user:
                shutil.chown(self.data, "postgres")
            run(*self.user, self.bin / "initdb", "--auth=trust", "--username=postgres", "--no-sync", self.data)
        self.pid = self.start()

    def start(self) -> int:
        self.control("start", "-l", self.data / "log", "-o", f"-h 127.0.0.1 -p {self.port} -k ''")
        return int((self.data / "postmaster.pid").read_text().split()[0])

    def restart(self) -> None:
        self.control("stop")
        self.pid = self.start()

    def control(self, *arguments: object) -> None:
        run(*self.user, self.bin / "pg_ctl", "-D", self.data, *arguments)

    def sql(self, text: str) -> str:
        return run(self.bin / "psql", "-XAtq", self.dsn, "-c", text)

    def add_databases(self, count: int) -> None:
        """Creates the databases of `dsn_of`, and restarts the server with connections for them."""
        for number in range(count):
            self.sql(f"CREATE DATABASE d{number}")
        self.sql(f"ALTER SYSTEM SET max_connections = {min(count * CONNECTIONS_PER_DATABASE, CONNECTIONS_MAX)}")
        self.restart()

    def dsn_of(self, number: int) -> str:
        return self.dsn.replace("/postgres?", f"/d{number}?")

    def count(self, table: str) -> int:
        return int(self.sql(f"SELECT count(*) FROM {table}"))

    def close(self) -> None:
        self.control("stop", "-m", "immediate")


class MariaDb:
    """A private server with one database, which flushes each commit."""

    def __init__(self, directory: Path) -> None:
        program = shutil.which("mariadbd", path=f"{os.environ['PATH']}:/usr/sbin")
        if not program:
            sys.exit("mariadbd is not in PATH. Install mariadb-server.")
        self.port = free_port()
        self.dsn = f"mysql://root@127.0.0.1:{self.port}/bench?ssl-mode=DISABLED"
        socket, log = directory / "socket", directory / "log"
        common = ["--no-defaults", f"--datadir={directory / 'mariadb'}", f"--tmpdir={directory}"]
        common += ["--user=root"] if os.geteuid() == 0 else []
        run("mariadb-install-db", *common, "--auth-root-authentication-method=normal", "--skip-test-db")
        listen = ["--bind-address=127.0.0.1", f"--port={self.port}", f"--socket={socket}"]
        with log.open("w") as output:
            self.process = subprocess.Popen([program, *common, *listen], stdout=output, stderr=output)
        self.pid = self.process.pid
        create = ["mariadb", "--no-defaults", f"--socket={socket}", "--user=root", "--execute=CREATE DATABASE bench"]
        deadline = time.monotonic() + START_SECONDS_MAX
        while subprocess.run(create, capture_output=True, check=False).returncode != 0:
            if self.process.poll() is not None or time.monotonic() > deadline:
                self.close()
                sys.exit(f"MariaDB did not start: {log.read_text()[-2000:]}")
            time.sleep(0.1)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
