//! The socket of a connection, and what waits on either side of it.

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

use crate::Host;
use crate::Stream as _;
use crate::shared::Shared;
use crate::wait::{timeout, unless};

/// Room for a read, at least.
const READ_BYTES: usize = 16 * 1024;

/// Replies are sent once so many bytes of them have gathered.
pub const SEND_BYTES: usize = 256 * 1024;

/// An input buffer beyond this is given back when it is empty.
const KEEP_BYTES: usize = UNCOUNTED_BYTES;

/// How much a client may send ahead while it does not read its replies.
const AHEAD_BYTES_MAX: usize = 64 * 1024 * 1024;

/// More than a client's kernel can hold after its connection is closed.
const MAX_DRAIN_BYTES: usize = 16 << 20;
/// A client that sends nothing for this long after a complete request has no input waiting for room.
const DRAIN_IDLE: Duration = Duration::from_millis(100);
/// A client that sends for this long is alive.
const MAX_DRAIN_TIME: Duration = Duration::from_secs(1);

/// See the module.
pub struct Wire<H: Host> {
    pub stream: H::Stream,
    shared: Arc<Shared<H>>,
    entry: Arc<ClientEntry>,
    /// What has come and was not taken yet.
    pub input: BytesMut,
    /// Replies that are yet to be sent.
    pub out: Vec<u8>,
    /// The client has sent its last byte.
    pub ended: bool,
    /// Input was taken in while replies were sent, and is not read yet.
    pub unread: bool,
    /// Replies go nowhere.
    pub is_mute: bool,
    /// Bytes since this was last looked at.
    pub bytes_in: u64,
    /// Likewise.
    pub bytes_out: u64,
    /// The reads and writes that carried them.
    pub reads: u64,
    pub writes: u64,
    /// The last read filled the buffer, so the next one may not have to wait.
    was_filled: bool,
    /// The size of the buffer that is being sent. All of it is held until its last byte has left.
    sending: usize,
    /// The most that was to be sent at once since the client was last at rest.
    out_peak: usize,
}

/// What has come of an attempt to write.
enum Step {
    Wrote(usize),
    Read(usize),
}

impl<H: Host> Wire<H> {
    /// Around a new connection.
    pub fn new(stream: H::Stream, shared: Arc<Shared<H>>, entry: Arc<ClientEntry>) -> Self {
        Self {
            stream,
            shared,
            entry,
            input: BytesMut::new(),
            out: Vec::new(),
            ended: false,
            unread: false,
            is_mute: false,
            bytes_in: 0,
            bytes_out: 0,
            reads: 0,
            writes: 0,
            was_filled: false,
            sending: 0,
            out_peak: 0,
        }
    }

