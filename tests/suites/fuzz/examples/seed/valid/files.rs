//! Snapshots, DUMP payloads, manifests, settings and certificates.

use trilith_fuzz::keyspace::{FIELD_DEADLINE_MS, KEYSPACES, NOW_MS};
use trilith_redis::archive::rdb::{EncodeOptions, Encoder, KeyCounts};
use trilith_redis::command::Reply;
use trilith_store::lsm::levels::ValuesFile;
use trilith_store::lsm::manifest::{Manifest, StagedSnapshot};
use trilith_store::random::Random;

use super::data::large_index;
use super::write;
use crate::{SeedResult, parse_command, table_meta};

pub fn write_all() -> SeedResult {
    values()?;
    manifest()?;
    backup()?;
    settings()?;
    write("follow", "takeover", &[0], r#""WritersStopped""#)
}

/// Returns the DUMP payload of `k` in a keyspace, without the version and checksum.
fn dump_payload(keyspace_index: usize) -> SeedResult<Vec<u8>> {
    let dump = parse_command("DUMP k").ok_or("DUMP is a command")?;
    match KEYSPACES[keyspace_index].clone().run(&dump, NOW_MS) {
        Reply::Bulk(payload) => Ok(payload[..payload.len() - 10].to_vec()),
        reply => Err(format!("{reply:?}").into()),
    }
}

/// Writes values of RDB versions 12 and 80. DUMP produces only the first two encodings.
fn values() -> SeedResult {
    let deadline = &FIELD_DEADLINE_MS.to_le_bytes()[..];
    let head = b"\x18\x18\0\0\0\x03\0\x82e1\x03\x81v\x02\xf4";
    let listpack = [head, deadline, b"\x09\xff"].concat();
    let released_listpack = [b"\x19", deadline, &listpack].concat();
    let prerelease_listpack = [&b"\x17"[..], &listpack].concat();
    let prerelease_table = b"\x16\x01\x81\0\0\x02\0\0\0\0\0\x02e1\x01v".to_vec();
    let consumer = [
        b"\x15\0\0\0\0\0\0\0\0\0\x01\x01g\0\0\0\0\x01\x01c",
        deadline,
        deadline,
        b"\0",
    ];
    let valkey = [b"\x16\x02\x02e1\x01v", deadline, b"\x02e2\x01w", &[0xff; 8]];
    for (name, version, value) in [
        ("field-deadlines", 12, dump_payload(large_index(0) - 1)?),
        ("claims", 12, dump_payload(large_index(3) - 1)?),
        ("active-time", 12, consumer.concat()),
        ("listpack-deadlines", 12, released_listpack),
        ("prerelease-listpack-deadlines", 12, prerelease_listpack),
        ("prerelease-deadlines", 12, prerelease_table),
        ("valkey-deadlines", 80, valkey.concat()),
    ] {
        write("dump", name, &[if version == 12 { 9 } else { 13 }], &value)?;
        let mut encoder = Encoder::new(EncodeOptions {
            version,
            compress: false,
        })?;
        let counts = KeyCounts {
            keys: 1,
            keys_with_deadline: 0,
        };
        let mut file = Vec::new();
        encoder.header(&mut file, &[], counts);
        encoder.items(&mut file, &[&value[..1], b"\x01k", &value[1..]].concat());
        // Without a checksum, which would reject every mutation.
        file.extend(b"\xff\0\0\0\0\0\0\0\0");
        write("rdb", name, &[], &file)?;
        write("aof", &format!("preamble-{name}"), &[2], &file)?;
    }
    Ok(())
}

fn manifest() -> SeedResult {
    let staged = StagedSnapshot {
        range: 0,
        progress: b"\x07\x02\x09\x01\0\0\0next"[..].into(),
        tables: vec![table_meta(&mut Random::new(1), 1, "a".into(), "m".into())],
        values: vec![ValuesFile { id: 2, bytes: 100 }],
    };
    let manifest = Manifest {
        next_object: 3,
        has_value_types: true,
        settings: vec![1, 4, 0].into(),
        staged: vec![staged],
        ..Manifest::default()
    };
    write("manifest", "staged-standalone", &[], manifest.encode())
}

fn backup() -> SeedResult {
    let file = |number: u32, start: &str, end: Option<&str>| {
        serde_json::json!({
            "range": 0, "span": {"number": number, "start": start, "end": end, "begun_ms": 1},
            "file": format!("{number}.rdb"), "term": 1, "index": 7, "time_ms": 9,
            "changed": {"term": 1, "index": 5, "time_ms": 8}, "keys": 3, "bytes": 100, "crc64": "0123456789abcdef",
        })
    };
    let files = [file(0, "", Some("006d")), file(1, "006d", None)];
    let manifest = serde_json::json!({
        "format": 3, "mode": trilith_cluster::ring::Mode::Standalone, "trilith": "0.2.0", "begun_ms": 1, "ended_ms": 2,
        "map_version": 4, "n": 3, "w": 2, "r": 2, "ranges": files,
    });
    write("backup", "spans", &[0], manifest.to_string())?;
    write("backup", "span-list", &[1], format!("{}\n", files[0]))
}

#[rustfmt::skip]
const SETTINGS: [(&str, u8, &str); 7] = [
    ("redis-form", 0, "maxmemory 1gb\nmaxmemory-policy allkeys-lru\ntls-protocols \"TLSv1.2 TLSv1.3\"\n\
        client-output-buffer-limit replica 256mb 64mb 60\n"),
    ("policy", 1, "volatile-ttl"),
    ("rdb-version", 1, "80"),
    ("log-level", 1, "verbose"),
    ("events", 1, "KEg$lshzxet"),
    ("output-limits", 1, "normal 0 0 0 replica 1gb 64mb 60 pubsub 32mb 8mb 60"),
    ("acl-file", 3, "user default on nopass ~* &* +@all\nuser u on >p %R~a* &c -@all +get +client|id (+set ~b)\n"),
];

fn settings() -> SeedResult {
    for (name, selector, text) in SETTINGS {
        write("settings", name, &[selector], text)?;
    }
    // The template has every setting with its default, as a comment.
    let template = trilith_server::server::template();
    let comments = template.lines().filter_map(|line| line.strip_prefix("# "));
    let is_setting = |line: &&str| line.split(' ').nth(1) == Some("=") && !line.ends_with("\"\"");
    let lines: Vec<_> = comments.filter(is_setting).collect();
    for (number, group) in lines.chunks(10).enumerate() {
        let name = format!("defaults-{number}");
        write("settings", &name, &[0], group.join("\n"))?;
    }
    Ok(())
}
