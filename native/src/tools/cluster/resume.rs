//! `trilith cluster resume`: resumes rebalancing.

use serde_json::json;

use super::Output;
use super::args::ConnectArgs;
use crate::tools::error::CliError;

pub fn resume(at: &ConnectArgs) -> Result<Output, CliError> {
    let cluster = at.client();
    cluster.execute(&["RING", "MOVING", "RESUME"], "resuming rebalancing")?;
    Ok(Output {
        text: format!(
            "Rebalancing resumed. To follow progress: trilith cluster status --watch --at {}",
            cluster.address
        ),
        json: json!({"paused": false}),
    })
}
