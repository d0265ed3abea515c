//! Executes client requests without a running node, because many arguments are parsed only when their command runs.

use std::cell::LazyCell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use trilith_cluster::ring::Mode;
use trilith_frontend::{Handshake, acknowledged_offset};
use trilith_redis::command::{
    Command, Cursors, Parsed, Position, PubSubMessage, Reply, SCAN_ISSUERS, SessionCommand,
    issuer_of, parse, subcommand,
};
use trilith_session::access::{Users, UsersStatus, default_user_rules};
use trilith_session::clients::Origin;
use trilith_session::pubsub::EventClasses;
use trilith_session::{Client, Host, HostAction, Hub, Settings};

use crate::keyspace::{KEYSPACES, NOW_MS, is_long_string, run_intact};

/// A host whose time and randomness are constant, so that every input is reproducible.
#[derive(Debug)]
struct FixedHost;

impl Host for FixedHost {
    fn monotonic(&self) -> Duration {
        Duration::from_secs(1)
    }

    fn unix_time(&self) -> Duration {
        Duration::from_millis(NOW_MS)
    }

    fn fill_random(&self, bytes: &mut [u8]) -> bool {
        bytes.fill(7);
        true
    }
}

/// Creates the shared session state of a server without clients.
pub(crate) fn new_hub() -> Arc<Hub> {
    let settings = Settings {
        max_push_bytes: 1024,
        max_acl_log_len: 16,
        keyspace_events: EventClasses::NONE,
    };
    let hub = Hub::new(Box::new(FixedHost), default_user_rules(b""), settings);
    hub.set_users(UsersStatus::Current, 0, Users::new());
    hub
}

/// Runs requests on one of [`KEYSPACES`]. Returns whether any of them was accepted.
pub(crate) fn run_requests(requests: Vec<Vec<Bytes>>, selector: u8) -> bool {
    let mut keyspace = LazyCell::new(|| KEYSPACES[usize::from(selector) % KEYSPACES.len()].clone());
    let mut client = LazyCell::new(|| {
        let hub = new_hub();
        let entry = hub.connect(Origin::Local("fuzz".into()), -1);
        Client::new(&hub, entry, Mode::Standalone)
    });
    let mut any_accepted = false;
    for mut args in requests {
        any_accepted |= match parse(&mut args) {
            Ok(Parsed::Store(Command::Scan(scan))) => {
                check_cursor(scan.cursor);
                true
            }
            Ok(Parsed::Store(command)) => {
                !command.keys().any(|key| is_long_string(&mut keyspace, key))
                    && run_intact(&mut keyspace, &command) != Reply::WRONG_TYPE
            }
            Ok(Parsed::Session(session)) => is_accepted(&mut client, session, &mut args),
            Err(_) => false,
        };
    }
    any_accepted
}

/// Whether the arguments of a connection or server command are accepted.
fn is_accepted(client: &mut Client, session: SessionCommand, args: &mut [Bytes]) -> bool {
    match session {
        SessionCommand::ReplConf => {
            let reply = Handshake::default().configure(&args[1..]);
            acknowledged_offset(args).is_some() || reply == Some(Reply::OK)
        }
        SessionCommand::Sentinel => subcommand(args).is_ok(),
        SessionCommand::Publish | SessionCommand::SPublish => {
            PubSubMessage::parse(session, args).is_ok()
        }
        _ => !matches!(
            client.handle(session, args),
            HostAction::Reply(Reply::Error(_))
        ),
    }
}

/// Checks that any number decodes as a SCAN cursor, and that its position survives an encode/decode round trip.
fn check_cursor(cursor: u64) {
    let mut cursors = Cursors::default();
    let issuer = issuer_of(cursor).unwrap_or(0) % SCAN_ISSUERS;
    let (range, mut position) = cursors.resolve(cursor);
    if let Position::After { key, .. } = &mut position {
        *key = Some("k".into());
    }
    let next = cursors.issue(issuer, range, position.clone());
    assert_eq!(issuer_of(next), Some(issuer));
    assert_eq!(cursors.resolve(next), (range, position));
}
