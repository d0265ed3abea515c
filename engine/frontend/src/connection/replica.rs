//! A connection after SYNC or PSYNC: it is sent a snapshot and then the replication stream, until it ends.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;

use futures_lite::future::or;
use trilith_redis::archive::rdb::EncodeOptions;
use trilith_redis::archiver;
use trilith_redis::command::{Reply, parse_integer};
use trilith_redis::resp::Requests;

use super::{BATCH_MAX, Connection};
use crate::live::Setting;
use crate::replicas::{Handshake, Replica, acknowledged_offset};
use crate::replication::{
    FieldTtlWarning, NOT_CURRENT, await_current, exact_position, max_backlog_bytes, replication_id,
    supervise,
};
use crate::wait::unless;
use crate::{Host, Platform};

type Snapshot<H> = archiver::ReplicaSnapshot<<H as Platform>::Storage, <H as Platform>::Runtime>;
type Subscription<H> = archiver::Subscription<<H as Platform>::Storage, <H as Platform>::Runtime>;

/// How much is encoded and sent before other connections get their turn.
const PART_BYTES: usize = 64 << 10;
const NEWLINE_INTERVAL: Duration = Duration::from_secs(1);

const NO_FAILOVER: Reply =
    Reply::error("ERR PSYNC FAILOVER is not supported: this server is not a replica");
const NOT_PLAIN: Reply =
    Reply::error("ERR cannot replicate on a connection whose replies are turned off");

/// A synchronization that has been accepted.
struct Transfer {
    /// The SYNC or PSYNC, which the user has to remain allowed to run.
    request: Vec<Bytes>,
    handshake: Handshake,
    replica: Arc<Replica>,
}

impl Transfer {
    /// A client of SYNC knows no offsets, and need not acknowledge any.
    fn is_psync(&self) -> bool {
        self.request.len() > 1
    }
}

impl<H: Host> Connection<H> {
    /// Answers REPLCONF, unless it has no reply.
    pub(super) async fn replconf(&mut self, arguments: &[Bytes]) -> Option<Reply> {
        match arguments {
            [word] if word.eq_ignore_ascii_case(b"position") => Some(
                exact_position(&self.shared, &self.host)
                    .await
                    .unwrap_or_else(|error| error),
            ),
            _ => self.handshake.get_or_insert_default().configure(arguments),
        }
    }

    /// Rejects SYNC or PSYNC, or serves it for the rest of the connection.
    pub(super) async fn replicate(&mut self, words: &[Bytes]) -> io::Result<()> {
        let (transfer, snapshot, subscription) = match self.accept_replica(words).await {
            Ok(accepted) => accepted,
            Err(error) => {
                self.reply(error);
                return Ok(());
            }
        };
        let (shared, host) = (Arc::clone(&self.shared), self.host.clone());
        let entry = Arc::clone(&self.client.entry);
        self.client.record_activity(self.last, 0, 0);
        entry.become_replica();
        self.round.end(&shared.calls, self.shared.now());
        tracing::info!(replica = %entry.origin, "starting a full synchronization");
        let backlog = subscription.as_ref().map(Subscription::<H>::backlog);
        let sending = async {
            let mut warning = FieldTtlWarning::new(&transfer.handshake);
            self.send_snapshot(&transfer, snapshot, &mut warning)
                .await?;
            match subscription {
                Some(subscription) => self.send_stream(&transfer, subscription, warning).await,
                None => Ok(()),
            }
        };
        let supervising = supervise(
            &transfer.replica,
            backlog.as_deref(),
            &entry,
            &shared,
            &host,
        );
        let sent = or(async { Err(io::Error::other(supervising.await)) }, sending).await;
        if let Err(reason) = &sent {
            tracing::warn!(replica = %entry.origin, %reason, "replica disconnected");
        }
        // Returning an error ends the connection without another byte, and keeps the transfer out of the slow log.
        sent.and(Err(io::ErrorKind::ConnectionAborted.into()))
    }

