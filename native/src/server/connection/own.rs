//! Commands that a connection answers itself.

use std::io;

use bytes::Bytes;
use trilith::command::{Reply, Session};

use super::{Connection, Slow, admit};
use crate::server::attention::Cause;
use crate::server::backend::Backend;
use crate::server::cluster;
use crate::server::session::{Answer, waits_for_replies};
use crate::server::watch::Stopwatch;
use crate::server::{access, debug, info, live, memory, messages, scripting};

impl<B: Backend> Connection<B> {
    /// Answers a command about the connection or the server.
    pub(super) async fn take_own(
        &mut self,
        session: Session,
        words: &mut [Bytes],
    ) -> io::Result<()> {
        if waits_for_replies(session) {
            self.finish_batch().await?;
            self.round.tell_before(&self.shared.calls);
        }
        if session == Session::Client {
            // It may ask about itself.
            let words_bytes = words.iter().map(Bytes::len).sum();
            self.show_last(self.query_bytes, words_bytes);
        }
        if self.refuse_to_subscriber(Some(session)) {
            self.refuse(admit::not_for_subscribers(&words[0]));
            return Ok(());
        }
        let limit = self.shared.slow_from();
        let watch = Stopwatch::start(limit);
        let reply = match self.client.answer(session, words, &self.shared) {
            Answer::Nothing => return Ok(()),
            Answer::Eval => {
                self.take_script(words).await;
                return Ok(());
            }
            Answer::Transaction => return self.transact(session, words).await,
            Answer::Subscriptions => {
                let out = &mut self.wire.encoder(self.client.protocol);
                let subscriptions = &mut self.client.subscriptions;
                messages::answer(session, words, subscriptions, out);
                return Ok(());
            }
            Answer::Monitor => {
                self.client.entry.change(|facts| facts.is_monitor = true);
                self.shared.clients.monitor(&self.client.entry);
                self.shared.attention.set(Cause::Monitor, true);
                Reply::OK
            }
            Answer::Last(reply) => {
                self.closing = true;
                reply
            }
            Answer::Shutdown => {
                tracing::info!("SHUTDOWN was sent by a client");
                self.shared.leave();
                self.closing = true;
                return Ok(());
            }
            asked => match self.reply_to(asked, session, words).await {
                Some(reply) => reply,
                None => return Ok(()),
            },
        };
        let took = watch.elapsed();
        if limit.is_some_and(|limit| took >= limit) {
            self.slow.push(Slow {
                took,
                commands: 1,
                first: self.request,
            });
        }
        self.reply(reply);
        Ok(())
    }

    /// The reply to what has one and does nothing to the connection; `None` of anything else.
    pub(super) async fn reply_to(
        &mut self,
        asked: Answer,
        session: Session,
        words: &[Bytes],
    ) -> Option<Reply> {
        let (shared, backend) = (&self.shared, &self.backend);
        Some(match asked {
            Answer::Reply(reply) => reply,
            Answer::Access => access::answer(words, &mut self.client.pass, shared, backend).await,
            Answer::Settings => live::answer(words, &mut self.client.pass, shared, backend).await,
            Answer::Memory => memory::answer(words, self.client.database(), shared, backend).await,
            Answer::Function => scripting::answer_function(words, &shared.scripts, backend)
                .await
                .unwrap_or_else(|refusal| refusal),
            Answer::Script => scripting::answer_script(words, &shared.scripts)
                .await
                .unwrap_or_else(|refusal| refusal),
            Answer::Debug => debug::answer(words, backend).await,
            Answer::Info(sections) => Reply::Verbatim(info::text(&sections, shared, backend).await),
            Answer::Archive(asked) => backend.archive(asked).await,
            Answer::Cluster => {
                cluster::answer(session, words, &mut self.client.cluster_session, backend).await
            }
            Answer::Publish => messages::answer_publish(session, words, shared, backend).await,
            _ => return None,
        })
    }
}
