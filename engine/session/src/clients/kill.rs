//! CLIENT KILL.

use bytes::Bytes;
use trilith_redis::command::{Reply, parse_integer};

use super::list::client_type;
use super::{ClientEntry, Clients};

/// The filters of CLIENT KILL, all of which must match.
#[derive(Debug, Default)]
pub struct KillFilter {
    id: Option<u64>,
    kind: Option<&'static str>,
    user: Option<String>,
    addr: Option<String>,
    laddr: Option<String>,
    /// MAXAGE: younger connections are kept.
    max_age_s: u64,
    /// SKIPME NO: the calling client may be killed too.
    include_self: bool,
}

impl KillFilter {
    /// Parses pairs of filter names and values.
    pub fn parse(mut args: &[Bytes], user_exists: impl Fn(&str) -> bool) -> Result<Self, Reply> {
        let mut filter = Self::default();
        while let [name, value, rest @ ..] = args {
            let text = || String::from_utf8_lossy(value).into_owned();
            match name.to_ascii_lowercase().as_slice() {
                b"id" => {
                    let id = parse_integer(value).and_then(|id| u64::try_from(id).ok());
                    let id = id.filter(|id| *id > 0);
                    let error = Reply::error("ERR client-id should be greater than 0");
                    filter.id = Some(id.ok_or(error)?);
                }
                b"maxage" => {
                    let error = Reply::error("ERR maxage is not an integer or out of range");
                    filter.max_age_s = match parse_integer(value).ok_or(error)? {
                        ..=0 => return Err(Reply::error("ERR maxage should be greater than 0")),
                        age_s => age_s.unsigned_abs(),
                    };
                }
                b"type" => filter.kind = Some(client_type(value)?),
                b"user" if !user_exists(&text()) => {
                    let error = format!("ERR No such user '{}'", text());
                    return Err(Reply::Error(error.into()));
                }
                b"user" => filter.user = Some(text()),
                b"addr" => filter.addr = Some(text()),
                b"laddr" => filter.laddr = Some(text()),
                b"skipme" if value.eq_ignore_ascii_case(b"yes") => filter.include_self = false,
                b"skipme" if value.eq_ignore_ascii_case(b"no") => filter.include_self = true,
                _ => return Err(Reply::SYNTAX),
            }
            args = rest;
        }
        args.is_empty().then_some(filter).ok_or(Reply::SYNTAX)
    }

    fn matches(&self, entry: &ClientEntry, now_s: u64) -> bool {
        self.id.is_none_or(|id| entry.id == id)
            && entry.age_s(now_s) >= self.max_age_s
            && self.kind.is_none_or(|kind| entry.kind() == kind)
            && (self.user.as_ref()).is_none_or(|user| entry.attributes().user == *user)
            && (self.addr.as_ref()).is_none_or(|addr| entry.origin.to_string() == *addr)
            && (self.laddr.as_ref()).is_none_or(|laddr| entry.origin.local_address() == *laddr)
    }
}

/// Handles CLIENT KILL; `args` follows the subcommand name. Also returns whether the calling client must be closed.
pub fn kill(
    args: &[Bytes],
    caller_id: u64,
    clients: &Clients,
    user_exists: impl Fn(&str) -> bool,
) -> Result<(Reply, bool), Reply> {
    // The legacy form takes only the client's address.
    let (filter, is_legacy) = match args {
        [address] => {
            let filter = KillFilter {
                addr: Some(String::from_utf8_lossy(address).into_owned()),
                include_self: true,
                ..KillFilter::default()
            };
            (filter, true)
        }
        _ => (KillFilter::parse(args, user_exists)?, false),
    };
    let (mut killed, mut is_caller_killed) = (0, false);
    let all = clients.all();
    // Connections that are already closing may still be registered.
    let open = all.iter().filter(|entry| !entry.outbox.is_closed());
    for entry in open.filter(|entry| filter.matches(entry, clients.now_s())) {
        if entry.id != caller_id {
            entry.outbox.close();
        } else if filter.include_self {
            is_caller_killed = true;
        } else {
            continue;
        }
        killed += 1;
    }
    match (is_legacy, killed) {
        (true, 0) => Err(Reply::error("ERR No such client")),
        (true, _) => Ok((Reply::OK, is_caller_killed)),
        (false, killed) => Ok((Reply::Int(killed), is_caller_killed)),
    }
}
