//! MULTI, EXEC and WATCH.

use super::*;

#[test]
fn queued_commands_run_at_exec_and_reply_in_order() {
    let server = Server::new();
    let (mut a, mut b) = (server.connect(), server.connect());
    let reply = a.send("MULTI; SET k 1; ECHO x; INCR k; CLIENT ID");
    assert_eq!(reply, "+QUEUED");
    assert_eq!(b.send("GET k"), "$-1");
    assert_eq!(a.send("EXEC"), "*4 +OK x :2 :1");
    assert_eq!(a.send("EXEC"), "-ERR EXEC without MULTI");
    assert_eq!(a.send("MULTI; INCR k; DISCARD; GET k"), "2");
    assert_eq!(a.send("MULTI; EXEC"), "*0");
}

#[test]
fn a_rejected_command_aborts_the_transaction() {
    let server = Server::new();
    let mut a = server.connect();
    for rejected in ["NOPE", "GET", "SAVE"] {
        assert_starts(a.send(&format!("MULTI; SET k 1; {rejected}")), "-ERR");
        assert_starts(a.send("SET k 2; EXEC"), "-EXECABORT");
        assert_eq!(a.send("GET k"), "$-1");
    }
    let reply = a.send("MULTI; EXEC now");
    assert_starts(reply, "-EXECABORT Transaction discarded because of: wrong");
    assert!(!a.client.is_in_multi());
}

#[test]
fn a_syntax_error_or_a_nested_multi_does_not_abort() {
    let server = Server::new();
    let mut a = server.connect();
    assert_eq!(a.send("MULTI; MULTI"), "-ERR MULTI calls can not be nested");
    assert_starts(a.send("WATCH k"), "-ERR WATCH inside MULTI");
    let reply = a.send("SET k 1 NOPE; INCR k; EXEC");
    assert_eq!(reply, "*2 -ERR syntax error :1");
}

#[test]
fn watching_a_key_again_keeps_its_first_fingerprint() {
    let server = Server::new();
    let (mut a, mut b) = (server.connect(), server.connect());
    assert_eq!(a.send("SET k 1; WATCH k k"), "+OK");
    b.send("SET k 2");
    assert_eq!(a.send("WATCH k; MULTI; INCR k; EXEC"), "*-1");
    assert!(!a.client.has_watches());
    assert_eq!(a.send("MULTI; INCR k; EXEC"), "*1 :3");
}

#[test]
fn a_transaction_holds_its_watches_until_it_is_dropped() {
    let server = Server::new();
    let mut a = server.connect();
    a.send("WATCH k; MULTI");
    let Action::Exec(exec) = a
        .client
        .transact(SessionCommand::Exec, &mut split_args("EXEC"))
    else {
        panic!("expected Action::Exec")
    };
    let transaction = exec.plan::<()>().finish().0.unwrap();
    assert_eq!(transaction.registration_ids().collect::<Vec<_>>(), [7]);
    drop(transaction);
    assert_eq!(Arc::strong_count(&server.registration), 1);
}

#[test]
fn watch_ignores_other_databases_and_ends_with_unwatch() {
    let server = Server::new();
    let (mut a, mut b) = (server.connect(), server.connect());
    a.send("WATCH k");
    b.send("SELECT 1; SET k 1; SELECT 0");
    assert_eq!(a.send("MULTI; PING; EXEC"), "*1 +PONG");
    a.send("WATCH k");
    b.send("SET k 1");
    assert_eq!(a.send("UNWATCH; MULTI; PING; EXEC"), "*1 +PONG");
}

#[test]
fn a_transaction_that_the_store_rejects_has_no_effects() {
    let server = Server::new();
    let (mut a, mut subscriber) = (server.connect(), server.connect());
    subscriber.send("SUBSCRIBE c");
    let transaction = "MULTI; SELECT 1; CLIENT TRACKING ON; SET k 1; PUBLISH c m; EXEC";
    a.send("WATCH k");
    server.connect().send("SET k 0");
    assert_eq!(a.send(transaction), "*-1");
    assert_eq!((a.client.database(), a.client.is_tracking()), (0, false));
    assert_eq!(subscriber.receive(), "");

    assert_eq!(a.send(transaction), "*4 +OK +OK +OK :1");
    assert_eq!((a.client.database(), a.client.is_tracking()), (1, true));
    assert_eq!(subscriber.receive(), "*3 message c m");
    assert_eq!(a.send("SELECT 0; GET k"), "0");
}

#[test]
fn only_commands_before_a_script_are_staged() {
    let server = Server::new();
    let mut a = server.connect();
    a.send("MULTI; FUNCTION FLUSH; EVAL x 0; SCRIPT FLUSH");
    let Action::Exec(exec) = a
        .client
        .transact(SessionCommand::Exec, &mut split_args("EXEC"))
    else {
        panic!("expected Action::Exec")
    };
    let mut plan = exec.plan::<()>();
    let first = plan.next_action(&a.client).unwrap();
    assert!(matches!(
        first,
        PlanAction::Stage(SessionCommand::Function, _)
    ));
    let second = plan.next_action(&a.client).unwrap();
    assert!(matches!(second, PlanAction::Script(_)));
    plan.add_reply(Reply::OK);
    assert!(plan.next_action(&a.client).is_none());
    assert!(plan.finish().1.has_deferred());
}
