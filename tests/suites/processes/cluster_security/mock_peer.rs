//! A mock peer: an independent implementation of the cluster bus handshake in docs/internals/format.md.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

pub const VERSION: u16 = 5;

/// Status codes for a rejected handshake.
pub const VERSION_MISMATCH: u8 = 1;
pub const NO_SECRET: u8 = 2;
pub const WRONG_PROOF: u8 = 3;
pub const NO_TLS: u8 = 12;

/// Makes an unresponsive node fail the test.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const HEADER_BYTES: usize = 11;
const HELLO_BYTES: usize = 53;

/// An ID that no cluster member has.
const NODE_ID: u64 = 0x0bad_0bad_0bad_0bad;

pub fn connect(bus: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(bus).unwrap();
    stream.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
    stream
}

/// Encodes the header that both sides send first.
pub fn header(version: u16, status: u8) -> Vec<u8> {
    [&b"TRILBUS\n"[..], &version.to_le_bytes(), &[status]].concat()
}

/// Encodes the hello message that opens a handshake.
pub fn hello(version: u16, has_secret: bool) -> Vec<u8> {
    let mut hello = header(version, 0);
    hello.push(has_secret.into());
    hello.extend_from_slice(&NODE_ID.to_le_bytes());
    hello.extend_from_slice(&[7; 32]);
    hello.push(0);
    hello
}

/// Performs the handshake, with a proof of `secret` if there is one. Returns the node's final status, which is 0 on
/// success.
pub fn handshake(io: &mut (impl Read + Write), secret: Option<&str>) -> io::Result<u8> {
    let own_hello = hello(VERSION, secret.is_some());
    io.write_all(&own_hello)?;
    let mut peer_hello = vec![0; HEADER_BYTES];
    io.read_exact(&mut peer_hello)?;
    if peer_hello[HEADER_BYTES - 1] != 0 {
        return Ok(peer_hello[HEADER_BYTES - 1]);
    }
    peer_hello.resize(HELLO_BYTES, 0);
    io.read_exact(&mut peer_hello[HEADER_BYTES..])?;
    let mut address = vec![0; peer_hello[HELLO_BYTES - 1].into()];
    io.read_exact(&mut address)?;
    peer_hello.extend_from_slice(&address);
    let mut proof = vec![0];
    if let Some(secret) = secret {
        let mut mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).unwrap();
        mac.update(b"trilith bus: the dialler's proof\0");
        mac.update(&own_hello);
        mac.update(&peer_hello);
        proof.extend_from_slice(&mac.finalize().into_bytes());
    }
    io.write_all(&proof)?;
    let mut status = [0];
    io.read_exact(&mut status)?;
    if status == [0] && secret.is_some() {
        io.read_exact(&mut [0; 32])?;
    }
    Ok(status[0])
}
