//! CLIENT TRACKING, TRACKINGINFO, GETREDIR and CACHING.

use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::command::{Author, Reply, parse_integer};

use super::tracker::{Tracker, TrackingOptions};
use super::{Tracking, TrackingMode};
use crate::clients::{ClientEntry, TrackingInfo};
use crate::{Client, Hub, map_reply};

/// The parsed arguments of CLIENT TRACKING.
#[derive(Default)]
struct TrackingArgs {
    redirect: Option<Arc<ClientEntry>>,
    prefixes: Vec<Bytes>,
    broadcast: bool,
    opt_in: bool,
    opt_out: bool,
    no_loop: bool,
}

/// Handles CLIENT TRACKING.
///
/// # Errors
/// The error reply for invalid options.
pub fn configure(switch: &Bytes, options: &[Bytes], client: &mut Client) -> Result<Reply, Reply> {
    let hub = &*client.hub;
    let options = TrackingArgs::parse(options, hub)?;
    if switch.eq_ignore_ascii_case(b"off") {
        client.tracking = None;
        client.entry.update(|attributes| attributes.tracking = None);
        return Ok(Reply::OK);
    }
    if !switch.eq_ignore_ascii_case(b"on") {
        return Err(Reply::SYNTAX);
    }
    let current = client.tracking.as_ref();
    let mode = options.mode(current)?;
    let author = match current.and_then(|tracking| tracking.author) {
        _ if !options.no_loop => None,
        None => Some(new_author(hub, client.entry.id)?),
        existing => existing,
    };
    let tracker = match current {
        Some(tracking) => Arc::clone(&tracking.tracker),
        None => Tracker::new(&hub.tracked_keys, &client.entry),
    };
    let mut prefixes = tracker.options().prefixes;
    if mode == TrackingMode::Broadcast {
        prefixes.extend(check_disjoint(options.prefixes, &prefixes)?);
        if prefixes.is_empty() {
            prefixes.push(Bytes::new());
        }
    }
    let redirect = options.redirect.as_ref();
    tracker.set_options(TrackingOptions {
        redirect: redirect.map(|target| (target.id, Arc::downgrade(target))),
        prefixes,
        author,
    });
    client.entry.update(|attributes| {
        attributes.tracking = Some(TrackingInfo {
            redirect: redirect.map_or(0, |target| target.id),
            is_broadcast: mode == TrackingMode::Broadcast,
        });
    });
    client.tracking = Some(Tracking {
        tracker,
        mode,
        author,
        has_caching_override: false,
    });
    Ok(Reply::OK)
}

/// Generates a random author ID. The client ID alone would also match clients of other nodes, and entries from before a
/// restart.
fn new_author(hub: &Hub, id: u64) -> Result<Author, Reply> {
    let mut bytes = [0; 8];
    let is_random = hub.host.fill_random(&mut bytes);
    let author = Author::new(u64::from_le_bytes(bytes) ^ id).filter(|_| is_random);
    author.ok_or(Reply::error(
        "ERR cannot enable NOLOOP: the system provides no random numbers; track without NOLOOP",
    ))
}

impl TrackingArgs {
    fn parse(mut args: &[Bytes], hub: &Hub) -> Result<Self, Reply> {
        let mut options = Self::default();
        while let [arg, rest @ ..] = args {
            args = rest;
            match (&*arg.to_ascii_lowercase(), rest) {
                (b"bcast", _) => options.broadcast = true,
                (b"optin", _) => options.opt_in = true,
                (b"optout", _) => options.opt_out = true,
                (b"noloop", _) => options.no_loop = true,
                (b"prefix", [prefix, rest @ ..]) => {
                    options.prefixes.push(Bytes::copy_from_slice(prefix));
                    args = rest;
                }
                (b"redirect", [id, rest @ ..]) => {
                    options.redirect = Some(options.redirect_to(id, hub)?);
                    args = rest;
                }
                _ => return Err(Reply::SYNTAX),
            }
        }
        Ok(options)
    }

