//! Requests and replies between nodes. Packets carry them as opaque payloads, so the `bus` target does not reach them.

use std::pin::Pin;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_lite::future::block_on;
use trilith::command::{
    Encoder, Interrupt, Pages, Protocol, PubSubMessage, Reply, ReplyStream, Script, ScriptContext,
    Task, WatchedKey,
};
use trilith::ring::NodeId;
use trilith::ring::driver::fuzz::{self, round_trip};
use trilith::ring::driver::{ImportResult, Service};
use trilith_frontend::broadcast::Broadcast;
use trilith_frontend::scripting;
use trilith_session::pubsub::EventClasses;

/// Decodes exported scripts, and stands in for them. The `lua` target covers their code.
#[derive(Debug)]
struct Stub;

impl Service for Stub {
    fn import_script(&self, exported: Bytes) -> Pin<Box<dyn Task<ImportResult>>> {
        Box::pin(async move {
            match scripting::fuzz::decodes_call(&exported) {
                true => ImportResult::Script(Arc::new(Self)),
                false => ImportResult::Rejected(Reply::SYNTAX),
            }
        })
    }
}

impl Script for Stub {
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

/// A forwarded script, transaction or watch.
pub(crate) fn call(data: &[u8]) -> bool {
    block_on(fuzz::is_valid_call(data, &Stub))
}

/// The result of a forwarded watch of two keys.
pub(crate) fn watch_result(data: &[u8]) -> bool {
    round_trip::<(NodeId, Reply)>(data).is_some_and(|(_, reply)| {
        WatchedKey::from_reply(0, &["a".into(), "b".into()], reply).is_ok()
    })
}

/// Several requests to all nodes, because announcements of subscribers depend on earlier ones.
pub(crate) fn broadcasts(data: &[u8]) -> bool {
    let Some(requests) = round_trip::<Vec<Broadcast>>(data) else {
        return false;
    };
    let channels = &crate::client::hub().channels;
    let published = PubSubMessage {
        channel: "news".into(),
        message: Bytes::new(),
        is_shard: false,
    };
    requests.into_iter().all(|request| match request {
        Broadcast::Subscribers {
            node,
            run_id: process,
            announcement,
        } => {
            channels.receive_announcement(node, process, announcement);
            channels.receivers(&published) > 0
        }
        Broadcast::KeyspaceEvents(bits) => !EventClasses::from_bits(bits).to_string().is_empty(),
        Broadcast::Host(request) => trilith_server::server::fuzz::sentinel_request(&request),
        _ => true,
    })
}

/// The pages that another node sends, whichever reply they are requested for.
struct Fetched(Mutex<std::vec::IntoIter<Vec<Reply>>>);

impl Pages for Fetched {
    fn next(&self) -> Pin<Box<dyn Task<trilith::Result<Vec<Reply>>> + '_>> {
        let page = self.0.lock().expect("no holder panics").next();
        Box::pin(async { Ok(page.unwrap_or_default()) })
    }
}

/// A reply and the pages of its long parts, which are encoded for a client in both protocols.
pub(crate) fn paged_reply(data: &[u8]) -> bool {
    let Some((reply, pages)) = round_trip::<(Reply, Vec<Vec<Reply>>)>(data) else {
        return false;
    };
    let is_sent = |protocol| {
        let pages: Arc<dyn Pages> = Arc::new(Fetched(Mutex::new(pages.clone().into_iter())));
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
    is_sent(Protocol::Resp2) & is_sent(Protocol::Resp3)
}
