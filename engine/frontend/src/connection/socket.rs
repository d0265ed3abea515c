//! The socket of a connection, with its input and output buffers.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use bytes::BytesMut;
use trilith_redis::command::{Encoder, Protocol};
use trilith_session::clients::{ClientEntry, UNCOUNTED_BYTES};
use trilith_store::Runtime;

use crate::wait::{interruptible, timeout};
use crate::{Host, Shared, Stream as _};

/// The minimum capacity of the input buffer for a read.
const READ_BYTES: usize = 16 * 1024;

/// Replies are flushed once the output buffer reaches this size.
pub const FLUSH_BYTES: usize = 256 * 1024;

/// A larger input buffer is freed once it is empty.
const MAX_RETAINED_BYTES: usize = UNCOUNTED_BYTES;

/// The most input that is buffered from a client that is not reading its replies.
const MAX_READ_AHEAD_BYTES: usize = 64 * 1024 * 1024;

/// Exceeds the input that the client's kernel can still have buffered after the client has closed the connection.
const MAX_DRAIN_BYTES: usize = 16 << 20;
/// A client that sends nothing for this long after a complete request has no input left in its send buffer.
const DRAIN_IDLE_TIMEOUT: Duration = Duration::from_millis(100);
/// A client that keeps sending for this long is still connected.
const MAX_DRAIN_TIME: Duration = Duration::from_secs(1);

/// A client's socket with its buffers and I/O counters.
pub struct BufferedSocket<H: Host> {
    pub stream: H::Stream,
    shared: Arc<Shared<H>>,
    entry: Arc<ClientEntry>,
    /// Received bytes that have not been consumed yet.
    pub input: BytesMut,
    /// Encoded replies that have not been sent yet.
    pub out: Vec<u8>,
    /// Whether the client has closed its side of the connection.
    pub is_eof: bool,
    /// Whether input was buffered outside the main loop, and has not been parsed yet.
    pub has_unparsed: bool,
    /// Whether replies are discarded (CLIENT REPLY).
    pub is_muted: bool,
    /// Bytes received since the counters were last flushed.
    pub bytes_in: u64,
    /// Bytes sent since the counters were last flushed.
    pub bytes_out: u64,
    /// The number of socket reads since the counters were last flushed.
    pub reads: u64,
    pub writes: u64,
    /// Whether the last read filled the buffer, so that the next may complete without waiting.
    was_filled: bool,
    /// The size of the buffer that is being sent. All of it stays in memory until its last byte is written.
    sending_bytes: usize,
    /// The size of the largest send since the connection was last idle.
    out_peak: usize,
}

/// The I/O that completed while waiting to write, with its byte count.
enum Progress {
    Wrote(usize),
    Read(usize),
}

impl<H: Host> BufferedSocket<H> {
    pub fn new(stream: H::Stream, shared: Arc<Shared<H>>, entry: Arc<ClientEntry>) -> Self {
        Self {
            stream,
            shared,
            entry,
            input: BytesMut::new(),
            out: Vec::new(),
            is_eof: false,
            has_unparsed: false,
            is_muted: false,
            bytes_in: 0,
            bytes_out: 0,
            reads: 0,
            writes: 0,
            was_filled: false,
            sending_bytes: 0,
            out_peak: 0,
        }
    }

