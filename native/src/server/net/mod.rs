//! Client and peer connections below the protocols: streams, TLS and credentials.

pub(crate) mod credentials;
pub(crate) mod cross_protocol;
pub(crate) mod stream;
pub(crate) mod tls;
