//! The deterministic commands that record a stream's changes and rebuild its pieces. Redis 7.0 accepts them all.

use bytes::Bytes;

use super::{Counters, Delivery, Id, Piece, Position};

/// The words of a command.
pub(crate) type Words = Vec<Bytes>;

impl Piece {
    /// The commands that add this piece to the stream at `key`, which the first piece creates. No command sets the
    /// times of a consumer: they become the time of loading.
    pub(crate) fn commands(&self, key: &Bytes) -> Vec<Words> {
        match self {
            Self::Entries(entries) => entries
                .iter()
                .map(|entry| add(key, entry.id, &entry.fields))
                .collect(),
            Self::Counters { counters, is_empty } => {
                let create = is_empty.then(|| create_empty(key));
                create
                    .into_iter()
                    .chain(set_counters(key, *counters))
                    .collect()
            }
            Self::Group { name, position } => vec![create_group(key, name, *position)],
            Self::Consumer {
                group,
                name,
                pending,
                ..
            } => {
                let create = xgroup("CREATECONSUMER", key, group, [name.clone()]);
                std::iter::once(create)
                    .chain(claims(key, group, name, pending))
                    .collect()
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

/// `name key arguments...`
pub(crate) fn command(
    name: &'static str,
    key: &Bytes,
    arguments: impl IntoIterator<Item = Bytes>,
) -> Words {
    [name.into(), key.clone()]
        .into_iter()
        .chain(arguments)
        .collect()
}

/// `XGROUP subcommand key group arguments...`
pub(crate) fn xgroup(
    subcommand: &'static str,
    key: &Bytes,
    group: &Bytes,
    arguments: impl IntoIterator<Item = Bytes>,
) -> Words {
    let front = [
        "XGROUP".into(),
        subcommand.into(),
        key.clone(),
        group.clone(),
    ];
    front.into_iter().chain(arguments).collect()
}

pub(crate) fn add(key: &Bytes, id: Id, fields: &[Bytes]) -> Words {
    command(
        "XADD",
        key,
        std::iter::once(id.text()).chain(fields.iter().cloned()),
    )
}

pub(crate) fn trim(key: &Bytes, len: u64) -> Words {
    command("XTRIM", key, ["MAXLEN".into(), number(len)])
}

/// Creates a stream by an entry that is trimmed at once. The counters have to be set afterwards.
pub(crate) fn create_empty(key: &Bytes) -> Words {
    command(
        "XADD",
        key,
        ["MAXLEN", "0", "0-1", "f", "v"].map(Bytes::from),
    )
}

/// Options of XSETID that mean nothing to Redis. They make Trilith accept a last ID below the highest deleted ID, as
/// Redis 7.0 always does.
pub(super) const UNCHECKED: [&str; 4] = ["MAXDELETEDID", "0-0", "MAXDELETEDID", "0-0"];

/// Sets the highest deleted ID back after an XDEL that stands for a trim. XSETID ignores 0-0, except that in Trilith it
/// overrides an earlier MAXDELETEDID.
pub(crate) fn reset_max_deleted_id(key: &Bytes, counters: Counters) -> Vec<Words> {
    if counters.max_deleted_id != Id::MIN {
        return set_counters(key, counters);
    }
    let mut words = command("XSETID", key, [counters.last_id.text()]);
    words.extend(["MAXDELETEDID", "0-1", "MAXDELETEDID", "0-0"].map(Bytes::from));
    vec![words]
}

/// XSETID refuses a last ID below the deleted ID that it is given, but a second XSETID may lower it.
pub(crate) fn set_counters(key: &Bytes, counters: Counters) -> Vec<Words> {
    let Counters {
        last_id,
        max_deleted_id,
        entries_added,
    } = counters;
    let arguments = [
        last_id.max(max_deleted_id).text(),
        "ENTRIESADDED".into(),
        number(entries_added),
        "MAXDELETEDID".into(),
        max_deleted_id.text(),
    ];
    let mut commands = vec![command("XSETID", key, arguments)];
    if last_id < max_deleted_id {
        let arguments = [last_id.text()]
            .into_iter()
            .chain(UNCHECKED.map(Bytes::from));
        commands.push(command("XSETID", key, arguments));
    }
    commands
}

pub(crate) fn create_group(key: &Bytes, group: &Bytes, position: Position) -> Words {
    let mut words = xgroup("CREATE", key, group, position_words(position));
    words.push("MKSTREAM".into());
    words
}

pub(crate) fn set_position(key: &Bytes, group: &Bytes, position: Position) -> Words {
    xgroup("SETID", key, group, position_words(position))
}

/// One XCLAIM for each run of deliveries with the same time and count.
///
/// No command of Redis makes a deleted entry pending. Trilith does so if FORCE is given twice, which Redis reads as
/// once: it drops such an entry, unless it has a [stand-in](super::StandIns).
pub(crate) fn claims(
    key: &Bytes,
    group: &Bytes,
    consumer: &Bytes,
    deliveries: &[Delivery],
) -> Vec<Words> {
    let claim = |run: &[Delivery]| {
        let mut words = command("XCLAIM", key, [group.clone(), consumer.clone(), "0".into()]);
        words.extend(run.iter().map(|delivery| delivery.id.text()));
        words.extend([
            "TIME".into(),
            number(run[0].time_ms),
            "RETRYCOUNT".into(),
            number(run[0].count),
        ]);
        words.extend(["JUSTID", "FORCE", "FORCE"].map(Bytes::from));
        words
    };
    let runs = deliveries.chunk_by(|a, b| (a.time_ms, a.count) == (b.time_ms, b.count));
    runs.map(claim).collect()
}

/// The IDs among the arguments of an XCLAIM that restores pending entries. Any other XCLAIM has none.
pub fn restored_ids(arguments: &[Bytes]) -> &[Bytes] {
    match arguments {
        [_, _, _, _, ids @ .., time, _, _, _, _, force, again]
            if time == "TIME" && force == "FORCE" && again == "FORCE" =>
        {
            ids
        }
        _ => &[],
    }
}

fn position_words(position: Position) -> [Bytes; 3] {
    let entries_read = number(position.entries_read.unwrap_or(-1));
    [position.last_id.text(), "ENTRIESREAD".into(), entries_read]
}

fn number(number: impl itoa::Integer) -> Bytes {
    Bytes::copy_from_slice(itoa::Buffer::new().format(number).as_bytes())
}
