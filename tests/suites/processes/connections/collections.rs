//! Connection features that involve collections: long replies, ACLs, tracking and settings.

use trilith_tests::Reply;

use crate::connections::fixture::{Fixture, assert_replies, pipe, query, receive_text};

#[test]
fn a_long_reply_is_complete_and_consistent() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    let elements: Vec<String> = (0..20_000).map(|number| format!("{number:050}")).collect();
    for chunk in elements.chunks(1_000) {
        client
            .call(&[&["RPUSH".into(), "l".into()], chunk].concat())
            .unwrap();
    }
    let usage: usize = query(&mut client, "MEMORY USAGE l").parse().unwrap();
    assert!((1_000_000..2_000_000).contains(&usage), "{usage}");
    pipe(
        &mut client,
        &[
            "CLIENT REPLY SKIP",
            "LRANGE l 0 -1",
            "LRANGE l 0 -1",
            "DEL l",
        ],
        0,
    );
    assert!(client.receive().unwrap() == Reply::Array(elements.iter().map(Reply::bulk).collect()));
    assert_eq!(receive_text(&mut client), "1");
}

#[test]
fn acls_cover_keys_in_every_argument_position() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    assert_replies(
        &mut client,
        &[
            ("ACL SETUSER u on nopass ~my* %R~shared &my* +@all", "OK"),
            ("AUTH u any", "OK"),
            ("ZUNIONSTORE my 2 my shared", "0"),
            ("SORT my BY nosort", "[]"),
        ],
    );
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
        assert!(query(&mut client, line).starts_with("NOPERM"), "{line}");
    }
    for option in ["BY", "GET"] {
        let denied =
            format!("ERR {option} option of SORT denied due to insufficient ACL permissions.");
        assert_eq!(query(&mut client, &format!("SORT my {option} my*")), denied);
    }
    assert_replies(
        &mut client,
        &[("ACL SETUSER u %R~*", "OK"), ("SORT my GET other*", "[]")],
    );
}

#[test]
fn a_change_of_an_element_invalidates_its_key() {
    let fixture = Fixture::new(&[]);
    let (mut client, mut other) = (fixture.raw_resp3(), fixture.connect());
    assert_replies(
        &mut other,
        &[
            ("DEBUG COLLECTION-LIMITS 0 64", "OK"),
            ("SELECT 1", "OK"),
            ("HSET h f 1", "1"),
        ],
    );
    client.send("SELECT 1\r\nCLIENT TRACKING ON\r\nHGET h f\r\n");
    client.expect("+OK\r\n+OK\r\n$1\r\n1\r\n");
    query(&mut other, "HSET h f 2");
    client.expect(">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nh\r\n");
}

#[test]
fn encoding_thresholds_accept_their_old_and_new_names() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("redis.conf");
    let text = "databases 16\nhash-max-ziplist-entries 7\nlist-max-listpack-size -1\nset-max-listpack-entries 128\n";
    std::fs::write(&file, text).unwrap();
    let fixture = Fixture::new(&["--config", file.to_str().unwrap()]);
    assert_replies(
        &mut fixture.connect(),
        &[
            (
                "CONFIG GET hash-max-listpack-entries",
                "[hash-max-listpack-entries 7]",
            ),
            (
                "CONFIG GET list-max-ziplist-size",
                "[list-max-ziplist-size -1]",
            ),
            ("CONFIG SET hash-max-ziplist-entries 9", "OK"),
            ("CONFIG REWRITE", "OK"),
        ],
    );
    assert_eq!(
        std::fs::read_to_string(&file).unwrap(),
        text.replace('7', "9")
    );
}
