//! Prevents the source's FAILOVER from choosing this process, which cannot become a primary.
//!
//! FAILOVER chooses the first replica that has acknowledged exactly the source's offset, so this process acknowledges one
//! byte less. WAIT still counts it, because the source appends an acknowledgement request after the writes that it waits
//! for.

use super::output::Output;
use super::source::Info;

/// The advice for a failover that cannot complete.
pub const REMEDY: &str = "run FAILOVER ABORT on the source";

/// Adjusts acknowledged offsets so that FAILOVER does not choose this process, and warns of stuck failovers.
#[derive(Default)]
pub struct FailoverGuard {
    acks_exact_offset: bool,
    has_warned: bool,
}

impl FailoverGuard {
    /// Returns the offset to acknowledge.
    pub fn acknowledgement(&self, applied: u64) -> u64 {
        applied.saturating_sub((!self.acks_exact_offset).into())
    }

    /// Updates the guard from the source's INFO, and warns once about a stuck failover.
    pub fn update(&mut self, info: &Info, output: &mut Output) {
        // Acknowledge exact offsets if the source is shutting down, as it waits for them, or if it has no FAILOVER command.
        self.acks_exact_offset = match field(info, "master_failover_state") {
            Some(state) => state == "no-failover" && info.contains_key("shutdown_in_milliseconds"),
            None => true,
        };
        let stuck = stuck_reason(info);
        if let Some(reason) = stuck.filter(|_| !self.has_warned) {
            let text = format!("Warning: {reason}. To resume them, {REMEDY}.");
            output.message("failover", &text);
        }
        self.has_warned = stuck.is_some();
    }
}

fn field<'a>(info: &'a Info, name: &str) -> Option<&'a str> {
    info.get(name).map(String::as_str)
}

/// Returns the reason why the source's failover cannot complete, if any. This process announces no port, so the source
/// lists it with port 0.
pub fn stuck_reason(info: &Info) -> Option<&'static str> {
    let is_promotable = |(name, value): (&String, &String)| {
        name.starts_with("slave") && value.contains(",port=") && !value.contains(",port=0,")
    };
    match field(info, "master_failover_state")? {
        "failover-in-progress" if field(info, "master_port") == Some("0") => Some(
            "the source's FAILOVER has chosen trilith follow, which cannot become a primary, and writes are paused",
        ),
        "waiting-for-sync" if !info.iter().any(is_promotable) => Some(
            "the source's FAILOVER has no replica that can become a primary, and writes are paused",
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failover_without_a_server_to_promote_is_stuck() {
        let (follower, server) = ("ip=a,port=0,state=online", "ip=a,port=7,state=online");
        for (state, name, value, is_stuck) in [
            ("failover-in-progress", "master_port", "0", true),
            ("failover-in-progress", "master_port", "7", false),
            ("waiting-for-sync", "slave0", follower, true),
            ("waiting-for-sync", "slave0", server, false),
            ("no-failover", "slave0", follower, false),
        ] {
            let info = Info::from([
                ("master_failover_state".into(), state.into()),
                (name.into(), value.into()),
            ]);
            assert_eq!(stuck_reason(&info).is_some(), is_stuck, "{info:?}");
        }
    }
}
