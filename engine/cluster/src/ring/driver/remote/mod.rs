//! What the drivers of two nodes do for each other.

pub mod calls;
pub mod pages;
pub mod reads;
