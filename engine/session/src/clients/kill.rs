//! CLIENT KILL.

use bytes::Bytes;
use trilith_redis::command::{Reply, parse_integer};

use super::list::client_type;
use super::{Clients, Entry};

/// Which connections are meant.
#[derive(Debug, Default)]
pub struct Selection {
    id: Option<u64>,
    kind: Option<&'static str>,
    user: Option<String>,
    from: Option<String>,
    to: Option<String>,
    /// MAXAGE: younger connections are kept.
    max_age_s: u64,
    /// The client that asks is meant as well.
    with_me: bool,
}

impl Selection {
    /// Reads pairs of a filter and its value. `is_user` tells whether there is a user of a name.
    pub fn read(mut words: &[Bytes], is_user: impl Fn(&str) -> bool) -> Result<Self, Reply> {
        let mut selection = Self::default();
        while let [name, value, rest @ ..] = words {
            let text = || String::from_utf8_lossy(value).into_owned();
            match name.to_ascii_lowercase().as_slice() {
                b"id" => {
                    let id = parse_integer(value).and_then(|id| u64::try_from(id).ok());
                    let id = id.filter(|id| *id > 0);
                    let wrong = Reply::error("ERR client-id should be greater than 0");
                    selection.id = Some(id.ok_or(wrong)?);
                }
                b"maxage" => {
                    let wrong = Reply::error("ERR maxage is not an integer or out of range");
                    selection.max_age_s = match parse_integer(value).ok_or(wrong)? {
                        ..=0 => return Err(Reply::error("ERR maxage should be greater than 0")),
                        age_s => age_s.unsigned_abs(),
                    };
                }
                b"type" => selection.kind = Some(client_type(value)?),
                b"user" if !is_user(&text()) => {
                    return Err(Reply::Error(
                        format!("ERR No such user '{}'", text()).into(),
                    ));
                }
                b"user" => selection.user = Some(text()),
                b"addr" => selection.from = Some(text()),
                b"laddr" => selection.to = Some(text()),
                b"skipme" if value.eq_ignore_ascii_case(b"yes") => selection.with_me = false,
                b"skipme" if value.eq_ignore_ascii_case(b"no") => selection.with_me = true,
                _ => return Err(Reply::SYNTAX),
            }
            words = rest;
        }
        if words.is_empty() {
            Ok(selection)
        } else {
            Err(Reply::SYNTAX)
        }
    }

    fn means(&self, entry: &Entry, now_s: u64) -> bool {
        self.id.is_none_or(|id| entry.id == id)
            && entry.age_s(now_s) >= self.max_age_s
            && self.kind.is_none_or(|kind| entry.kind() == kind)
            && (self.user.as_ref()).is_none_or(|user| entry.attributes().user == *user)
            && (self.from.as_ref()).is_none_or(|from| entry.origin.to_string() == *from)
            && (self.to.as_ref()).is_none_or(|to| entry.origin.to() == *to)
    }
}

/// Answers CLIENT KILL, of which `words` are those behind its name, and says whether the client that asks, `me`, is to
/// end as well.
pub fn kill(
    words: &[Bytes],
    me: u64,
    clients: &Clients,
    is_user: impl Fn(&str) -> bool,
) -> Result<(Reply, bool), Reply> {
    // The old form names an address, and means the client that has it.
    let (selection, is_old) = match words {
        [address] => {
            let selection = Selection {
                from: Some(String::from_utf8_lossy(address).into_owned()),
                with_me: true,
                ..Selection::default()
            };
            (selection, true)
        }
        _ => (Selection::read(words, is_user)?, false),
    };
    let (mut killed, mut am_killed) = (0, false);
    let all = clients.all();
    // Those that were told to end may still be listed.
    let open = all.iter().filter(|entry| !entry.outbox.is_cut());
    for entry in open.filter(|entry| selection.means(entry, clients.now_s())) {
        if entry.id != me {
            entry.outbox.cut();
        } else if selection.with_me {
            am_killed = true;
        } else {
            continue;
        }
        killed += 1;
    }
    match (is_old, killed) {
        (true, 0) => Err(Reply::error("ERR No such client")),
        (true, _) => Ok((Reply::OK, am_killed)),
        (false, killed) => Ok((Reply::Int(killed), am_killed)),
    }
}