    async fn accept_replica(
        &mut self,
        words: &[Bytes],
    ) -> Result<(Transfer, Snapshot<H>, Option<Subscription<H>>), Reply> {
        match words {
            [_, _, offset] if parse_integer(offset).is_none() => return Err(Reply::NOT_AN_INTEGER),
            [_, _, _, _, ..] => return Err(NO_FAILOVER),
            _ if self.wire.is_mute => return Err(NOT_PLAIN),
            _ => {}
        }
        let (archiver, replicas) = (self.host.store().archiver(), &self.shared.replicas);
        let handshake = self.handshake.get_or_insert_default();
        let replica = replicas.register(handshake, &self.client.entry.origin)?;
        let gaps = archiver.stream_gaps();
        await_current(&self.host).await?;
        let (snapshot, mut subscription) =
            archiver.subscribe(max_backlog_bytes(&self.shared)).await?;
        // A range that has left since the confirmation would pass for an empty one.
        if archiver.stream_gaps() != gaps {
            return Err(NOT_CURRENT);
        }
        let start = subscription.start().await?;
        replicas.full_syncs.fetch_add(1, Relaxed);
        if let Some(wanted_id) = words.get(1) {
            replicas
                .denied_partial_syncs
                .fetch_add((wanted_id != "?").into(), Relaxed);
            let id = replication_id(&self.shared, start);
            self.wire
                .out
                .extend(format!("+FULLRESYNC {id} {}\r\n", start.offset).bytes());
        }
        let subscription = (!handshake.is_snapshot_only).then_some(subscription);
        let transfer = Transfer {
            request: words.to_vec(),
            handshake: std::mem::take(handshake),
            replica,
        };
        Ok((transfer, snapshot, subscription))
    }

    async fn send_snapshot(
        &mut self,
        transfer: &Transfer,
        snapshot: Snapshot<H>,
        warning: &mut FieldTtlWarning,
    ) -> io::Result<()> {
        let handshake = &transfer.handshake;
        let version = match self.shared.live.get(Setting::ReplRdbVersion) {
            0 => handshake
                .rdb_version
                .unwrap_or(EncodeOptions::default().version),
            version => version as u16,
        };
        let open = || {
            snapshot
                .reader(version, !handshake.omits_keys, !handshake.omits_libraries)
                .map_err(io::Error::other)
        };
        let delimiter = handshake
            .accepts_delimiter
            .then(|| random_delimiter(&self.shared.hub))
            .transpose()?;
        let head = match &delimiter {
            Some(delimiter) => format!("$EOF:{delimiter}\r\n"),
            None => format!("${}\r\n", self.measure(transfer, open()?).await?),
        };
        self.wire.out.extend(head.bytes());
        let mut reader = open()?;
        while reader
            .read(&mut self.wire.out, PART_BYTES)
            .await
            .map_err(io::Error::other)?
        {
            if reader.has_field_deadlines() {
                warning.warn(&self.client.entry.origin);
            }
            self.send_part(transfer).await?;
        }
        self.wire.out.extend(delimiter.unwrap_or_default().bytes());
        self.send_part(transfer).await
    }

    /// The length of a snapshot. Encoding it twice needs no space for a file that may be as large as the store.
    async fn measure(
        &mut self,
        transfer: &Transfer,
        mut reader: archiver::SnapshotReader<'_, H::Storage, H::Runtime>,
    ) -> io::Result<u64> {
        let (mut part, mut bytes, mut sent_at) = (Vec::new(), 0, self.shared.now());
        while reader
            .read(&mut part, PART_BYTES)
            .await
            .map_err(io::Error::other)?
        {
            bytes += part.len() as u64;
            part.clear();
            // Until the snapshot starts, an empty line serves as a ping.
            if self.shared.now().saturating_sub(sent_at) >= NEWLINE_INTERVAL {
                self.wire.out.push(b'\n');
                sent_at = self.shared.now();
            }
            self.send_part(transfer).await?;
        }
        Ok(bytes)
    }

