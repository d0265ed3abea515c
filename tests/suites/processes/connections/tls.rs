//! TLS and Unix socket connections, tested with redis-cli.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion,
};
use trilith_tests::cluster::poll_for;
use trilith_tests::ports::cluster_port;
use trilith_tests::{ServerOptions, skip};

use super::fixture::Fixture;
use crate::support::{ClientExt, CommandExt, KillOnDrop, TextExt, output_text, start_error, tool};

/// A test CA that signs certificates for localhost and writes them to files.
pub struct TestCa(CertifiedIssuer<'static, KeyPair>);

impl TestCa {
    pub fn new(directory: &Path, name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // OpenSSL treats a certificate with the same name as its issuer as self-signed.
        let subject = &mut params.distinguished_name;
        subject.push(DnType::CommonName, format!("the authority {name}"));
        let key = KeyPair::generate().unwrap();
        let ca = Self(CertifiedIssuer::self_signed(params, key).unwrap());
        std::fs::write(directory.join(format!("{name}.ca")), ca.0.pem()).unwrap();
        ca
    }

    pub fn sign(&self, directory: &Path, name: &str) {
        let names = ["127.0.0.1".to_owned(), "localhost".to_owned()];
        let params = CertificateParams::new(names).unwrap();
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        std::fs::write(directory.join(format!("{name}.crt")), certificate.pem()).unwrap();
        std::fs::write(directory.join(format!("{name}.key")), key.serialize_pem()).unwrap();
    }
}

/// Opens a TLS connection, without a client certificate, to a node whose certificate was signed by the CA in `ca_file`.
pub fn tls_stream(port: u16, ca_file: &str) -> StreamOwned<ClientConnection, TcpStream> {
    tls_stream_with(port, ca_file, rustls::DEFAULT_VERSIONS)
}

fn tls_stream_with(
    port: u16,
    authority: &str,
    versions: &[&'static SupportedProtocolVersion],
) -> StreamOwned<ClientConnection, TcpStream> {
    let mut roots = RootCertStore::empty();
    let certificate = CertificateDer::from_pem_file(authority).unwrap();
    roots.add(certificate).unwrap();
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = ServerName::try_from("localhost").unwrap();
    let client = ClientConnection::new(Arc::new(config), name).unwrap();
    StreamOwned::new(client, TcpStream::connect(("127.0.0.1", port)).unwrap())
}

/// Returns the output of redis-cli, or reports a skip and returns `None` if it cannot be run.
fn redis_cli(arguments: &[&str]) -> Option<String> {
    let output = match Command::new("redis-cli").args(arguments).output() {
        Ok(output) => output,
        Err(error) => {
            skip(format!("redis-cli cannot be run: {error}"));
            return None;
        }
    };
    Some(output_text(&output).trim().to_owned())
}

#[test]
fn tls_clients_and_nodes_authenticate_each_other() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    let trusted_ca = TestCa::new(directory.path(), "ours");
    let untrusted_ca = TestCa::new(directory.path(), "others");
    trusted_ca.sign(directory.path(), "node");
    trusted_ca.sign(directory.path(), "client");
    untrusted_ca.sign(directory.path(), "stranger");
    let port = cluster_port().unwrap().to_string();
    let options = [
        ["--tls-port", &port],
        ["--tls-cert-file", &path("node.crt")],
        ["--tls-key-file", &path("node.key")],
        ["--tls-ca-cert-file", &path("ours.ca")],
    ];
    let fixture = Fixture::new(&options.concat());
    fixture.connect().assert_ok("SET k v");
    let tls = ["-p", &port, "--tls", "--cacert", &path("ours.ca")];
    let call_as = |name: &str, args: &[&str]| {
        let [certificate, key] = ["crt", "key"].map(|kind| path(&format!("{name}.{kind}")));
        redis_cli(&[&tls[..], &["--cert", &certificate, "--key", &key], args].concat())
    };
    let Some(reply) = call_as("client", &["GET", "k"]) else {
        return;
    };
    assert_eq!(reply, "v");
    let large = "x".repeat(100_000);
    assert_eq!(call_as("client", &["SET", "large", &large]).unwrap(), "OK");
    assert_eq!(call_as("client", &["GET", "large"]).unwrap(), large);
    let untrusted_reply = call_as("stranger", &["GET", "k"]).unwrap();
    assert_ne!(untrusted_reply, "v");
    let anonymous_reply = redis_cli(&[&tls[..], &["GET", "k"]].concat()).unwrap();
    assert_ne!(anonymous_reply, "v");
}

#[test]
fn clients_and_tools_may_use_tls_12_but_nodes_may_not() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    TestCa::new(directory.path(), "ours").sign(directory.path(), "node");
    let [certificate, key, ca_file] = ["node.crt", "node.key", "ours.ca"].map(path);
    let ping = |port, version| {
        let mut stream = tls_stream_with(port, &ca_file, &[version]);
        stream.write_all(b"PING\r\n")?;
        stream.read_exact(&mut [0; 7])
    };
    for (flags, accepted) in [
        (&[][..], [true, true]),
        (&["--tls-protocols", "TLSv1.3"], [false, true]),
        (&["--tls-protocols", "TLSv1.1 tlsv1.2"], [true, false]),
    ] {
        let port = cluster_port().unwrap();
        let tls_port = port.to_string();
        let options = [
            &["--tls-port", &tls_port, "--tls-auth-clients", "no"][..],
            &["--tls-cert-file", &certificate, "--tls-key-file", &key],
            &["--bus-tls-cert", &certificate, "--bus-tls-key", &key],
            &["--bus-tls-ca", &ca_file],
            flags,
        ];
        let fixture = Fixture::new(&options.concat());
        let works = [&TLS12, &TLS13].map(|version| ping(port, version).is_ok());
        assert_eq!(works, accepted, "{flags:?}");
        let mut status = tool(&["cluster", "status", "--at", &format!("127.0.0.1:{port}")]);
        status.env("TRILITH_TLS_CA", &ca_file).succeeds();
        let error = ping(fixture.server.address().port() + 10_000, &TLS12).unwrap_err();
        assert!(error.to_string().contains("ProtocolVersion"), "{error}");
    }
}

