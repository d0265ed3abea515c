//! What all handles have in common: the nodes that they changed, their journal, and the start of the header.
//!
//! ```text
//! header = id u64 · changes varint · [0 · detached varint] · next node varint · bytes of all nodes varint · body
//! ```
//!
//! `changes` grows with every command that saves, so that WATCH sees a change of any node in the key's record. The
//! optional part is present from a command that detaches subtrees until the first one after they are pruned.

use bytes::Bytes;

use super::changed::ChangedNodes;
use super::journal::Journal;
use super::run::Run;
use super::{Context, Damaged, Limits, NodeKey, NodeWrites, Nodes, Saved, Stored};
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_varint};
use trilith_store::sorted::sort_long;

/// Node numbers from here on are computed: the buckets of a hash table, or the chunks of a string.
/// Lower ones are handed out in turn, from 1.
pub(super) const FIRST_BUCKET: u64 = 1 << 63;

/// What a changed node takes in memory besides its bytes.
const NODE_BYTES: u64 = 96;
/// What a word takes in the journal besides its bytes.
const WORD_BYTES: usize = 12;

/// See the module. It is boxed, because a command moves its handle several times.
#[derive(Clone, Debug)]
pub(super) struct Buffer {
    context: Context,
    /// `None` until the collection has been saved as a large one.
    id: Option<u64>,
    changes: u64,
    /// The first node of the chain of detached subtrees; 0 for none.
    pub(super) detached: u64,
    /// Whether the handle only prunes, which is no change of the value.
    pub(super) is_pruning: bool,
    next_node: u64,
    /// The first number that this handle handed out.
    first_new_node: u64,
    node_bytes: u64,
    header_bytes: usize,
    changed: ChangedNodes,
    is_changed: bool,
    journal: Journal,
    /// About the length of the journal, whether or not it is kept.
    journal_bytes: usize,
    /// The length of the changed nodes.
    changed_bytes: u64,
    /// The memory that has been charged for the changed nodes and the journal.
    charged_bytes: u64,
}

impl Buffer {
    /// The buffer of a collection that has no nodes.
    #[inline]
    pub(super) fn new(context: Context) -> Box<Self> {
        // Allocating first lets the fields be written in place.
        Box::write(
            Box::new_uninit(),
            Self {
                context,
                id: None,
                changes: 0,
                detached: 0,
                is_pruning: false,
                next_node: 1,
                first_new_node: 1,
                node_bytes: 0,
                header_bytes: 0,
                changed: ChangedNodes::default(),
                is_changed: false,
                journal: Journal::default(),
                journal_bytes: 0,
                changed_bytes: 0,
                charged_bytes: 0,
            },
        )
    }

    /// The buffer of a large collection, and the type's own part of the header.
    #[inline]
    pub(super) fn open(context: Context, header: &[u8]) -> Result<(Box<Self>, Decoder<'_>), Abort> {
        let mut decoder = Decoder::new(header);
        let mut buffer = Self::new(context);
        buffer.id = Some(decoder.u64().ok_or(Damaged)?);
        buffer.changes = read_count(&mut decoder)?;
        buffer.next_node = read_count(&mut decoder)?;
        if buffer.next_node == 0 {
            buffer.detached = read_count(&mut decoder)?;
            buffer.next_node = read_count(&mut decoder)?;
        }
        buffer.first_new_node = buffer.next_node;
        buffer.node_bytes = read_count(&mut decoder)?;
        buffer.header_bytes = header.len();
        Ok((buffer, decoder))
    }

    pub(super) fn key(&self) -> &Bytes {
        &self.context.key
    }

    pub(super) fn limits(&self) -> Limits {
        self.context.limits
    }

    pub(super) fn is_legacy(&self) -> bool {
        self.context.is_legacy
    }

    pub(super) fn has_stand_ins(&self) -> bool {
        self.context.has_stand_ins
    }

    pub(super) fn seed(&self) -> u64 {
        self.context.seed
    }

    /// The bytes of all nodes.
    pub(super) fn node_bytes(&self) -> u64 {
        self.node_bytes
    }

    pub(super) fn changed_nodes(&self) -> usize {
        self.changed.len()
    }

    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    pub(super) fn mark_changed(&mut self) {
        self.is_changed = true;
    }

    /// Charges for what the handle has grown by. Every change is journaled, and that calls this.
    pub(super) fn charge(&mut self, nodes: &dyn Nodes) -> Result<(), Abort> {
        let held =
            self.changed_bytes + NODE_BYTES * self.changed.len() as u64 + self.journal_bytes as u64;
        let growth = held.saturating_sub(self.charged_bytes);
        self.charged_bytes += growth;
        nodes.charge(growth)
    }

