//! Looks up a command by name, and parses its arguments.

use bytes::Bytes;

use crate::command::metadata::spec::Spec;
use crate::command::table::TABLE;
use crate::command::{Command, Reply, SessionCommand};

/// The index has about eight slots for each command, so that few names need a second probe.
const SLOT_BITS: u32 = 11;
const SLOTS: usize = 1 << SLOT_BITS;
const EMPTY: u16 = u16::MAX;

/// Returns the first slot to probe for a case-insensitive name. Its length and five of its letters are distinctive enough.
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

/// Looks up a command's table row by case-insensitive name.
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

/// The names in [`TABLE`] in upper case, padded or truncated to a fixed length.
static UPPER_CASE_NAMES: [[u8; 16]; TABLE.len()] = {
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

/// Returns a static copy of a command name, which needs no reference count. Finds most all-lower-case or all-upper-case
/// names.
#[inline]
pub(crate) fn interned(name: &[u8]) -> Option<&'static [u8]> {
    let row = usize::from(INDEX[slot_of(name)]);
    let candidate = match name.first()?.is_ascii_uppercase() {
        true => UPPER_CASE_NAMES.get(row)?.get(..name.len())?,
        false => TABLE.get(row)?.name.as_bytes(),
    };
    candidate.iter().eq(name).then_some(candidate)
}

/// A parsed command, and the part of the server that runs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Parsed {
    /// A data command, which the store runs.
    Store(Command),
    /// A command that the connection handles. Its arguments are left untouched.
    Session(SessionCommand),
}

/// Parses a command from `args`, which starts with its name. Arguments are moved out of `args` into the command. The error
/// is the reply to send.
pub fn parse(args: &mut [Bytes]) -> Result<Parsed, Reply> {
    match args.first().and_then(|name| find(name)) {
        Some(spec) => spec.parse(args),
        None => Err(unknown_command(args)),
    }
}

/// Like [`parse`], but accepts keys of any length, because another server's keys may be longer.
pub fn parse_without_key_limit(args: &mut [Bytes]) -> Result<Parsed, Reply> {
    match args.first().and_then(|name| find(name)) {
        Some(spec) => spec.parse_without_key_limit(args),
        None => Err(unknown_command(args)),
    }
}

