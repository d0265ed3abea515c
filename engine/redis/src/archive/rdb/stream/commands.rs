//! The deterministic commands that record a stream's changes and rebuild it from pieces. Redis 7.0 accepts all of them.

use bytes::Bytes;

use super::{Counters, Delivery, Id, Piece, Position};

/// A command's name and arguments.
pub(crate) type Argv = Vec<Bytes>;

impl Piece {
    /// Returns the commands that add this piece to the stream at `key`; the first piece creates it. No command can set a
    /// consumer's seen and active times, so they become the load time.
    pub(crate) fn commands(&self, key: &Bytes) -> Vec<Argv> {
        match self {
            Self::Entries(entries) => Vec::from_iter(
                entries
                    .iter()
                    .map(|entry| add(key, entry.id, &entry.fields)),
            ),
            Self::Counters { counters, is_empty } => {
                let create = is_empty.then(|| create_empty(key)).into_iter();
                create.chain(set_counters(key, *counters)).collect()
            }
            Self::Group { name, position } => vec![create_group(key, name, *position)],
            Self::Consumer {
                group,
                name,
                pending,
                ..
            } => {
                let create = xgroup("CREATECONSUMER", key, group, [name.clone()]);
                let claims = claims(key, group, name, pending);
                std::iter::once(create).chain(claims).collect()
            }
            Self::Delete { ids, counters } => {
                let delete = command("XDEL", key, ids.iter().map(|id| id.text()));
                [vec![delete], reset_max_deleted_id(key, *counters)].concat()
            }
            Self::Trim { len, counters } => {
                [vec![trim(key, *len)], set_counters(key, *counters)].concat()
            }
        }
    }
}

/// `name key args...`
pub(crate) fn command(
    name: &'static str,
    key: &Bytes,
    args: impl IntoIterator<Item = Bytes>,
) -> Argv {
    [name.into(), key.clone()].into_iter().chain(args).collect()
}

/// `XGROUP subcommand key group args...`
pub(crate) fn xgroup(
    subcommand: &'static str,
    key: &Bytes,
    group: &Bytes,
    args: impl IntoIterator<Item = Bytes>,
) -> Argv {
    let head = [
        "XGROUP".into(),
        subcommand.into(),
        key.clone(),
        group.clone(),
    ];
    head.into_iter().chain(args).collect()
}

pub(crate) fn add(key: &Bytes, id: Id, fields: &[Bytes]) -> Argv {
    let args = std::iter::once(id.text()).chain(fields.iter().cloned());
    command("XADD", key, args)
}

pub(crate) fn trim(key: &Bytes, len: u64) -> Argv {
    command("XTRIM", key, ["MAXLEN".into(), number(len)])
}

/// Creates an empty stream by adding an entry that is trimmed immediately. The counters must be set afterwards.
pub(crate) fn create_empty(key: &Bytes) -> Argv {
    let args = ["MAXLEN", "0", "0-1", "f", "v"];
    command("XADD", key, args.map(Bytes::from))
}

/// XSETID options that have no effect in Redis. They make Trilith accept a last ID below the highest deleted ID, as Redis
/// 7.0 always does.
pub(super) const SKIP_CHECK_OPTIONS: [&str; 4] = ["MAXDELETEDID", "0-0", "MAXDELETEDID", "0-0"];

/// Restores the highest deleted ID after an XDEL that emulates a trim. XSETID ignores 0-0, except that in Trilith it
/// overrides an earlier MAXDELETEDID.
pub(crate) fn reset_max_deleted_id(key: &Bytes, counters: Counters) -> Vec<Argv> {
    if counters.max_deleted_id != Id::MIN {
        return set_counters(key, counters);
    }
    let mut args = command("XSETID", key, [counters.last_id.text()]);
    args.extend(["MAXDELETEDID", "0-1", "MAXDELETEDID", "0-0"].map(Bytes::from));
    vec![args]
}

/// Sets a stream's counters. XSETID rejects a last ID below its MAXDELETEDID argument, but a second XSETID may lower it.
pub(crate) fn set_counters(key: &Bytes, counters: Counters) -> Vec<Argv> {
    let (last_id, max_deleted_id) = (counters.last_id, counters.max_deleted_id);
    let args = [
        last_id.max(max_deleted_id).text(),
        "ENTRIESADDED".into(),
        number(counters.entries_added),
        "MAXDELETEDID".into(),
        max_deleted_id.text(),
    ];
    let mut commands = vec![command("XSETID", key, args)];
    if last_id < max_deleted_id {
        let args = std::iter::once(last_id.text()).chain(SKIP_CHECK_OPTIONS.map(Bytes::from));
        commands.push(command("XSETID", key, args));
    }
    commands
}

pub(crate) fn create_group(key: &Bytes, group: &Bytes, position: Position) -> Argv {
    let mut args = xgroup("CREATE", key, group, position_args(position));
    args.push("MKSTREAM".into());
    args
}

pub(crate) fn set_position(key: &Bytes, group: &Bytes, position: Position) -> Argv {
    xgroup("SETID", key, group, position_args(position))
}

/// Returns one XCLAIM for each run of deliveries with the same time and count.
///
/// No Redis command can make a deleted entry pending. Trilith does so if FORCE is given twice. Redis treats that as a
/// single FORCE and drops the entry, unless a [dummy entry](super::DummyEntries) with that ID exists.
pub(crate) fn claims(
    key: &Bytes,
    group: &Bytes,
    consumer: &Bytes,
    deliveries: &[Delivery],
) -> Vec<Argv> {
    let claim = |run: &[Delivery]| {
        let mut args = command("XCLAIM", key, [group.clone(), consumer.clone(), "0".into()]);
        args.extend(run.iter().map(|delivery| delivery.id.text()));
        args.extend(["TIME".into(), number(run[0].time_ms)]);
        args.extend(["RETRYCOUNT".into(), number(run[0].count)]);
        args.extend(["JUSTID", "FORCE", "FORCE"].map(Bytes::from));
        args
    };
    let runs = deliveries.chunk_by(|a, b| (a.time_ms, a.count) == (b.time_ms, b.count));
    runs.map(claim).collect()
}

/// Returns the IDs in an XCLAIM that restores pending entries, or an empty slice for any other XCLAIM.
pub fn restored_ids(args: &[Bytes]) -> &[Bytes] {
    match args {
        [_, _, _, _, ids @ .., time, _, _, _, _, force, second_force]
            if time == "TIME" && force == "FORCE" && second_force == "FORCE" =>
        {
            ids
        }
        _ => &[],
    }
}

fn position_args(position: Position) -> [Bytes; 3] {
    let entries_read = number(position.entries_read.unwrap_or(-1));
    [position.last_id.text(), "ENTRIESREAD".into(), entries_read]
}

fn number(number: impl itoa::Integer) -> Bytes {
    Bytes::copy_from_slice(itoa::Buffer::new().format(number).as_bytes())
}