    /// Marks the collection as changed by a command that takes so many bytes in the journal.
    fn note_change(&mut self, nodes: &dyn Nodes, bytes: usize) -> Result<(), Abort> {
        self.mark_changed();
        self.journal_bytes += bytes;
        self.charge(nodes)
    }

    /// Records a change as the command `name key arguments`, which has at most three arguments.
    pub(super) fn journal(
        &mut self,
        nodes: &dyn Nodes,
        name: &str,
        arguments: &[&[u8]],
    ) -> Result<(), Abort> {
        let mut words = [name.as_bytes(), &self.context.key, &[], &[], &[]];
        let words = &mut words[..2 + arguments.len()];
        words[2..].copy_from_slice(arguments);
        if self.context.journals {
            self.journal.push(words);
        }
        let bytes = journal_bytes(words);
        self.note_change(nodes, bytes)
    }

    /// Records a change as the command of these words.
    pub(super) fn journal_words(
        &mut self,
        nodes: &dyn Nodes,
        words: &[impl AsRef<[u8]>],
    ) -> Result<(), Abort> {
        self.note_change(nodes, journal_bytes(words))?;
        if self.context.journals {
            self.journal.push(words);
        }
        Ok(())
    }

    /// Records a change as more arguments of the variadic command `name key`.
    pub(super) fn journal_variadic(
        &mut self,
        nodes: &dyn Nodes,
        name: &'static str,
        arguments: &[&[u8]],
    ) -> Result<(), Abort> {
        // The key is written once, and again whenever the command is full.
        self.journal_bytes += match self.is_changed {
            true => self.key().len() / 512,
            false => self.key().len(),
        };
        self.note_change(nodes, journal_bytes(arguments))?;
        if self.context.journals {
            self.journal.extend(name, &self.context.key, arguments);
        }
        Ok(())
    }

    fn node_key(&self, node: u64) -> Option<NodeKey> {
        Some(NodeKey {
            home: self.context.home,
            collection: self.id?,
            node,
        })
    }

    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn read(&self, nodes: &dyn Nodes, number: u64) -> Result<Bytes, Abort> {
        match self.changed.get(number) {
            Some(changed) => Ok(changed.clone().ok_or(Damaged)?),
            None => nodes.node(self.node_key(number).ok_or(Damaged)?),
        }
    }

    /// Reads a node that need not exist.
    pub(super) fn find(&self, nodes: &dyn Nodes, number: u64) -> Result<Option<Bytes>, Abort> {
        match self.changed.get(number) {
            Some(changed) => Ok(changed.clone()),
            None => self
                .node_key(number)
                .map_or(Ok(None), |key| nodes.find(key)),
        }
    }

    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn read_run(&self, nodes: &dyn Nodes, number: u64) -> Result<Run, Abort> {
        Ok(Run::decode(self.read(nodes, number)?)?)
    }

    /// Has one halt load all of these nodes. A single node is left to its read.
    pub(super) fn prefetch(
        &self,
        nodes: &dyn Nodes,
        numbers: impl IntoIterator<Item = u64>,
    ) -> Result<(), Abort> {
        let numbers = numbers.into_iter();
        if at_most_one(&numbers) {
            return Ok(());
        }
        let stored = numbers.filter(|&number| self.changed.get(number).is_none());
        let mut keys: Vec<_> = stored.filter_map(|number| self.node_key(number)).collect();
        sort_long(&mut keys, |a, b| a.node.cmp(&b.node));
        keys.dedup();
        nodes.prefetch(&keys)
    }

    /// See [`Nodes::hint`].
    pub(super) fn hint(&self, nodes: &dyn Nodes, numbers: [u64; 2]) {
        if let [Some(one), Some(other)] = numbers.map(|number| self.node_key(number)) {
            nodes.hint([one, other]);
        }
    }

    /// Writes a new node and returns its number.
    pub(super) fn add(&mut self, bytes: Bytes) -> u64 {
        let number = self.next_node;
        self.next_node += 1;
        self.replace(number, 0, bytes);
        number
    }

    pub(super) fn replace(&mut self, number: u64, old_len: usize, bytes: Bytes) {
        self.node_bytes = self.node_bytes.saturating_sub(old_len as u64) + bytes.len() as u64;
        self.changed_bytes += bytes.len() as u64;
        let old = self.changed.insert(number, Some(bytes));
        self.release(old);
    }

