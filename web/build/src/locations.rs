//! Simplifies the source locations of panics, which do not compress. A panic in Trilith still names its file and line.

use walrus::{ConstExpr, DataKind, Module, ir::Value};

/// The size of `core::panic::Location`: the address and length of the file's name, the line and the column.
pub const LOCATION_BYTES: usize = 16;

/// Calls `edit` with the address and contents of each segment of static data.
pub fn edit_static_data(module: &mut Module, mut edit: impl FnMut(i32, &mut [u8])) {
    for id in Vec::from_iter(module.data.iter().map(walrus::Data::id)) {
        let segment = module.data.get_mut(id);
        if let DataKind::Active {
            offset: ConstExpr::Value(Value::I32(start)),
            ..
        } = segment.kind
        {
            edit(start, &mut segment.value);
        }
    }
}

/// Removes all columns, and the locations in other crates than the workspace's. Their paths are those of the build machine.
pub fn simplify_locations(module: &mut Module) {
    edit_static_data(module, |start, data| simplify(start as usize, data));
}

fn simplify(start: usize, data: &mut [u8]) {
    let offsets = (0..data.len()).step_by(4);
    let locations = offsets.filter_map(|at| Some((at, file_name_at(start, data, at)?)));
    for (at, name) in Vec::from_iter(locations) {
        data[at + 12..at + LOCATION_BYTES].fill(0);
        if !data[name.clone()].starts_with(b"engine") && !data[name.clone()].starts_with(b"web") {
            // The address stays, as a reference must not be null.
            data[at + 4..at + 12].fill(0);
            data[at..at + 4].copy_from_slice(&(start as u32).to_le_bytes());
            data[name].fill(0);
        }
    }
}

/// If a location is at this offset, returns the offsets of its file's name. Only those names end in `.rs` and a NUL.
fn file_name_at(start: usize, data: &[u8], at: usize) -> Option<std::ops::Range<usize>> {
    let (words, _) = data.get(at..at + LOCATION_BYTES)?.as_chunks();
    let [address, len, line, column] = [0, 1, 2, 3].map(|word| u32::from_le_bytes(words[word]));
    let first = (address as usize).checked_sub(start)?;
    let name = data.get(first..=first + len as usize)?;
    let is_location = name.ends_with(b".rs\0")
        && name.iter().filter(|&&byte| byte == 0).count() == 1
        && (1..100_000).contains(&line)
        && (1..1000).contains(&column);
    is_location.then(|| first..first + len as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(names: &[u8; 24], words: [u32; 12]) -> Vec<u8> {
        [&names[..], words.map(u32::to_le_bytes).as_flattened()].concat()
    }

    #[test]
    fn only_locations_change_and_own_ones_keep_their_line() {
        let names = b"web/a.rs\0/std/b.rs\0text\0";
        let mut actual = data(names, [100, 8, 7, 5, 109, 9, 7, 5, 119, 4, 7, 5]);
        simplify(100, &mut actual);
        let names = b"web/a.rs\0\0\0\0\0\0\0\0\0\0\0text\0";
        let expected = data(names, [100, 8, 7, 0, 100, 0, 0, 0, 119, 4, 7, 5]);
        assert_eq!(actual, expected);
    }
}
