//! A request for each command that reads, over the keys of [`load`](super::load).

/// The hashes that `$hash` expands to. In order, they have: live fields with and without a TTL, only live fields with a TTL,
/// one live field, and no live fields.
const HASHES: [&str; 4] = ["{d}hash", "{d}timed", "{d}lone", "{d}void"];

#[rustfmt::skip]
const REQUESTS: &[&str] = &[
    "HGETALL $hash", "HKEYS $hash", "HVALS $hash", "HLEN $hash",
    "HGET $hash 1", "HMGET $hash 0 1 2", "HEXISTS $hash 1", "HSTRLEN $hash 1",
    "HSCAN $hash 0", "HSCAN $hash 0 COUNT 10000000",
    "HRANDFIELD $hash", "HRANDFIELD $hash 10 WITHVALUES", "HRANDFIELD $hash -1000",
    "HTTL $hash FIELDS 2 0 1", "HPTTL $hash FIELDS 2 0 1",
    "HEXPIRETIME $hash FIELDS 2 0 1", "HPEXPIRETIME $hash FIELDS 2 0 1",

    "DUMP $hash", "DUMP {d}list", "DUMP {d}set", "DUMP {d}zset", "DUMP {d}stream",
    "COPY $hash {d}copy REPLACE", "OBJECT ENCODING $hash", "MEMORY USAGE $hash",
    "EXISTS $hash", "TOUCH $hash", "TYPE $hash",
    "TTL $hash", "PTTL $hash", "EXPIRETIME $hash", "PEXPIRETIME $hash",
    "SORT_RO {d}set LIMIT 0 10", "SORT_RO {d}list BY {d}hash->* LIMIT 0 10",
    "KEYS *", "KEYS expired:*", "SCAN 0", "SCAN 0 COUNT 10000000", "RANDOMKEY", "DBSIZE",
    "SCANRANGE a z", "SCANRANGE a z LIMIT 10", "SCANRANGE a z REV",
    "CLUSTER COUNTKEYSINSLOT 7", "CLUSTER GETKEYSINSLOT 7 10", "INFO keyspace",
    "EXPLAIN HGETALL $hash",

    "GET expired:1", "MGET expired:1 deleted:1 expired:0", "STRLEN expired:1", "DIGEST expired:1",
    "GETRANGE expired:1 0 -1", "SUBSTR expired:1 0 -1", "LCS {d}expired {d}expired",
    "GETBIT expired:1 0", "BITCOUNT expired:1", "BITPOS expired:1 1", "BITFIELD_RO expired:1 GET u8 0",
    "PFCOUNT expired:1",

    "LLEN {d}list", "LINDEX {d}list -1", "LRANGE {d}list 0 -1", "LPOS {d}list absent",

    "SCARD {d}set", "SMEMBERS {d}set", "SISMEMBER {d}set 1", "SMISMEMBER {d}set 0 1",
    "SRANDMEMBER {d}set -100", "SSCAN {d}set 0 COUNT 10000000",
    "SDIFF {d}set {d}expired", "SINTER {d}set {d}set", "SINTERCARD 2 {d}set {d}set", "SUNION {d}set {d}expired",

    "ZCARD {d}zset", "ZCOUNT {d}zset -inf +inf", "ZLEXCOUNT {d}zset - +", "ZSCORE {d}zset 1", "ZMSCORE {d}zset 0 1",
    "ZRANK {d}zset 100", "ZREVRANK {d}zset 100", "ZRANDMEMBER {d}zset -100", "ZSCAN {d}zset 0 COUNT 10000000",
    "ZRANGE {d}zset 0 -1", "ZRANGEBYLEX {d}zset - +", "ZRANGEBYSCORE {d}zset -inf +inf",
    "ZREVRANGE {d}zset 0 -1", "ZREVRANGEBYLEX {d}zset + -", "ZREVRANGEBYSCORE {d}zset +inf -inf",
    "ZDIFF 2 {d}zset {d}set", "ZINTER 2 {d}zset {d}set", "ZINTERCARD 2 {d}zset {d}set", "ZUNION 2 {d}zset {d}set",

    "GEODIST {d}zset 0 100", "GEOHASH {d}zset 0 1", "GEOPOS {d}zset 0 1",
    "GEORADIUS_RO {d}zset -180 -85 1000 km", "GEORADIUSBYMEMBER_RO {d}zset 0 1000 km",
    "GEOSEARCH {d}zset FROMMEMBER 0 BYRADIUS 1000 km",

    "XLEN {d}stream", "XRANGE {d}stream - +", "XREVRANGE {d}stream + -", "XREAD STREAMS {d}stream 0",
    "XPENDING {d}stream acked", "XPENDING {d}stream acked - + 10000000",
    "XPENDING {d}stream unacked", "XPENDING {d}stream unacked - + 10",
    "XINFO STREAM {d}stream FULL", "XINFO GROUPS {d}stream", "XINFO CONSUMERS {d}stream unacked",
    "XGROUP CREATECONSUMER {d}stream unacked idle",
];

/// Returns all requests, with arguments separated by spaces.
pub fn cases() -> Vec<String> {
    let expand = |line: &&str| match line.contains("$hash") {
        true => HASHES.map(|hash| line.replace("$hash", hash)).to_vec(),
        false => vec![(*line).to_owned()],
    };
    REQUESTS.iter().flat_map(expand).collect()
}
