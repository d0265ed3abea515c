//! The `valid-*` inputs. Each reaches a decoder that the numbered seeds miss, and its target must accept it.

mod data;
mod files;
mod peers;

use crate::SeedResult;

pub fn write_all() -> SeedResult {
    data::write_all()?;
    files::write_all()?;
    peers::write_all()
}

/// Writes an input that consists of the target's selector bytes followed by `bytes`.
fn write(target: &str, name: &str, selector: &[u8], bytes: impl AsRef<[u8]>) -> SeedResult {
    let input = [selector, bytes.as_ref()].concat();
    crate::write_named(target, &format!("valid-{name}"), &input)
}
