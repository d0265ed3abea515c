//! A source with certificates like those of Redis's `gen-test-certs.sh`: RSA, a common name, and no alternative names.

use trilith_tests::ports::cluster_port;
use trilith_tests::skip;

use super::*;

/// `generic.crt` has no extensions, which OpenSSL before 3.2 writes as X.509 version 1.
fn make_certificates(directory: &Path) -> io::Result<()> {
    let extensions = "keyUsage = digitalSignature, keyEncipherment\nnsCertType = server\n";
    fs::write(directory.join("server.cnf"), extensions)?;
    let sign = "x509 -req -sha256 -in request -CA ca.crt -CAkey ca.key -CAcreateserial";
    for line in [
        "req -x509 -newkey rsa:2048 -nodes -keyout ca.key -subj /O=Test/CN=Authority -out ca.crt",
        "req -newkey rsa:2048 -nodes -keyout key -subj /O=Test/CN=Generic -out request",
        &format!("{sign} -out generic.crt"),
        &format!("{sign} -extfile server.cnf -out server.crt"),
    ] {
        let mut openssl = Command::new("openssl");
        openssl
            .args(line.split(' '))
            .current_dir(directory)
            .succeeds();
    }
    Ok(())
}

#[test]
fn a_certificate_without_names_is_accepted_only_if_it_is_pinned() -> io::Result<()> {
    if version().is_none() || Command::new("openssl").arg("version").output().is_err() {
        skip("it needs redis-server and openssl");
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    make_certificates(root.path())?;
    let server = options().start(&root.path().join("node"))?;
    for (certificate, other, protocol) in [
        ("generic.crt", "server.crt", "TLSv1.3"),
        ("server.crt", "generic.crt", "TLSv1.3"),
        ("generic.crt", "ca.crt", "TLSv1.2"),
    ] {
        let port = cluster_port()?;
        let settings = format!(
            "--tls-port {port} --tls-cert-file {certificate} --tls-key-file key --tls-ca-cert-file ca.crt \
             --tls-protocols {protocol} --repl-diskless-sync-delay 0"
        );
        let redis = RedisServer::start(root.path(), &Vec::from_iter(settings.split(' ')))?;
        redis.connect()?.run_all(&format!("SET port {port}"))?;
        let source = format!("rediss://127.0.0.1:{port}");
        let take_over = |variable: &str, file: &str| {
            tool(&["follow", &source, "--at", &server.address().to_string()])
                .args(["--state", &port.to_string(), "--take-over", "--allow-flush"])
                .envs([
                    (variable, file),
                    ("TRILITH_SOURCE_TLS_CERT", "generic.crt"),
                    ("TRILITH_SOURCE_TLS_KEY", "key"),
                ])
                .current_dir(root.path())
                .output()
        };
        for (variable, file, cause) in [
            (
                "TRILITH_SOURCE_TLS_CA",
                "ca.crt",
                "no subject alternative name",
            ),
            ("TRILITH_SOURCE_TLS_PIN", other, "is not the pinned one"),
        ] {
            let error = String::from_utf8(take_over(variable, file)?.stderr).unwrap();
            error.assert_contains(&[cause, "TRILITH_SOURCE_TLS_PIN"]);
        }
        let output = take_over("TRILITH_SOURCE_TLS_PIN", certificate)?;
        assert!(output.status.success(), "{output:?}");
        let migrated = server.connect()?.execute("GET port");
        assert_eq!(migrated, Reply::bulk(port.to_string()));
    }
    Ok(())
}
