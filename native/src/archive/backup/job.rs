//! Reads all ranges into files: from one pinned state of a lone node, or each from any node that has it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use trilith::restore::Progress;
use trilith::slot::RANGE_COUNT;
use trilith::sorted::SortedMap;

use super::holders::Holders;
use super::manifest::RangeFile;
use super::previous::{Previous, Taken};
use super::target::{self, Target, cannot_write};
use super::transfer::{self, State, Trouble};
use crate::archive::progress::Bar;
use crate::operate::{Client, Patience, Problem, in_words};

/// How long a range is asked for that no node gives: longer than it takes to elect another leader.
pub const PATIENCE: Duration = Duration::from_secs(30);
/// Between two rounds of asking.
pub const AGAIN: Duration = Duration::from_millis(500);
/// How long a node is waited for.
const OF_NODE: Patience = Patience {
    connect: Duration::from_secs(2),
    answer: Duration::from_secs(30),
};

/// Where a range's file came from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Node,
    Before(Taken),
    /// An earlier attempt at this backup.
    Attempt,
}

/// What the workers share.
pub struct Job<'a> {
    holders: &'a Holders,
    target: &'a Target,
    previous: Option<&'a Previous>,
    queue: Mutex<VecDeque<u32>>,
    done: Mutex<Vec<(RangeFile, Origin)>>,
    failed: Mutex<Option<Problem>>,
    ends: AtomicBool,
    bar: Bar,
}

impl<'a> Job<'a> {
    pub fn new(holders: &'a Holders, target: &'a Target, previous: Option<&'a Previous>) -> Self {
        Self {
            holders,
            target,
            previous,
            queue: Mutex::new((0..u32::from(RANGE_COUNT)).collect()),
            done: Mutex::default(),
            failed: Mutex::default(),
            ends: AtomicBool::new(false),
            bar: Bar::of_ranges("Backing up"),
        }
    }

    /// The file of each range, and where it came from.
    pub fn finish(self) -> Vec<(RangeFile, Origin)> {
        self.done.into_inner()
    }

    /// Reads all ranges from one pinned state of a lone node. False if the node cannot pin them.
    ///
    /// The pin ends with its connection. The next attempt therefore starts again from a new one, and keeps only the
    /// files of ranges that have not changed in between.
    pub fn read_at_one_moment(&self, node: &str) -> Result<bool, Problem> {
        let (mut furthest, mut failing_since) = (0, None);
        loop {
            let why = match self.read_pinned(node) {
                Ok(is_pinned) => return Ok(is_pinned),
                Err(Trouble::Here(problem)) => return Err(problem),
                Err(Trouble::Node(why)) => why,
            };
            let range = self.done.lock().len() as u32;
            if range > furthest {
                (furthest, failing_since) = (range, None);
            }
            if failing_since.get_or_insert_with(Instant::now).elapsed() > PATIENCE {
                return Err(self.nobody_gives(range, &format!("{node}: {why}")));
            }
            self.done.lock().clear();
            thread::sleep(AGAIN);
        }
    }

    fn read_pinned(&self, node: &str) -> Result<bool, Trouble> {
        let mut client = connect(node)?;
        if !transfer::pin_all(&mut client)? {
            return Ok(false);
        }
        for range in 0..u32::from(RANGE_COUNT) {
            let (file, origin) = self.take(range, State::Pinned, &mut client)?;
            self.note(file, origin).map_err(Trouble::Here)?;
        }
        Ok(true)
    }

    /// Reads each range as it is when its turn comes, `parallel` ranges at a time.
    pub fn read_each_range(&self, parallel: u8) -> Result<(), Problem> {
        thread::scope(|scope| {
            for _ in 0..parallel {
                scope.spawn(|| self.work());
            }
        });
        self.failed.lock().take().map_or(Ok(()), Err)
    }

    /// Backs ranges up until none is left, or until one has failed.
    fn work(&self) {
        let mut clients = SortedMap::new();
        while !self.ends.load(Relaxed) {
            let Some(range) = self.queue.lock().pop_front() else {
                return;
            };
            if let Err(problem) = self.range(range, &mut clients) {
                self.failed.lock().get_or_insert(problem);
                self.ends.store(true, Relaxed);
            }
        }
    }

    fn range(&self, range: u32, clients: &mut SortedMap<String, Client>) -> Result<(), Problem> {
        let mut why = "no reachable node has a replica".to_owned();
        let mut failing_since = None;
        while !self.ends.load(Relaxed) {
            for node in self.holders.of(range) {
                match self.take_from(range, &node, clients) {
                    Ok((file, origin)) => return self.note(file, origin),
                    Err(Trouble::Here(problem)) => return Err(problem),
                    Err(Trouble::Node(what)) => {
                        clients.remove(&node);
                        why = format!("{node}: {what}");
                    }
                }
            }
            if failing_since.get_or_insert_with(Instant::now).elapsed() > PATIENCE {
                return Err(self.nobody_gives(range, &why));
            }
            thread::sleep(AGAIN);
            self.holders.look_again();
        }
        Ok(())
    }

    fn take_from(
        &self,
        range: u32,
        node: &str,
        clients: &mut SortedMap<String, Client>,
    ) -> Result<(RangeFile, Origin), Trouble> {
        if !clients.contains_key(node) {
            clients.insert(node.to_owned(), connect(node)?);
        }
        let Some(client) = clients.get_mut(node) else {
            return Err(Trouble::Node("not connected".to_owned()));
        };
        self.take(range, State::Newest, client)
    }

    /// Makes a range's file: from one that has the same keys if there is any, or else from the node.
    fn take(
        &self,
        range: u32,
        state: State,
        client: &mut Client,
    ) -> Result<(RangeFile, Origin), Trouble> {
        let head = transfer::open(client, range, state)?;
        let folder = self.target.folder();
        let earlier = self.target.earlier(range);
        if let Some(file) = earlier.as_ref().filter(|file| file.changed == head.changed)
            && target::has_ending(&file.path(folder), file).unwrap_or(false)
        {
            transfer::close(client)?;
            return Ok((head.of(file), Origin::Attempt));
        }
        if let Some(previous) = self.previous
            && let Some(file) = previous.unchanged(range, head.changed)
        {
            transfer::close(client)?;
            let taken = previous.take(file, folder);
            let taken = taken.map_err(|error| Trouble::Here(cannot_write(folder, &error)))?;
            return Ok((head.of(file), Origin::Before(taken)));
        }
        Ok((transfer::write(client, &head, folder, None)?, Origin::Node))
    }

    fn note(&self, file: RangeFile, origin: Origin) -> Result<(), Problem> {
        self.target.note(&file)?;
        let mut done = self.done.lock();
        done.push((file, origin));
        self.bar.show(Progress {
            bytes: done.len() as u64,
            total_bytes: u64::from(RANGE_COUNT),
            items: done.iter().map(|(file, _)| file.keys).sum(),
        });
        Ok(())
    }

    fn nobody_gives(&self, range: u32, why: &str) -> Problem {
        let done = self.done.lock().len();
        Problem::failed(
            format!("backup failed: cannot read range {range} from any node ({why})"),
            format!(
                "check trilith cluster status, then run the same command again to resume; {done} ranges are \
                 already in {}",
                self.target.folder().display()
            ),
        )
    }
}

pub fn connect(node: &str) -> Result<Client, Trouble> {
    Client::connect(node, OF_NODE).map_err(|error| Trouble::Node(in_words(&error)))
}
