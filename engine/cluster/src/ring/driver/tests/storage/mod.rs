//! Tests of disk space, memory budgets and bulk loading.

mod bulk_load;
mod full_disk;
mod memory;
mod read_ahead;
mod reclaim;
mod reserve;
