//! Keeps the source's FAILOVER from choosing this process, which cannot become a primary.
//!
//! FAILOVER chooses the first replica that has acknowledged exactly the source's offset, so one byte less is acknowledged.
//! WAIT still counts this replica, because the source appends a request for acknowledgements to the writes that it waits for.

use trilith::sorted::SortedMap;

use super::output::Output;

/// What to do about a failover that cannot complete.
pub const REMEDY: &str = "run FAILOVER ABORT on the source";

/// The fields of the source's INFO.
type Info = SortedMap<String, String>;

/// See the module.
#[derive(Default)]
pub struct Guard {
    is_exact: bool,
    has_warned: bool,
}

impl Guard {
    /// The offset to acknowledge.
    pub fn acknowledgement(&self, applied: u64) -> u64 {
        applied.saturating_sub((!self.is_exact).into())
    }

    /// Reports a failover that is stuck, once.
    pub fn observe(&mut self, info: &Info, output: &mut Output) {
        // A source that shuts down waits for exact acknowledgements, and one without FAILOVER may as well get them.
        self.is_exact = match field(info, "master_failover_state") {
            Some(state) => state == "no-failover" && info.contains_key("shutdown_in_milliseconds"),
            None => true,
        };
        let stuck = why_stuck(info);
        if let Some(why) = stuck.filter(|_| !self.has_warned) {
            output.note(
                "failover",
                &format!("Warning: {why}. To resume them, {REMEDY}."),
            );
        }
        self.has_warned = stuck.is_some();
    }
}

fn field<'a>(info: &'a Info, name: &str) -> Option<&'a str> {
    info.get(name).map(String::as_str)
}

/// Why the source's failover cannot complete, if so. This process announces no port, so the source lists it with port 0.
pub fn why_stuck(info: &Info) -> Option<&'static str> {
    let is_server = |(name, value): (&String, &String)| {
        name.starts_with("slave") && value.contains(",port=") && !value.contains(",port=0,")
    };
    match field(info, "master_failover_state")? {
        "failover-in-progress" if field(info, "master_port") == Some("0") => Some(
            "the source's FAILOVER has chosen trilith follow, which cannot become a primary, and writes are paused",
        ),
        "waiting-for-sync" if !info.iter().any(is_server) => Some(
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
        for (state, name, value, is_stuck) in [
            ("failover-in-progress", "master_port", "0", true),
            ("failover-in-progress", "master_port", "7", false),
            (
                "waiting-for-sync",
                "slave0",
                "ip=a,port=0,state=online",
                true,
            ),
            (
                "waiting-for-sync",
                "slave0",
                "ip=a,port=7,state=online",
                false,
            ),
            ("no-failover", "slave0", "ip=a,port=0,state=online", false),
        ] {
            let info = Info::from([
                ("master_failover_state".into(), state.into()),
                (name.into(), value.into()),
            ]);
            assert_eq!(why_stuck(&info).is_some(), is_stuck, "{info:?}");
        }
    }
}
