//! Free loopback ports for the servers that tests start.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use socket2::{Domain, Socket, Type};

/// The ports from which nodes get their client ports.
const CLUSTER_PORTS: Range<u16> = 10_000..15_000;
/// The number of ports that a process leases at a time.
const BLOCK_PORTS: u16 = 50;

/// The offset of a node's cluster bus port from its client port.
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

/// Returns a free client port whose cluster bus port is also free. Both are below the ephemeral range, where an outgoing
/// connection could take the bus port before the node starts or while it is down.
pub fn cluster_port() -> io::Result<u16> {
    static PORTS: Mutex<PortPool> = Mutex::new(PortPool {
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

/// The ports leased by this process. No other test program uses them, even while this one's nodes are down.
struct PortPool {
    unused: Range<u16>,
    /// The leased blocks. A lease is a UDP socket bound to the block's first port, which the system releases when the
    /// process exits.
    leases: Vec<(u16, UdpSocket)>,
}

impl PortPool {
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
