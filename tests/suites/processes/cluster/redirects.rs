//! Redirections and per-connection consistency within a pipeline.

use super::*;
use crate::support::ClientExt;
use trilith_tests::Client;

/// Pipelines semicolon-separated commands and joins their replies. Errors are shortened to their code.
fn pipeline(client: &mut Client, commands: &str) -> String {
    let replies = client.pipeline_lines(commands).unwrap().into_iter();
    let replies = replies.map(|reply| match reply {
        Reply::Error(text) => text.split(' ').next().unwrap().to_owned(),
        Reply::Integer(number) => number.to_string(),
        Reply::Simple(text) => text,
        Reply::Bulk(bytes) => String::from_utf8(bytes).unwrap(),
        _ => "*".to_owned(),
    });
    replies.collect::<Vec<_>>().join(" ")
}

#[test]
fn redirections_and_consistency_apply_from_their_position_in_a_pipeline() {
    let mut cluster = start();
    let client = &mut cluster.connect(0).unwrap();
    // Leadership may still move between choosing the keys and using them.
    poll_for("a pipeline under stable leaders", TIMEOUT, || {
        pipeline(client, "CLUSTER SLOTS");
        let mut key_with = |reply: &str| {
            let mut keys = (0..KEYS).map(|number| format!("k{number}"));
            keys.find(|key| pipeline(client, &format!("SET {key} 1")) == reply)
        };
        let (own, other) = (key_with("OK")?, key_with("MOVED")?);
        let replies = pipeline(
            client,
            &format!(
                "RESET; SET {other} 2; CLUSTER NODES; SET {other} 3; INCR {own}; MGET {own} {other}; \
                 READONLY; STRLEN {other}; DEL {other}; READWRITE; STRLEN {other}; RESET; GET {other}"
            ),
        );
        let (head, tail) = ("RESET OK ", " MOVED 2 CROSSSLOT OK 1 MOVED OK MOVED RESET 2");
        (replies.starts_with(head) && replies.ends_with(tail)).then_some(())
    })
    .unwrap();

    cluster.kill(2).unwrap();
    wait_until("a write to two replicas", TIMEOUT, || {
        pipeline(client, "SET k 0") == "OK"
    });
    client.set_timeout(TIMEOUT).unwrap();
    let replies = pipeline(client, "SET k 1; CONSISTENCY W 3; SET k 2");
    assert!(replies.starts_with("OK OK "), "{replies}");
    assert_ne!(replies, "OK OK OK");
}
