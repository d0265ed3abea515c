//! Parses a client's words into a command.

use bytes::Bytes;

use super::spec::Spec;
use super::table::TABLE;
use super::{Command, Reply, Session};

/// The index has about eight slots for each command, so that few names need a second probe.
const SLOT_BITS: u32 = 11;
const SLOTS: usize = 1 << SLOT_BITS;
const EMPTY: u16 = u16::MAX;

/// The first slot to probe for a name, in any case. Its length and five of its letters tell names apart well enough.
const fn slot_of(name: &[u8]) -> usize {
    let ([a, b, ..], [.., y, z]) = (name, name) else {
        return 0;
    };
    let letters = u64::from_le_bytes([0, *a, *b, name[name.len() / 2], *y, *z, 0, 0]);
    let folded = (letters | 0x2020_2020_2000) ^ name.len() as u64;
    (folded.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> (u64::BITS - SLOT_BITS)) as usize
}

/// A hash table with linear probing, of indexes into the [`TABLE`].
static INDEX: [u16; SLOTS] = {
    let mut index = [EMPTY; SLOTS];
    let mut row: u16 = 0;
    while (row as usize) < TABLE.len() {
        let mut slot = slot_of(TABLE[row as usize].name.as_bytes());
        while index[slot] != EMPTY {
            slot = (slot + 1) % SLOTS;
        }
        index[slot] = row;
        row += 1;
    }
    index
};

/// The row of the command with this name, in any case.
pub fn find(name: &[u8]) -> Option<&'static Spec> {
    let mut slot = slot_of(name);
    loop {
        // An empty slot points beyond the table.
        let spec = TABLE.get(usize::from(INDEX[slot]))?;
        let lower_case = name.iter().map(u8::to_ascii_lowercase);
        if spec.name.len() == name.len() && lower_case.eq(spec.name.bytes()) {
            return Some(spec);
        }
        slot = (slot + 1) % SLOTS;
    }
}

/// The names of the [`TABLE`] in upper case, padded or cut to one length.
static UPPER_CASE: [[u8; 16]; TABLE.len()] = {
    let (mut names, mut row) = ([[0; 16]; TABLE.len()], 0);
    while row < TABLE.len() {
        let (name, mut at) = (TABLE[row].name.as_bytes(), 0);
        while at < name.len() && at < names[row].len() {
            names[row][at] = name[at].to_ascii_uppercase();
            at += 1;
        }
        row += 1;
    }
    names
};

/// A static copy of a command's name, for most names in lower or upper case. It needs no reference count.
#[inline]
pub(crate) fn interned(name: &[u8]) -> Option<&'static [u8]> {
    let row = usize::from(INDEX[slot_of(name)]);
    let known = match name.first()?.is_ascii_uppercase() {
        true => UPPER_CASE.get(row)?.get(..name.len())?,
        false => TABLE.get(row)?.name.as_bytes(),
    };
    known.iter().eq(name).then_some(known)
}

/// A parsed command, and the part of the server that runs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Parsed {
    /// The store runs it.
    Store(Command),
    /// The connection answers it; its words are untouched.
    Session(Session),
}

/// Parses a command from its words, the first of which is its name. Words are moved out of `words` into the command.
/// The error is the reply to send.
pub fn parse(words: &mut [Bytes]) -> Result<Parsed, Reply> {
    match words.first().and_then(|name| find(name)) {
        Some(spec) => spec.parse(words),
        None => Err(unknown_command(words)),
    }
}

/// Parses a command as [`parse`] does, but accepts keys of any length: another server's may be longer.
pub fn parse_any(words: &mut [Bytes]) -> Result<Parsed, Reply> {
    match words.first().and_then(|name| find(name)) {
        Some(spec) => spec.read(words),
        None => Err(unknown_command(words)),
    }
}

