//! A map from keys to values, packed or in a hash table: what hashes, sets and sorted sets have in common.

use bytes::Bytes;

use super::buffer::{Buffer, at_most_one};
use super::overflow::Contents;
use super::run::{Entry, Run, same};
use super::table::Table;
use super::{Context, Damaged, NoNodes, Nodes, Pager, Picks, Saved, Stored, page_len};
use trilith_store::abort::Abort;
use trilith_store::codec::Decoder;
use trilith_store::random::Random;

#[derive(Clone, Debug)]
pub(super) enum Layout {
    /// Each type has its own order of the entries, and so its own insertion.
    Packed(Run),
    Large(Table),
}

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct Map {
    pub(super) buffer: Box<Buffer>,
    pub(super) layout: Layout,
}

/// The entry of `key` in a packed map.
#[cfg_attr(not(target_family = "wasm"), inline(always))]
pub(super) fn find<'a>(run: &'a Run, key: &[u8]) -> Result<Option<Entry<'a>>, Damaged> {
    let (_, position) = run.skip_while(|_, stored| !same(stored.bytes, key))?;
    run.entry_after(position)
}

impl Map {
    pub(super) fn new(context: Context) -> Self {
        Self {
            buffer: Buffer::new(context),
            layout: Layout::Packed(Run::default()),
        }
    }

    /// `rest` reads what follows the table in a header.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn open(
        context: Context,
        stored: Stored,
        rest: impl FnOnce(&mut Decoder<'_>) -> Result<(), Damaged>,
    ) -> Result<Self, Abort> {
        if !stored.is_large {
            let layout = Layout::Packed(Run::decode(stored.bytes)?);
            return Ok(Self {
                buffer: Buffer::new(context),
                layout,
            });
        }
        let (buffer, mut decoder) = Buffer::open(context, &stored.bytes)?;
        let layout = Layout::Large(Table::decode(&mut decoder)?);
        rest(&mut decoder)?;
        Ok(Self { buffer, layout })
    }

    /// `rest` writes what follows the table in a header.
    pub(super) fn save(
        self,
        new_id: &mut dyn FnMut() -> Result<u64, Abort>,
        rest: impl FnOnce(&mut Vec<u8>),
    ) -> Result<Saved, Abort> {
        match self.layout {
            Layout::Packed(run) => Ok(self.buffer.save_packed(run)),
            Layout::Large(table) if table.len() == 0 => Ok(self.buffer.save_packed(Run::default())),
            Layout::Large(table) => self.buffer.save_large(new_id, |header| {
                table.encode(header);
                rest(header);
            }),
        }
    }

