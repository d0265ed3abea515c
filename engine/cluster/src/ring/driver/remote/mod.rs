//! Services between the drivers of two nodes: calls, forwarded reads and paged replies.

pub mod calls;
pub mod pages;
pub mod reads;
