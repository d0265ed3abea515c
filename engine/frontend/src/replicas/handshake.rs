//! REPLCONF: the options that a Redis replica sends before SYNC or PSYNC.

use bytes::Bytes;
use trilith_redis::archive::rdb::{REDIS_8_VERSION, VALKEY_9_VERSION};
use trilith_redis::command::{Reply, parse_integer};

const MAX_HOST_BYTES: usize = 255;

/// The options of a connection's next SYNC or PSYNC.
#[derive(Debug, Default)]
pub struct Handshake {
    /// The address at which the replica serves clients. It is only reported, never connected to.
    pub host: Option<String>,
    /// The port on which the replica serves clients.
    pub port: u16,
    /// Whether the replica accepts a snapshot that ends with a delimiter instead of starting with its length.
    pub accepts_delimiter: bool,
    /// Whether the replica requested only the snapshot, without the command stream.
    pub is_snapshot_only: bool,
    /// Whether the snapshot is to omit keys.
    pub omits_keys: bool,
    /// Whether the snapshot is to omit function libraries.
    pub omits_libraries: bool,
    /// The RDB version that the replica supports, if it can be inferred from the replica's options.
    pub rdb_version: Option<u16>,
}

impl Handshake {
    /// Applies the arguments of REPLCONF. Returns `None` for ACK and GETACK, which have no reply.
    pub fn configure(&mut self, args: &[Bytes]) -> Option<Reply> {
        let (pairs, []) = args.as_chunks() else {
            return Some(Reply::SYNTAX);
        };
        for [name, value] in pairs {
            let name = name.to_ascii_lowercase();
            if matches!(&name[..], b"ack" | b"getack") {
                return None;
            }
            if let Err(error) = self.set(&name, value) {
                return Some(error);
            }
        }
        Some(Reply::OK)
    }

    fn set(&mut self, name: &[u8], value: &[u8]) -> Result<(), Reply> {
        let major_version = || parse_integer(value.split(|&byte| byte == b'.').next()?);
        match name {
            b"listening-port" => {
                let port = parse_integer(value).and_then(|port| port.try_into().ok());
                self.port = port.ok_or(Reply::NOT_AN_INTEGER)?;
            }
            b"ip-address" => {
                // Other characters could forge fields of INFO.
                let is_valid = |byte: &u8| byte.is_ascii_alphanumeric() || b".:-_%".contains(byte);
                if value.len() > MAX_HOST_BYTES || !value.iter().all(is_valid) {
                    return Err(Reply::error(
                        "ERR REPLCONF ip-address must be an IP address or a host name",
                    ));
                }
                self.host = Some(String::from_utf8_lossy(value).into());
            }
            // Redis does not send its version, but has had this capability since 8.0.
            b"capa" if value == b"rdb-channel-repl" => self.rdb_version = Some(REDIS_8_VERSION),
            b"version" if major_version() >= Some(9) => self.rdb_version = Some(VALKEY_9_VERSION),
            b"capa" => self.accepts_delimiter |= value.eq_ignore_ascii_case(b"eof"),
            b"rdb-only" if matches!(value, b"0" | b"1") => self.is_snapshot_only = value == b"1",
            b"rdb-only" => return Err(Reply::NOT_AN_INTEGER),
            b"rdb-filter-only" if value.is_empty() || value.eq_ignore_ascii_case(b"functions") => {
                (self.omits_keys, self.omits_libraries) = (true, value.is_empty());
            }
            b"rdb-filter-only" => {
                return Err(option_error("Unsupported rdb-filter-only option", value));
            }
            // Newer replicas send these options. They can be ignored, because those replicas also load an ordinary RDB file.
            b"version" | b"rdb-no-compress" | b"rdb-no-checksum" => {}
            _ => return Err(option_error("Unrecognized REPLCONF option", name)),
        }
        Ok(())
    }
}

fn option_error(error: &str, arg: &[u8]) -> Reply {
    Reply::Error(format!("ERR {error}: {}", arg[..arg.len().min(128)].escape_ascii()).into())
}

/// Returns the replication offset of a REPLCONF ACK request, or `None` for any other request.
pub fn acknowledged_offset(args: &[Bytes]) -> Option<u64> {
    let [command, option, offset, ..] = args else {
        return None;
    };
    let is_ack = command.eq_ignore_ascii_case(b"replconf") && option.eq_ignore_ascii_case(b"ack");
    parse_integer(offset).filter(|_| is_ack)?.try_into().ok()
}