    pub(super) fn len(&self) -> u64 {
        match &self.layout {
            Layout::Packed(run) => run.len() as u64,
            Layout::Large(table) => table.len(),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        match &self.layout {
            Layout::Packed(run) => run.size() as u64,
            Layout::Large(_) => self.buffer.node_bytes(),
        }
    }

    pub(super) fn is_large(&self) -> bool {
        matches!(self.layout, Layout::Large(_))
    }

    /// Moves the entries of a packed map that is over the limit into a table, and returns them if it did.
    pub(super) fn unpack_if_full(&mut self) -> Result<Option<Run>, Abort> {
        self.unpack_unless_room(0)
    }

    /// The same for a record that has `other_bytes` besides the map.
    pub(super) fn unpack_unless_room(&mut self, other_bytes: usize) -> Result<Option<Run>, Abort> {
        let run = match &mut self.layout {
            Layout::Packed(run) if run.size() + other_bytes > self.buffer.limits().packed_bytes => {
                std::mem::take(run)
            }
            _ => return Ok(None),
        };
        let mut table = Table::new(&mut self.buffer);
        for entry in run.entries() {
            let Entry { key, value, .. } = entry?;
            table.insert(&NoNodes, &mut self.buffer, key.bytes, value.bytes)?;
        }
        self.layout = Layout::Large(table);
        Ok(Some(run))
    }

    pub(super) fn contains(&self, nodes: &dyn Nodes, key: &[u8]) -> Result<bool, Abort> {
        match &self.layout {
            Layout::Packed(run) => Ok(find(run, key)?.is_some()),
            Layout::Large(table) => table.contains(nodes, &self.buffer, key),
        }
    }

    pub(super) fn get(&self, nodes: &dyn Nodes, key: &[u8]) -> Result<Option<Bytes>, Abort> {
        match &self.layout {
            Layout::Packed(run) => {
                Ok(find(run, key)?.map(|entry| run.bytes().slice_ref(entry.value.bytes)))
            }
            Layout::Large(table) => table.get(nodes, &self.buffer, key),
        }
    }

    /// Removes `key` and journals that as `command`. Returns whether it was there.
    pub(super) fn remove(
        &mut self,
        nodes: &dyn Nodes,
        command: &'static str,
        key: &[u8],
    ) -> Result<bool, Abort> {
        let was_there = match &mut self.layout {
            Layout::Packed(run) => match find(run, key)? {
                Some(old) => {
                    *run = run.splice(old.span, &[]);
                    true
                }
                None => false,
            },
            Layout::Large(table) => table.remove(nodes, &mut self.buffer, key)?,
        };
        if was_there {
            self.buffer.journal_variadic(nodes, command, &[key])?;
        }
        Ok(was_there)
    }

    pub(super) fn prefetch(
        &self,
        nodes: &dyn Nodes,
        keys: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Abort> {
        let keys = keys.into_iter();
        match &self.layout {
            Layout::Large(table) if !at_most_one(&keys) => {
                table.prefetch(nodes, &self.buffer, keys)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn all(&self, nodes: &dyn Nodes) -> Result<Vec<(Bytes, Bytes)>, Abort> {
        match &self.layout {
            Layout::Packed(run) => {
                let mut contents = Contents::for_len(nodes, 0)?;
                contents.push_all(nodes, run)?;
                contents.finish(nodes, &self.buffer)
            }
            Layout::Large(table) => {
                table.page(nodes, &self.buffer, &mut Pager::default(), u64::MAX)
            }
        }
    }

    /// Visits the keys and values of a packed map. False if it is large.
    pub(super) fn visit_packed(&self, mut visit: impl FnMut(&[u8], &[u8])) -> Result<bool, Abort> {
        let Layout::Packed(run) = &self.layout else {
            return Ok(false);
        };
        for entry in run.entries() {
            let entry = entry?;
            visit(entry.key.bytes, entry.value.bytes);
        }
        Ok(true)
    }

    pub(super) fn page(
        &self,
        nodes: &dyn Nodes,
        pager: &mut Pager,
    ) -> Result<Vec<(Bytes, Bytes)>, Abort> {
        match &self.layout {
            Layout::Packed(_) if pager.bucket > 0 => Ok(Vec::new()),
            Layout::Packed(_) => self.all(nodes).inspect(|_| pager.bucket = 1),
            Layout::Large(table) => table.page(
                nodes,
                &self.buffer,
                pager,
                page_len(self.bytes(), self.len()),
            ),
        }
    }

    pub(super) fn scan(
        &self,
        nodes: &dyn Nodes,
        cursor: u64,
        count: usize,
    ) -> Result<(u64, Vec<(Bytes, Bytes)>), Abort> {
        match &self.layout {
            Layout::Packed(_) => Ok((0, self.all(nodes)?)),
            Layout::Large(table) => table.scan(nodes, &self.buffer, cursor, count),
        }
    }

    pub(super) fn random(
        &self,
        nodes: &dyn Nodes,
        random: &mut Random,
        count: usize,
        picks: Picks,
    ) -> Result<Vec<(Bytes, Bytes)>, Abort> {
        let run = match &self.layout {
            Layout::Packed(run) => run,
            Layout::Large(table) => return table.random(nodes, &self.buffer, random, count, picks),
        };
        if count != 1 || run.is_empty() {
            return picks.among(nodes, self.all(nodes)?, random, count);
        }
        let mut contents = Contents::for_len(nodes, 1)?;
        contents.push(run, run.entry(random.index(run.len()))?)?;
        contents.finish(nodes, &self.buffer)
    }
}
