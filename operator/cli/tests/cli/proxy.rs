//! The proxy variables, for commands on Kubernetes. `tim-kube` tests the rules and real proxies.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::common::Place;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

const KUBECONFIG: &str = "contexts: [{name: eu, context: {cluster: c}}]\n\
                          clusters: [{name: c, cluster: {server: 'https://api.test:6443', insecure-skip-tls-verify: true}}]\n";

/// Returns the error of `tim status`.
fn status_through(proxy: &str) -> String {
    let place = Place::empty();
    let file = place.folder.path().join("kubeconfig");
    std::fs::write(&file, KUBECONFIG).unwrap();
    let mut command = place.tim(&["status", "--context", "eu", "--timeout=1h"]);
    // The list has an empty entry, as after `NO_PROXY=$NO_PROXY,127.0.0.1`, and covers the proxy but not the
    // server.
    command.envs([("HTTPS_PROXY", proxy), ("NO_PROXY", ",127.0.0.1")]);
    let output = command.env("KUBECONFIG", file).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && !error.contains("hunter2"), "{error}");
    error
}

#[test]
fn https_proxy_is_used_and_its_password_is_never_printed() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let proxy = std::thread::spawn(move || {
        let (mut socket, _) = listener.accept().unwrap();
        let lines = BufReader::new(&socket).lines().map(Result::unwrap);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        socket.write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n").unwrap();
        head
    });
    let error = status_through(&format!("http://user:hunter2@{address}"));
    let named = format!("through the proxy http://{address}");
    assert!(error.contains("TIM-K101") && error.contains(&named), "{error}");
    assert_eq!(proxy.join().unwrap()[0], "CONNECT api.test:6443 HTTP/1.1");

    for invalid in ["ftp://user:hunter2@", "http://user:hunter2 @"] {
        let error = status_through(&format!("{invalid}{address}"));
        assert!(error.contains("TIM-L150 HTTPS_PROXY must be"), "{error}");
    }
}
