//! The `valid-*` inputs. Each reaches a decoder that the numbered seeds miss, and its target must understand it.

mod data;
mod files;
mod peers;

use crate::Outcome;

pub fn write_all() -> Outcome {
    data::write_all()?;
    files::write_all()?;
    peers::write_all()
}

/// Writes an input that consists of the bytes that steer its target, and the rest.
fn write(target: &str, name: &str, how: &[u8], bytes: impl AsRef<[u8]>) -> Outcome {
    crate::write_named(
        target,
        &format!("valid-{name}"),
        &[how, bytes.as_ref()].concat(),
    )
}
