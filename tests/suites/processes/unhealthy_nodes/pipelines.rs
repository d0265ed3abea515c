//! Pipelines on a node that has no quorum.

use trilith_tests::Reply;

use super::fixture::Nodes;
use super::*;
use crate::support::ClientExt;

/// If the first reply waited for the pop's first attempt, that attempt would fail before the followers are resumed.
#[test]
fn replies_before_a_blocking_pop_do_not_wait_for_its_quorum() {
    let nodes = Nodes::start(Mode::Standalone, 3);
    let mut client = nodes.connect(0).unwrap();
    for node in [1, 2] {
        nodes.pause(node).unwrap();
    }
    assert_eq!(client.pipe(&["PING", "BLPOP q 0"], 1), ["PONG"]);
    for node in [1, 2] {
        nodes.resume(node).unwrap();
    }
    assert_eq!(nodes.retry(0, "RPUSH q job"), Reply::Integer(1));
    assert_eq!(client.receive_text(), "[q job]");
}
