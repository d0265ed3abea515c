//! CLIENT PAUSE.

use super::fixture::{Fixture, info_number, pipe, query, receive_text, render, wait_for};

const READ_ONLY_SCRIPT: &str = "#!lua flags=no-writes\nreturn 1";
const LIBRARY: &str = "#!lua name=l
    redis.register_function{function_name='reads', callback=function() return 1 end, flags={'no-writes'}}
    redis.register_function('writes', function() return 2 end)";

#[test]
fn a_write_pause_blocks_only_possible_writes_and_reports_them_as_blocked() {
    let fixture = Fixture::new(&[]);
    let (admin, client) = (&mut fixture.connect(), &mut fixture.connect());
    admin.call(&["FUNCTION", "LOAD", LIBRARY]).unwrap();
    query(admin, "CLIENT PAUSE 600000 WRITE");
    assert_eq!(
        render(client.call(&["EVAL", READ_ONLY_SCRIPT, "0"]).unwrap()),
        "1"
    );
    let by_digest = format!(
        "EVALSHA {} 0",
        render(admin.call(&["SCRIPT", "LOAD", READ_ONLY_SCRIPT]).unwrap())
    );
    assert_eq!(
        pipe(
            client,
            &[
                "MULTI",
                &by_digest,
                "FCALL reads 0",
                "EXEC",
                "SET k",
                "FUNCTION LOAD"
            ],
            6
        )[3..],
        [
            "[1 1]",
            "ERR wrong number of arguments for 'set' command",
            "ERR wrong number of arguments for 'function|load' command"
        ]
    );

    let id = query(client, "CLIENT ID");
    pipe(client, &["FCALL writes 0"], 0);
    wait_for("the pause", || info_number(admin, "blocked_clients") == 1);
    let line = query(admin, &format!("CLIENT LIST ID {id}"));
    assert!(
        line.contains(" flags=b ") && line.contains(" cmd=fcall "),
        "{line}"
    );
    assert_eq!(query(admin, &format!("CLIENT UNBLOCK {id}")), "0");
    query(admin, "CLIENT UNPAUSE");
    assert_eq!(receive_text(client), "2");
    assert_eq!(info_number(admin, "blocked_clients"), 0);
}
