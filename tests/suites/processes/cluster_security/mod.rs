//! A multi-process cluster under load, with unauthorised peers: missing or wrong credentials, another protocol version, or
//! idle connections. The peers are rejected and logged, and the cluster is unaffected.
#![cfg(unix)]

mod certificates;
mod fixture;
mod floods;
mod load;
mod mock_peer;
mod ports;
mod rotation;
mod secret;
mod tls;
mod versions;