/// The error for an unknown command: its name and first arguments, 128 bytes of each, as in Redis.
#[cold]
pub fn unknown_command(words: &[Bytes]) -> Reply {
    const SHOWN: usize = 128;
    // Redis cuts words at a zero byte.
    let cut = |word: &[u8], len: usize| {
        let word = word.split(|&byte| byte == 0).next().unwrap_or_default();
        String::from_utf8_lossy(&word[..word.len().min(len)]).into_owned()
    };
    let Some((name, arguments)) = words.split_first() else {
        return Reply::error("ERR empty command");
    };
    let mut shown = String::new();
    for argument in arguments {
        if shown.len() >= SHOWN {
            break;
        }
        shown += &format!("'{}' ", cut(argument, SHOWN - shown.len()));
    }
    if !arguments.is_empty() {
        shown.insert_str(0, ", with args beginning with: ");
    }
    let name = cut(name, SHOWN);
    Reply::Error(format!("ERR unknown command '{name}'{shown}").into())
}

#[cfg(test)]
mod tests {
    use super::super::spec::Flag;
    use super::super::testing::words;
    use super::super::{KEY_BYTES_MAX, KeyUse, SEMANTICS};
    use super::*;

    #[test]
    fn names_are_found_in_any_case() {
        for spec in TABLE {
            let found = find(spec.name.as_bytes()).unwrap();
            assert_eq!(found.name, spec.name);
            assert_eq!(TABLE[found.place()].name, spec.name);
            assert_eq!(
                find(spec.name.to_uppercase().as_bytes()).unwrap().name,
                spec.name
            );
        }
        assert!(find(b"").is_none());
        assert!(find(b"ge").is_none());
        assert!(find(b"get\0").is_none());
        assert!(find(b"averyveryverylongname").is_none());
    }