    /// Returns an encoder that appends to the output buffer.
    pub fn encoder(&mut self, protocol: Protocol) -> Encoder<'_> {
        Encoder::new(&mut self.out, protocol)
    }

    /// Waits for input. At least `expected_bytes` more are needed to complete the current request.
    pub async fn receive(&mut self, expected_bytes: usize) -> io::Result<()> {
        if std::mem::take(&mut self.was_filled) {
            // A client that never pauses must not starve the thread's other connections.
            H::yield_now().await;
        }
        if self.input.is_empty() && self.input.capacity() > MAX_RETAINED_BYTES {
            self.input = BytesMut::new();
        }
        // Capacity grows with the bytes received, so that a declared length alone reserves no memory.
        let growth = expected_bytes.min(self.input.len().max(4 * READ_BYTES));
        self.input.reserve(growth.max(READ_BYTES / 4));
        if self.input.capacity() < READ_BYTES {
            self.input.reserve(READ_BYTES);
        }
        self.account_buffers(0);
        let count = poll_fn(|context| self.stream.poll_receive(context, &mut self.input)).await?;
        self.was_filled = self.input.len() == self.input.capacity();
        self.reads += 1;
        self.is_eof = count == 0;
        self.bytes_in += count as u64;
        Ok(())
    }

    /// Whether the socket's receive buffer may have been full, given the size of the requests that were just consumed.
    #[inline]
    pub fn may_be_backed_up(&self, consumed_bytes: usize) -> bool {
        consumed_bytes + self.input.len() >= READ_BYTES / 2
    }

    /// Reads input until the client goes idle, to detect a disconnect. If the client closed the connection while the socket
    /// was full, the EOF arrives only after the input that its kernel has buffered.
    #[cold]
    pub async fn drain(&mut self, host: &H) -> io::Result<()> {
        let runtime = host.store().db().runtime();
        let deadline = runtime.monotonic() + MAX_DRAIN_TIME;
        while !self.is_eof && self.input.len() < MAX_DRAIN_BYTES && runtime.monotonic() < deadline {
            // Within a request, a pause is probably a retransmission, which takes 200 ms or more.
            let is_within_request = self.input.last().is_some_and(|&byte| byte != b'\n');
            let idle = if is_within_request {
                MAX_DRAIN_TIME
            } else {
                DRAIN_IDLE_TIMEOUT
            };
            match timeout(host, idle, self.receive(MAX_DRAIN_BYTES)).await {
                Some(received) => received?,
                None => break,
            }
            self.has_unparsed = true;
        }
        Ok(())
    }

    /// Frees the empty buffers of an idle client, of which there may be very many.
    pub fn release_buffers(&mut self) {
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
        if self.out.is_empty() {
            self.out = Vec::new();
        }
        self.out_peak = 0;
        self.account_buffers(0);
    }

    /// Waits for input, allocating a buffer only once the socket is readable.
    pub async fn receive_idle(&mut self) -> io::Result<()> {
        poll_fn(|context| self.stream.poll_readable(context)).await?;
        self.receive(0).await
    }

    /// Updates the buffer sizes in the client's entry, and charges large buffers to `maxmemory-clients`. `unsent_bytes` is
    /// the size of the replies that the socket has not accepted yet.
    fn account_buffers(&mut self, unsent_bytes: usize) {
        let sizes = &self.entry.buffers;
        let (len, capacity) = (self.input.len(), self.input.capacity());
        sizes.query.store(len, Relaxed);
        sizes.query_free.store(capacity - len, Relaxed);
        (sizes.replies).store(self.out.capacity() + self.sending_bytes, Relaxed);
        sizes.replies_waiting.store(unsent_bytes, Relaxed);
        sizes.replies_peak.store(self.out_peak, Relaxed);
        self.shared.hub.clients.account_buffers(&self.entry);
    }

    /// Records the memory of the replies that are not encoded yet. It is charged to the client once the socket is full.
    pub fn set_queued(&self, bytes: usize) {
        self.entry.buffers.replies_queued.store(bytes, Relaxed);
    }

    /// Flushes the output buffer.
    pub async fn send(&mut self) -> io::Result<()> {
        if self.out.is_empty() || self.is_muted {
            return Ok(());
        }
        let mut out = std::mem::take(&mut self.out);
        let sent = self.send_bytes(&out).await;
        if out.capacity() <= 2 * FLUSH_BYTES {
            out.clear();
            self.out = out;
        }
        sent
    }

    /// Sends `bytes`, and buffers input while the socket is full. Many clients send all of a long pipeline before they read
    /// the first reply, which would otherwise deadlock.
    pub async fn send_bytes(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        if self.is_muted {
            return Ok(());
        }
        self.bytes_out += bytes.len() as u64;
        self.writes += u64::from(!bytes.is_empty());
        self.out_peak = self.out_peak.max(bytes.len());
        self.sending_bytes = bytes.len();
        while !bytes.is_empty() {
            let stream = &mut self.stream;
            let written = poll_fn(|context| match stream.poll_send(context, bytes) {
                Poll::Ready(written) => Poll::Ready(Some(written)),
                Poll::Pending => Poll::Ready(None),
            });
            let count = match written.await {
                Some(count) => count?,
                None => self.send_when_ready(Some(bytes)).await?,
            };
            bytes = &bytes[count..];
        }
        if self.stream.is_buffered() {
            self.send_when_ready(None).await?;
        }
        if std::mem::take(&mut self.sending_bytes) > UNCOUNTED_BYTES {
            // Release the charge now: the next update may be much later, and these bytes could get the client evicted.
            self.account_buffers(0);
        }
        Ok(())
    }

    /// Waits until the socket accepts some of `bytes` (with `None`, until it is flushed), and buffers input meanwhile.
    /// Returns the number of bytes written.
    async fn send_when_ready(&mut self, bytes: Option<&[u8]>) -> io::Result<usize> {
        let entry = Arc::clone(&self.entry);
        entry.set_stalled(Some(self.shared.hub.clients.now_s()));
        let unsent_bytes = bytes.map_or(0, <[u8]>::len);
        self.account_buffers(unsent_bytes);
        if unsent_bytes > 0 {
            self.shared.hub.clients.limit_output(&entry);
        }
        let wrote = loop {
            let may_read = !self.is_eof && self.input.len() < MAX_READ_AHEAD_BYTES;
            if may_read {
                self.input.reserve(READ_BYTES);
                self.account_buffers(unsent_bytes);
            }
            let (stream, input) = (&mut self.stream, &mut self.input);
            let progress = poll_fn(|context| {
                let written = match bytes {
                    Some(bytes) => stream.poll_send(context, bytes),
                    None => stream.poll_flush(context).map_ok(|()| 1),
                };
                if let Poll::Ready(wrote) = written {
                    return Poll::Ready(wrote.map(Progress::Wrote));
                }
                if !may_read {
                    return Poll::Pending;
                }
                stream.poll_receive(context, input).map_ok(Progress::Read)
            });
            let progress = interruptible(entry.outbox.closed(), progress)
                .await
                .ok_or(io::ErrorKind::ConnectionAborted)??;
            match progress {
                Progress::Wrote(0) => return Err(io::ErrorKind::WriteZero.into()),
                Progress::Wrote(count) => break count,
                Progress::Read(count) => {
                    self.is_eof = count == 0;
                    self.reads += 1;
                    self.has_unparsed = true;
                    self.bytes_in += count as u64;
                }
            }
        };
        entry.set_stalled(None);
        Ok(wrote)
    }
}
