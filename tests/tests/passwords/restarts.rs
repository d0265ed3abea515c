//! Nodes that are started again and again, alone and together, while strangers try to connect.

use trilith_tests::Reply;

use super::strangers::Strangers;
use super::trial::{PASSWORD, PATIENCE, Trial, enter};

const NODES: usize = 4;

/// How often each node is started again alone, and all are together: 50 times with `TRILITH_LONG=1`.
fn rounds() -> usize {
    match std::env::var_os("TRILITH_LONG") {
        Some(_) => 50,
        None => 2,
    }
}

#[test]
fn nobody_is_let_in_without_a_password_however_often_nodes_are_started() {
    let mut trial = Trial::guarded(NODES);
    let mut client = enter(trial.cluster.address(0), PASSWORD);
    assert_eq!(client.call(&["SET", "k", "v"]).unwrap(), Reply::ok());
    let strangers = Strangers::at(trial.cluster.addresses());
    for round in 0..rounds() {
        // Half of them by `kill -9`, half by SIGTERM.
        for node in 0..NODES {
            match (round + node) % 2 {
                0 => trial.cluster.kill(node).unwrap(),
                _ => trial.cluster.stop(node).unwrap(),
            }
            trial.cluster.restart(node).unwrap();
        }
        match round % 2 {
            0 => trial.cluster.kill_all().unwrap(),
            _ => trial.cluster.stop_all().unwrap(),
        }
        match round % 4 {
            // Each has to find out for itself.
            0 | 1 => (0..NODES).for_each(|node| trial.cluster.restart(node).unwrap()),
            _ => trial.cluster.restart_all().unwrap(),
        }
    }
    let heard = strangers.were_kept_out();
    println!("{} restarts of each node: {heard:?}", 2 * rounds());
    for node in 0..NODES {
        trial.await_password(node, PASSWORD);
        let mut client = enter(trial.cluster.address(node), PASSWORD);
        client.set_limit(PATIENCE).unwrap();
        let read = trilith_tests::cluster::await_some("the key", PATIENCE, || {
            let reply = client.call(&["GET", "k"]).ok()?;
            (reply == Reply::bulk("v")).then_some(())
        });
        read.unwrap();
    }
}
