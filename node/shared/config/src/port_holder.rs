//! Finds the process that holds a port, for the errors of `tim-node` and `tim up`.

use std::fs;

/// The state of a listening socket in `/proc/net/tcp`.
const LISTENING: &str = "0A";

/// Returns `process 3312 (nginx)`, or `another process` if `/proc` does not show the holder to this user.
pub fn describe(port: u16) -> String {
    let holder = ["tcp", "tcp6", "udp", "udp6"].iter().find_map(|protocol| {
        let table = fs::read_to_string(format!("/proc/net/{protocol}")).ok()?;
        inodes(&table, port, protocol.starts_with("tcp")).find_map(holder_of)
    });
    let Some(pid) = holder else {
        return "another process".to_owned();
    };
    let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
    format!("process {pid} ({})", name.trim())
}

/// Returns the inodes of the sockets that are bound to the port. TCP sockets count only if they listen.
fn inodes(table: &str, port: u16, is_tcp: bool) -> impl Iterator<Item = &str> {
    let suffix = format!(":{port:04X}");
    table.lines().skip(1).filter_map(move |line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let local = fields.get(1)?;
        let state = fields.get(3)?;
        let inode = fields.get(9)?;
        (local.ends_with(&suffix) && (!is_tcp || *state == LISTENING)).then_some(*inode)
    })
}

fn holder_of(inode: &str) -> Option<u32> {
    let socket = format!("socket:[{inode}]");
    fs::read_dir("/proc").ok()?.flatten().find_map(|process| {
        let pid = process.file_name().to_str()?.parse().ok()?;
        let mut files = fs::read_dir(process.path().join("fd")).ok()?.flatten();
        files
            .any(|file| fs::read_link(file.path()).is_ok_and(|link| link.to_string_lossy() == socket))
            .then_some(pid)
    })
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, UdpSocket};

    #[test]
    fn holder_is_named_until_it_closes_the_port() {
        let name = fs::read_to_string("/proc/self/comm").unwrap();
        let own = format!("process {} ({})", std::process::id(), name.trim());
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = tcp.local_addr().unwrap().port();
        assert_eq!(describe(port), own);
        drop(tcp);
        assert_ne!(describe(port), own);
        let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
        assert_eq!(describe(udp.local_addr().unwrap().port()), own);
    }

    #[test]
    fn only_listening_tcp_sockets_count() {
        let table = "head\n\
            0: 0100007F:13D8 00000000:0000 0A 0:0 0:0 0 1000 0 111 1\n\
            1: 0100007F:13D8 0100007F:9C40 01 0:0 0:0 0 1000 0 222 1\n";
        assert_eq!(Vec::from_iter(inodes(table, 5080, true)), ["111"]);
    }
}
