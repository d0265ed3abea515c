//! Writes a string in parts and omits its runs of zeros, so that a sparse bitmap stays sparse.

use std::ops::Range;

use bytes::Bytes;

/// The length of every part of a long string but the last. Equals the extent size, so each part is stored as one chunk.
pub(super) const STRING_PART_BYTES: usize = 64 << 10;

/// The size of the pages in which a sparse extent is stored.
const PAGE_BYTES: usize = 2048;
static ZEROS: [u8; PAGE_BYTES] = [0; PAGE_BYTES];

/// Returns the byte ranges that cover all non-zero data in `part`, or the whole part if most of its pages have data.
pub(crate) fn data_ranges(part: &[u8]) -> Vec<Range<usize>> {
    let (mut ranges, mut data_bytes) = (Vec::<Range<usize>>::new(), 0);
    for (page, start) in part.chunks(PAGE_BYTES).zip((0..).step_by(PAGE_BYTES)) {
        if page == &ZEROS[..page.len()] {
            continue;
        }
        data_bytes += page.len();
        match ranges.last_mut() {
            Some(last) if last.end == start => last.end += page.len(),
            _ => ranges.push(start..start + page.len()),
        }
    }
    if data_bytes > part.len() / 2 {
        return std::iter::once(0..part.len()).collect();
    }
    for range in &mut ranges {
        let data = &part[range.clone()];
        range.start += data.iter().take_while(|&&byte| byte == 0).count();
        range.end -= data.iter().rev().take_while(|&&byte| byte == 0).count();
    }
    ranges
}

/// Generates the SETRANGE commands that create a string under a key that does not exist.
#[derive(Default)]
pub struct StringCommands {
    /// The total length of the parts so far.
    len: usize,
    /// The length of the string after the commands generated so far.
    written_len: usize,
}

impl StringCommands {
    /// Returns the commands for the next part, or for the end of the string if `part` is `None`.
    pub fn commands(&mut self, key: &Bytes, part: Option<&Bytes>) -> Vec<Vec<Bytes>> {
        match part {
            Some(part) => self.add(key, part),
            None => Vec::from_iter(self.finish(key)),
        }
    }

    fn add(&mut self, key: &Bytes, part: &Bytes) -> Vec<Vec<Bytes>> {
        let mut commands = Vec::new();
        for range in data_ranges(part) {
            self.written_len = self.len + range.end;
            // A slice of a few bytes would keep the whole part in memory.
            let data = match range.len() == part.len() {
                true => part.clone(),
                false => Bytes::copy_from_slice(&part[range.clone()]),
            };
            commands.push(set_range(key, self.len + range.start, data));
        }
        self.len += part.len();
        commands
    }

    /// The command that pads the string to its length, if it ends in zeros.
    fn finish(&mut self, key: &Bytes) -> Option<Vec<Bytes>> {
        let written_len = std::mem::replace(&mut self.written_len, self.len);
        (written_len < self.len).then(|| set_range(key, self.len - 1, Bytes::from_static(&[0])))
    }
}

fn set_range(key: &Bytes, offset: usize, data: Bytes) -> Vec<Bytes> {
    let offset = offset.to_string().into();
    vec!["SETRANGE".into(), key.clone(), offset, data]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeros_are_omitted_unless_most_of_a_part_has_data() {
        let mut sparse = vec![0; 8 * PAGE_BYTES];
        for at in [5, PAGE_BYTES + 1, 6 * PAGE_BYTES] {
            sparse[at] = 1;
        }
        let dense = [vec![0; PAGE_BYTES], vec![1; 7 * PAGE_BYTES]].concat();
        let (key, mut string, mut commands) = ("k".into(), StringCommands::default(), Vec::new());
        for part in [sparse, dense, vec![0; 100]] {
            commands.extend(string.add(&key, &part.into()));
        }
        commands.extend(string.finish(&key));
        let offsets = Vec::from_iter(commands.iter().map(|args| args[2].clone()));
        assert_eq!(offsets, ["5", "12288", "16384", "32867"]);
        let lengths = Vec::from_iter(commands.iter().map(|args| args[3].len()));
        assert_eq!(lengths, [2045, 1, 16384, 1]);
    }
}
