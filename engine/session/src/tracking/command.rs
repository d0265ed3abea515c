//! CLIENT TRACKING, TRACKINGINFO, GETREDIR and CACHING.

use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::command::{Author, Reply, parse_integer};

use super::listener::{How, Listener};
use super::{Mode, Tracking};
use crate::clients::{Entry, Tracks};
use crate::{Client, Hub};

/// What CLIENT TRACKING was asked for.
#[derive(Default)]
struct Options {
    redirect: Option<Arc<Entry>>,
    prefixes: Vec<Bytes>,
    broadcasts: bool,
    opts_in: bool,
    opts_out: bool,
    no_loop: bool,
}

/// Answers CLIENT TRACKING.
///
/// # Errors
/// The reply that says what is wrong with it.
pub fn switch(switch: &Bytes, options: &[Bytes], client: &mut Client) -> Result<Reply, Reply> {
    let hub = &*client.hub;
    let options = Options::parse(options, hub)?;
    if switch.eq_ignore_ascii_case(b"off") {
        client.tracking = None;
        client.entry.change(|attributes| attributes.tracks = None);
        return Ok(Reply::OK);
    }
    if !switch.eq_ignore_ascii_case(b"on") {
        return Err(Reply::SYNTAX);
    }
    let before = client.tracking.as_ref();
    let mode = options.mode(before)?;
    let author = match before.and_then(|tracking| tracking.author) {
        _ if !options.no_loop => None,
        None => Some(new_author(hub, client.entry.id)?),
        kept => kept,
    };
    let listener = match before {
        Some(tracking) => Arc::clone(&tracking.listener),
        None => Listener::new(&hub.tracked_keys, &client.entry),
    };
    let mut prefixes = listener.how().prefixes;
    if mode == Mode::Broadcast {
        prefixes.extend(disjoint(options.prefixes, &prefixes)?);
        if prefixes.is_empty() {
            prefixes.push(Bytes::new());
        }
    }
    let redirect = options.redirect.as_ref();
    listener.set(How {
        redirect: redirect.map(|to| (to.id, Arc::downgrade(to))),
        prefixes,
        author,
    });
    client.entry.change(|attributes| {
        attributes.tracks = Some(Tracks {
            redirect: redirect.map_or(0, |to| to.id),
            broadcasts: mode == Mode::Broadcast,
        });
    });
    client.tracking = Some(Tracking {
        listener,
        mode,
        author,
        is_excepted: false,
    });
    Ok(Reply::OK)
}

/// A client id alone would also match clients of other nodes, and entries from before a restart.
fn new_author(hub: &Hub, id: u64) -> Result<Author, Reply> {
    let mut bytes = [0; 8];
    let is_random = hub.host.fill_random(&mut bytes);
    let author = Author::new(u64::from_le_bytes(bytes) ^ id).filter(|_| is_random);
    author.ok_or(Reply::error(
        "ERR cannot enable NOLOOP: the system provides no random numbers; track without NOLOOP",
    ))
}

impl Options {
    fn parse(mut words: &[Bytes], hub: &Hub) -> Result<Self, Reply> {
        let mut options = Self::default();
        while let [word, rest @ ..] = words {
            words = rest;
            match (&*word.to_ascii_lowercase(), rest) {
                (b"bcast", _) => options.broadcasts = true,
                (b"optin", _) => options.opts_in = true,
                (b"optout", _) => options.opts_out = true,
                (b"noloop", _) => options.no_loop = true,
                (b"prefix", [prefix, rest @ ..]) => {
                    options.prefixes.push(Bytes::copy_from_slice(prefix));
                    words = rest;
                }
                (b"redirect", [id, rest @ ..]) => {
                    options.redirect = Some(options.redirect_to(id, hub)?);
                    words = rest;
                }
                _ => return Err(Reply::SYNTAX),
            }
        }
        Ok(options)
    }

    fn redirect_to(&self, id: &Bytes, hub: &Hub) -> Result<Arc<Entry>, Reply> {
        if self.redirect.is_some() {
            return Err(Reply::error(
                "ERR A client can only redirect to a single other client",
            ));
        }
        let id = parse_integer(id).ok_or(Reply::NOT_AN_INTEGER)?;
        let entry = u64::try_from(id).ok().and_then(|id| hub.clients.get(id));
        entry.ok_or(Reply::error(
            "ERR The client ID you want redirect to does not exist",
        ))
    }

