//! Kubernetes's service variables do not prevent startup.

use trilith_tests::ServerOptions;

use crate::support::{CommandExt, TextExt, start_error, tool};

const SERVICE_URL: &str = "tcp://127.0.0.9:6379";
const VARIABLES: [(&str, &str); 8] = [
    ("TRILITH_PORT", SERVICE_URL),
    ("TRILITH_HTTP_PORT", SERVICE_URL),
    ("TRILITH_SENTINEL_PORT", SERVICE_URL),
    ("TRILITH_TLS_PORT", SERVICE_URL),
    ("TRILITH_CLIENTS_PORT", SERVICE_URL),
    ("TRILITH_PORT_6379_TCP", SERVICE_URL),
    ("TRILITH_SERVICE_HOST", "127.0.0.9"),
    ("TRILITH_SERVICE_PORT", "6379"),
];

#[test]
fn the_server_and_the_tools_ignore_service_variables() {
    let root = tempfile::tempdir().unwrap();
    let add = |options: ServerOptions, &(name, value): &(&str, &str)| options.env(name, value);
    let options = VARIABLES.iter().fold(ServerOptions::default(), add);
    let server = options.start(&root.path().join("data")).unwrap();
    let log = server.output();
    assert_eq!(log.matches("service variables").count(), 1, "{log}");
    assert!(log.contains("TRILITH_TLS_PORT") && !log.contains("TRILITH_CLIENTS_PORT"));

    let mut status = tool(&["cluster", "status", "--at", &server.address().to_string()]);
    status.envs(VARIABLES).succeeds();
}

#[test]
fn another_invalid_port_is_rejected() {
    let root = tempfile::tempdir().unwrap();
    let options = ServerOptions::default().env("TRILITH_SENTINEL_PORT", "tcp://26379");
    start_error(&options, &root.path().join("data")).assert_contains(&["invalid value"]);
}
