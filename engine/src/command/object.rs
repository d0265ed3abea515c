//! OBJECT: how a value is stored.

use bytes::Bytes;

use super::args::Args;
use super::number::parse_integer;
use super::state::Stop;
use super::{Reply, State, subcommand};
use crate::Result;

/// What OBJECT returns about a value.
#[derive(Clone, Copy)]
pub(super) enum ObjectAspect {
    /// ENCODING: the name of the encoding that Redis would use.
    Encoding,
    /// FREQ: how often it is used, which is not recorded.
    Frequency,
    /// IDLETIME: how long it has not been used, which is not recorded.
    IdleTime,
    /// REFCOUNT: the number of references to it.
    References,
}

impl ObjectAspect {
    const ALL: [(Self, &'static str); 4] = [
        (Self::Encoding, "ENCODING"),
        (Self::Frequency, "FREQ"),
        (Self::IdleTime, "IDLETIME"),
        (Self::References, "REFCOUNT"),
    ];
}

/// Redis allocates longer strings separately from their headers.
const EMBEDDED_BYTES_MAX: usize = 44;
/// Redis shares numbers below this, and reports this many references to them.
const SHARED_BELOW: i64 = 10_000;
const SHARED_REFERENCES: i64 = i32::MAX as i64;

pub(super) fn read_object(args: &mut Args<'_>) -> Result<(Bytes, ObjectAspect), Reply> {
    let mut words = vec![Bytes::from_static(b"object")];
    words.extend(args.rest());
    let row = subcommand(&words)?;
    let aspect = ObjectAspect::ALL
        .into_iter()
        .find(|(_, name)| name.eq_ignore_ascii_case(row.name));
    match (aspect, words.pop()) {
        (Some((aspect, _)), Some(key)) => Ok((key, aspect)),
        _ => Err(row.help()),
    }
}

pub(super) fn object(
    (key, aspect): (Bytes, ObjectAspect),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let Some(value) = state.get(&key)? else {
        return Ok(Reply::Null);
    };
    let number = parse_integer(&value.bytes);
    Ok(match aspect {
        ObjectAspect::Encoding if number.is_some() => Reply::fixed("int"),
        ObjectAspect::Encoding if value.bytes.len() <= EMBEDDED_BYTES_MAX => Reply::fixed("embstr"),
        ObjectAspect::Encoding => Reply::fixed("raw"),
        ObjectAspect::Frequency => Reply::error(
            "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.",
        ),
        ObjectAspect::IdleTime => {
            // Redis refuses this, in these words, under a policy that does not record it.
            Reply::error(
                "ERR The maxmemory policy is noeviction and keys stay on disk, idle time not tracked.",
            )
        }
        ObjectAspect::References => Reply::Int(match number {
            Some(0..SHARED_BELOW) => SHARED_REFERENCES,
            _ => 1,
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::super::testing::Store;

    #[test]
    fn what_is_not_tracked_is_refused_with_the_policy_that_is_why() {
        let mut store = Store::at(1_000_000);
        store.run("SET k v");
        let idle = store.run("OBJECT IDLETIME k");
        assert!(
            idle.contains("policy is noeviction") && idle.contains("idle time not tracked"),
            "{idle}"
        );
        let frequency = store.run("OBJECT FREQ k");
        assert!(frequency.starts_with("-ERR An LFU maxmemory policy is not selected"));
        for subcommand in ["IDLETIME", "FREQ"] {
            assert_eq!(store.run(&format!("OBJECT {subcommand} none")), "$-1");
        }
    }

    #[test]
    fn encodings_have_redis_names() {
        let mut store = Store::at(1_000_000);
        store.run(&format!("MSET n 12 w word s {}", "x".repeat(45)));
        for (key, encoding) in [("n", "int"), ("w", "embstr"), ("s", "raw")] {
            assert_eq!(
                store.run(&format!("OBJECT encoding {key}")),
                format!("${encoding}")
            );
        }
        assert_eq!(store.run("OBJECT REFCOUNT n"), ":2147483647");
        assert_eq!(store.run("OBJECT REFCOUNT w"), ":1");
        assert_eq!(store.run("OBJECT ENCODING none"), "$-1");
        assert_eq!(
            store.run("OBJECT ENCODING"),
            "-ERR wrong number of arguments for 'object|encoding' command"
        );
        assert_eq!(
            store.run("OBJECT COLOUR w"),
            "-ERR unknown subcommand 'COLOUR'. Try OBJECT HELP."
        );
    }
}