/// The error for an unknown command: its name and first arguments, 128 bytes of each, as in Redis.
#[cold]
pub fn unknown_command(args: &[Bytes]) -> Reply {
    const MAX_SHOWN_BYTES: usize = 128;
    // Redis truncates arguments at a NUL byte.
    let truncate = |arg: &[u8], len: usize| {
        let arg = arg.split(|&byte| byte == 0).next().unwrap_or_default();
        String::from_utf8_lossy(&arg[..arg.len().min(len)]).into_owned()
    };
    let Some((name, rest)) = args.split_first() else {
        return Reply::error("ERR empty command");
    };
    let mut preview = String::new();
    for argument in rest {
        if preview.len() >= MAX_SHOWN_BYTES {
            break;
        }
        preview += &format!("'{}' ", truncate(argument, MAX_SHOWN_BYTES - preview.len()));
    }
    if !rest.is_empty() {
        preview.insert_str(0, ", with args beginning with: ");
    }
    let name = truncate(name, MAX_SHOWN_BYTES);
    Reply::Error(format!("ERR unknown command '{name}'{preview}").into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::metadata::spec::Flag;
    use crate::command::testing::split_args;
    use crate::command::{KeyAccess, MAX_KEY_BYTES, SEMANTICS};

    #[test]
    fn names_are_found_in_any_case() {
        for spec in TABLE {
            let found = find(spec.name.as_bytes()).unwrap();
            assert_eq!(found.name, spec.name);
            assert_eq!(TABLE[found.index()].name, spec.name);
            let upper_case = spec.name.to_uppercase();
            assert_eq!(find(upper_case.as_bytes()).unwrap().name, spec.name);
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
            usize::from(INDEX[slot_of(spec.name.as_bytes())]) != spec.index()
        };
        assert!(TABLE.iter().filter(is_displaced).count() < TABLE.len() / 8);
    }

    /// Builds a command with the fewest arguments that its arity allows. Keywords come from its usage string; a number
    /// works as a key, value, cursor or pattern.
    fn minimal_command(spec: &Spec) -> Vec<Bytes> {
        let usage: Vec<&str> = spec.arguments.split([' ', '|', '[']).collect();
        let arg_at = |position: usize| match usage.get(position - 1) {
            Some(arg) if arg.chars().any(|letter| letter.is_ascii_uppercase()) => (*arg).to_owned(),
            _ if spec.keys.positions(99).any(|key| key == position) => position.to_string(),
            _ => "1".to_owned(),
        };
        let args = (1..spec.arity.unsigned_abs() as usize).map(|position| arg_at(position).into());
        std::iter::once(spec.name.into()).chain(args).collect()
    }

    /// Examples of the commands for which [`minimal_command`] does not produce valid arguments.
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
    fn table_rows_agree_with_the_parsed_commands() {
        for spec in TABLE.iter().filter(|spec| spec.is_store_command()) {
            // RESTORE needs a binary payload.
            if spec.name == "restore" {
                continue;
            }
            let mut examples = EXAMPLES.iter().copied().map(split_args);
            let example = examples.find(|line| line[0] == spec.name);
            let mut line = example.unwrap_or_else(|| minimal_command(spec));
            let count = spec.key_positions(&line).count();
            let Ok(Parsed::Store(command)) = parse(&mut line) else {
                panic!("{} rejects its minimum arity", spec.name);
            };
            assert_eq!(command.keys().count(), count, "keys of {}", spec.name);
            if spec.name != "explain" && !spec.is_container() {
                let writes = spec.has_flag(Flag::Write);
                assert_eq!(command.is_write(), writes, "{}", spec.name);
                let is_read_only = spec.has_flag(Flag::ReadOnly);
                assert_eq!(!command.is_write(), is_read_only, "{}", spec.name);
                let removes = |access: &KeyAccess| access.flags.contains(&"delete");
                // These commands choose their events at run time.
                let has_dynamic_event = [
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
                let has_event = spec.event.is_some()
                    || has_dynamic_event
                    || spec.key_accesses().iter().all(removes);
                assert!(has_event || !writes || count == 0, "event of {}", spec.name);
            }
        }
    }

    /// Older releases can read the commands with semantics 2 from a log. Rows added later must declare a newer version.
    #[test]
    fn table_rows_declare_their_semantics_version() {
        let mut logged = TABLE.iter().filter(|spec| spec.is_store_command());
        let legacy_count = logged.clone().filter(|spec| spec.semantics == 2).count();
        assert_eq!(legacy_count, 59, "a new row must declare its semantics");
        assert!(logged.all(|spec| (2..=SEMANTICS).contains(&spec.semantics)));
    }

    #[test]
    fn arity_is_exact_or_at_least() {
        let error = |line| parse(&mut split_args(line)).err();
        for line in ["GET a", "DEL a", "DEL a b c", "PING", "PING a b c"] {
            assert_eq!(error(line), None, "{line}");
        }
        for (line, name) in [("GET", "get"), ("GET a b", "get"), ("DEL", "del")] {
            assert_eq!(error(line), Some(Reply::wrong_arity(name)), "{line}");
        }
    }

    #[test]
    fn an_unknown_command_is_named_with_its_first_arguments() {
        let unknown = Reply::error("ERR unknown command 'FOO', with args beginning with: 'a' 'b' ");
        assert_eq!(parse(&mut split_args("FOO a b")), Err(unknown));
        let long = Bytes::from("x".repeat(1000));
        let Err(Reply::Error(text)) = parse(&mut vec![long; 3]) else {
            panic!("expected an unknown command error");
        };
        assert!(text.len() < 400, "{}", text.len());
        assert_eq!(parse(&mut []), Err(Reply::error("ERR empty command")));
    }

    #[test]
    fn an_oversized_key_is_rejected() {
        let get = |key_len| parse(&mut ["GET".into(), vec![b'k'; key_len].into()]);
        assert!(get(MAX_KEY_BYTES).is_ok());
        assert!(get(MAX_KEY_BYTES + 1).is_err());
    }
}
