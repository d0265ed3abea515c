//! Tests of credential rotation on running nodes.

use super::mutual_tls::{TestCa, TlsFiles};
use super::*;

/// Whether `node` accepts a peer with these credentials.
async fn accepts_peer(node: &TestNode, secret: Option<Secret>, tls: Option<Tls>) -> bool {
    let other = TestNode::start(tls_config(9, secret, tls));
    let result = other.bus.meet(&node.address()).await;
    other.bus.close().await;
    result.is_ok()
}

#[tokio::test]
async fn a_secret_is_rotated_in_three_phases() {
    let [old, new] = ["the one that goes", "the one that comes"];
    let parse = |text: &str| Some(Secret::new(text.as_bytes()).unwrap());
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("secret");
    std::fs::write(&file, old).unwrap();
    let secret = Secret::read(&file).unwrap();
    let node = TestNode::new(1, Some(secret.clone()));
    assert!(accepts_peer(&node, parse(old), None).await);
    assert!(!accepts_peer(&node, parse(new), None).await);
    for lines in [format!("{old}\n{new}\n"), format!("{new}\n{old}\n")] {
        std::fs::write(&file, &lines).unwrap();
        secret.expire_check_interval();
        for other in [old, new] {
            assert!(accepts_peer(&node, parse(other), None).await, "{other}");
        }
        // In each phase, peers may be one phase ahead or behind.
        for other in [format!("{old}\n{new}\n"), format!("{new}\n{old}\n")] {
            assert!(accepts_peer(&node, parse(&other), None).await, "{other}");
        }
    }
    std::fs::write(&file, new).unwrap();
    secret.expire_check_interval();
    assert!(accepts_peer(&node, parse(new), None).await);
    assert!(!accepts_peer(&node, parse(old), None).await);
}

#[tokio::test]
async fn a_ca_is_rotated_while_the_node_runs() {
    let (old, new) = (TestCa::new(), TestCa::new());
    let files = TlsFiles::new(&old, &old);
    let tls = files.tls();
    let node = TestNode::start(tls_config(1, None, Some(tls.clone())));
    let old_tls = || Some(TlsFiles::new(&old, &old).tls());
    let new_tls = || Some(TlsFiles::new(&new, &new).tls());
    assert!(accepts_peer(&node, None, old_tls()).await);
    assert!(!accepts_peer(&node, None, new_tls()).await);
    // The node trusts both CAs, and still presents the certificate from the old CA.
    std::fs::write(&files.ca, old.pem() + &new.pem()).unwrap();
    tls.expire_check_interval();
    assert!(accepts_peer(&node, None, old_tls()).await);
    assert!(accepts_peer(&node, None, Some(TlsFiles::new(&new, &old).tls())).await);
    // A new certificate with the old key is ignored.
    let key = std::fs::read(&files.key).unwrap();
    files.write(&new, 2900);
    let new_key = std::fs::read(&files.key).unwrap();
    std::fs::write(&files.key, key).unwrap();
    tls.expire_check_interval();
    assert!(accepts_peer(&node, None, old_tls()).await);
    std::fs::write(&files.key, new_key).unwrap();
    tls.expire_check_interval();
    assert!(accepts_peer(&node, None, new_tls()).await);
    std::fs::write(&files.ca, new.pem()).unwrap();
    tls.expire_check_interval();
    assert!(!accepts_peer(&node, None, Some(TlsFiles::new(&old, &new).tls())).await);
    assert!(accepts_peer(&node, None, new_tls()).await);
}