    #[test]
    fn names_are_unique_and_nearly_all_in_their_first_slot() {
        assert!(TABLE.is_sorted_by(|a, b| a.name < b.name));
        let is_displaced = |spec: &&'static Spec| {
            usize::from(INDEX[slot_of(spec.name.as_bytes())]) != spec.place()
        };
        assert!(TABLE.iter().filter(is_displaced).count() < TABLE.len() / 8);
    }

    /// A command with as few words as the arity allows. Words in capitals come from its usage; a number works as key,
    /// value, cursor and pattern.
    fn least(spec: &Spec) -> Vec<Bytes> {
        let usage: Vec<&str> = spec.arguments.split([' ', '|', '[']).collect();
        let word = |place: usize| match usage.get(place - 1) {
            Some(word) if word.chars().any(|letter| letter.is_ascii_uppercase()) => {
                (*word).to_owned()
            }
            _ if spec.keys.positions(99).any(|key| key == place) => place.to_string(),
            _ => "1".to_owned(),
        };
        let words = (1..spec.arity.unsigned_abs() as usize).map(|place| word(place).into());
        std::iter::once(spec.name.into()).chain(words).collect()
    }

    /// The commands for which [`least`] does not find valid words.
    const EXAMPLES: &[&str] = &[
        "bitop and to k",
        "blmove a b left left 0",
        "blmpop 0 1 k left",
        "bzmpop 0 1 k min",
        "explain dbsize",
        "geoadd k 1 1 m",
        "georadius k 1 1 1 m store to",
        "georadius_ro k 1 1 1 m",
        "georadiusbymember k a 1 m store to",
        "georadiusbymember_ro k a 1 m",
        "geosearch k frommember a byradius 1 m",
        "geosearchstore to k frommember a byradius 1 m",
        "hsetex k fields 1 f v",
        "linsert k before a b",
        "lmove a b left left",
        "lmpop 1 k left",
        "object encoding k",
        "sort k store to",
        "xackdel k g ids 1 1",
        "xadd k * f v",
        "xdelex k ids 1 1",
        "xgroup destroy k g",
        "xinfo groups k",
        "xread streams k 0",
        "xreadgroup group g c streams k >",
        "xtrim k maxlen 1",
        "zadd k 1 m",
        "zlexcount k - +",
        "zmpop 1 k min",
        "zrangebylex k - +",
        "zremrangebylex k - +",
        "zrevrangebylex k + -",
    ];

    #[test]
    fn rows_agree_with_the_commands_they_read() {
        for spec in TABLE.iter().filter(|spec| spec.is_about_keys()) {
            // Its argument is binary.
            if spec.name == "restore" {
                continue;
            }
            let example = EXAMPLES
                .iter()
                .map(|line| words(line))
                .find(|line| line[0] == spec.name);
            let mut line = example.unwrap_or_else(|| least(spec));
            let count = spec.key_positions(&line).count();
            let Ok(Parsed::Store(command)) = parse(&mut line) else {
                panic!("{} does not take its least arity", spec.name);
            };
            assert_eq!(command.keys().count(), count, "keys of {}", spec.name);
            if spec.name != "explain" && !spec.is_container() {
                let writes = spec.is(Flag::Write);
                assert_eq!(command.is_write(), writes, "{}", spec.name);
                assert_eq!(
                    !command.is_write(),
                    spec.is(Flag::ReadOnly),
                    "{}",
                    spec.name
                );
                let removes = |used: &KeyUse| used.names.contains(&"delete");
                // These choose their events as they run.
                let chooses = [
                    "blmove",
                    "brpoplpush",
                    "hexpire",
                    "hexpireat",
                    "hgetex",
                    "hpersist",
                    "hpexpire",
                    "hpexpireat",
                    "hsetex",
                    "lmove",
                    "rpoplpush",
                    "xack",
                    "xclaim",
                    "xreadgroup",
                    "zincrby",
                ]
                .contains(&spec.name);
                let is_told =
                    spec.event.is_some() || chooses || spec.key_uses().iter().all(removes);
                assert!(is_told || !writes || count == 0, "event of {}", spec.name);
            }
        }
    }

    /// Older programs read these from a log of semantics 2. The rows of later commands say so.
    #[test]
    fn rows_say_since_when_programs_know_them() {
        let logged = TABLE.iter().filter(|spec| spec.is_about_keys());
        let known = logged.clone().filter(|spec| spec.semantics == 2).count();
        assert_eq!(known, 59, "a row that is new has to name its semantics");
        assert!(
            logged
                .clone()
                .all(|spec| (2..=SEMANTICS).contains(&spec.semantics))
        );
    }

    #[test]
    fn arity_is_exact_or_at_least() {
        for (line, name) in [
            ("GET", "get"),
            ("GET a b", "get"),
            ("DEL", "del"),
            ("PING a b c", ""),
        ] {
            match parse(&mut words(line)) {
                Err(reply) => assert_eq!(reply, Reply::wrong_arity(name)),
                Ok(parsed) => assert_eq!(parsed, Parsed::Session(Session::Ping)),
            }
        }
    }

    #[test]
    fn an_unknown_command_is_named_with_its_first_arguments() {
        assert_eq!(
            parse(&mut words("FOO a b")),
            Err(Reply::error(
                "ERR unknown command 'FOO', with args beginning with: 'a' 'b' "
            ))
        );
        let long = "x".repeat(1000);
        let Err(Reply::Error(text)) = parse(&mut words(&format!("{long} {long} {long}"))) else {
            panic!("known");
        };
        assert!(text.len() < 400, "{}", text.len());
        assert_eq!(parse(&mut []), Err(Reply::error("ERR empty command")));
    }

    #[test]
    fn a_key_that_no_record_can_hold_is_refused() {
        let mut fits = vec![
            Bytes::from_static(b"GET"),
            Bytes::from(vec![b'k'; KEY_BYTES_MAX]),
        ];
        assert!(parse(&mut fits).is_ok());
        let mut long = vec![
            Bytes::from_static(b"GET"),
            Bytes::from(vec![b'k'; KEY_BYTES_MAX + 1]),
        ];
        assert!(parse(&mut long).is_err());
    }
}
