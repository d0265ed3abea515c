//! Copies a collection to another key, database or range.

use super::{
    Chunks, Collection, Context, Corrupt, End, Hash, List, SavedChanges, Set, SortedSet,
    StoredValue, Stream, Type,
};
use trilith_store::abort::Abort;

/// Copies the collection `stored`. Returns the copy's records and journal, or `None` if the source exceeds `max_bytes`.
///
/// # Errors
/// Any error from `chunks` or `new_id`; `Failed` if `stored` is not a collection of type `kind`.
pub fn copy(
    kind: Type,
    chunks: &dyn Chunks,
    from: Context,
    stored: StoredValue,
    to: Context,
    max_bytes: usize,
    new_id: &mut dyn FnMut() -> Result<u64, Abort>,
) -> Result<Option<SavedChanges>, Abort> {
    let task = CopyTask {
        from,
        stored,
        to,
        max_bytes,
        new_id,
    };
    match kind {
        Type::Hash => task.run(|source: &Hash, target| {
            let fields = source.with_deadlines(chunks, source.all(chunks)?)?;
            target.insert_fields(chunks, &fields).map(drop)
        }),
        Type::Set => task.run(|source: &Set, target| {
            source
                .all(chunks)?
                .iter()
                .try_for_each(|member| target.insert(chunks, member).map(drop))
        }),
        Type::List => task.run(|source: &List, target| {
            let elements = source.range(chunks, 0..source.len())?;
            elements
                .iter()
                .try_for_each(|element| target.push(chunks, End::Back, element))
        }),
        Type::SortedSet => task.run(|source: &SortedSet, target| {
            let elements = source.range(chunks, 0..source.len())?;
            elements
                .iter()
                .try_for_each(|(member, score)| target.insert(chunks, member, *score).map(drop))
        }),
        Type::Stream => task.run(|source: &Stream, target| source.copy_to(chunks, target)),
        Type::String => Err(Corrupt.into()),
    }
}

struct CopyTask<'a> {
    from: Context,
    stored: StoredValue,
    to: Context,
    max_bytes: usize,
    new_id: &'a mut dyn FnMut() -> Result<u64, Abort>,
}

impl CopyTask<'_> {
    fn run<C: Collection>(
        self,
        fill: impl FnOnce(&C, &mut C) -> Result<(), Abort>,
    ) -> Result<Option<SavedChanges>, Abort> {
        let source = C::open(self.from, self.stored)?;
        if source.bytes() > self.max_bytes as u64 {
            return Ok(None);
        }
        let mut target = C::new(self.to);
        fill(&source, &mut target)?;
        target.save(self.new_id).map(Some)
    }
}
