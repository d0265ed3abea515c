//! Copies a collection to another key, database or range.

use super::{
    Collection, Context, Damaged, End, Hash, List, Nodes, Saved, Set, SortedSet, Stored, Stream,
    Type,
};
use trilith_store::abort::Abort;

/// The records of a copy of the collection `stored`, and a journal that makes it. `None` if it has over `bytes_max`.
///
/// # Errors
/// Those of `nodes` and `new_id`; `Failed` if `stored` is not a collection of the type `of`.
pub fn copy(
    of: Type,
    nodes: &dyn Nodes,
    from: Context,
    stored: Stored,
    to: Context,
    bytes_max: usize,
    new_id: &mut dyn FnMut() -> Result<u64, Abort>,
) -> Result<Option<Saved>, Abort> {
    let job = Job {
        from,
        stored,
        to,
        bytes_max,
        new_id,
    };
    match of {
        Type::Hash => job.run(|source: &Hash, target| {
            let fields = source.with_deadlines(nodes, source.all(nodes)?)?;
            target.insert_fields(nodes, &fields).map(drop)
        }),
        Type::Set => job.run(|source: &Set, target| {
            source
                .all(nodes)?
                .iter()
                .try_for_each(|member| target.insert(nodes, member).map(drop))
        }),
        Type::List => job.run(|source: &List, target| {
            let elements = source.range(nodes, 0..source.len())?;
            elements
                .iter()
                .try_for_each(|element| target.push(nodes, End::Back, element))
        }),
        Type::SortedSet => job.run(|source: &SortedSet, target| {
            let elements = source.range(nodes, 0..source.len())?;
            elements
                .iter()
                .try_for_each(|(member, score)| target.insert(nodes, member, *score).map(drop))
        }),
        Type::Stream => job.run(|source: &Stream, target| source.copy_to(nodes, target)),
        Type::String => Err(Damaged.into()),
    }
}

struct Job<'a> {
    from: Context,
    stored: Stored,
    to: Context,
    bytes_max: usize,
    new_id: &'a mut dyn FnMut() -> Result<u64, Abort>,
}

impl Job<'_> {
    fn run<C: Collection>(
        self,
        fill: impl FnOnce(&C, &mut C) -> Result<(), Abort>,
    ) -> Result<Option<Saved>, Abort> {
        let source = C::open(self.from, self.stored)?;
        if source.bytes() > self.bytes_max as u64 {
            return Ok(None);
        }
        let mut target = C::new(self.to);
        fill(&source, &mut target)?;
        target.save(self.new_id).map(Some)
    }
}
