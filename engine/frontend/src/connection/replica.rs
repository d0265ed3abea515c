//! Serves a Redis replica after SYNC or PSYNC: sends a snapshot, then the replication stream until the connection closes.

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

use super::{Connection, MAX_BATCH_COMMANDS};
use crate::live_settings::Setting;
use crate::replicas::{Handshake, Replica, acknowledged_offset};
use crate::replication::{
    FieldTtlWarning, NOT_CURRENT, await_current, exact_position, max_backlog_bytes, replication_id,
    supervise,
};
use crate::wait::interruptible;
use crate::{Host, Platform};

type Snapshot<H> = archiver::ReplicaSnapshot<<H as Platform>::Storage, <H as Platform>::Runtime>;
type Subscription<H> = archiver::Subscription<<H as Platform>::Storage, <H as Platform>::Runtime>;

/// The number of bytes that are encoded and sent before yielding to other connections.
const PART_BYTES: usize = 64 << 10;
const NEWLINE_INTERVAL: Duration = Duration::from_secs(1);

const NO_FAILOVER: Reply =
    Reply::error("ERR PSYNC FAILOVER is not supported: this server is not a replica");
const REPLIES_DISABLED: Reply =
    Reply::error("ERR cannot replicate on a connection whose replies are turned off");

/// An accepted SYNC or PSYNC.
struct Transfer {
    /// The command's arguments, kept to recheck that the user may still run it.
    request: Vec<Bytes>,
    handshake: Handshake,
    replica: Arc<Replica>,
}

impl Transfer {
    /// A replica that used SYNC has no offsets, and need not acknowledge any.
    fn is_psync(&self) -> bool {
        self.request.len() > 1
    }
}

impl<H: Host> Connection<H> {
    /// Executes REPLCONF. Returns `None` for options that have no reply.
    pub(super) async fn replconf(&mut self, args: &[Bytes]) -> Option<Reply> {
        match args {
            [arg] if arg.eq_ignore_ascii_case(b"position") => {
                let position = exact_position(&self.shared, &self.host).await;
                Some(position.unwrap_or_else(|error| error))
            }
            _ => self.handshake.get_or_insert_default().configure(args),
        }
    }

    /// Rejects SYNC or PSYNC, or serves it for the rest of the connection.
    pub(super) async fn replicate(&mut self, args: &[Bytes]) -> io::Result<()> {
        let (transfer, snapshot, subscription) = match self.accept_replica(args).await {
            Ok(accepted) => accepted,
            Err(error) => {
                self.reply(error);
                return Ok(());
            }
        };
        let (shared, host) = (Arc::clone(&self.shared), self.host.clone());
        let entry = Arc::clone(&self.client.entry);
        self.client.record_activity(self.last_command, 0, 0);
        entry.become_replica();
        self.stats.end(&shared.command_stats, self.shared.now());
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
        let replica = &transfer.replica;
        let supervising = supervise(replica, backlog.as_deref(), &entry, &shared, &host);
        let sent = or(async { Err(io::Error::other(supervising.await)) }, sending).await;
        if let Err(reason) = &sent {
            tracing::warn!(replica = %entry.origin, %reason, "replica disconnected");
        }
        // Returning an error ends the connection without another byte, and keeps the transfer out of the slow log.
        sent.and(Err(io::ErrorKind::ConnectionAborted.into()))
    }

