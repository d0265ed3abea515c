//! Client and peer connections below the protocols: streams, TLS and credentials.

#[cfg(feature = "server")]
pub(crate) mod credentials;
pub(crate) mod cross_protocol;
#[cfg(feature = "server")]
pub(crate) mod stream;
pub(crate) mod tls;
