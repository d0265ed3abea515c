//! Passes the commands of simulated clients to a node through the same entry points as the server's connections:
//! `try_execute_sync` for reads at the start of a pipeline, `execute_prefix` for the rest, and `execute_blocking` for a
//! command that is likely to block. No client may call `Driver::execute`, which the server does not use for its clients' commands.

use super::output::Node;
use trilith_cluster::ring::driver::{Client, CommandBatch, Consistency};
use trilith_redis::command::{BlockingCommand, Command, Encoder, Protocol, Reply, ReplyStream};
use trilith_redis::resp::read_reply;

/// Runs a pipeline. The replies are those that a RESP2 client would receive.
pub(super) async fn execute(
    node: &Node,
    pipeline: Vec<Command>,
    consistency: Consistency,
) -> Vec<Reply> {
    execute_observed(node, pipeline, consistency, |_| ()).await
}

/// Like [`execute`], but passes each reply of `execute_prefix` to `observe` before it is encoded.
pub(super) async fn execute_observed(
    node: &Node,
    pipeline: Vec<Command>,
    consistency: Consistency,
    observe: impl FnMut(&Reply),
) -> Vec<Reply> {
    let client: (&dyn Client, _) = (&(), node.new_batch());
    execute_for_client(client, node, pipeline, consistency, observe).await
}

/// Like [`execute_observed`], but takes a client that may disconnect, and its connection's initial batch.
pub(super) async fn execute_for_client(
    (client, mut batch): (&dyn Client, CommandBatch),
    node: &Node,
    pipeline: Vec<Command>,
    consistency: Consistency,
    mut observe: impl FnMut(&Reply),
) -> Vec<Reply> {
    let mut replies = Vec::new();
    for command in pipeline {
        if batch.is_empty()
            && let Some(reply) = try_execute_sync(node, &command, consistency)
        {
            replies.push(reply);
        } else {
            batch.push(command);
        }
    }
    let consistency = Consistency {
        accepts_streaming: true,
        ..consistency
    };
    while !batch.is_empty() {
        for reply in node.execute_prefix(&mut batch, consistency, client).await {
            observe(&reply);
            replies.push(round_trip(reply).await);
        }
    }
    replies
}

/// Runs one command, which may block until `cancel` is ready.
pub(super) async fn execute_one(
    node: &Node,
    command: Command,
    consistency: Consistency,
    cancel: impl Future<Output = Reply>,
) -> Reply {
    if node.should_try_pop(&command, &node.new_batch()) {
        let mut replies = execute(node, vec![command.clone()], consistency).await;
        if let Some(reply) = BlockingCommand::non_null(replies.remove(0)) {
            return reply;
        }
    }
    if command.may_block() {
        return node.execute_blocking(command, consistency, cancel).await;
    }
    execute(node, vec![command], consistency).await.remove(0)
}

/// Like [`execute_one`], for the demo, whose WebAssembly module omits the RESP encoder and parser to save space. It skips
/// `try_execute_sync`, natively too, so that a script produces the same run everywhere.
pub(super) async fn execute_unencoded(
    node: &Node,
    command: Command,
    consistency: Consistency,
) -> Reply {
    if command.may_block() {
        let never = std::future::pending();
        return node.execute_blocking(command, consistency, never).await;
    }
    let mut batch = CommandBatch::default();
    batch.push(command);
    let mut replies = node.execute_prefix(&mut batch, consistency, &()).await;
    replies.pop().unwrap_or(Reply::Null)
}

fn try_execute_sync(node: &Node, command: &Command, consistency: Consistency) -> Option<Reply> {
    // A connection always adds writes, transactions and scripts to its batch.
    if command.is_write() || matches!(command, Command::Exec(_)) || command.first_script().is_some()
    {
        return None;
    }
    let mut bytes = Vec::new();
    let mut encoder = Encoder::new(&mut bytes, Protocol::Resp2);
    let is_done = node.try_execute_sync(command, consistency, &mut encoder);
    is_done.then(|| decode(&bytes))
}

/// Encodes a reply and decodes it again. Encoding a long reply fetches its pages; if a page is lost, the server closes the
/// connection.
async fn round_trip(reply: Reply) -> Reply {
    let (mut stream, mut bytes) = (ReplyStream::new(reply), Vec::new());
    while !stream.is_done() {
        let mut encoder = Encoder::new(&mut bytes, Protocol::Resp2);
        if let Err(error) = stream.write_some(&mut encoder).await {
            return Reply::Error(format!("UNKNOWN connection closed: {error}").into());
        }
    }
    decode(&bytes)
}

/// Parses exactly one reply.
pub(super) fn decode(bytes: &[u8]) -> Reply {
    match read_reply(bytes) {
        Ok(Some((reply, len))) if len == bytes.len() => reply,
        other => panic!("expected exactly one encoded reply: {other:?}"),
    }
}
