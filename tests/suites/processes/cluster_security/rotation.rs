//! Rotation of credentials while the cluster runs.

use trilith_tests::cluster::poll_for;

use super::certificates::TestCa;
use super::fixture::{Fixture, TIMEOUT};
use super::mock_peer::{WRONG_PROOF, connect, handshake};
use super::secret::{SECRET, secret_cluster};
use crate::support::wait_until;

const NEW_SECRET: &str = "f96b697d7cb7938d525a2f31aaf161d0";

/// Waits until a handshake with `secret` gets `status` from the node.
fn await_handshake_status(fixture: &Fixture, node: usize, secret: &str, status: u8) {
    wait_until("the expected handshake status", TIMEOUT, || {
        let response = handshake(&mut connect(fixture.bus_address(node)), Some(secret));
        response.is_ok_and(|found| found == status)
    });
}

#[test]
fn a_secret_is_replaced_while_the_cluster_runs() {
    let mut fixture = secret_cluster();
    let file = fixture.file(&format!("secret-{}", &SECRET[..4]));
    await_handshake_status(&fixture, 0, NEW_SECRET, WRONG_PROOF);
    for (lines, accepted) in [
        (format!("{SECRET}\n{NEW_SECRET}\n"), NEW_SECRET),
        (format!("{NEW_SECRET}\n{SECRET}\n"), SECRET),
        (format!("{NEW_SECRET}\n"), NEW_SECRET),
    ] {
        std::fs::write(&file, lines).unwrap();
        for node in 0..3 {
            await_handshake_status(&fixture, node, accepted, 0);
        }
    }
    for node in 0..3 {
        await_handshake_status(&fixture, node, SECRET, WRONG_PROOF);
    }
    // New connections authenticate with the new secret.
    fixture.cluster.stop(2).unwrap();
    fixture.cluster.restart(2).unwrap();
    fixture.add_node();
    fixture.assert_healthy();
}

#[test]
fn a_ca_is_replaced_while_the_cluster_runs() {
    let [old, new] = ["old", "new"].map(TestCa::new);
    let mut fixture = Fixture::start(|directory| old.node_args(directory, "node"));
    let write = |name: &str, text: String| std::fs::write(fixture.file(name), text).unwrap();
    write("node.ca", old.pem() + &new.pem());
    for node in 0..3 {
        poll_for("an accepted handshake", TIMEOUT, || {
            let mut stream = new.connect(fixture.bus_address(node)).ok()?;
            (handshake(&mut stream, None).ok()? == 0).then_some(())
        })
        .unwrap();
    }
    new.write(&fixture.file(""), "node", 2900);
    write("node.ca", new.pem());
    for node in 0..3 {
        poll_for("a rejected handshake", TIMEOUT, || {
            let mut stream = old.connect(fixture.bus_address(node)).ok()?;
            handshake(&mut stream, None).is_err().then_some(())
        })
        .unwrap();
    }
    fixture.cluster.stop(2).unwrap();
    fixture.cluster.restart(2).unwrap();
    fixture.add_node();
    fixture.assert_healthy();
}
