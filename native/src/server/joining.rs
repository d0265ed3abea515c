//! How a node begins: it founds a cluster, or finds the one that it is to join.

use std::time::{Duration, Instant};

use trilith::ErrorKind;
use trilith::ring::driver::StartMode;
use trilith::ring::{Mode, NodeId};

use super::config::{Membership, Switch};
use crate::bus::{Bus, Found, PORT_OFFSET, bus_address};
use crate::failure::Failure;

/// How often, and how long after each other, a node that joins asks contacts that do not answer before it gives up.
const ATTEMPTS: u32 = 20;
const ATTEMPT_EVERY: Duration = Duration::from_millis(500);

/// How often a node that waits for others to start says so.
const MENTION_EVERY: Duration = Duration::from_secs(30);

/// What a node does whose store belongs to no cluster; `founding` is to found one. Also returns the mode of
/// the cluster that it joins.
pub async fn begin(
    bus: &Bus,
    membership: &Membership,
    founding: &StartMode,
) -> Result<(StartMode, Option<Mode>), Failure> {
    let contacts = membership.contacts();
    if contacts.is_empty() {
        return Ok((founding.clone(), None));
    }
    let may_found = membership.founder == Switch::Yes;
    let mut attempts = 0;
    let mut mentioned: Option<Instant> = None;
    loop {
        let round = ask(bus, &contacts).await;
        if let Some((member, mode)) = round.member {
            let contacts = vec![member];
            return Ok((StartMode::Join { contacts }, Some(mode)));
        }
        if may_found && round.failures.is_empty() {
            tracing::info!("bootstrapping a new cluster: none of the --join nodes belongs to one");
            return Ok((founding.clone(), None));
        }
        // A node that is new itself will know more in a moment, and a founder must not guess.
        if !may_found && round.new == 0 {
            attempts += 1;
            let is_refused = |failure: &trilith::Error| failure.kind() != ErrorKind::Failed;
            if attempts == ATTEMPTS || round.failures.iter().all(is_refused) {
                return Err(nobody(&round, membership));
            }
        }
        if mentioned.is_none_or(|mentioned| mentioned.elapsed() >= MENTION_EVERY) {
            mentioned = Some(Instant::now());
            mention(&round, may_found);
        }
        tokio::time::sleep(ATTEMPT_EVERY).await;
    }
}

/// What the contacts have said.
#[derive(Default)]
struct Round {
    /// One that belongs to a cluster, and its mode.
    member: Option<(NodeId, Mode)>,
    /// How many belong to none yet.
    new: usize,
    failures: Vec<trilith::Error>,
}

async fn ask(bus: &Bus, contacts: &[String]) -> Round {
    let mut round = Round::default();
    for contact in contacts {
        match bus.look_at(contact).await {
            Ok(Found::Member(node, mode)) => {
                round.member = Some((node, mode));
                break;
            }
            Ok(Found::New(_)) => round.new += 1,
            Ok(Found::Itself) => {}
            Err(error) => round.failures.push(error),
        }
    }
    round
}

fn mention(round: &Round, may_found: bool) {
    let why = round.failures.iter().map(trilith::Error::detail);
    let why = why.collect::<Vec<_>>().join("; ");
    if may_found {
        tracing::info!(
            why,
            "waiting for every --join node to reply before bootstrapping, in case one already belongs to a cluster"
        );
    } else if round.new > 0 {
        tracing::info!(
            "waiting for a cluster: the --join nodes are also new; a node with --founder yes bootstraps it once all of \
             its --join nodes are running; if there is no such node, start one with that flag or without --join"
        );
    } else {
        tracing::info!(why, "waiting for a --join node to become reachable");
    }
}

fn nobody(round: &Round, membership: &Membership) -> Failure {
    let failure = round.failures.first();
    let why = failure.map_or("--join lists only this node", trilith::Error::detail);
    let contacts = membership.contacts();
    let is_rejected = failure.is_some_and(|failure| failure.kind() == ErrorKind::Invalid)
        && contacts.iter().all(|contact| bus_address(contact).is_ok());
    let remedy = match is_rejected {
        // A rejection carries its own advice.
        true => "correct this, then start the node again".to_owned(),
        false => format!(
            "--join takes the host and client port of another running node, not its cluster bus port; check the \
             address, and that the bus port (client port + {PORT_OFFSET}) is reachable"
        ),
    };
    Failure::new(format!("cannot join the cluster: {why}"), remedy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::tests::config;

    #[test]
    fn a_malformed_join_address_is_reported_without_the_error_chain() {
        let round = Round {
            failures: vec![bus_address("127.0.0.1").unwrap_err()],
            ..Round::default()
        };
        let failure = nobody(&round, &config(&["--join", "127.0.0.1"]).membership);
        let what = "cannot join the cluster: \"127.0.0.1\" is not HOST:PORT";
        assert_eq!(failure.what, what);
        assert!(failure.remedy.contains("client port"), "{failure}");
    }
}
