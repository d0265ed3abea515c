//! Tests of both ends of a link, with frames passed directly between them.

use std::time::Duration;

use parking_lot::Mutex;

use super::*;
use crate::server::bus::frame::{Frame, FrameKind};

const HOUR: Duration = Duration::from_secs(3600);

fn message(channel: &'static str, bytes: usize) -> Bytes {
    let published = PubSubMessage {
        channel: channel.into(),
        message: vec![7; bytes].into(),
        is_shard: false,
    };
    encode(&published).unwrap()
}

/// A receiving node, which logs the channel of each message, and each gap.
#[derive(Default)]
struct Receiver {
    cursor: DeliveryCursor,
    handler: MessageHandler,
    log: Arc<Mutex<Vec<String>>>,
}

impl Receiver {
    fn new() -> Self {
        let this = Self::default();
        let text = |name: &Bytes| String::from_utf8_lossy(name).into_owned();
        let (messages, gaps) = (Arc::clone(&this.log), Arc::clone(&this.log));
        this.handler.set(
            move |published| messages.lock().push(text(&published.channel)),
            move |gap| {
                let names = gap.channels().unwrap().iter();
                let names = names.map(|(name, _)| format!("lost {}", text(name)));
                gaps.lock().extend(names);
            },
        );
        this
    }

    fn connect(&self, sender: &Outgoing) -> Incoming<'_> {
        sender.rewind();
        Incoming::new(&self.cursor, &self.handler)
    }
}

/// Delivers one window of frames, and returns their total payload size.
fn transfer_window(sender: &Outgoing, incoming: &mut Incoming<'_>) -> usize {
    let frames = sender.take().into_iter();
    let sizes = frames.map(|(kind, payload)| {
        let bytes = payload.len();
        incoming.receive(Frame { kind, payload }).unwrap();
        bytes
    });
    sizes.sum()
}

fn transfer_all(sender: &Outgoing, incoming: &mut Incoming<'_>) {
    while transfer_window(sender, incoming) > 0 {
        sender.acknowledge(&incoming.take_ack().unwrap()).unwrap();
    }
}

async fn is_ready(future: impl Future<Output = ()>) -> bool {
    tokio::select! {
        biased;
        () = future => true,
        () = std::future::ready(()) => false,
    }
}

#[test]
fn messages_round_trip_and_truncated_ones_are_rejected() {
    for is_shard in [false, true] {
        let mut sent = PubSubMessage {
            channel: "news".into(),
            message: "rain".into(),
            is_shard,
        };
        let payload = encode(&sent).unwrap();
        assert_eq!(decode(payload.clone()).as_ref(), Some(&sent));
        for len in 0..8 {
            assert_eq!(decode(payload.slice(..len)), None, "{len}");
        }
        sent.message = vec![0; MAX_PAYLOAD_BYTES].into();
        assert_eq!(encode(&sent), None);
    }
}

#[tokio::test]
async fn a_publisher_waits_for_acknowledgements_and_packets_wait_for_one_window() {
    let (sender, receiver) = (Outgoing::new(1, HOUR), Receiver::new());
    assert_eq!(sender.push(message("short", 1)), None);
    let threshold = sender.push(message("long", 15 << 20)).unwrap();
    let mut incoming = receiver.connect(&sender);
    assert!(transfer_window(&sender, &mut incoming) < 1 << 20);
    assert_eq!(transfer_window(&sender, &mut incoming), 0);
    assert!(!is_ready(sender.wait_for_capacity(threshold)).await);
    sender.acknowledge(&incoming.take_ack().unwrap()).unwrap();
    transfer_all(&sender, &mut incoming);
    assert!(is_ready(sender.wait_for_capacity(threshold)).await);
    assert_eq!(*receiver.log.lock(), ["short", "long"]);
    assert_eq!(sender.dropped(), 0);
}

#[test]
fn a_broken_connection_neither_loses_nor_repeats_messages() {
    let (sender, receiver) = (Outgoing::new(1, HOUR), Receiver::new());
    sender.push(message("unacknowledged", 1));
    sender.push(message("half sent", 1 << 20));
    transfer_window(&sender, &mut receiver.connect(&sender));
    transfer_all(&sender, &mut receiver.connect(&sender));
    let restarted = Outgoing::new(2, HOUR);
    restarted.push(message("restarted", 1));
    transfer_all(&restarted, &mut receiver.connect(&restarted));
    let expected = ["unacknowledged", "half sent", "restarted"];
    assert_eq!(*receiver.log.lock(), expected);
}

#[tokio::test]
async fn a_stalled_node_is_notified_of_the_channels_that_lost_messages() {
    let (sender, receiver) = (Outgoing::new(1, Duration::ZERO), Receiver::new());
    let mut incoming = receiver.connect(&sender);
    sender.push(message("dropped", 5 << 20));
    transfer_window(&sender, &mut incoming);
    let threshold = sender.push(message("kept", 5 << 20)).unwrap();
    assert!(is_ready(sender.wait_for_capacity(threshold)).await);
    sender.acknowledge(&incoming.take_ack().unwrap()).unwrap();
    // The first report is lost with its connection.
    assert_eq!(sender.take()[0].0, FrameKind::Resume);
    transfer_all(&sender, &mut receiver.connect(&sender));
    transfer_all(&sender, &mut receiver.connect(&sender));
    assert_eq!(*receiver.log.lock(), ["lost dropped", "kept"]);
    assert_eq!(sender.dropped(), 1);
}

#[test]
fn no_gap_is_reported_for_messages_that_arrived_or_precede_the_process() {
    let (sender, receiver) = (Outgoing::new(1, HOUR), Receiver::new());
    sender.push(message("arrived", 1));
    transfer_window(&sender, &mut receiver.connect(&sender));
    sender.clear();
    transfer_all(&sender, &mut receiver.connect(&sender));
    assert_eq!(*receiver.log.lock(), ["arrived"]);

    let mut gap = Gap::default();
    gap.add(b"old", false);
    receiver.handler.report_gap(&gap, HOUR);
    assert_eq!(*receiver.log.lock(), ["arrived"]);
}

#[test]
fn an_older_node_gets_whole_messages_and_needs_no_acknowledgement() {
    let (sender, receiver) = (Outgoing::new(1, HOUR), Receiver::new());
    let long = message("long", 1 << 20);
    sender.push(long.clone());
    assert!(sender.take_unacknowledged() == [(FrameKind::Message, long.clone())]);
    assert!(sender.is_empty());
    let mut incoming = receiver.connect(&sender);
    let (kind, payload) = (FrameKind::Message, long);
    incoming.receive(Frame { kind, payload }).unwrap();
    assert_eq!(incoming.take_ack(), None);
    assert_eq!(*receiver.log.lock(), ["long"]);
}

#[test]
fn acknowledgements_of_unsent_messages_are_rejected() {
    let sender = Outgoing::new(1, HOUR);
    sender.push(message("news", 1));
    sender.take();
    for (next, bytes) in [(2, 0), (0, u64::MAX)] {
        assert!(sender.acknowledge(&Ack { next, bytes }.encode()).is_err());
    }
    assert!(sender.acknowledge(b"short").is_err());
    assert!(!sender.is_empty());
}
