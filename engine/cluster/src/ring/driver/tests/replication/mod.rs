//! Tests of membership, forwarding, failover and catch-up.

mod backup;
mod catch_up;
mod cluster;
mod cluster_map;
mod failures;
mod forwarding;
mod joins;
mod large_values;
mod readiness;
mod restarts;
mod standalone;
mod tampering;
