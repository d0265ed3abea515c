//! Passes the commands of simulated clients to a node through the same entry points as the server's connections:
//! `execute_now` for reads at the start of a pipeline, `execute_some` for the rest, and `execute_blocking` for a command
//! that may block. No client may call `Driver::execute`, which the server does not use for its clients' commands.

use super::wire::Node;
use trilith_cluster::ring::driver::{Client, CommandBatch, Consistency};
use trilith_redis::command::{Command, Encoder, Protocol, Reply, ReplyStream};
use trilith_redis::resp::read_reply;

/// Runs a pipeline. The replies are those that a RESP2 client would receive.
pub(super) async fn execute(node: &Node, pipeline: Vec<Command>, how: Consistency) -> Vec<Reply> {
    execute_observed(node, pipeline, how, |_| ()).await
}

/// Like [`execute`], but shows `observe` each reply of `execute_some` before it is encoded.
pub(super) async fn execute_observed(
    node: &Node,
    pipeline: Vec<Command>,
    how: Consistency,
    observe: impl FnMut(&Reply),
) -> Vec<Reply> {
    execute_for((&(), node.new_batch()), node, pipeline, how, observe).await
}

/// Like [`execute_observed`], for a client that may hang up, and the batch that its connection began with.
pub(super) async fn execute_for(
    (client, mut batch): (&dyn Client, CommandBatch),
    node: &Node,
    pipeline: Vec<Command>,
    how: Consistency,
    mut observe: impl FnMut(&Reply),
) -> Vec<Reply> {
    let mut replies = Vec::new();
    for command in pipeline {
        match batch.is_empty().then(|| execute_now(node, &command, how)) {
            Some(Some(reply)) => replies.push(reply),
            _ => batch.push(command),
        }
    }
    let how = Consistency {
        accepts_streaming: true,
        ..how
    };
    while !batch.is_empty() {
        for reply in node.execute_some(&mut batch, how, client).await {
            observe(&reply);
            replies.push(receive(reply).await);
        }
    }
    replies
}

/// Runs one command, which may block until `cancel` is ready.
pub(super) async fn execute_one(
    node: &Node,
    command: Command,
    how: Consistency,
    cancel: impl Future<Output = Reply>,
) -> Reply {
    if command.may_block() {
        return node.execute_blocking(command, how, cancel).await;
    }
    execute(node, vec![command], how).await.remove(0)
}

/// Like [`execute_one`] for the demo, whose module has no space for a RESP encoder and parser. It therefore skips
/// `execute_now`, and does so natively too, so that a script gives the same run everywhere.
pub(super) async fn execute_unencoded(node: &Node, command: Command, how: Consistency) -> Reply {
    if command.may_block() {
        let never = std::future::pending();
        return node.execute_blocking(command, how, never).await;
    }
    let mut batch = CommandBatch::default();
    batch.push(command);
    let mut replies = node.execute_some(&mut batch, how, &()).await;
    replies.pop().unwrap_or(Reply::Null)
}

fn execute_now(node: &Node, command: &Command, how: Consistency) -> Option<Reply> {
    // A connection always adds these to its batch.
    if command.is_write() || matches!(command, Command::Exec(_)) || command.first_script().is_some()
    {
        return None;
    }
    let mut bytes = Vec::new();
    let is_done = node.execute_now(command, how, &mut Encoder::new(&mut bytes, Protocol::Resp2));
    is_done.then(|| decode(&bytes))
}

/// Encodes a reply, which fetches the pages of a long one, and decodes it again. If a page is lost, the server closes the
/// connection.
async fn receive(reply: Reply) -> Reply {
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
        other => panic!("the node has not encoded exactly one reply: {other:?}"),
    }
}
