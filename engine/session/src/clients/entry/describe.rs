//! A connection's line in CLIENT LIST.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use trilith_redis::command::Protocol;

use super::{Attributes, Buffers, Entry, Origin};

impl Entry {
    fn flags(&self, attributes: &Attributes) -> String {
        let marks = [
            ('O', attributes.is_monitor),
            ('S', attributes.is_replica),
            ('P', attributes.is_subscribed() && !attributes.is_monitor),
            ('x', self.queued.load(Relaxed) >= 0),
            ('b', self.is_blocked()),
            ('t', attributes.tracks.is_some()),
            (
                'B',
                attributes.tracks.is_some_and(|tracks| tracks.broadcasts),
            ),
            ('U', matches!(self.origin, Origin::Local(_))),
            ('e', attributes.no_evict),
            ('T', attributes.no_touch),
        ];
        let mut flags: String = (marks.into_iter())
            .filter_map(|(mark, has)| has.then_some(mark))
            .collect();
        if flags.is_empty() {
            flags.push('N');
        }
        flags
    }

    /// The line that CLIENT LIST has for it. New fields go at the end, as scripts may rely on positions.
    pub fn describe(&self, now_s: u64) -> String {
        self.describe_running(&self.command(), now_s)
    }

    /// That line during `command`. The entry itself records only the last command of a pipeline, afterwards.
    pub(crate) fn describe_running(&self, command: &str, now_s: u64) -> String {
        let attributes = self.attributes();
        let text = String::from_utf8_lossy;
        let flags = self.flags(&attributes);
        let [commands, bytes_in, bytes_out] =
            self.totals.each_ref().map(|total| total.load(Relaxed));
        let redirect = attributes.tracks.map_or(-1, |tracks| {
            i64::try_from(tracks.redirect).unwrap_or(i64::MAX)
        });
        let (pushes, pushes_bytes) = self.outbox.waiting();
        let queued_bytes = self.queued_bytes.load(Relaxed);
        let query_bytes = self.query_bytes.load(Relaxed);
        let held = |bytes: &AtomicUsize| bytes.load(Relaxed);
        let Buffers {
            query,
            query_free,
            replies,
            replies_waiting,
            replies_peak,
            ..
        } = &self.buffers;
        format!(
            "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={flags} db={} sub={} psub={} ssub={} multi={} \
             qbuf={} qbuf-free={} argv-mem={} multi-mem={queued_bytes} rbs={} rbp={} obl={} oll={pushes} \
             omem={} tot-mem={} events=r cmd={command} user={} redir={redirect} resp={} lib-name={} lib-ver={} \
             watch={} tot-net-in={bytes_in} tot-net-out={bytes_out} tot-cmds={commands}",
            self.id,
            self.origin,
            self.origin.to(),
            self.descriptor,
            text(&attributes.name),
            self.age_s(now_s),
            self.idle_s(now_s),
            attributes.database,
            attributes.channels,
            attributes.patterns,
            attributes.shard_channels,
            self.queued.load(Relaxed),
            held(query).max(query_bytes),
            held(query_free).saturating_sub(query_bytes),
            held(&self.words_bytes),
            held(replies),
            held(replies_peak),
            held(replies_waiting),
            self.pending_bytes(),
            self.buffers.bytes() + queued_bytes + pushes_bytes,
            attributes.user,
            match attributes.protocol {
                Protocol::Resp2 => 2,
                Protocol::Resp3 => 3,
            },
            text(&attributes.library),
            text(&attributes.library_version),
            self.watches(),
        )
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use trilith_redis::command::table::find;

    use super::*;
    use crate::CommandId;
    use crate::clients::Activity;

    #[test]
    fn the_last_command_is_told_with_its_subcommand() {
        let entry = Entry::new(1, Origin::Local("s".into()), 9, "default", 0);
        assert!(entry.describe(0).contains(" cmd=NULL "));
        for (line, shown) in [("GET k", "get"), ("Client LIST", "client|list")] {
            let words: Vec<Bytes> = line.split(' ').map(Bytes::from).collect();
            let which = CommandId::new(find(&words[0]).unwrap(), &words);
            let activity = Activity {
                last: Some(which),
                queued: Some((2, 10)),
                watches: 0,
                query_bytes: 26,
                words_bytes: 10,
            };
            entry.saw(activity, 0);
            let line = entry.describe(0);
            assert!(line.contains(&format!(" cmd={shown} ")), "{line}");
            assert!(
                line.contains(" fd=9 ") && line.contains(" qbuf=26 ") && line.contains(" multi=2 "),
                "{line}"
            );
        }
    }
}
