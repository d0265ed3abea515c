//! The load generator of all benchmarks: one thread that sends requests on non-blocking connections, and times them.
//!
//! A benchmark supplies a [`Source`] of requests, and a [`Config`] that says when and where they are sent.
//!
//! The generator must stay cheaper than the servers. For a client that is not cluster-aware, a round trip takes one write
//! and usually one read, and neither allocates nor copies the request.

mod batch;
pub mod catalog;
mod connection;
mod pool;
mod replies;
pub mod routing;
mod run;
mod stats;
mod workload;

use std::borrow::Cow;
use std::io;
use std::net::SocketAddr;
use std::panic::resume_unwind;
use std::time::{Duration, Instant};

use trilith_tests::client::encode;

pub use batch::MAX_ITEMS;
use pool::Pool;
use run::Run;
pub use stats::Stats;
pub use workload::{CONNECTIONS, WorkloadClients};

/// When and where requests are sent.
#[derive(Clone, Copy)]
pub struct Config {
    pub clients: usize,
    /// A cluster-aware client connects to every node, sends each request to its key's leader, and follows redirects. Other
    /// clients are spread over the nodes, and move to the next node when their connection fails.
    pub is_cluster_aware: bool,
    /// Without a limit, a request follows redirects until its timeout, and backs off if they form a loop.
    pub max_redirects: Option<u64>,
    pub pacing: Pacing,
    /// How long a client pauses after a failed request. With `None`, a failure ends the run with an error.
    pub error_pause: Option<Duration>,
    /// A connection fails if its next reply takes longer.
    pub timeout: Duration,
}

impl Default for Config {
    /// One client that sends one request after another, none of which may fail.
    fn default() -> Self {
        Self {
            clients: 1,
            is_cluster_aware: false,
            max_redirects: None,
            pacing: Pacing::Pipelined(1),
            error_pause: None,
            timeout: Duration::from_secs(60),
        }
    }
}

#[derive(Clone, Copy)]
pub enum Pacing {
    /// Each client keeps this many requests in flight.
    Pipelined(usize),
    /// Each client pauses this long after each reply.
    Pause(Duration),
    /// Each client sends one request per interval. It skips those that it misses while it waits for a reply.
    Interval(Duration),
    /// Requests per second of all clients together, sent regardless of replies. Latency counts from the scheduled time.
    OpenLoop(u32),
}

/// Encoded commands that are sent and timed together.
pub struct Request<'a> {
    pub bytes: Cow<'a, [u8]>,
    pub commands: u64,
    /// The range of the keys, by which a cluster-aware client routes the request.
    pub range: usize,
    /// Identifies the request to [`Source::complete`].
    pub id: usize,
}

impl Request<'_> {
    /// One command, whose first argument is its key.
    pub fn new(command: &[&[u8]]) -> Self {
        Self {
            bytes: encode(command).into(),
            commands: 1,
            range: routing::range_of_key(command[1]),
            id: 0,
        }
    }
}

/// A request that was sent, and its outcome.
pub struct Call {
    pub client: usize,
    pub id: usize,
    /// The first error or nil reply, or the reason why the connection failed.
    pub error: Option<String>,
    started_at: Instant,
    commands: u64,
    range: usize,
    redirects: u64,
    /// The request, if it may have to follow a redirect.
    bytes: Vec<u8>,
}

/// The requests of a load.
pub trait Source {
    /// Returns a client's next request. After `None` the client is done, except in an open loop, which tries again later.
    fn next(&mut self, client: usize) -> Option<Request<'_>>;

    /// Called when a request has succeeded or failed.
    fn complete(&mut self, _call: &Call, _now: Instant) {}
}

impl<F: FnMut() -> Option<Request<'static>>> Source for F {
    fn next(&mut self, _client: usize) -> Option<Request<'_>> {
        self()
    }
}

/// Connected clients. Each run waits for its last replies, and leaves the connections open for the next run.
pub struct Generator(Pool);

impl Generator {
    pub fn connect(nodes: &[SocketAddr], config: Config) -> io::Result<Self> {
        Pool::connect(nodes, config).map(Self)
    }

    /// Sends all requests of `source`.
    pub fn run(&mut self, source: &mut impl Source) -> io::Result<Stats> {
        Run::new(&mut self.0, source, |_| true).finish()
    }

    /// Sends requests for `duration`.
    pub fn run_for(&mut self, source: &mut impl Source, duration: Duration) -> io::Result<Stats> {
        Run::new(&mut self.0, source, |elapsed| elapsed < duration).finish()
    }

    /// Sends requests while `work` runs on another thread.
    pub fn run_during<T: Send>(
        &mut self,
        source: &mut impl Source,
        work: impl FnOnce() -> io::Result<T> + Send,
    ) -> io::Result<(T, Stats)> {
        std::thread::scope(|scope| {
            let worker = scope.spawn(work);
            let stats = Run::new(&mut self.0, source, |_| !worker.is_finished()).finish();
            let result = worker.join().unwrap_or_else(|panic| resume_unwind(panic));
            Ok((result?, stats?))
        })
    }
}
