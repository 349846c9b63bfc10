//! A MariaDB Galera cluster on loopback.

use anyhow::Result;

use super::{
    Kind, Server, await_start, binary, init_mariadb, is_root, mariadb_program, new_directory, run, text,
};
use crate::free_port;

impl Server {
    /// Starts two members with different server IDs. They cannot be restarted.
    pub fn galera() -> Result<[Self; 2]> {
        binary("wsrep_sst_rsync", "mariadb-server")?;
        let first = format!("127.0.0.1:{}", free_port()?);
        let second = format!("127.0.0.1:{}", free_port()?);
        Ok([
            Self::galera_member(1, &first, "")?,
            Self::galera_member(2, &second, &first)?,
        ])
    }

    /// With an empty `seed`, it founds the cluster.
    fn galera_member(id: u32, address: &str, seed: &str) -> Result<Self> {
        let mut server = Self::stopped(Kind::MariaDb, new_directory()?)?;
        init_mariadb(&server.directory)?;
        let mut program = Vec::new();
        if is_root() {
            // The state transfer's rsync daemon cannot write to a directory of root.
            run(&["chown", "-R", "mysql", &text(&server.directory)].map(str::to_owned))?;
            program.extend(["runuser", "-u", "mysql", "--"].map(str::to_owned));
        }
        program.extend(mariadb_program(&server.directory, server.port)?);
        program.extend([
            format!("--server-id={id}"),
            "--binlog-format=ROW".to_owned(),
            "--innodb-autoinc-lock-mode=2".to_owned(),
            "--wsrep-on=ON".to_owned(),
            "--wsrep-provider=/usr/lib/galera/libgalera_smm.so".to_owned(),
            format!("--wsrep-node-address={address}"),
            format!("--wsrep-cluster-address=gcomm://{seed}"),
            format!("--wsrep-sst-receive-address=127.0.0.1:{}", free_port()?),
            format!(
                "--wsrep-provider-options=gmcast.listen_addr=tcp://{address};ist.recv_addr=127.0.0.1:{};gcache.size=16M",
                free_port()?
            ),
        ]);
        server.launch("TERM", program)?;
        // A member reads no table until it has joined.
        await_start(&server.directory, || {
            server.sql("SELECT COUNT(*) FROM db").map(drop)
        })?;
        Ok(server)
    }
}