    pub(super) fn remove(&mut self, number: u64, old_len: usize) {
        self.node_bytes = self.node_bytes.saturating_sub(old_len as u64);
        // A node that was never stored needs no tombstone.
        let old = if self.id.is_none() || (self.first_new_node..FIRST_BUCKET).contains(&number) {
            self.changed.remove(number)
        } else {
            self.changed.insert(number, None)
        };
        self.release(old);
    }

    /// Drops the change of a node that has changed again.
    fn release(&mut self, old: Option<Option<Bytes>>) {
        self.changed_bytes -= old.flatten().map_or(0, |bytes| bytes.len() as u64);
    }

    /// Gives up the id, which leaves all nodes to the background sweep.
    pub(super) fn abandon_nodes(&mut self) {
        self.id = None;
        self.detached = 0;
        self.node_bytes = 0;
        self.changed = ChangedNodes::default();
        self.changed_bytes = 0;
    }

    /// Whether a command may rebuild the collection from the elements that it keeps. Their size `by_mean` is not enough to
    /// tell, as they may be the few long ones.
    pub(super) fn may_rebuild(
        &self,
        by_mean: u64,
        overflow_bytes: impl FnOnce() -> Result<u64, Abort>,
    ) -> Result<bool, Abort> {
        let max_bytes = self.limits().step_bytes() / 4;
        Ok(self.is_legacy() || (by_mean <= max_bytes && overflow_bytes()? <= max_bytes))
    }

    /// Takes the changed nodes, which the caller stores under this id before the handle reads any.
    pub(super) fn take_changed(&mut self, id: u64) -> NodeWrites {
        (self.id, self.first_new_node, self.changed_bytes) = (Some(id), self.next_node, 0);
        self.changed.take_sorted()
    }

    /// Saves a packed collection. An empty run removes the key.
    pub(super) fn save_packed(mut self: Box<Self>, run: Run) -> Saved {
        Saved {
            record: (!run.is_empty()).then(|| Stored {
                bytes: run.into_bytes(),
                is_large: false,
            }),
            nodes: Vec::new(),
            journal: self.journal.finish(),
            journal_bytes: self.journal_bytes,
        }
    }

    /// Saves a large collection. `body` appends the type's own part of the header.
    pub(super) fn save_large(
        mut self: Box<Self>,
        new_id: &mut dyn FnMut() -> Result<u64, Abort>,
        body: impl FnOnce(&mut Vec<u8>),
    ) -> Result<Saved, Abort> {
        let id = self.id.map_or_else(new_id, Ok)?;
        let mut header = Vec::with_capacity(self.header_bytes + 160);
        header.extend_from_slice(&id.to_le_bytes());
        put_varint(&mut header, self.changes + u64::from(!self.is_pruning));
        if self.detached != 0 || self.is_pruning {
            header.push(0);
            put_varint(&mut header, self.detached);
        }
        for number in [self.next_node, self.node_bytes] {
            put_varint(&mut header, number);
        }
        body(&mut header);
        Ok(Saved {
            record: Some(Stored {
                bytes: header.into(),
                is_large: true,
            }),
            nodes: self.changed.take_sorted(),
            journal: self.journal.finish(),
            journal_bytes: self.journal_bytes,
        })
    }
}

/// If a header has the optional part: the bytes before that, which pruning leaves alone, and whether anything is left to
/// prune.
#[inline]
pub(crate) fn detached_in(header: &[u8]) -> Option<(&[u8], bool)> {
    let mut decoder = Decoder::new(header);
    decoder.u64().and(decoder.varint())?;
    match decoder.rest() {
        rest @ [0, first, ..] => Some((&header[..header.len() - rest.len()], *first != 0)),
        _ => None,
    }
}

fn journal_bytes(words: &[impl AsRef<[u8]>]) -> usize {
    let lengths = words.iter().map(|word| word.as_ref().len() + WORD_BYTES);
    lengths.sum()
}

/// Reads a varint that is small enough for sums of a few not to overflow.
#[inline]
pub(super) fn read_count(decoder: &mut Decoder<'_>) -> Result<u64, Damaged> {
    decoder
        .varint()
        .filter(|&count| count < 1 << 56)
        .ok_or(Damaged)
}

/// Whether there are too few items for a prefetch to save a halt.
pub(super) fn at_most_one(items: &impl Iterator) -> bool {
    matches!(items.size_hint().1, Some(0 | 1))
}
