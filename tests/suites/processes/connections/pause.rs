//! CLIENT PAUSE.

use super::fixture::{Fixture, wait_for};
use crate::support::{ClientExt, TextExt};

const READ_ONLY_SCRIPT: &str = "#!lua flags=no-writes\nreturn 1";
const LIBRARY: &str = "#!lua name=l
    redis.register_function{function_name='reads', callback=function() return 1 end, flags={'no-writes'}}
    redis.register_function('writes', function() return 2 end)";

#[test]
fn a_write_pause_blocks_only_possible_writes_and_reports_them_as_blocked() {
    let fixture = Fixture::new(&[]);
    let (admin, client) = (&mut fixture.connect(), &mut fixture.connect());
    admin.call(&["FUNCTION", "LOAD", LIBRARY]).unwrap();
    admin.query("CLIENT PAUSE 600000 WRITE");
    assert_eq!(client.query_args(&["EVAL", READ_ONLY_SCRIPT, "0"]), "1");
    let digest = admin.query_args(&["SCRIPT", "LOAD", READ_ONLY_SCRIPT]);
    let by_digest = format!("EVALSHA {digest} 0");
    let transaction = ["MULTI", &by_digest, "FCALL reads 0", "EXEC"];
    let lines = [&transaction[..], &["SET k", "FUNCTION LOAD"]].concat();
    assert_eq!(
        client.pipe(&lines, 6)[3..],
        [
            "[1 1]",
            "ERR wrong number of arguments for 'set' command",
            "ERR wrong number of arguments for 'function|load' command"
        ]
    );

    let id = client.query("CLIENT ID");
    client.pipe(&["FCALL writes 0"], 0);
    wait_for("the pause", || admin.info_number("blocked_clients") == 1);
    let line = admin.query(&format!("CLIENT LIST ID {id}"));
    line.assert_contains(&[" flags=b ", " cmd=fcall "]);
    admin.assert_reply(&format!("CLIENT UNBLOCK {id}"), "0");
    admin.query("CLIENT UNPAUSE");
    assert_eq!(client.receive_text(), "2");
    assert_eq!(admin.info_number("blocked_clients"), 0);
}
