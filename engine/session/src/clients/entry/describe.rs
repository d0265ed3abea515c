//! A connection's line in CLIENT LIST.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use trilith_redis::command::Protocol;

use super::{Attributes, ClientEntry, Origin};

impl ClientEntry {
    fn flags(&self, attributes: &Attributes) -> String {
        let is_broadcast = attributes.tracking.is_some_and(|info| info.is_broadcast);
        let candidates = [
            ('O', attributes.is_monitor),
            ('S', attributes.is_replica),
            ('P', attributes.is_subscribed() && !attributes.is_monitor),
            ('x', self.queued.load(Relaxed) >= 0),
            ('b', self.is_blocked()),
            ('t', attributes.tracking.is_some()),
            ('B', is_broadcast),
            ('U', matches!(self.origin, Origin::Local(_))),
            ('e', attributes.no_evict),
            ('T', attributes.no_touch),
        ];
        let mut flags: String = (candidates.into_iter())
            .filter_map(|(flag, is_set)| is_set.then_some(flag))
            .collect();
        if flags.is_empty() {
            flags.push('N');
        }
        flags
    }

    /// Formats the client's CLIENT LIST line. New fields go at the end, as scripts may rely on positions.
    pub fn describe(&self, now_s: u64) -> String {
        self.describe_running(&self.last_command_name(), now_s)
    }

    /// Formats the CLIENT LIST line with `command` as the current command. The entry itself records only the last command
    /// of a pipeline, after it has run.
    pub(crate) fn describe_running(&self, command: &str, now_s: u64) -> String {
        let attributes = self.attributes();
        let text = String::from_utf8_lossy;
        let flags = self.flags(&attributes);
        let [commands, bytes_in, bytes_out] =
            self.totals.each_ref().map(|total| total.load(Relaxed));
        let redirect = attributes.tracking.map_or(-1, |tracking| {
            i64::try_from(tracking.redirect).unwrap_or(i64::MAX)
        });
        let (pushes, pushes_bytes) = self.outbox.backlog();
        let queued_bytes = self.queued_bytes.load(Relaxed);
        let query_bytes = self.query_bytes.load(Relaxed);
        let load = |bytes: &AtomicUsize| bytes.load(Relaxed);
        let buffers = &self.buffers;
        format!(
            "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={flags} db={} sub={} psub={} ssub={} multi={} \
             qbuf={} qbuf-free={} argv-mem={} multi-mem={queued_bytes} rbs={} rbp={} obl={} oll={pushes} \
             omem={} tot-mem={} events=r cmd={command} user={} redir={redirect} resp={} lib-name={} lib-ver={} \
             watch={} tot-net-in={bytes_in} tot-net-out={bytes_out} tot-cmds={commands}",
            self.id,
            self.origin,
            self.origin.local_address(),
            self.descriptor,
            text(&attributes.name),
            self.age_s(now_s),
            self.idle_s(now_s),
            attributes.database,
            attributes.channels,
            attributes.patterns,
            attributes.shard_channels,
            self.queued.load(Relaxed),
            load(&buffers.query).max(query_bytes),
            load(&buffers.query_free).saturating_sub(query_bytes),
            load(&self.args_bytes),
            load(&buffers.replies),
            load(&buffers.replies_peak),
            load(&buffers.replies_waiting),
            self.pending_bytes(),
            buffers.bytes() + queued_bytes + pushes_bytes,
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
    fn the_last_command_is_reported_with_its_subcommand() {
        let entry = ClientEntry::new(1, Origin::Local("s".into()), 9, "default", 0);
        assert!(entry.describe(0).contains(" cmd=NULL "));
        for (line, expected) in [("GET k", "get"), ("Client LIST", "client|list")] {
            let args: Vec<Bytes> = line.split(' ').map(Bytes::from).collect();
            let id = CommandId::new(find(&args[0]).unwrap(), &args);
            let activity = Activity {
                last_command: Some(id),
                queued: Some((2, 10)),
                watches: 0,
                query_bytes: 26,
                args_bytes: 10,
            };
            entry.record_activity(activity, 0);
            let line = entry.describe(0);
            for field in [&format!("cmd={expected}"), "fd=9", "qbuf=26", "multi=2"] {
                assert!(line.contains(&format!(" {field} ")), "{line}");
            }
        }
    }
}