#[test]
fn the_tools_connect_to_a_tls_only_port() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    TestCa::new(directory.path(), "ours").sign(directory.path(), "node");
    let port = cluster_port().unwrap();
    let mut serve = tool(&["serve", "--data", &path("store"), "--http-port", "0"]);
    serve
        .args(["--memory", "64mb", "--tls-auth-clients", "no"])
        .args(["--port", &port.to_string(), "--tls-port", &port.to_string()])
        .args(["--tls-cert-file", &path("node.crt")])
        .args(["--tls-key-file", &path("node.key")]);
    let log = std::fs::File::create(path("log")).unwrap();
    serve.stdout(log.try_clone().unwrap()).stderr(log);
    let _node = KillOnDrop(serve.spawn().unwrap());
    let is_served = |ca_file: Option<String>| {
        let mut status = tool(&["cluster", "status", "--at", &format!("127.0.0.1:{port}")]);
        status.envs(ca_file.map(|ca_file| ("TRILITH_TLS_CA", ca_file)));
        status.run().status.success()
    };
    let over_tls = || is_served(Some(path("ours.ca"))).then_some(());
    if let Err(error) = poll_for("a reply", Duration::from_secs(20), over_tls) {
        panic!("{error}: {}", std::fs::read_to_string(path("log")).unwrap());
    }
    assert!(!is_served(None), "the port accepts plaintext");
}

#[test]
fn local_clients_connect_through_a_unix_socket() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("socket").display().to_string();
    let fixture = Fixture::new(&["--unixsocket", &socket, "--unixsocketperm", "600"]);
    let Some(reply) = redis_cli(&["-s", &socket, "SET", "k", "v"]) else {
        return;
    };
    assert_eq!(reply, "OK");
    fixture.connect().assert_reply("GET k", "v");
    let mode = std::fs::metadata(&socket).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let list = redis_cli(&["-s", &socket, "CLIENT", "LIST"]).unwrap();
    list.assert_contains(&[&format!("addr={socket}:0")]);
    // A stale socket file is reused; a socket in use is not.
    let other = ServerOptions::default().arguments(["--unixsocket", &socket]);
    let error = start_error(&other, &directory.path().join("other"));
    error.assert_contains(&["another process listens"]);
    fixture.server.kill().unwrap();
    other.start(&directory.path().join("other")).unwrap();
}
