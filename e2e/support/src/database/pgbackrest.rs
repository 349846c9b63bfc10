//! WAL archiving and point-in-time recovery with pgBackRest, as in `docs/how-to/restore-with-other-tools.md`.

use std::fs;

use anyhow::Result;

use super::{Server, as_postgres, await_start, binary, run, text};

impl Server {
    fn pgbackrest_command(&self) -> Result<Vec<String>> {
        Ok(vec![
            text(binary("pgbackrest", "pgbackrest")?),
            format!("--config={}/pgbackrest.conf", self.directory.display()),
            "--stanza=chat".to_owned(),
        ])
    }

    /// Runs pgBackRest on this PostgreSQL server's stanza.
    pub fn pgbackrest(&self, arguments: &[&str]) -> Result<()> {
        let mut program = self.pgbackrest_command()?;
        program.extend(arguments.iter().map(|argument| (*argument).to_owned()));
        run(&as_postgres(program))
    }

    /// Restarts the server with WAL archiving, and creates its stanza.
    pub fn enable_archiving(&mut self) -> Result<()> {
        let config = format!(
            "[global]\nrepo1-path={0}/repository\nrepo1-retention-full=2\nrepo1-bundle=y\ncompress-type=lz4\nstart-fast=y\n\
             lock-path={0}/locks\nspool-path={0}/spool\nlog-level-file=off\nlog-level-stderr=warn\n\
             [chat]\npg1-path={0}/data\npg1-socket-path={0}\npg1-port={1}\npg1-user=postgres\n",
            self.directory.display(),
            self.port
        );
        fs::write(self.directory.join("pgbackrest.conf"), config)?;
        let command = format!(
            "--archive_command={} archive-push %p",
            self.pgbackrest_command()?.join(" ")
        );
        self.restart_with(&["--archive_mode=on", &command])?;
        self.pgbackrest(&["stanza-create"])
    }

    /// Takes the server back to a time, and waits until it accepts writes.
    pub fn recover_to(&mut self, time: &str) -> Result<()> {
        self.end()?;
        let target = format!("--target={time}");
        self.pgbackrest(&[
            "--delta",
            "--type=time",
            &target,
            "--target-action=promote",
            "restore",
        ])?;
        self.run()?;
        await_start(&self.directory, || self.sql("SELECT txid_current()").map(drop))
    }
}
