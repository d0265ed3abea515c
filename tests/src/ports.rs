//! Free loopback ports for the servers that tests start.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use socket2::{Domain, Socket, Type};

/// The ports that clusters choose from, and how many of them a process leases at a time.
const CLUSTER_PORTS: Range<u16> = 10_000..15_000;
const BLOCK_PORTS: u16 = 50;

/// Nodes of a cluster speak to each other on a port that is higher by this.
pub const BUS_OFFSET: u16 = 10_000;

/// A port that the system has chosen. Another process may take it before it is used.
pub fn ephemeral_port() -> io::Result<u16> {
    probe(0)
}

/// Binds a port briefly, and returns its number. It must not listen: a child that another thread is spawning keeps the
/// socket until its `exec`, and a listening socket would block the port for that long.
fn probe(port: u16) -> io::Result<u16> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())?;
    let address = socket.local_addr()?.as_socket();
    Ok(address.map_or(port, |address| address.port()))
}

/// A port that is free together with its bus. Both lie below those that systems give to outgoing connections, one
/// of which might take the bus's between now and then, or while its node is down.
pub fn cluster_port() -> io::Result<u16> {
    static PORTS: Mutex<Ports> = Mutex::new(Ports {
        unused: 0..0,
        leases: Vec::new(),
    });
    let is_free = |port: u16| probe(port).is_ok();
    let mut ports = PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        match ports.unused.next() {
            Some(port) if is_free(port) && is_free(port + BUS_OFFSET) => return Ok(port),
            Some(_) => {}
            None => ports.lease_block()?,
        }
    }
}

/// The ports of this process. No other test program uses them, not even while their nodes are down.
struct Ports {
    unused: Range<u16>,
    /// A block is leased by binding its first port for UDP, which the system undoes when the process ends.
    leases: Vec<(u16, UdpSocket)>,
}

impl Ports {
    fn lease_block(&mut self) -> io::Result<()> {
        let lease = |first| Some((first, UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?));
        match CLUSTER_PORTS.step_by(BLOCK_PORTS.into()).find_map(lease) {
            Some(lease) => self.leases.push(lease),
            None if self.leases.is_empty() => return Err(io::Error::other("no port is free")),
            // All blocks are leased, so this process uses its oldest one again.
            None => self.leases.rotate_left(1),
        }
        let first = self.leases[self.leases.len() - 1].0;
        self.unused = first..first + BLOCK_PORTS;
        Ok(())
    }
}
