//! The wire encoding of calls (RPCs) between drivers, and of their results.
//!
//! Nodes of different releases exchange these messages during an upgrade. postcard identifies variants and fields by
//! position, so reordering them compiles, passes every other test, and breaks mixed clusters. Never change an
//! expectation here.

use bytes::Bytes;

use crate::ring::driver::tests::*;
use crate::ring::effect::Outcome;
use crate::ring::mux::PeerMessage;
use trilith_redis::command::Author;

/// A three-node cluster that captures the payloads of calls and of their results.
struct CallCapture {
    cluster: Cluster,
    follower: usize,
    /// The leader's id, encoded.
    leader_id: Vec<u8>,
    payloads: Arc<Mutex<Vec<Bytes>>>,
}

impl CallCapture {
    fn new() -> Self {
        let cluster = Cluster::standalone(3);
        cluster.sleep_ms(500);
        let (leader, follower) = cluster.leader_and_follower();
        let payloads = Arc::<Mutex<Vec<Bytes>>>::default();
        let captured = Arc::clone(&payloads);
        cluster.network.set_tap(move |packet| {
            let payload_of = |message: &PeerMessage| match message {
                PeerMessage::Response {
                    outcome: Outcome::CallResult(result),
                    ..
                } => Some(result.clone()),
                message => message.forwarded().map(|call| call.payload.clone()),
            };
            (captured.lock()).extend(packet.messages.iter().filter_map(payload_of));
        });
        Self {
            leader_id: varint(cluster.node(leader).id().0.into()),
            cluster,
            follower,
            payloads,
        }
    }

    /// Returns the payloads since the last call, in the order in which they were sent.
    fn take(&self) -> Vec<Vec<u8>> {
        self.cluster.sleep_ms(20);
        self.payloads.lock().drain(..).map(Vec::from).collect()
    }

    /// Encodes `JobResult::Executed` for one script: the replies, the node, the script's empty output, and `is_slow`.
    fn encode_result(&self, replies: &[u8]) -> Vec<u8> {
        [&[0], replies, &self.leader_id, &[1, 0], &[0]].concat()
    }
}

fn varint(mut number: u128) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

/// The encoding of a reply list that contains only `Int(1)`.
const ONE_REPLY: &[u8] = &[1, 2, 2];
/// The encoding of the default W, R, `weak`, `accepts_streaming` and author.
const DEFAULT_OPTIONS: &[u8] = &[0; 5];

/// Encodes `CallPayload::Run` with one `ExportedCommand::Script`.
fn encode_script_call(text: &str, options: &[u8], is_slow: bool) -> Vec<u8> {
    let head = [0, 1, 0, text.len() as u8];
    [&head, text.as_bytes(), options, &[is_slow.into()]].concat()
}

#[test]
fn a_script_and_its_options_keep_their_encoding() {
    let capture = CallCapture::new();
    let (cluster, follower) = (&capture.cluster, capture.follower);
    let consistency = Consistency {
        w: 2,
        r: 3,
        weak: false,
        accepts_streaming: true,
        author: Author::new(7),
    };
    let script = vec![cluster.script(follower, "INCR n")];
    cluster.block_on(cluster.node(follower).execute(script, consistency));
    let call = encode_script_call("INCR n", &[2, 3, 0, 1, 7], false);
    assert_eq!(capture.take(), [call, capture.encode_result(ONE_REPLY)]);
}

#[test]
fn a_script_source_request_keeps_its_encoding() {
    let capture = CallCapture::new();
    capture.cluster.eval(capture.follower, "INCR uncached");
    let expected = [
        encode_script_call("", DEFAULT_OPTIONS, false),
        // `JobResult::NeedsCode`.
        vec![1],
        encode_script_call("INCR uncached", DEFAULT_OPTIONS, false),
        capture.encode_result(ONE_REPLY),
    ];
    assert_eq!(capture.take(), expected);
}

#[test]
fn a_slow_script_keeps_its_encoding() {
    let capture = CallCapture::new();
    capture.cluster.eval(capture.follower, "SLOW; INCR n");
    let expected = [
        encode_script_call("SLOW; INCR n", DEFAULT_OPTIONS, false),
        // `JobResult::Executed` without replies and outputs.
        [&[0, 0], &capture.leader_id[..], &[0, 1]].concat(),
        encode_script_call("SLOW; INCR n", DEFAULT_OPTIONS, true),
        capture.encode_result(ONE_REPLY),
    ];
    assert_eq!(capture.take(), expected);
}

#[test]
fn a_watch_and_its_transaction_keep_their_encoding() {
    let capture = CallCapture::new();
    let (cluster, follower) = (&capture.cluster, capture.follower);
    let future = cluster.node(follower).watch_keys(5, vec!["key".into()]);
    let watch = cluster.block_on(future).unwrap().remove(0);
    let id = varint(watch.registration.id());
    // `CallPayload::Watch`: the id, the database and the keys. The result is the node and an array of fingerprints.
    let call = [&[1], &id[..], &[5], &[1, 3], b"key"].concat();
    let payloads = capture.take();
    assert_eq!((payloads.len(), &payloads[0]), (2, &call));
    assert!(payloads[1].starts_with(&[&capture.leader_id[..], &[6, 1]].concat()));

    // The commands have the encoding of log entries, which has its own tests.
    let (plain, mut encoded) = (command("INCR m"), Vec::new());
    let without_script = Transaction::new(watch.keys.clone(), vec![plain.clone()]);
    Command::Exec(without_script.into()).encode(&mut encoded);
    let commands = vec![plain, cluster.script(follower, "INCR n")];
    let transaction =
        Transaction::new(watch.keys, commands).with_registrations(vec![watch.registration]);
    cluster.execute(follower, Command::Exec(transaction.into()));
    let call = [
        // `CallPayload::Run` with one `ExportedCommand::Command`.
        &[0, 1, 1, encoded.len() as u8][..],
        &encoded,
        // One script at position 1, and one registration.
        &[1, 1, 6],
        b"INCR n",
        &[1],
        &id,
        DEFAULT_OPTIONS,
        &[0],
    ];
    let result = capture.encode_result(&[1, 6, 2, 2, 2, 2, 2]); // One array.
    assert_eq!(capture.take(), [call.concat(), result]);
}