    async fn send_stream(
        &mut self,
        transfer: &Transfer,
        mut subscription: Subscription<H>,
        mut warning: FieldTtlWarning,
    ) -> io::Result<()> {
        // A replica recognizes the delimiter only at the end of a read, so nothing may follow until it says that it has.
        while transfer.handshake.accepts_delimiter && !self.take_acknowledgements(transfer)? {
            self.check_replica(transfer)?;
            self.await_activity(std::future::pending::<()>()).await?;
        }
        transfer.replica.is_online.store(true, Relaxed);
        self.shared.replicas.acknowledgements.notify();
        let backlog = subscription.backlog();
        loop {
            subscription
                .read(&mut self.wire.out, PART_BYTES)
                .await
                .map_err(io::Error::other)?;
            warning.check(&self.wire.out, &self.client.entry.origin);
            let is_idle = self.wire.out.is_empty();
            self.send_part(transfer).await?;
            // Input first, or a steady stream of writes would keep acknowledgements from being read.
            let has_work = async {
                if is_idle {
                    or(backlog.filled(), self.client.entry.outbox.woken()).await;
                }
            };
            unless(has_work, self.wire.receive(0)).await.transpose()?;
            self.take_acknowledgements(transfer)?;
        }
    }

    /// Sends what has gathered, if the replica may still have it.
    async fn send_part(&mut self, transfer: &Transfer) -> io::Result<()> {
        self.check_replica(transfer)?;
        self.wire.send().await?;
        self.shared
            .replicas
            .sent_bytes
            .fetch_add(self.wire.bytes_out, Relaxed);
        self.count(0);
        if !(transfer.is_psync() && transfer.replica.is_online.load(Relaxed)) {
            transfer.replica.silent_s.store(0, Relaxed);
        }
        H::yield_now().await;
        Ok(())
    }

    fn check_replica(&mut self, transfer: &Transfer) -> io::Result<()> {
        if self.wire.ended || self.client.entry.outbox.is_closed() {
            return Err(io::Error::other("the connection was closed"));
        }
        let allowed = self.client.authorize(&transfer.request);
        allowed.map_err(|_| io::Error::other("its user may no longer replicate"))
    }

    /// Consumes the input, and returns whether it had an acknowledgement. Other requests are ignored, as a reply would
    /// corrupt the stream.
    fn take_acknowledgements(&mut self, transfer: &Transfer) -> io::Result<bool> {
        let (mut requests, mut words, mut found) = (Requests::default(), Vec::new(), false);
        loop {
            let before = self.wire.input.len();
            self.reader.read(&self.wire.input, BATCH_MAX);
            self.reader.take(&mut self.wire.input, &mut requests);
            if let Some(error) = self.reader.error() {
                return Err(io::Error::other(error.to_string()));
            }
            if self.wire.input.len() == before {
                return Ok(found);
            }
            // This includes the empty lines that Redis sends while it loads the snapshot.
            transfer.replica.silent_s.store(0, Relaxed);
            self.client.record_activity(self.last, 0, 0);
            while requests.next_into(&mut words) {
                if let Some(offset) = acknowledged_offset(&words) {
                    transfer.replica.offset.fetch_max(offset, Relaxed);
                    self.shared.replicas.acknowledgements.notify();
                    found = true;
                }
            }
        }
    }
}

/// Forty characters that no client can have put into a value.
fn random_delimiter(hub: &trilith_session::Hub) -> io::Result<String> {
    let mut bytes = [0_u8; 20];
    if !hub.host().fill_random(&mut bytes) {
        return Err(io::Error::other("the system has no source of randomness"));
    }
    Ok(bytes.map(|byte| format!("{byte:02x}")).concat())
}
