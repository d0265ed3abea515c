//! TCP proxies in front of the nodes, which simulate a partition by delaying cluster bus traffic.
//!
//! A node sends only on connections that it opens. Isolating it therefore blocks both the connections to its bus port and
//! its own connections to other nodes, which are identified by the address announced in the handshake.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{self, sleep};
use std::time::Duration;

use trilith_tests::cluster::Machine;
use trilith_tests::ports::{BUS_OFFSET, cluster_port};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A connecting node announces its address within this many bytes.
const MAX_HELLO_BYTES: usize = 512;

const NO_NODE: usize = usize::MAX;

pub struct Proxies {
    machines: Vec<Machine>,
    state: Arc<State>,
}

struct State {
    announced: Vec<SocketAddr>,
    /// The two nodes whose link is cut. If the second is `NO_NODE`, all links of the first are cut.
    cut_nodes: Mutex<[usize; 2]>,
    stopped: AtomicBool,
}

impl Proxies {
    /// Starts proxies for `nodes` nodes, which announce the proxies' addresses instead of their own.
    pub fn new(nodes: usize) -> io::Result<Self> {
        let mut machines = Vec::new();
        let mut listeners = Vec::new();
        for _ in 0..nodes {
            let announced = SocketAddr::from((Ipv4Addr::LOCALHOST, cluster_port()?));
            machines.push(Machine {
                host: Ipv4Addr::LOCALHOST.into(),
                port: cluster_port()?,
                announce: Some(announced),
                launcher: Vec::new(),
            });
            for offset in [0, BUS_OFFSET] {
                let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, announced.port() + offset))?;
                listener.set_nonblocking(true)?;
                listeners.push(listener);
            }
        }
        let announced = machines.iter().filter_map(|machine| machine.announce);
        let state = Arc::new(State {
            announced: announced.collect(),
            cut_nodes: Mutex::new([NO_NODE; 2]),
            stopped: AtomicBool::new(false),
        });
        for (index, listener) in listeners.into_iter().enumerate() {
            let (node, is_bus) = (index / 2, index % 2 == 1);
            let port = machines[node].port + if is_bus { BUS_OFFSET } else { 0 };
            let state = Arc::clone(&state);
            thread::spawn(move || accept(&listener, &state, port, is_bus.then_some(node)));
        }
        Ok(Self { machines, state })
    }

    pub fn machines(&self) -> Vec<Machine> {
        self.machines.clone()
    }

    /// Blocks all traffic between `node` and its peers. Clients can still reach it.
    pub fn cut(&self, node: usize) {
        self.cut_link(node, NO_NODE);
    }

    /// Blocks only the traffic between these two nodes.
    pub fn cut_link(&self, node: usize, other: usize) {
        *self.state.cut_nodes.lock().unwrap() = [node, other];
    }

    /// Ends the partition, and delivers the delayed data.
    pub fn heal(&self) {
        self.cut(NO_NODE);
    }
}

impl Drop for Proxies {
    fn drop(&mut self) {
        self.state.stopped.store(true, Relaxed);
    }
}

/// Accepts connections and forwards them to `port`. For a cluster bus port, `bus_of` is the node that owns it.
fn accept(listener: &TcpListener, state: &Arc<State>, port: u16, bus_of: Option<usize>) {
    while !state.stopped.load(Relaxed) {
        match listener.accept() {
            Ok((stream, _)) => {
                let state = Arc::clone(state);
                // If forwarding fails, the connection is closed.
                thread::spawn(move || forward(stream, &state, port, bus_of));
            }
            Err(_) => sleep(POLL_INTERVAL),
        }
    }
}

fn forward(
    mut inbound: TcpStream,
    state: &Arc<State>,
    port: u16,
    bus_of: Option<usize>,
) -> io::Result<()> {
    inbound.set_nonblocking(false)?;
    inbound.set_nodelay(true)?;
    inbound.set_read_timeout(Some(Duration::from_millis(100)))?;
    let mut link = [NO_NODE, NO_NODE];
    let mut hello = Vec::new();
    if let Some(node) = bus_of {
        let dialler = state.identify_peer(&mut inbound, &mut hello)?;
        link = [node, dialler];
    }
    state.await_link(link);
    let mut outbound = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    outbound.set_nodelay(true)?;
    outbound.set_read_timeout(Some(Duration::from_millis(100)))?;
    outbound.write_all(&hello)?;
    let (back_from, back_to) = (outbound.try_clone()?, inbound.try_clone()?);
    let shared = Arc::clone(state);
    thread::spawn(move || pump(back_from, back_to, &shared, link));
    pump(inbound, outbound, state, link);
    Ok(())
}

/// Relays bytes from `from` to `to`, until either is closed.
fn pump(mut from: TcpStream, mut to: TcpStream, state: &State, link: [usize; 2]) {
    let mut bytes = vec![0; 64 << 10];
    while !state.stopped.load(Relaxed) {
        match from.read(&mut bytes) {
            Err(error) if is_timeout(&error) => {}
            Ok(0) | Err(_) => break,
            Ok(len) => {
                state.await_link(link);
                if to.write_all(&bytes[..len]).is_err() {
                    break;
                }
            }
        }
    }
    // Close the other direction too. It may be closed already.
    let _closed = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}

impl State {
    /// Reads the start of the handshake, and identifies the connecting node by its announced address.
    fn identify_peer(&self, stream: &mut TcpStream, hello: &mut Vec<u8>) -> io::Result<usize> {
        let mut bytes = [0; MAX_HELLO_BYTES];
        while hello.len() < MAX_HELLO_BYTES && !self.stopped.load(Relaxed) {
            match stream.read(&mut bytes) {
                Err(error) if is_timeout(&error) => {}
                Err(error) => return Err(error),
                Ok(0) => break,
                Ok(len) => hello.extend_from_slice(&bytes[..len]),
            }
            let is_announced = |address: &SocketAddr| {
                let address = address.to_string().into_bytes();
                hello.windows(address.len()).any(|part| part == address)
            };
            if let Some(node) = self.announced.iter().position(is_announced) {
                return Ok(node);
            }
        }
        Err(io::Error::other("no known address in the handshake"))
    }

    /// Blocks while the link between these two nodes is cut.
    fn await_link(&self, link: [usize; 2]) {
        let is_blocked = || {
            let [node, other] = *self.cut_nodes.lock().unwrap();
            let is_cut = link.contains(&node) && (other == NO_NODE || link.contains(&other));
            node != NO_NODE && is_cut && !self.stopped.load(Relaxed)
        };
        while is_blocked() {
            sleep(POLL_INTERVAL);
        }
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}
