//! A major upgrade of PostgreSQL.

use std::fs;

use anyhow::{Context as _, Result};

use super::{Server, as_postgres, init_postgres_with, postgres_binary, postgres_program, run, text};

/// It is outside the home directory, because the user `postgres` must be able to read it.
const TOOLS: &str = "/var/cache/timcluster";

impl Server {
    /// Stops the server, runs `script` as its user, and starts PostgreSQL 18 on the same port. It cannot be
    /// restarted afterwards.
    ///
    /// The script gets the directories `OLD_BIN`, `NEW_BIN`, `OLD_DATA` and `NEW_DATA`. The last is newly
    /// initialised.
    pub fn upgrade(&mut self, script: &str) -> Result<()> {
        let old = postgres_binary("postgres")?;
        let new = fs::canonicalize(format!("{TOOLS}/pg_upgrade-18"))
            .with_context(|| format!("run TIM_TEST_BIN={TOOLS} e2e/install-tools pg_upgrade-18"))?;
        let data = self.directory.join("data");
        let new_data = self.directory.join("new");
        let checksums = if self.sql("SHOW data_checksums")? == "on" {
            "--data-checksums"
        } else {
            "--no-data-checksums"
        };
        init_postgres_with(&new.with_file_name("initdb"), &new_data, &[checksums])?;
        self.end()?;
        let mut program = vec![
            "env".to_owned(),
            format!("--chdir={}", text(&self.directory)),
            format!("OLD_BIN={}", text(old.with_file_name(""))),
            format!("NEW_BIN={}", text(new.with_file_name(""))),
            format!("OLD_DATA={}", text(&data)),
            format!("NEW_DATA={}", text(&new_data)),
        ];
        program.extend(["PGUSER=postgres", "sh", "-ec", &format!("exec >&2\n{script}")].map(str::to_owned));
        run(&as_postgres(program))?;
        fs::remove_dir_all(&data)?;
        fs::rename(new_data, data)?;
        let program = postgres_program(&new.with_file_name("postgres"), &self.directory, self.port);
        self.launch("INT", program)
    }
}
