//! Requests, commands, log entries and records.

use trilith_cluster::ring::Mode;
use trilith_fuzz::keyspace::{
    COMMANDS, KEYSPACES, NOW_MS, PATCH_FLAG, TINY_LIMITS, VARIANTS, maintenance_payloads,
    parse_commands, range_of_k, sample_build_increment,
};
use trilith_redis::archive::aof::encode;
use trilith_redis::command::{
    ApplyParams, Author, Command, Cursors, Position, PubSubMessage, Quota, Receipt, Scope, State,
    Transaction, WatchedKey, apply, effect_payloads, fuzz, payload_with_params, with_receipts,
};
use trilith_store::ranges::Changes;

use super::write;
use crate::{SeedResult, encode_command, split_args};

const VARIANT_NAMES: [&str; VARIANTS.len()] = [
    "field-deadlines",
    "detached-list",
    "detached-sorted-set",
    "claims",
    "extents",
];

const CONDITIONAL: &str = "SET k v IFNE x GET EX 5; DIGEST k; SET k w IFDEQ 0123456789abcdef; DELIFEQ k x; \
    DELEX k IFDNE 0123456789abcdef; MSETEX 2 k 1 {k}b 2 NX PX 9; BITOP ANDOR {k}c k {k}b; BITOP ONE {k}c k {k}b";

#[rustfmt::skip]
const REQUESTS: [(&str, &str); 9] = [
    ("conditional", CONDITIONAL),
    ("replconf", "REPLCONF listening-port 1 ip-address a.invalid capa eof capa rdb-channel-repl version 9.0.1 \
        rdb-only 1 rdb-filter-only functions"),
    ("replconf-ack", "REPLCONF ACK 77 FACK 70"),
    ("psync", "PSYNC ? -1; SYNC; ROLE; WAITAOF 1 0 10"),
    ("sentinel", "SENTINEL get-master-addr-by-name m; SENTINEL masters; SENTINEL failover m"),
    ("tracking", "CLIENT TRACKING on BCAST PREFIX a PREFIX b NOLOOP REDIRECT 1; CLIENT TRACKINGINFO; \
        CLIENT TRACKING off; CLIENT TRACKING on OPTIN; CLIENT CACHING yes"),
    ("client", "HELLO 3 AUTH default x SETNAME n; CLIENT SETINFO lib-name l; CLIENT LIST TYPE replica; \
        CLIENT PAUSE 0 WRITE; CLIENT KILL MAXAGE 9999 SKIPME yes; CLIENT UNBLOCK 1 ERROR; MODULE LIST"),
    ("access", "ACL SETUSER u on >p %R~a* &c +@read (+set ~b); ACL DRYRUN default MSETEX 1 k v; \
        COMMAND GETKEYSANDFLAGS MSETEX 1 k v"),
    ("publish", "PUBLISH c m; SPUBLISH c m; PUBSUB NUMSUB c; SWAPDB 0 1"),
];

pub fn write_all() -> SeedResult {
    requests()?;
    logged_commands()?;
    entries()?;
    effects()?;
    records()
}

/// The index of a variant's large form in [`KEYSPACES`]. Its packed form precedes it.
pub fn large_index(variant: usize) -> usize {
    2 * (COMMANDS.len() + variant) + 1
}

/// Writes requests as inline commands, which have no length prefixes for a mutation to invalidate.
fn requests() -> SeedResult {
    let inline = |name: &str, keyspace_index: usize, lines: &str| {
        let requests = lines.replace("; ", "\n") + "\n";
        write("resp", name, &[keyspace_index as u8], requests)
    };
    for (name, lines) in REQUESTS {
        inline(name, 0, lines)?;
    }
    for (variant, (row, _, lines)) in VARIANTS.into_iter().enumerate() {
        let lines = format!("{lines}; {}", COMMANDS[row].1);
        inline(VARIANT_NAMES[variant], large_index(variant), &lines)?;
    }
    let after = |is_restarted| Position::After {
        key: Some("k".into()),
        is_restarted,
    };
    let positions = [
        Position::START,
        Position::FromHash(9),
        after(false),
        after(true),
    ];
    let scans =
        positions.map(|position| format!("SCAN {}", Cursors::default().issue(5, 3, position)));
    inline("cursors", 0, &scans.join("; "))
}

fn publish() -> Command {
    let published = PubSubMessage {
        channel: "news".into(),
        message: "rain".into(),
        is_shard: false,
    };
    Command::Publish {
        published,
        receivers: 2,
    }
}

pub fn transaction(commands: impl IntoIterator<Item = Command>) -> Command {
    let watched = WatchedKey {
        database: 1,
        key: "k".into(),
        fingerprint: None,
    };
    Command::Exec(Transaction::new(vec![watched], commands.into_iter().collect()).into())
}

