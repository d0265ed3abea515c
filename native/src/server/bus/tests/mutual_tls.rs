//! Tests of mutual TLS, including clients with missing or invalid certificates.

use std::path::{Path, PathBuf};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};

use super::*;

/// A certificate authority (CA) for tests.
pub(super) struct TestCa(CertifiedIssuer<'static, KeyPair>);

impl TestCa {
    pub(super) fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        Self(CertifiedIssuer::self_signed(params, key).unwrap())
    }

    pub(super) fn pem(&self) -> String {
        self.0.pem()
    }

    /// Issues a certificate that expires at the start of `year`. Returns the certificate and its key in PEM.
    fn issue(&self, year: i32) -> [String; 2] {
        let mut params = CertificateParams::default();
        params.not_after = date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        [certificate.pem(), key.serialize_pem()]
    }
}

/// A node's certificate, key and CA files.
pub(super) struct TlsFiles {
    _directory: tempfile::TempDir,
    pub(super) certificate: PathBuf,
    pub(super) key: PathBuf,
    pub(super) ca: PathBuf,
}

impl TlsFiles {
    pub(super) fn new(issuer: &TestCa, trusted: &TestCa) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str| directory.path().join(name);
        let files = Self {
            certificate: file("node.crt"),
            key: file("node.key"),
            ca: file("ca.crt"),
            _directory: directory,
        };
        files.write(issuer, 2900);
        std::fs::write(&files.ca, trusted.pem()).unwrap();
        files
    }

    pub(super) fn write(&self, issuer: &TestCa, expiry_year: i32) {
        let [certificate, key] = issuer.issue(expiry_year);
        std::fs::write(&self.certificate, certificate).unwrap();
        std::fs::write(&self.key, key).unwrap();
    }

    pub(super) fn tls(&self) -> Tls {
        Tls::read(&self.certificate, &self.key, &self.ca).unwrap()
    }
}

/// Returns TLS credentials that are issued by `authority` and trust it.
fn credentials(authority: &TestCa) -> Option<Tls> {
    Some(TlsFiles::new(authority, authority).tls())
}

#[tokio::test]
async fn nodes_exchange_packets_over_tls() {
    let authority = TestCa::new();
    for secret in [None, Some(secret())] {
        let node = |id| tls_config(id, secret.clone(), credentials(&authority));
        let [one, two] = start_pair(node(1), node(2), 7);
        let large = packet(1, 2, &[9 << 20]);
        one.bus.send(large.clone());
        wait_for("two packets", || two.received().len() == 2).await;
        assert_eq!(two.received(), [numbered_packet(1, 2, 7), large]);
        two.send(1, 8);
        one.wait_for_packet(2, 8).await;
    }
}

#[tokio::test]
async fn heartbeats_keep_an_idle_tls_connection_open() {
    let authority = TestCa::new();
    let node = |id| {
        let mut config = tls_config(id, None, credentials(&authority));
        config.limits.heartbeat_interval = Duration::from_millis(30);
        config.limits.read_timeout = Duration::from_millis(300);
        config
    };
    let [one, two] = start_pair(node(1), node(2), 7);
    let is_stable = || one.link(2).is_some_and(|link| link.connected_for_ms > 700);
    wait_for("a stable connection", is_stable).await;
    assert_eq!(two.rejections(Rejection::Timeout), 0);
}

#[tokio::test]
async fn a_client_certificate_from_an_unknown_ca_is_rejected() {
    let (cluster_ca, other_ca) = (TestCa::new(), TestCa::new());
    // The dialler trusts the cluster's CA. Otherwise it would reject the connection first.
    let untrusted = TlsFiles::new(&other_ca, &cluster_ca);
    let dialler = tls_config(1, None, Some(untrusted.tls()));
    let acceptor = tls_config(2, None, credentials(&cluster_ca));
    let [one, two] = start_pair(dialler, acceptor, 7);
    two.wait_for_rejection(Rejection::Certificate).await;
    let error = one.bus.meet(&two.address()).await.unwrap_err().to_string();
    assert!(error.contains("rejected by peer"), "{error}");
    assert!(error.contains("certificate"), "{error}");
    assert!(two.received().is_empty() && !one.is_connected(2));
    two.assert_still_serving().await;
}