    /// The mode that is asked for, if one may go over to it.
    fn mode(&self, before: Option<&Tracking>) -> Result<Mode, Reply> {
        let refuse = |what| Err(Reply::error(what));
        if !self.broadcasts && !self.prefixes.is_empty() {
            return refuse("ERR PREFIX option requires BCAST mode to be enabled");
        }
        let was = before.map(|tracking| tracking.mode);
        if was.is_some_and(|was| self.broadcasts != (was == Mode::Broadcast)) {
            return refuse(
                "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.",
            );
        }
        if self.broadcasts && (self.opts_in || self.opts_out) {
            return refuse("ERR OPTIN and OPTOUT are not compatible with BCAST");
        }
        if self.opts_in && self.opts_out {
            return refuse("ERR You can't specify both OPTIN mode and OPTOUT mode");
        }
        if (self.opts_in && was == Some(Mode::OptOut))
            || (self.opts_out && was == Some(Mode::OptIn))
        {
            return refuse(
                "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.",
            );
        }
        Ok(match self {
            Self {
                broadcasts: true, ..
            } => Mode::Broadcast,
            Self { opts_in: true, .. } => Mode::OptIn,
            Self { opts_out: true, .. } => Mode::OptOut,
            _ => Mode::Read,
        })
    }
}

/// The prefixes that are new, if none of a client's would cover another.
fn disjoint(prefixes: Vec<Bytes>, known: &[Bytes]) -> Result<Vec<Bytes>, Reply> {
    let overlap = |one: &Bytes, other: &Bytes| one.starts_with(other) || other.starts_with(one);
    let refuse = |prefix: &Bytes, which: &str, other: &Bytes| {
        let [prefix, other] = [prefix, other].map(|prefix| String::from_utf8_lossy(prefix));
        let text = format!(
            "ERR Prefix '{prefix}' overlaps with {which} prefix '{other}'. Prefixes for a single client must not overlap."
        );
        Err(Reply::Error(text.into()))
    };
    for (place, prefix) in prefixes.iter().enumerate() {
        if let Some(other) = known.iter().find(|other| overlap(prefix, other)) {
            return refuse(prefix, "an existing", other);
        }
        if let Some(other) = prefixes[place + 1..]
            .iter()
            .find(|other| overlap(prefix, other))
        {
            return refuse(prefix, "another provided", other);
        }
    }
    Ok(prefixes)
}

/// Answers CLIENT TRACKINGINFO.
pub fn info(tracking: Option<&Tracking>) -> Reply {
    let mut flags = Vec::new();
    let how = tracking.map(|tracking| tracking.listener.how());
    match tracking {
        None => flags.push("off"),
        Some(tracking) => {
            flags.push("on");
            flags.extend(match (tracking.mode, tracking.is_excepted) {
                (Mode::Read, _) => &[][..],
                (Mode::Broadcast, _) => &["bcast"],
                (Mode::OptIn, false) => &["optin"],
                (Mode::OptIn, true) => &["optin", "caching-yes"],
                (Mode::OptOut, false) => &["optout"],
                (Mode::OptOut, true) => &["optout", "caching-no"],
            });
            if tracking.author.is_some() {
                flags.push("noloop");
            }
            let to = how.as_ref().and_then(|how| how.redirect.as_ref());
            if to.is_some_and(|(_, to)| to.strong_count() == 0) {
                flags.push("broken_redirect");
            }
        }
    }
    let prefixes = how.map(|how| how.prefixes).unwrap_or_default();
    let pairs = [
        (
            "flags",
            Reply::Set(flags.into_iter().map(Reply::fixed).collect()),
        ),
        ("redirect", redirect(tracking)),
        (
            "prefixes",
            Reply::Array(prefixes.into_iter().map(Reply::Bulk).collect()),
        ),
    ];
    Reply::Map(
        pairs
            .map(|(name, value)| (Reply::fixed(name), value))
            .into(),
    )
}

/// Answers CLIENT GETREDIR.
pub fn redirect(tracking: Option<&Tracking>) -> Reply {
    let Some(tracking) = tracking else {
        return Reply::Int(-1);
    };
    let id = tracking.listener.how().redirect.map_or(0, |(id, _)| id);
    Reply::Int(i64::try_from(id).unwrap_or(i64::MAX))
}

/// Answers CLIENT CACHING.
pub fn caching(switch: &Bytes, tracking: Option<&mut Tracking>) -> Reply {
    let Some(tracking) = tracking else {
        return Reply::error(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        );
    };
    let (wanted, refusal) = match &*switch.to_ascii_lowercase() {
        b"yes" => (
            Mode::OptIn,
            "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
        ),
        b"no" => (
            Mode::OptOut,
            "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        ),
        _ => return Reply::SYNTAX,
    };
    if tracking.mode != wanted {
        return Reply::error(refusal);
    }
    tracking.is_excepted = true;
    Reply::OK
}
