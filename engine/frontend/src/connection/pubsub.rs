//! Pub/Sub in a standalone cluster, where messages are replicated through the log.

use bytes::Bytes;
use trilith_redis::command::{Reply, SessionCommand};
use trilith_session::pubsub::{self, PubSubMessage};

use super::{Connection, ReplySlot};
use crate::Host;
use crate::announcements::announce;
use crate::consistency::catch_up_briefly;
use crate::leaderless::misses_messages;

const NO_REPLICA: Reply = Reply::error(
    "TRYAGAIN cannot subscribe: this node is joining or drained, and receives no messages; use another node",
);

const STORE_UNWRITABLE: Reply = Reply::error(
    "TRYAGAIN cannot subscribe: this node cannot write to its disk, and receives no messages; use another node",
);

impl<H: Host> Connection<H> {
    /// Adds PUBLISH or SPUBLISH to the batch, like a write.
    pub(super) fn queue_publish(&mut self, session: SessionCommand, args: &[Bytes]) {
        if let Some(error) = self.client.check_subscribed_mode(Some(session), &args[0]) {
            return self.reject(error);
        }
        match PubSubMessage::parse(session, args) {
            Ok(message) => {
                let command = self.shared.hub.channels.publish_command(message);
                self.push(command, ReplySlot::Batch(self.last_command));
            }
            Err(reply) => self.reply(reply),
        }
    }

    /// Changes subscriptions in a standalone cluster. The change is ordered after all messages acknowledged before the
    /// command, and before all those published after its reply, whose publishers see the new subscriber count.
    pub(super) async fn change_shared_subscriptions(
        &mut self,
        session: SessionCommand,
        args: &[Bytes],
    ) {
        if pubsub::subscribes(session) {
            if misses_messages(&self.host) {
                return self.reply(STORE_UNWRITABLE);
            }
            // Few clients retry a failed SUBSCRIBE, so it succeeds even without a leader. The subscriber is disconnected if
            // it then misses a message.
            if !self.host.await_applied(0).await && !self.host.has_replica(0) {
                return self.reply(NO_REPLICA);
            }
        } else {
            catch_up_briefly(&self.host).await;
        }
        self.client
            .change_subscriptions(session, args, &mut self.socket.out);
        announce(&self.shared, &self.host).await;
    }
}