    fn redirect_to(&self, id: &Bytes, hub: &Hub) -> Result<Arc<ClientEntry>, Reply> {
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

    /// Returns the requested mode, if the options are consistent and the switch from the current mode is allowed.
    fn mode(&self, current: Option<&Tracking>) -> Result<TrackingMode, Reply> {
        let reject = |message| Err(Reply::error(message));
        if !self.broadcast && !self.prefixes.is_empty() {
            return reject("ERR PREFIX option requires BCAST mode to be enabled");
        }
        let current = current.map(|tracking| tracking.mode);
        if current.is_some_and(|mode| self.broadcast != (mode == TrackingMode::Broadcast)) {
            return reject(
                "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.",
            );
        }
        if self.broadcast && (self.opt_in || self.opt_out) {
            return reject("ERR OPTIN and OPTOUT are not compatible with BCAST");
        }
        if self.opt_in && self.opt_out {
            return reject("ERR You can't specify both OPTIN mode and OPTOUT mode");
        }
        if (self.opt_in && current == Some(TrackingMode::OptOut))
            || (self.opt_out && current == Some(TrackingMode::OptIn))
        {
            return reject(
                "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.",
            );
        }
        Ok(match (self.broadcast, self.opt_in, self.opt_out) {
            (true, _, _) => TrackingMode::Broadcast,
            (_, true, _) => TrackingMode::OptIn,
            (_, _, true) => TrackingMode::OptOut,
            _ => TrackingMode::Read,
        })
    }
}

/// Returns `prefixes` if none of them overlaps another or an `existing` prefix.
fn check_disjoint(prefixes: Vec<Bytes>, existing: &[Bytes]) -> Result<Vec<Bytes>, Reply> {
    let overlap = |one: &Bytes, other: &Bytes| one.starts_with(other) || other.starts_with(one);
    let reject = |prefix: &Bytes, qualifier: &str, other: &Bytes| {
        let [prefix, other] = [prefix, other].map(|prefix| String::from_utf8_lossy(prefix));
        let text = format!(
            "ERR Prefix '{prefix}' overlaps with {qualifier} prefix '{other}'. Prefixes for a single client must not overlap."
        );
        Err(Reply::Error(text.into()))
    };
    for (index, prefix) in prefixes.iter().enumerate() {
        if let Some(other) = existing.iter().find(|other| overlap(prefix, other)) {
            return reject(prefix, "an existing", other);
        }
        let later = &prefixes[index + 1..];
        if let Some(other) = later.iter().find(|other| overlap(prefix, other)) {
            return reject(prefix, "another provided", other);
        }
    }
    Ok(prefixes)
}

/// Handles CLIENT TRACKINGINFO.
pub fn info(tracking: Option<&Tracking>) -> Reply {
    let mut flags = Vec::new();
    let options = tracking.map(|tracking| tracking.tracker.options());
    let options = options.unwrap_or_default();
    match tracking {
        None => flags.push("off"),
        Some(tracking) => {
            flags.push("on");
            flags.extend(match (tracking.mode, tracking.has_caching_override) {
                (TrackingMode::Read, _) => &[][..],
                (TrackingMode::Broadcast, _) => &["bcast"],
                (TrackingMode::OptIn, false) => &["optin"],
                (TrackingMode::OptIn, true) => &["optin", "caching-yes"],
                (TrackingMode::OptOut, false) => &["optout"],
                (TrackingMode::OptOut, true) => &["optout", "caching-no"],
            });
            if tracking.author.is_some() {
                flags.push("noloop");
            }
            if (options.redirect).is_some_and(|(_, target)| target.strong_count() == 0) {
                flags.push("broken_redirect");
            }
        }
    }
    let flags = flags.into_iter().map(Reply::fixed);
    let prefixes = options.prefixes.into_iter().map(Reply::Bulk);
    map_reply([
        ("flags", Reply::Set(flags.collect())),
        ("redirect", redirect(tracking)),
        ("prefixes", Reply::Array(prefixes.collect())),
    ])
}

/// Handles CLIENT GETREDIR.
pub fn redirect(tracking: Option<&Tracking>) -> Reply {
    let Some(tracking) = tracking else {
        return Reply::Int(-1);
    };
    let id = tracking.tracker.options().redirect.map_or(0, |(id, _)| id);
    Reply::Int(i64::try_from(id).unwrap_or(i64::MAX))
}

/// Handles CLIENT CACHING.
pub fn caching(switch: &Bytes, tracking: Option<&mut Tracking>) -> Reply {
    let Some(tracking) = tracking else {
        return Reply::error(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        );
    };
    let (required_mode, error) = match &*switch.to_ascii_lowercase() {
        b"yes" => (
            TrackingMode::OptIn,
            "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
        ),
        b"no" => (
            TrackingMode::OptOut,
            "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        ),
        _ => return Reply::SYNTAX,
    };
    if tracking.mode != required_mode {
        return Reply::error(error);
    }
    tracking.has_caching_override = true;
    Reply::OK
}
