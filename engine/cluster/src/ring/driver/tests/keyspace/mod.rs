//! Tests of expiry, eviction, scans and paged replies.

mod clock;
mod dead_data;
mod eviction;
mod explain;
mod field_expiry;
mod pages;
mod scan;
