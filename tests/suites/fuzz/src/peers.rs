//! Requests and responses between nodes. Packets carry them as opaque payloads, so the `bus` target does not reach them.

use std::pin::Pin;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_lite::future::block_on;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::driver::fuzz::{self, round_trip};
use trilith_cluster::ring::driver::{ImportResult, Service};
use trilith_frontend::broadcast::Broadcast;
use trilith_frontend::scripting;
use trilith_redis::command::{
    Encoder, Interrupt, Pages, Protocol, PubSubMessage, Reply, ReplyStream, Script, ScriptContext,
    Task, WatchedKey,
};
use trilith_session::pubsub::EventClasses;

/// A script service that only decodes exported scripts. The `lua` target covers running them.
#[derive(Debug)]
struct ScriptStub;

impl Service for ScriptStub {
    fn import_script(&self, exported: Bytes) -> Pin<Box<dyn Task<ImportResult>>> {
        Box::pin(async move {
            match scripting::fuzz::decodes_call(&exported) {
                true => ImportResult::Script(Arc::new(Self)),
                false => ImportResult::Rejected(Reply::SYNTAX),
            }
        })
    }
}

impl Script for ScriptStub {
    fn keys(&self) -> &[Bytes] {
        &[]
    }

    fn args(&self) -> Vec<Bytes> {
        Vec::new()
    }

    fn run(&self, _: &mut ScriptContext<'_, '_>) -> Result<Reply, Interrupt> {
        Ok(Reply::Null)
    }

    fn spawn(&self, _: Pin<Box<dyn Task>>) {}

    fn block_on(&self, _: Pin<&mut dyn Future<Output = Reply>>) -> Option<Reply> {
        None
    }

    fn export(&self, _: bool) -> Bytes {
        Bytes::new()
    }
}

/// Decodes a forwarded script, transaction or WATCH.
pub(crate) fn decode_call(data: &[u8]) -> bool {
    block_on(fuzz::is_valid_call(data, &ScriptStub))
}

/// Decodes the result of a forwarded WATCH of two keys.
pub(crate) fn decode_watch_result(data: &[u8]) -> bool {
    let result = round_trip::<(NodeId, Reply)>(data);
    let keys = ["a".into(), "b".into()];
    result.is_some_and(|(_, reply)| WatchedKey::from_reply(0, &keys, reply).is_ok())
}

/// Decodes a sequence of broadcasts, because a subscriber announcement depends on the earlier ones.
pub(crate) fn decode_broadcasts(data: &[u8]) -> bool {
    let Some(requests) = round_trip::<Vec<Broadcast>>(data) else {
        return false;
    };
    let channels = &crate::client::new_hub().channels;
    let published = PubSubMessage {
        channel: "news".into(),
        message: Bytes::new(),
        is_shard: false,
    };
    requests.into_iter().all(|request| match request {
        Broadcast::Subscribers {
            node,
            run_id,
            announcement,
        } => {
            channels.receive_announcement(node, run_id, announcement);
            channels.receivers(&published) > 0
        }
        Broadcast::KeyspaceEvents(bits) => !EventClasses::from_bits(bits).to_string().is_empty(),
        Broadcast::Host(request) => trilith_server::server::fuzz::sentinel_request(&request),
        _ => true,
    })
}

/// A fixed sequence of pages from another node, shared by all paged parts of a reply.
struct PageQueue(Mutex<std::vec::IntoIter<Vec<Reply>>>);

impl Pages for PageQueue {
    fn next(&self) -> Pin<Box<dyn Task<trilith::Result<Vec<Reply>>> + '_>> {
        let page = self.0.lock().expect("the lock is not poisoned").next();
        Box::pin(async { Ok(page.unwrap_or_default()) })
    }
}

/// Decodes a reply and the pages of its streamed elements, and encodes them for a client in RESP2 and RESP3.
pub(crate) fn decode_paged_reply(data: &[u8]) -> bool {
    let Some((reply, pages)) = round_trip::<(Reply, Vec<Vec<Reply>>)>(data) else {
        return false;
    };
    let encodes = |protocol| {
        let pages: Arc<dyn Pages> = Arc::new(PageQueue(Mutex::new(pages.clone().into_iter())));
        let mut reply = reply.clone();
        reply.attach_pages(&mut |_| Arc::clone(&pages));
        std::hint::black_box(reply.logical_bytes());
        let (mut stream, mut out) = (ReplyStream::new(reply), Vec::new());
        while !stream.is_done() {
            if block_on(stream.write_some(&mut Encoder::new(&mut out, protocol))).is_err() {
                return false;
            }
        }
        true
    };
    encodes(Protocol::Resp2) & encodes(Protocol::Resp3)
}