    async fn accept_replica(
        &mut self,
        args: &[Bytes],
    ) -> Result<(Transfer, Snapshot<H>, Option<Subscription<H>>), Reply> {
        match args {
            [_, _, offset] if parse_integer(offset).is_none() => return Err(Reply::NOT_AN_INTEGER),
            [_, _, _, _, ..] => return Err(NO_FAILOVER),
            _ if self.socket.is_muted => return Err(REPLIES_DISABLED),
            _ => {}
        }
        let (archiver, replicas) = (self.host.store().archiver(), &self.shared.replicas);
        let handshake = self.handshake.get_or_insert_default();
        let replica = replicas.register(handshake, &self.client.entry.origin)?;
        let gaps = archiver.stream_gap_count();
        await_current(&self.host).await?;
        let (snapshot, mut subscription) =
            archiver.subscribe(max_backlog_bytes(&self.shared)).await?;
        // If a range has moved to another node since `await_current`, the snapshot would show it as empty.
        if archiver.stream_gap_count() != gaps {
            return Err(NOT_CURRENT);
        }
        let start = subscription.start().await?;
        replicas.full_syncs.fetch_add(1, Relaxed);
        if let Some(requested_id) = args.get(1) {
            let is_partial = u64::from(requested_id != "?");
            replicas.denied_partial_syncs.fetch_add(is_partial, Relaxed);
            let id = replication_id(&self.shared, start);
            let line = format!("+FULLRESYNC {id} {}\r\n", start.offset);
            self.socket.out.extend(line.bytes());
        }
        let subscription = (!handshake.is_snapshot_only).then_some(subscription);
        let transfer = Transfer {
            request: args.to_vec(),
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
        let version = match self.shared.settings.get(Setting::ReplRdbVersion) {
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
        let header = match &delimiter {
            Some(delimiter) => format!("$EOF:{delimiter}\r\n"),
            None => format!("${}\r\n", self.snapshot_len(transfer, open()?).await?),
        };
        self.socket.out.extend(header.bytes());
        let mut reader = open()?;
        while reader
            .read(&mut self.socket.out, PART_BYTES)
            .await
            .map_err(io::Error::other)?
        {
            if reader.has_field_deadlines() {
                warning.warn(&self.client.entry.origin);
            }
            self.send_part(transfer).await?;
        }
        let trailer = delimiter.unwrap_or_default();
        self.socket.out.extend(trailer.bytes());
        self.send_part(transfer).await
    }

    /// Computes the length of a snapshot by encoding it. Encoding it twice avoids a temporary file as large as the store.
    async fn snapshot_len(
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
                self.socket.out.push(b'\n');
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
        // A replica recognises the delimiter only at the end of a read, so nothing may follow it until the replica
        // acknowledges.
        while transfer.handshake.accepts_delimiter && !self.read_acknowledgements(transfer)? {
            self.check_replica(transfer)?;
            self.await_activity(std::future::pending::<()>()).await?;
        }
        transfer.replica.is_online.store(true, Relaxed);
        self.shared.replicas.acknowledgements.notify();
        let backlog = subscription.backlog();
        loop {
            subscription
                .read(&mut self.socket.out, PART_BYTES)
                .await
                .map_err(io::Error::other)?;
            warning.check(&self.socket.out, &self.client.entry.origin);
            let is_idle = self.socket.out.is_empty();
            self.send_part(transfer).await?;
            // Read input first, or a steady stream of writes would starve the acknowledgements.
            let has_work = async {
                if is_idle {
                    or(backlog.await_data(), self.client.entry.outbox.woken()).await;
                }
            };
            interruptible(has_work, self.socket.receive(0))
                .await
                .transpose()?;
            self.read_acknowledgements(transfer)?;
        }
    }

    /// Sends the buffered output, if the replica is still connected and authorised.
    async fn send_part(&mut self, transfer: &Transfer) -> io::Result<()> {
        self.check_replica(transfer)?;
        self.socket.send().await?;
        let sent_bytes = &self.shared.replicas.sent_bytes;
        sent_bytes.fetch_add(self.socket.bytes_out, Relaxed);
        self.flush_counters(0);
        if !(transfer.is_psync() && transfer.replica.is_online.load(Relaxed)) {
            transfer.replica.idle_s.store(0, Relaxed);
        }
        H::yield_now().await;
        Ok(())
    }

    fn check_replica(&mut self, transfer: &Transfer) -> io::Result<()> {
        if self.socket.is_eof || self.client.entry.outbox.is_closed() {
            return Err(io::Error::other("the connection was closed"));
        }
        let allowed = self.client.authorize(&transfer.request);
        allowed.map_err(|_| io::Error::other("its user may no longer replicate"))
    }

    /// Consumes the input, and returns whether it had an acknowledgement. Other requests are ignored, as a reply would
    /// corrupt the stream.
    fn read_acknowledgements(&mut self, transfer: &Transfer) -> io::Result<bool> {
        let (mut requests, mut args, mut found) = (Requests::default(), Vec::new(), false);
        loop {
            let before = self.socket.input.len();
            self.reader.read(&self.socket.input, MAX_BATCH_COMMANDS);
            self.reader.take(&mut self.socket.input, &mut requests);
            if let Some(error) = self.reader.error() {
                return Err(io::Error::other(error.to_string()));
            }
            if self.socket.input.len() == before {
                return Ok(found);
            }
            // This includes the empty lines that Redis sends while it loads the snapshot.
            transfer.replica.idle_s.store(0, Relaxed);
            self.client.record_activity(self.last_command, 0, 0);
            while requests.next_into(&mut args) {
                if let Some(offset) = acknowledged_offset(&args) {
                    transfer.replica.offset.fetch_max(offset, Relaxed);
                    self.shared.replicas.acknowledgements.notify();
                    found = true;
                }
            }
        }
    }
}

/// Returns 40 random hex digits, which no client can have predicted and stored in a value.
fn random_delimiter(hub: &trilith_session::Hub) -> io::Result<String> {
    let mut bytes = [0_u8; 20];
    if !hub.host().fill_random(&mut bytes) {
        return Err(io::Error::other("the system has no source of randomness"));
    }
    Ok(bytes.map(|byte| format!("{byte:02x}")).concat())
}
