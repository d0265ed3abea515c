//! Connection features that involve collections: long replies, ACLs, tracking and settings.

use trilith_tests::Reply;

use crate::connections::fixture::Fixture;
use crate::support::ClientExt;

#[test]
fn a_long_reply_is_complete_and_consistent() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    let elements: Vec<String> = (0..20_000).map(|number| format!("{number:050}")).collect();
    for chunk in elements.chunks(1_000) {
        client.execute(&format!("RPUSH l {}", chunk.join(" ")));
    }
    let usage: usize = client.query("MEMORY USAGE l").parse().unwrap();
    assert!((1_000_000..2_000_000).contains(&usage), "{usage}");
    let read = "LRANGE l 0 -1";
    client.pipe(&["CLIENT REPLY SKIP", read, read, "DEL l"], 0);
    assert!(client.receive().unwrap() == Reply::Array(elements.iter().map(Reply::bulk).collect()));
    assert_eq!(client.receive_text(), "1");
}

#[test]
fn acls_cover_keys_in_every_argument_position() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    client.assert_ok("ACL SETUSER u on nopass ~my* %R~shared &my* +@all");
    client.assert_ok("AUTH u any");
    client.assert_reply("ZUNIONSTORE my 2 my shared", "0");
    client.assert_reply("SORT my BY nosort", "[]");
    for line in [
        "ZUNIONSTORE my 2 my other",
        "ZUNIONSTORE shared 1 my",
        "SINTERCARD 2 my other",
        "BLMPOP 1 2 my shared LEFT",
        "XREAD COUNT 1 STREAMS my other 0 0",
        "XREADGROUP GROUP STREAMS my STREAMS other >",
        "XINFO STREAM other",
        "SORT my STORE my2 STORE other",
        "GEORADIUS my 0 0 1 km STORE my2 STOREDIST other",
        "MEMORY USAGE other",
        "SSUBSCRIBE my other",
        "SPUBLISH other m",
    ] {
        assert!(client.query(line).starts_with("NOPERM"), "{line}");
    }
    for option in ["BY", "GET"] {
        let denied =
            format!("ERR {option} option of SORT denied due to insufficient ACL permissions.");
        assert_eq!(client.query(&format!("SORT my {option} my*")), denied);
    }
    client.assert_ok("ACL SETUSER u %R~*");
    client.assert_reply("SORT my GET other*", "[]");
}

#[test]
fn a_change_of_an_element_invalidates_its_key() {
    let fixture = Fixture::new(&[]);
    let (mut client, mut other) = (fixture.raw_resp3(), fixture.connect());
    other.assert_ok("DEBUG COLLECTION-LIMITS 0 64");
    other.assert_ok("SELECT 1");
    other.assert_reply("HSET h f 1", "1");
    client.send("SELECT 1\r\nCLIENT TRACKING ON\r\nHGET h f\r\n");
    client.expect("+OK\r\n+OK\r\n$1\r\n1\r\n");
    other.query("HSET h f 2");
    client.expect(">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nh\r\n");
}

#[test]
fn encoding_thresholds_accept_their_old_and_new_names() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("redis.conf");
    let text = "databases 16\nhash-max-ziplist-entries 7\nlist-max-listpack-size -1\nset-max-listpack-entries 128\n";
    std::fs::write(&file, text).unwrap();
    let fixture = Fixture::new(&["--config", file.to_str().unwrap()]);
    let mut client = fixture.connect();
    for (name, value) in [
        ("hash-max-listpack-entries", 7),
        ("list-max-ziplist-size", -1),
    ] {
        client.assert_reply(&format!("CONFIG GET {name}"), &format!("[{name} {value}]"));
    }
    client.assert_ok("CONFIG SET hash-max-ziplist-entries 9");
    client.assert_ok("CONFIG REWRITE");
    let rewritten = std::fs::read_to_string(&file).unwrap();
    assert_eq!(rewritten, text.replace('7', "9"));
}
