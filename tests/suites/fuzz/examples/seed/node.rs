//! Seeds for cluster state, settings, backups, replication streams and Lua.

use trilith_cluster::ring::meta::{CompareAndSwap, Proposal, encode_map, encode_proposal};
use trilith_cluster::ring::{NodeId, Quorum};
use trilith_fuzz::keyspace::COMMANDS;
use trilith_fuzz::node::cluster_map;
use trilith_store::random::Random;

use super::SeedResult;

fn seed(selector: u8, bytes: impl AsRef<[u8]>) -> Vec<u8> {
    [&[selector], bytes.as_ref()].concat()
}

pub fn cluster() -> SeedResult<Vec<Vec<u8>>> {
    let proposals = [
        Proposal::join(NodeId(4), "127.0.0.4:6379".into(), "far".into()),
        Proposal::Drain(NodeId(2)),
        Proposal::Remove(NodeId(3)),
        Proposal::Quorum(Quorum::SINGLE),
        Proposal::Semantics {
            semantics: 3,
            supported_by: [1, 2, 3].map(NodeId).into(),
        },
        Proposal::Users(vec![CompareAndSwap {
            name: "u".into(),
            before: None,
            after: Some("on".into()),
        }]),
        Proposal::Libraries(vec![CompareAndSwap {
            name: "l".into(),
            before: None,
            after: Some("#!lua".into()),
        }]),
    ];
    let mut changed = cluster_map(3);
    let mut seeds = vec![seed(0, encode_map(&cluster_map(1)))];
    for proposal in &proposals {
        seeds.push(seed(1, encode_proposal(proposal)));
        let _may_be_rejected = changed.apply(proposal);
    }
    let configuration = super::bus::configuration(&mut Random::new(1));
    let gossip = b"\x01\x01\0\0\0\0\0\0\0\0clock_ms\0\x02\0\0\0\0\0\0\0stamp_ms\x03a:1";
    seeds.extend([
        seed(0, encode_map(&changed)),
        seed(2, serde_json::to_vec(&changed)?),
        seed(3, configuration.encode()),
        seed(4, gossip),
        seed(5, b"\x04\0\0\0newsrain"),
    ]);
    Ok(seeds)
}

pub fn settings() -> Vec<Vec<u8>> {
    let files = [
        "# Ours\nport = 7000\nmemory = \"1gb\"\nbind = [\"127.0.0.1\", \"::1\"]\n",
        "appendonly = true\r\nscript-time-limit = 100\r\ndata = 'a b'\r\n",
        "port 7000\nsave 900 1\nsave 60 1000\nmaxmemory 1gb\nappendonly yes\n",
        "dir \"a\\x20b\\n\"\nrequirepass 'x y'\nbind 127.0.0.1 -::1\nloglevel notice\n",
        "client-output-buffer-limit pubsub 32mb 8mb 60\nnotify-keyspace-events KEA\ntimeout 0\n",
    ];
    let values = ["256mb", "50%", "5s", "-1", "900 1 60 1000"];
    let lock_files = ["12 345 token\n", "12 345 token pid:[4026]\n"];
    let kinds = (0..).zip([&files[..], &values, &lock_files]);
    kinds
        .flat_map(|(selector, texts)| texts.iter().map(move |text| seed(selector, text)))
        .collect()
}

