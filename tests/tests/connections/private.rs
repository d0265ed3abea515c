//! TLS, and the socket for clients of the same machine. The client is redis-cli.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion,
};
use trilith_tests::ports::cluster_port;
use trilith_tests::{ServerOptions, server, skip};

use super::trial::{Trial, say};

/// Signs certificates for this machine, and puts them in files.
pub struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub fn new(directory: &Path, name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // OpenSSL takes an issuer that is named like what it has signed for the same.
        let named = &mut params.distinguished_name;
        named.push(DnType::CommonName, format!("the authority {name}"));
        let key = KeyPair::generate().unwrap();
        let authority = Self(CertifiedIssuer::self_signed(params, key).unwrap());
        std::fs::write(directory.join(format!("{name}.ca")), authority.0.pem()).unwrap();
        authority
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

/// A connection within TLS to a node whose certificate the authority in this file has signed. Nothing is shown to it.
pub fn tls_stream(port: u16, authority: &str) -> StreamOwned<ClientConnection, TcpStream> {
    tls_stream_with(port, authority, rustls::DEFAULT_VERSIONS)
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

/// What redis-cli says; `None`, which is said, where it is not installed or does not speak TLS.
fn redis_cli(arguments: &[&str]) -> Option<String> {
    let output = match Command::new("redis-cli").args(arguments).output() {
        Ok(output) => output,
        Err(error) => {
            skip(format!("redis-cli cannot be run: {error}"));
            return None;
        }
    };
    let said = [output.stdout, output.stderr].concat();
    Some(String::from_utf8_lossy(&said).trim().to_owned())
}

#[test]
fn clients_show_certificates_and_see_the_nodes() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    let (ours, others) = (
        Authority::new(directory.path(), "ours"),
        Authority::new(directory.path(), "others"),
    );
    ours.sign(directory.path(), "node");
    ours.sign(directory.path(), "client");
    others.sign(directory.path(), "stranger");
    let port = cluster_port().unwrap().to_string();
    let options = [
        ["--tls-port", &port],
        ["--tls-cert-file", &path("node.crt")],
        ["--tls-key-file", &path("node.key")],
        ["--tls-ca-cert-file", &path("ours.ca")],
    ];
    let trial = Trial::new(&options.concat());
    assert_eq!(say(&mut trial.connect(), "SET k v"), "OK");
    let ask = |name: &str, words: &[&str]| {
        let (certificate, key, authority) = (
            path(&format!("{name}.crt")),
            path(&format!("{name}.key")),
            path("ours.ca"),
        );
        let tls = [
            "-p",
            &port,
            "--tls",
            "--cert",
            &certificate,
            "--key",
            &key,
            "--cacert",
            &authority,
        ];
        redis_cli(&[&tls[..], words].concat())
    };
    let Some(said) = ask("client", &["GET", "k"]) else {
        return;
    };
    assert_eq!(said, "v");
    let large = "x".repeat(100_000);
    assert_eq!(ask("client", &["SET", "large", &large]).unwrap(), "OK");
    assert_eq!(ask("client", &["GET", "large"]).unwrap(), large);
    let refused = ask("stranger", &["GET", "k"]).unwrap();
    assert_ne!(refused, "v");
    let without = redis_cli(&[
        "-p",
        &port,
        "--tls",
        "--cacert",
        &path("ours.ca"),
        "GET",
        "k",
    ])
    .unwrap();
    assert_ne!(without, "v");
}

#[test]
fn clients_and_tools_may_use_tls_12_but_nodes_may_not() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    Authority::new(directory.path(), "ours").sign(directory.path(), "node");
    let [certificate, key, authority] = ["node.crt", "node.key", "ours.ca"].map(path);
    let ping = |port, version| {
        let mut stream = tls_stream_with(port, &authority, &[version]);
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
            &["--bus-tls-ca", &authority],
            flags,
        ];
        let trial = Trial::new(&options.concat());
        assert_eq!(
            [&TLS12, &TLS13].map(|version| ping(port, version).is_ok()),
            accepted
        );
        let status = Command::new(server::binary().unwrap())
            .args(["cluster", "status", "--at", &format!("127.0.0.1:{port}")])
            .env("TRILITH_TLS_CA", &authority)
            .output()
            .unwrap();
        assert!(status.status.success(), "{flags:?}: {status:?}");
        let error = ping(trial.server.address().port() + 10_000, &TLS12).unwrap_err();
        assert!(error.to_string().contains("ProtocolVersion"), "{error}");
    }
}

#[test]
fn a_port_may_be_for_tls_alone_and_the_tools_speak_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    Authority::new(directory.path(), "ours").sign(directory.path(), "node");
    let port = cluster_port().unwrap();
    let log = std::fs::File::create(path("log")).unwrap();
    let mut child = Command::new(server::binary().unwrap())
        .args([
            "serve",
            "--data",
            &path("store"),
            "--http-port",
            "0",
            "--memory",
            "64mb",
        ])
        .args(["--port", &port.to_string(), "--tls-port", &port.to_string()])
        .args([
            "--tls-cert-file",
            &path("node.crt"),
            "--tls-key-file",
            &path("node.key"),
        ])
        .args(["--tls-auth-clients", "no"])
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .spawn()
        .unwrap();
    let status = |authority: Option<String>| {
        let mut command = Command::new(server::binary().unwrap());
        command.args(["cluster", "status", "--at", &format!("127.0.0.1:{port}")]);
        command.envs(authority.map(|authority| ("TRILITH_TLS_CA", authority)));
        command.output().unwrap().status.success()
    };
    let began = std::time::Instant::now();
    let mut is_served = false;
    while !is_served && began.elapsed().as_secs() < 20 {
        is_served = status(Some(path("ours.ca")));
    }
    let is_open = status(None);
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(
        is_served,
        "{}",
        std::fs::read_to_string(path("log")).unwrap()
    );
    assert!(!is_open, "it is served without TLS");
}

#[test]
fn clients_of_this_machine_have_a_socket() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("socket").display().to_string();
    let trial = Trial::new(&["--unixsocket", &socket, "--unixsocketperm", "600"]);
    let Some(said) = redis_cli(&["-s", &socket, "SET", "k", "v"]) else {
        return;
    };
    assert_eq!(said, "OK");
    assert_eq!(say(&mut trial.connect(), "GET k"), "v");
    let mode =
        std::os::unix::fs::PermissionsExt::mode(&std::fs::metadata(&socket).unwrap().permissions());
    assert_eq!(mode & 0o777, 0o600);
    let list = redis_cli(&["-s", &socket, "CLIENT", "LIST"]).unwrap();
    assert!(list.contains(&format!("addr={socket}:0")), "{list}");
    // A socket that a node has left behind is taken over; one that is in use is not.
    let other = ServerOptions::default().arguments(["--unixsocket", &socket]);
    let refused = other.start(&directory.path().join("other")).err().unwrap();
    assert!(
        refused.to_string().contains("another process listens"),
        "{refused}"
    );
    trial.server.kill().unwrap();
    other.start(&directory.path().join("other")).unwrap();
}