    /// Writes replies behind those that wait.
    pub fn encoder(&mut self, protocol: Protocol) -> Encoder<'_> {
        Encoder::new(&mut self.out, protocol)
    }

    /// Waits for input. `wanted` more bytes are known to come.
    pub async fn receive(&mut self, wanted: usize) -> io::Result<()> {
        if std::mem::take(&mut self.was_filled) {
            // A client that never pauses must not keep the thread from the others.
            H::yield_now().await;
        }
        if self.input.is_empty() && self.input.capacity() > KEEP_BYTES {
            self.input = BytesMut::new();
        }
        // Room grows with what has arrived: a length alone reserves no memory.
        self.input.reserve(
            wanted
                .min(self.input.len().max(4 * READ_BYTES))
                .max(READ_BYTES / 4),
        );
        if self.input.capacity() < READ_BYTES {
            self.input.reserve(READ_BYTES);
        }
        self.count_buffers(0);
        let count = poll_fn(|context| self.stream.poll_receive(context, &mut self.input)).await?;
        self.was_filled = self.input.len() == self.input.capacity();
        self.reads += 1;
        self.ended = count == 0;
        self.bytes_in += count as u64;
        Ok(())
    }

    /// Whether the socket may have been full, given the size of the requests that were just taken from the input.
    #[inline]
    pub fn may_be_backed_up(&self, taken_bytes: usize) -> bool {
        taken_bytes + self.input.len() >= READ_BYTES / 2
    }

    /// Receives until the client pauses. If it has closed the connection while the socket was full, the end of the stream
    /// arrives only after the input that its kernel still holds.
    #[cold]
    pub async fn drain(&mut self, host: &H) -> io::Result<()> {
        let runtime = host.store().db().runtime();
        let until = runtime.monotonic() + MAX_DRAIN_TIME;
        while !self.ended && self.input.len() < MAX_DRAIN_BYTES && runtime.monotonic() < until {
            // Within a request, a pause is probably a retransmission, which takes 200 ms or more.
            let is_within_request = self.input.last().is_some_and(|&byte| byte != b'\n');
            let idle = if is_within_request {
                MAX_DRAIN_TIME
            } else {
                DRAIN_IDLE
            };
            match timeout(host, idle, self.receive(MAX_DRAIN_BYTES)).await {
                Some(received) => received?,
                None => break,
            }
            self.unread = true;
        }
        Ok(())
    }

    /// Lets go of the buffer of a client that says nothing: there may be very many.
    pub fn rest(&mut self) {
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
        if self.out.is_empty() {
            self.out = Vec::new();
        }
        self.out_peak = 0;
        self.count_buffers(0);
    }

    /// Waits for input, without a buffer for it where that is possible.
    pub async fn receive_at_rest(&mut self) -> io::Result<()> {
        poll_fn(|context| self.stream.poll_readable(context)).await?;
        self.receive(0).await
    }

    /// Shows what the buffers hold, and counts large ones towards the total of all connections. `waiting` is the bytes
    /// of replies that the client has yet to take.
    fn count_buffers(&mut self, waiting: usize) {
        let shown = &self.entry.buffers;
        let (taken, room) = (self.input.len(), self.input.capacity());
        shown.query.store(taken, Relaxed);
        shown.query_free.store(room - taken, Relaxed);
        (shown.replies).store(self.out.capacity() + self.sending, Relaxed);
        shown.replies_waiting.store(waiting, Relaxed);
        shown.replies_peak.store(self.out_peak, Relaxed);
        self.shared.hub.clients.count_buffers(&self.entry);
    }

    /// Records the memory of the replies that are not encoded yet. It counts once the socket is full.
    pub fn set_queued(&self, bytes: usize) {
        self.entry.buffers.replies_queued.store(bytes, Relaxed);
    }

    /// Sends the replies that have gathered.
    pub async fn send(&mut self) -> io::Result<()> {
        if self.out.is_empty() || self.is_mute {
            return Ok(());
        }
        let mut out = std::mem::take(&mut self.out);
        let sent = self.send_bytes(&out).await;
        if out.capacity() <= 2 * SEND_BYTES {
            out.clear();
            self.out = out;
        }
        sent
    }

    /// Sends bytes. While the client does not take them, what it sends is taken in: many send all of a
    /// long pipeline before they read the first reply, and both sides would wait for ever.
    pub async fn send_bytes(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        if self.is_mute {
            return Ok(());
        }
        self.bytes_out += bytes.len() as u64;
        self.writes += u64::from(!bytes.is_empty());
        self.out_peak = self.out_peak.max(bytes.len());
        self.sending = bytes.len();
        while !bytes.is_empty() {
            let stream = &mut self.stream;
            let written = poll_fn(|context| {
                let written = stream.poll_send(context, bytes);
                Poll::Ready(match written {
                    Poll::Ready(written) => Some(written),
                    Poll::Pending => None,
                })
            });
            let count = match written.await {
                Some(count) => count?,
                None => self.press_on(Some(bytes)).await?,
            };
            bytes = &bytes[count..];
        }
        if self.stream.is_buffered() {
            self.press_on(None).await?;
        }
        if std::mem::take(&mut self.sending) > UNCOUNTED_BYTES {
            // The connection may not wait for input for a long time, and must not be evicted for these bytes meanwhile.
            self.count_buffers(0);
        }
        Ok(())
    }

    /// Waits until the client takes something of these bytes, or all that is kept back, and takes in what it sends; how
    /// much it has taken.
    async fn press_on(&mut self, bytes: Option<&[u8]>) -> io::Result<usize> {
        let entry = Arc::clone(&self.entry);
        entry.set_stalled(Some(self.shared.hub.clients.now_s()));
        let waiting = bytes.map_or(0, <[u8]>::len);
        self.count_buffers(waiting);
        if waiting > 0 {
            self.shared.hub.clients.limit_output(&entry);
        }
        let wrote = loop {
            let may_read = !self.ended && self.input.len() < AHEAD_BYTES_MAX;
            if may_read {
                self.input.reserve(READ_BYTES);
                self.count_buffers(waiting);
            }
            let (stream, input) = (&mut self.stream, &mut self.input);
            let step = poll_fn(|context| {
                let written = match bytes {
                    Some(bytes) => stream.poll_send(context, bytes),
                    None => stream.poll_flush(context).map_ok(|()| 1),
                };
                if let Poll::Ready(wrote) = written {
                    return Poll::Ready(wrote.map(Step::Wrote));
                }
                if !may_read {
                    return Poll::Pending;
                }
                stream.poll_receive(context, input).map_ok(Step::Read)
            });
            let step = unless(entry.outbox.closed(), step)
                .await
                .ok_or(io::ErrorKind::ConnectionAborted)??;
            match step {
                Step::Wrote(0) => return Err(io::ErrorKind::WriteZero.into()),
                Step::Wrote(count) => break count,
                Step::Read(count) => {
                    self.ended = count == 0;
                    self.reads += 1;
                    self.unread = true;
                    self.bytes_in += count as u64;
                }
            }
        };
        entry.set_stalled(None);
        Ok(wrote)
    }
}