pub fn follow() -> Vec<Vec<u8>> {
    let position = r#"{"replication_id":"ab","offset":7,"database":0}"#;
    let states = [position, "null"].map(|position| {
        seed(0, format!(r#"{{"source":"a","target":"b","position":{position},"skipped":{{"c":1}},"summary":null}}"#))
    });
    let streams = [
        "SELECT 1; MULTI; SET k v PXAT 1700000000000; PEXPIREAT k 1; EXEC",
        "PING; REPLCONF GETACK *; UNLINK k; FLUSHDB ASYNC",
        "XCLAIM k g c 0 1-1 TIME 5 RETRYCOUNT 1 FORCE JUSTID LASTID 1-1; XGROUP SETID k g 1-1 ENTRIESREAD 1",
    ];
    let streams = streams.into_iter().chain(COMMANDS.map(|(_, lines)| lines));
    let streams = streams.map(|lines| {
        let mut out = vec![1];
        for line in lines.split("; ") {
            trilith_redis::archive::aof::encode::command(&mut out, &super::split_args(line));
        }
        out
    });
    let handshakes = [
        (0x42, "+OK\r\n+OK\r\n\n+FULLRESYNC ab 7\r\n\n\n$5\r\nREDIS"),
        (
            0x02,
            "+OK\r\n-ERR no\r\n+FULLRESYNC ab 0\r\n$EOF:mark\r\nREDISmark",
        ),
        (0x16, "+OK\r\n+OK\r\n+CONTINUE\r\n"),
        (0x46, "+OK\r\n+OK\r\n+CONTINUE cd\r\n"),
    ];
    let handshakes = handshakes.map(|(selector, text)| seed(selector, text));
    let seeds = states.into_iter().chain(streams);
    seeds.chain(handshakes).collect()
}

pub fn backup() -> Vec<Vec<u8>> {
    let entry = r#""range":0,"term":1,"index":7,"time_ms":9,"changed":{"term":1,"index":5,"time_ms":8},"keys":3"#;
    let file = format!(r#"{{{entry},"file":"0-7.rdb","bytes":100,"crc64":"0123456789abcdef"}}"#);
    let common = format!(
        r#""trilith":"0.1.0","begun_ms":1,"ended_ms":2,"map_version":4,"n":3,"w":2,"r":2,"ranges":[{file}]"#
    );
    let format_2_fields = r#""config":{"timeout":"5"},"users":{"file":"users.acl","users":1,"sha256":"ab"},"libraries":2"#;
    let header = format!(r#"{entry},"keys_with_deadline":1"#);
    vec![
        seed(0, format!(r#"{{"format":1,{common}}}"#)),
        seed(0, format!(r#"{{"format":2,{common},{format_2_fields}}}"#)),
        seed(1, format!("{file}\n{file}\n{{")),
        seed(2, format!("{{{header}}}")),
        seed(2, format!(r#"{{{header},"rdb":true}}"#)),
    ]
}

pub fn lua() -> Vec<Vec<u8>> {
    let inputs: [(u8, &str, &[u8]); 14] = [
        (0, "", br#"{"a":[1,-2.5e3,true,null,{}],"b\n":"\u00e9\ud83d\ude00"}"#),
        (0, "", b" [+1, 0x1p4, -inf, nan, 01, [[[\"\"]]]]"),
        (1, "", b"\x83\xa1a\x93\x01\xff\xc3\xcd\x01\x00\xcb\x3f\xf8\0\0\0\0\0\0\xd9\x01b\xc0"),
        (1, "", b"\xdc\0\x02\xde\0\x01\xd1\xff\x7f\xca\x3f\0\0\0\xdb\0\0\0\x01x\xcf12345678"),
        (2, ">!4bi3sc2 x<Hd", b"\x01\0\0\0\xff\xff\xfea\0xy01234567890123456789"),
        (2, "Bc0fI16lT", b"\x02ab0123456789012345678901234567890123456789"),
        (3, "^(%a+)%s*=%s*([^%s,]-)()$", b"key = value"),
        (3, "%f[%w](%w)%1.?%b()", b"a aa-(b(c)) [x]"),
        (3, "[]%]a-f^]+%d*%.", b"]a^12.f."),
        (4, "", b"#!lua flags=no-writes,allow-oom\nreturn redis.call('get', ARGV[2], 1.5)"),
        (4, "", b"return {1, 'a', {ok = 'b'}, {map = {c = {double = 2}}}, {set = {d = true}}, bit.tohex(-1)}"),
        (4, "", b"local f = coroutine.wrap(function(...) return pcall(error, {err = 'e'}) end) return {f()}"),
        (5, "", b"#!lua name=a\nredis.register_function('f', function(keys, args) return args end)"),
        (5, "", b"#!LUA name='b'\nredis.register_function{function_name='f', callback=function() end, \
            flags={'no-writes'}, description='d'}"),
    ];
    let seed = |(selector, first, second): (u8, &str, &[u8])| {
        [&[selector, first.len() as u8], first.as_bytes(), second].concat()
    };
    inputs.map(seed).into()
}
