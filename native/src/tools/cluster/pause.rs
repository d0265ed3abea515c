//! `trilith cluster pause`: pauses rebalancing. Moves in progress still finish.

use serde_json::json;

use super::Output;
use super::args::ConnectArgs;
use crate::tools::error::CliError;

pub fn pause(at: &ConnectArgs) -> Result<Output, CliError> {
    let cluster = at.client();
    cluster.execute(&["RING", "MOVING", "PAUSE"], "pausing rebalancing")?;
    Ok(Output {
        text: format!(
            "Rebalancing is paused; moves in progress will finish. To resume: trilith cluster resume --at {}",
            cluster.address
        ),
        json: json!({"paused": true}),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::{FakeCluster, assert_contains, assert_ends_with};

    #[test]
    fn a_rejection_is_reported_with_the_operation() {
        let cluster = FakeCluster::new(3);
        cluster.reject_with("ERR not now");
        let error = pause(&cluster.connect_args()).unwrap_err();
        let address = cluster.address(0);
        let expected = format!("pausing rebalancing failed: {address} replied: ERR not now");
        assert_eq!(error.failure.message, expected);
        cluster.reject_with("ERR unknown command 'RING'");
        let error = pause(&cluster.connect_args()).unwrap_err();
        assert_contains(&error.failure.message, "is not a Trilith cluster node");
    }

    #[test]
    fn an_unknown_outcome_is_not_reported_as_a_failure() {
        let cluster = FakeCluster::new(3);
        cluster.reject_with("UNKNOWN timed out");
        let error = pause(&cluster.connect_args()).unwrap_err();
        assert_ends_with(&error.failure.message, "is unknown: UNKNOWN timed out");
    }
}