#[tokio::test]
async fn a_server_certificate_from_an_unknown_ca_is_rejected() {
    let (cluster_ca, other_ca) = (TestCa::new(), TestCa::new());
    let untrusted = TlsFiles::new(&other_ca, &cluster_ca);
    let dialler = tls_config(1, None, credentials(&cluster_ca));
    let acceptor = tls_config(2, None, Some(untrusted.tls()));
    let [one, two] = start_pair(dialler, acceptor, 7);
    one.wait_for_rejection(Rejection::Certificate).await;
    let error = one.bus.meet(&two.address()).await.unwrap_err().to_string();
    assert!(error.contains("signed by an unknown CA"), "{error}");
    assert!(two.received().is_empty() && !one.is_connected(2));
}

#[tokio::test]
async fn an_expired_certificate_is_rejected() {
    let authority = TestCa::new();
    let expired = TlsFiles::new(&authority, &authority);
    expired.write(&authority, 2000);
    let dialler = tls_config(1, None, Some(expired.tls()));
    let acceptor = tls_config(2, None, credentials(&authority));
    assert_second_rejects(start_pair(dialler, acceptor, 7), Rejection::Certificate).await;
}

#[tokio::test]
async fn a_tls_node_rejects_a_plaintext_peer() {
    let authority = TestCa::new();
    let acceptor = tls_config(2, Some(secret()), credentials(&authority));
    let [one, two] = start_pair(config(1, Some(secret())), acceptor, 7);
    two.wait_for_rejection(Rejection::Tls).await;
    let error = one.bus.meet(&two.address()).await.unwrap_err().to_string();
    assert!(error.contains("--bus-tls-cert"), "{error}");
    assert!(two.received().is_empty() && !one.is_connected(2));
    two.assert_still_serving().await;
}

#[tokio::test]
async fn a_tls_node_does_not_fall_back_to_plaintext() {
    let authority = TestCa::new();
    let dialler = tls_config(1, Some(secret()), credentials(&authority));
    let [one, two] = start_pair(dialler, config(2, Some(secret())), 7);
    two.wait_for_rejection(Rejection::Tls).await;
    one.wait_for_rejection(Rejection::Tls).await;
    let error = one.bus.meet(&two.address()).await.unwrap_err().to_string();
    assert!(error.contains("the peer does not use TLS"), "{error}");
    assert!(two.received().is_empty() && !one.is_connected(2));
    two.assert_still_serving().await;
}

#[tokio::test]
async fn a_valid_certificate_with_a_wrong_secret_is_rejected() {
    let authority = TestCa::new();
    let other = Secret::new(b"what the nodes of another know").unwrap();
    let dialler = tls_config(1, Some(other), credentials(&authority));
    let acceptor = tls_config(2, Some(secret()), credentials(&authority));
    assert_second_rejects(start_pair(dialler, acceptor, 7), Rejection::WrongSecret).await;
}

#[tokio::test]
async fn tls_allows_a_non_loopback_bus() {
    let authority = TestCa::new();
    let exposed = BusConfig {
        listen: SocketAddr::from(([0, 0, 0, 0], 0)),
        ..tls_config(1, None, credentials(&authority))
    };
    assert!(Bus::bind(exposed).is_ok());
}

#[test]
fn errors_name_invalid_files_without_their_contents() {
    let authority = TestCa::new();
    let files = TlsFiles::new(&authority, &authority);
    let failure = |certificate: &Path, key: &Path, authority: &Path| {
        let failure = Tls::read(certificate, key, authority).unwrap_err();
        failure.to_string()
    };
    let missing = Path::new("there/is/none");
    let (certificate, key, authority) = (&files.certificate, &files.key, &files.ca);
    assert!(failure(missing, key, authority).contains("there/is/none"));
    assert!(failure(key, key, authority).contains("node.key"));
    assert!(failure(certificate, authority, authority).contains("ca.crt"));
    assert!(failure(certificate, key, key).contains("node.key"));
    let other = TlsFiles::new(&TestCa::new(), &TestCa::new());
    let swapped = failure(certificate, &other.key, authority);
    assert!(swapped.contains("--bus-tls-key"), "{swapped}");
    assert!(!swapped.contains("PRIVATE"), "{swapped}");
}
