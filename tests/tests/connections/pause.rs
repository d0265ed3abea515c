//! CLIENT PAUSE.

use super::trial::{Trial, await_that, hear, info_number, pipe, say, shown};

const READER: &str = "#!lua flags=no-writes\nreturn 1";
const LIBRARY: &str = "#!lua name=l
    redis.register_function{function_name='reads', callback=function() return 1 end, flags={'no-writes'}}
    redis.register_function('writes', function() return 2 end)";

#[test]
fn a_write_pause_holds_only_what_may_write_and_shows_it_as_blocked() {
    let trial = Trial::new(&[]);
    let (admin, client) = (&mut trial.connect(), &mut trial.connect());
    admin.call(&["FUNCTION", "LOAD", LIBRARY]).unwrap();
    say(admin, "CLIENT PAUSE 600000 WRITE");
    assert_eq!(shown(client.call(&["EVAL", READER, "0"]).unwrap()), "1");
    let by_digest = format!(
        "EVALSHA {} 0",
        shown(admin.call(&["SCRIPT", "LOAD", READER]).unwrap())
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

    let id = say(client, "CLIENT ID");
    pipe(client, &["FCALL writes 0"], 0);
    await_that("the pause", || info_number(admin, "blocked_clients") == 1);
    let line = say(admin, &format!("CLIENT LIST ID {id}"));
    assert!(
        line.contains(" flags=b ") && line.contains(" cmd=fcall "),
        "{line}"
    );
    assert_eq!(say(admin, &format!("CLIENT UNBLOCK {id}")), "0");
    say(admin, "CLIENT UNPAUSE");
    assert_eq!(hear(client), "2");
    assert_eq!(info_number(admin, "blocked_clients"), 0);
}
