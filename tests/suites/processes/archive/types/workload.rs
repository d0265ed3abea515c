//! Random writes of every type on a small set of keys, so that commands often conflict.

use std::io;

use trilith_store::random::Random;
use trilith_tests::Client;

use crate::support::{ClientExt, is_error, split_args};

/// Command templates, in which `;` separates the commands of a sequence. A `$` placeholder is replaced at random by a key
/// that usually has the named type (`$list`), any key (`$key`), an element (`$e`), a small number (`$n`) or a database
/// (`$db`).
#[rustfmt::skip]
pub const WRITES: &[&str] = &[
    "SET $string $e", "SET $key $e NX", "SETEX $string 900 $e", "APPEND $string $e", "GETDEL $string",
    "MSETNX $string $e $key $e", "BITOP OR $string $string $string", "GETSET $string $e", "SETBIT $string $n 1",
    "DEL $key", "EXPIRE $key 900", "EXPIRE $key 90000", "EXPIRE $key 1000 GT", "PERSIST $key", "PEXPIRE $key 1",
    "RENAME $key $key", "RENAMENX $key $key", "COPY $key $key", "COPY $key $key DB $db REPLACE", "MOVE $key $db",
    "SELECT $db", "SELECT 0",
    "RPUSH $list $e $e $e $e", "LPUSH $list $e $e $e", "RPUSHX $list $e", "LPOP $list", "RPOP $list $n",
    "LSET $list $n $e", "LINSERT $list BEFORE $n $e", "LREM $list -1 $n", "LTRIM $list 1 -2",
    "RPOPLPUSH $list $list", "LMOVE $list $list LEFT RIGHT", "LMPOP 2 $list $list RIGHT COUNT 2",
    "MULTI;BLPOP $list 0;BLMOVE $list $list LEFT LEFT 0;BZPOPMIN $zset 0;EXEC", "SORT $set ALPHA STORE $list",
    "SADD $set $e $e $e", "SADD $set $n $n", "SREM $set $n", "SPOP $set", "SPOP $set 2", "SMOVE $set $set $n",
    "SUNIONSTORE $set $set $set", "SINTERSTORE $key $set $set", "SDIFFSTORE $set $set $set",
    "HSET $hash $e $e $n $e", "HSETNX $hash $n $e", "HMSET $hash $e $n", "HDEL $hash $n", "HINCRBY $hash $n $n",
    "HINCRBYFLOAT $hash $n 0.25",
    "ZADD $zset $n $e 0.1 $e -inf $e", "ZADD $zset GT CH 1e300 $n $n $e", "ZINCRBY $zset 0.3 $n", "ZREM $zset $n",
    "ZPOPMAX $zset", "ZMPOP 1 $zset MIN", "ZREMRANGEBYRANK $zset 1 1", "ZREMRANGEBYSCORE $zset (1 2",
    "ZUNIONSTORE $zset 2 $zset $set WEIGHTS 1 3", "ZDIFFSTORE $zset 2 $zset $zset", "ZRANGESTORE $zset $zset 0 9",
    "GEOADD {g}places $n $n $e", "GEOSEARCHSTORE {g}near {g}places FROMLONLAT 1 1 BYRADIUS 300 km",
    "PFADD {v}visitors $e $e", "PFMERGE {v}all {v}visitors",
    "XADD $stream * $e $e", "XADD $stream * a $n b $e", "XADD $stream MAXLEN ~ 20 LIMIT 500 * a $n",
    "XTRIM $stream MAXLEN 9", "XTRIM $stream MINID ~ 5 LIMIT 1000", "XGROUP CREATE $stream readers 0 MKSTREAM",
    "XGROUP CREATE $stream $n $", "XGROUP DESTROY $stream $n", "XGROUP CREATECONSUMER $stream readers $n",
    "XREADGROUP GROUP readers $n COUNT 2 STREAMS $stream >", "XAUTOCLAIM $stream readers $n 0 0 COUNT 1",
    "XGROUP DELCONSUMER $stream readers $n", "XREADGROUP GROUP $n $n NOACK STREAMS $stream >",
    "XADD $stream 7-* a 1;XADD $stream 7-* a 2;XDEL $stream 7-0;XACK $stream readers 7-1",
];

/// Templates of commands added after Redis 7.0. Redis and Valkey each reject the other's extensions.
#[rustfmt::skip]
pub const NEWER_WRITES: &[&str] = &[
    "HSETEX $hash EX 900 FIELDS 2 $n $n $e $e", "HSETEX $hash FXX KEEPTTL FIELDS 1 $n $n", "HGETDEL $hash FIELDS 1 $n",
    "HEXPIRE $hash 90000 FIELDS 2 $n $n", "HEXPIRE $hash 1000 LT FIELDS 2 $n $n", "HPERSIST $hash FIELDS 1 $n",
    "HGETEX $hash EX 800 FIELDS 1 $n", "HEXPIRE $hash 0 FIELDS 1 $n", "HINCRBY $hash $n 1", "HINCRBYFLOAT $hash $n 1",
    "MULTI;HSETEX brief PX 5 FIELDS 1 f 1;HINCRBY brief f $n;HEXPIRE brief 900 FIELDS 1 f;EXEC",
    "SET $string $e IFEQ $n", "SET $string $n IFNE $n EX 900", "DELEX $string IFEQ $n", "DELIFEQ $string $n",
    "MSETEX 2 $string $n $string $e EX 900", "BITOP ONE $string $string $string",
    "XADD $stream DELREF MAXLEN 9 * a $n", "XACKDEL $stream readers IDS 1 7-1", "XDELEX $stream ACKED IDS 1 7-2",
    "XREADGROUP GROUP readers $n COUNT 1 CLAIM 0 STREAMS $stream >",
];

