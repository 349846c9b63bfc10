//! The errors of calls that get no response from the admin API.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::common::Place;

/// Returns the error of a call to `url`, on a system whose CA file is missing.
fn error_of(url: &str) -> String {
    error_of_command(&["reports", "list"], url)
}

fn error_of_command(arguments: &[&str], url: &str) -> String {
    let place = Place::empty();
    std::fs::write(place.folder.path().join("token"), "tim-admin-right").unwrap();
    let mut command = place.tim(arguments);
    command
        .args(["--token-file=token", "--url", url])
        .env("SSL_CERT_FILE", "missing.pem")
        .env_remove("SSL_CERT_DIR");
    let output = command.output().unwrap();
    assert!(!output.status.success());
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn missing_system_cas_are_reported_with_their_file() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let error = error_of(&format!("https://{}", listener.local_addr().unwrap()));
    assert!(
        error.contains("root CA") && error.contains("missing.pem"),
        "{error}"
    );
}

/// The ID is checked when the request is sent, which needs a client.
#[test]
fn plain_http_needs_no_cas_and_refuses_a_dot_segment() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let error = error_of_command(&["reports", "resolve", "..", "dismissed"], &url);
    assert!(error.contains("not valid IDs"), "{error}");
}

#[test]
fn port_out_of_range_is_an_invalid_url() {
    let error = error_of("https://127.0.0.1:99999");
    assert!(error.contains("--url: invalid URL"), "{error}");
}