fn logged_commands() -> SeedResult {
    let mut cases = vec![
        ("publish", publish()),
        ("swap", Command::SwapDatabases([0, 1])),
        ("watch", Command::Watch(split_args("k {k}b")).in_database(2)),
        ("conditional", transaction(parse_commands(CONDITIONAL))),
    ];
    for (name, (_, _, lines)) in VARIANT_NAMES.into_iter().zip(VARIANTS) {
        cases.push((name, transaction(parse_commands(lines))));
        let mut file = [encode::STANDALONE, b"\r\n"].concat();
        for line in lines.split("; ") {
            encode::command(&mut file, &split_args(line));
        }
        write("aof", name, &[2], file)?;
    }
    let params = ApplyParams {
        limits: TINY_LIMITS,
        ..ApplyParams::with_quota(Quota::Memory(1 << 20))
    };
    for (name, command) in cases {
        write("command_decode", name, &[], encode_command(&command))?;
        let payload = payload_with_params(&command, Some(params));
        write("payload", name, &[], payload)?;
    }
    Ok(())
}

fn entries() -> SeedResult {
    let names = ["prune", "expire-fields", "evict"];
    for (name, payload) in names.into_iter().zip(maintenance_payloads()) {
        write("payload", name, &[], payload)?;
    }
    write("payload", "build-step", &[], sample_build_increment(1))?;
    let mut receipts = Vec::new();
    for result in [&b""[..], b"result"] {
        Receipt {
            origin: 1,
            request: 2,
            result,
        }
        .encode(&mut receipts);
    }
    let set = crate::parse_command("SET k v").ok_or("SET is a command")?;
    let authored = Author::attach(Author::new(9), payload_with_params(&set, None));
    let payload = with_receipts(&receipts, &authored);
    write("payload", "receipts-and-author", &[], payload)
}

fn effects() -> SeedResult {
    let scope = Scope {
        has_journal: true,
        logs_effects: true,
        ..Scope::at(Mode::Cluster, NOW_MS, 1)
    };
    let mut changes = Changes::default();
    let mut state = State::new(&KEYSPACES[large_index(0)], &mut changes, scope);
    for command in parse_commands("HEXPIRE k 5 FIELDS 1 e9; SET {k}s v EX 5") {
        apply(&command, &mut state).map_err(|abort| format!("{abort:?}"))?;
    }
    for (_, payload) in effect_payloads(&state, &[]) {
        write("payload", "effects", &[], payload)?;
    }
    // Only a running node writes the following, so they are encoded as docs/internals/format.md describes.
    let [low, high] = range_of_k().to_le_bytes();
    let mut journal = Vec::new();
    let placeholder = [&b"VALUE"[..], b"k", &[low, high, 0, 9, 1, 2, 3]];
    encode::command(&mut journal, &placeholder);
    let head = [7, 6, 3, 2, 0, journal.len() as u8];
    write("payload", "placeholder", &head, journal)?;
    let events = b"\0\0\x02authored\0\0\x01\0\x04news\x04rain";
    let head = [7, 5, 1, 4, 0, events.len() as u8];
    write("payload", "messages", &head, events)?;
    let head = [8, 22, 4, high, low, 0, b'k', 2];
    write("payload", "length-read", &head, [0; 16])
}

/// Writes seeds for the `records` target: the first and the last two records of each kind. The last two cover the chunk
/// that lists a tree's detached subtrees, which is among the newest.
fn records() -> SeedResult {
    /// Length of the key prefix that holds the range, the kind, the collection's id, and the byte that distinguishes
    /// buckets from other chunks.
    const KIND_BYTES: usize = 12;
    for (variant, name) in VARIANT_NAMES.into_iter().enumerate() {
        let index = large_index(variant);
        let keys = fuzz::keys(&KEYSPACES[index]);
        let mut keyspace = KEYSPACES[index].clone();
        let kind = |at: usize| keys.get(at).map(|key| &key[..key.len().min(KIND_BYTES)]);
        for (at, record) in fuzz::records(&mut keyspace).into_iter().enumerate() {
            if !record.is_empty()
                && (kind(at) != kind(at.wrapping_sub(1)) || kind(at) != kind(at + 2))
            {
                let selector = [index as u8, at.try_into()?];
                write("records", &format!("{name}-{at}"), &selector, record)?;
            }
        }
        let selector = [index as u8 | PATCH_FLAG, 5];
        write("records", &format!("{name}-patch"), &selector, [0; 32])?;
    }
    let packed = large_index(0) - 1;
    let record = fuzz::records(&mut KEYSPACES[packed].clone())[0].clone();
    let selector = [packed as u8, 0];
    write("records", "field-deadlines-packed", &selector, record)
}
