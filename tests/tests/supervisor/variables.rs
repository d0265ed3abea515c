//! Kubernetes's service variables do not prevent a start.

use std::process::Command;

use trilith_tests::ServerOptions;
use trilith_tests::server::binary;

const LINK: &str = "tcp://127.0.0.9:6379";
const VARIABLES: [(&str, &str); 8] = [
    ("TRILITH_PORT", LINK),
    ("TRILITH_HTTP_PORT", LINK),
    ("TRILITH_SENTINEL_PORT", LINK),
    ("TRILITH_TLS_PORT", LINK),
    ("TRILITH_CLIENTS_PORT", LINK),
    ("TRILITH_PORT_6379_TCP", LINK),
    ("TRILITH_SERVICE_HOST", "127.0.0.9"),
    ("TRILITH_SERVICE_PORT", "6379"),
];

#[test]
fn the_server_and_the_tools_ignore_service_variables() {
    let root = tempfile::tempdir().unwrap();
    let add = |options: ServerOptions, &(name, value): &(&str, &str)| options.variable(name, value);
    let options = VARIABLES.iter().fold(ServerOptions::default(), add);
    let server = options.start(&root.path().join("data")).unwrap();
    let log = server.output();
    assert_eq!(log.matches("service variables").count(), 1, "{log}");
    assert!(log.contains("TRILITH_TLS_PORT") && !log.contains("TRILITH_CLIENTS_PORT"));

    let mut tool = Command::new(binary().unwrap());
    tool.args(["cluster", "status", "--at", &server.address().to_string()]);
    let output = tool.envs(VARIABLES).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn another_invalid_port_is_rejected() {
    let root = tempfile::tempdir().unwrap();
    let options = ServerOptions::default().variable("TRILITH_SENTINEL_PORT", "tcp://26379");
    let error = options.start(&root.path().join("data")).err().unwrap();
    assert!(error.to_string().contains("invalid value"), "{error}");
}