/// Destructive templates, which are therefore chosen rarely. Trilith rejects SWAPDB.
pub const RARE_WRITES: &[&str] = &[
    "SELECT 1;FLUSHDB",
    "SWAPDB $db $db",
    "MULTI;SELECT 0;RPUSH $list $e;SELECT 1;RPUSH $list $e;FLUSHDB;RPUSH $list $e;SELECT 0;RPUSH $list $e;EXEC",
];

const TYPES: [&str; 6] = ["string", "list", "set", "hash", "zset", "stream"];

/// Expands a randomly chosen template into commands.
pub fn generate(templates: &[&str], random: &mut Random) -> Vec<Vec<Vec<u8>>> {
    let template = templates[random.index(templates.len())];
    let expand = |line: &str| line.split(' ').map(|arg| expand_arg(arg, random)).collect();
    template.split(';').map(expand).collect()
}

fn expand_arg(template: &str, random: &mut Random) -> Vec<u8> {
    match template.strip_prefix('$') {
        None | Some("") => template.into(),
        Some("n") => random.below(6).to_string().into(),
        Some("db") => ["0", "1", "15"][random.index(3)].into(),
        Some("e") => random_element(random),
        Some("key") => expand_arg(&format!("${}", TYPES[random.index(TYPES.len())]), random),
        // The hash tag puts some keys in the same slot.
        Some(key_type) => format!("{{{}}}{key_type}:{}", random.below(3), random.below(2)).into(),
    }
}

fn random_element(random: &mut Random) -> Vec<u8> {
    match random.below(40) {
        0 => b"long ".repeat(random.index(1200)),
        1..10 => (random.next().cast_signed() >> random.below(64))
            .to_string()
            .into(),
        10..20 => random.below(6).to_string().into(),
        _ => (0..random.below(12))
            .map(|_| 1 + random.below(255) as u8)
            .collect(),
    }
}

/// Sends `count` random writes, many of which are rejected, and then selects database 0.
pub fn write(client: &mut Client, random: &mut Random, count: usize) -> io::Result<()> {
    write_from(WRITES, RARE_WRITES, client, random, count)
}

/// Like [`write()`], but with newer commands, whose results Redis 7.0 cannot load.
pub fn write_newer(client: &mut Client, random: &mut Random, count: usize) -> io::Result<()> {
    write_from(NEWER_WRITES, NEWER_WRITES, client, random, count)
}

/// Adds field TTLs to the hash of [`write_large`], and writes a value whose encoding has changed since Redis 7.0.
pub fn write_large_newer(client: &mut Client) -> io::Result<()> {
    write_newer(client, &mut Random::new(3), 300)?;
    client.run_all("SELECT 7")?;
    for n in 0..900 {
        client.run_all(&format!("HEXPIRE large:HSET {} FIELDS 1 {n}", 3000 + n))?;
    }
    let value = "x".repeat(16_378);
    client.run_all(&format!("XADD boundary 1-1 f {value}; SELECT 0"))
}

fn write_from(
    usual: &[&str],
    rare: &[&str],
    client: &mut Client,
    random: &mut Random,
    count: usize,
) -> io::Result<()> {
    let mut commands = Vec::new();
    for _ in 0..count {
        let templates = if random.below(150) == 0 { rare } else { usual };
        commands.extend(generate(templates, random));
    }
    for chunk in commands.chunks(200) {
        client.pipeline(chunk)?;
    }
    client.call(&["SELECT", "0"]).map(drop)
}

/// Writes a collection of each type in database 7, each too large to be stored or transferred in one part.
pub fn write_large(client: &mut Client) -> io::Result<()> {
    let mut lines = vec!["SELECT 7".to_owned()];
    for from in (0..2500).step_by(100) {
        let args = String::from_iter((from..from + 100).map(|n| format!(" {n} element:{n}")));
        let names = ["RPUSH", "SADD", "HSET", "ZADD"];
        lines.extend(names.map(|name| format!("{name} large:{name}{args}")));
    }
    lines.extend((1..1300).map(|n| format!("XADD large:XADD {n}-1 number {n}")));
    let rest = [
        "XGROUP CREATE large:XADD readers 0",
        "XREADGROUP GROUP readers one COUNT 1100 STREAMS large:XADD >",
        "XDEL large:XADD 1200-1",
        "EXPIRE large:RPUSH 900",
        "SELECT 0",
    ];
    let lines = lines.iter().map(String::as_str).chain(rest);
    for reply in client.pipeline(&Vec::from_iter(lines.map(split_args)))? {
        assert!(!is_error(&reply), "{reply:?}");
    }
    Ok(())
}
