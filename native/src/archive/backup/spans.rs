//! Reads the one range of standalone mode into files of consecutive keys, all from one state.
//!
//! After an interruption it continues with the next file, if a node has kept that state or still has the same keys.
//! Otherwise it starts again: files of different states could lack a key that was renamed in between.

use std::thread;
use std::time::Instant;

use trilith::Runtime as _;
use trilith::restore::Progress;

use super::holders::Holders;
use super::job::{AGAIN, Origin, PATIENCE, connect};
use super::manifest::{RangeFile, Span};
use super::previous::Previous;
use super::target::{Target, cannot_write};
use super::transfer::{self, Head, State, Trouble};
use crate::NativeRuntime;
use crate::archive::progress::Bar;
use crate::operate::{Client, Problem};

/// See the module.
pub struct Spans<'a> {
    holders: &'a Holders,
    target: &'a Target,
    previous: Option<&'a Previous>,
    file_bytes: u64,
    done: Vec<(RangeFile, Origin)>,
    bar: Bar,
}

impl<'a> Spans<'a> {
    pub fn new(
        holders: &'a Holders,
        target: &'a Target,
        previous: Option<&'a Previous>,
        file_bytes: u64,
    ) -> Self {
        let earlier = target.earlier_spans().into_iter();
        Self {
            holders,
            target,
            previous,
            file_bytes,
            done: earlier.map(|file| (file, Origin::Attempt)).collect(),
            bar: Bar::unbounded("Backing up"),
        }
    }

    /// The file of each span, and where it came from.
    pub fn read(mut self) -> Result<Vec<(RangeFile, Origin)>, Problem> {
        let (mut furthest, mut failing_since) = (0, None);
        loop {
            let why = match self.attempt() {
                Ok(()) => return Ok(self.done),
                Err(Trouble::Here(problem)) => return Err(problem),
                Err(Trouble::Node(why)) => why,
            };
            if self.done.len() > furthest {
                (furthest, failing_since) = (self.done.len(), None);
            }
            if failing_since.get_or_insert_with(Instant::now).elapsed() > PATIENCE {
                return Err(Problem::failed(
                    format!("backup failed: cannot read the keys from any node ({why})"),
                    "check trilith cluster status, then run the same command again to resume",
                ));
            }
            thread::sleep(AGAIN);
            self.holders.look_again();
        }
    }

    fn attempt(&mut self) -> Result<(), Trouble> {
        let now_ms = NativeRuntime::new().wall_ms();
        let (mut client, head) = self.open()?;
        if !self.continues(&head) {
            self.done.clear();
        }
        if let Some(previous) = self.previous.filter(|_| self.done.is_empty())
            && let Some(files) = previous.unchanged_spans(head.changed)
        {
            self.reuse(previous, files, now_ms)?;
        }
        let mut next = self.next_span(now_ms);
        match &next {
            Some(span) => transfer::seek(&mut client, &span.start)?,
            None => transfer::close(&mut client)?,
        }
        while let Some(span) = next {
            let file = transfer::write(
                &mut client,
                &head,
                self.target.folder(),
                Some((span, self.file_bytes)),
            )?;
            self.note(file, Origin::Node)?;
            next = self.next_span(now_ms);
        }
        Ok(())
    }

    /// Opens the state of the files so far if a node has kept it, and otherwise the newest.
    fn open(&self) -> Result<(Client, Head), Trouble> {
        let nodes = self.holders.of(0);
        let open = |node: &str, state| {
            let mut client = connect(node)?;
            let head = transfer::open(&mut client, 0, state)?;
            Ok((client, head))
        };
        let resumable = nodes.iter().filter(|_| !self.done.is_empty());
        let mut kept = resumable.filter_map(|node| open(node, State::Kept).ok());
        if let Some(opened) = kept.find(|(_, head)| self.continues(head)) {
            return Ok(opened);
        }
        let mut why = "no reachable node has a replica".to_owned();
        for node in &nodes {
            match open(node, State::Newest) {
                Err(Trouble::Node(what)) => why = format!("{node}: {what}"),
                opened => return opened,
            }
        }
        Err(Trouble::Node(why))
    }

    /// Whether a state has the same keys as that of the files so far.
    fn continues(&self, head: &Head) -> bool {
        (self.done.first()).is_some_and(|(file, _)| file.changed == head.changed)
    }

    /// The span to read next; `None` after the last.
    fn next_span(&self, now_ms: u64) -> Option<Span> {
        let Some(last) = self.done.last().and_then(|(file, _)| file.span.as_ref()) else {
            return Some(Span {
                begun_ms: now_ms,
                ..Span::default()
            });
        };
        Some(Span {
            number: self.done.len() as u32,
            start: last.end.clone()?,
            end: None,
            begun_ms: last.begun_ms,
        })
    }

    /// Takes the files of the previous backup, which have everything that was acknowledged by `now_ms`.
    fn reuse(
        &mut self,
        previous: &Previous,
        files: &[RangeFile],
        now_ms: u64,
    ) -> Result<(), Trouble> {
        let folder = self.target.folder();
        for file in files {
            let taken = previous.take(file, folder);
            let taken = taken.map_err(|error| Trouble::Here(cannot_write(folder, &error)))?;
            let mut file = file.clone();
            file.span.iter_mut().for_each(|span| span.begun_ms = now_ms);
            self.note(file, Origin::Before(taken))?;
        }
        Ok(())
    }

    fn note(&mut self, file: RangeFile, origin: Origin) -> Result<(), Trouble> {
        self.target.note(&file).map_err(Trouble::Here)?;
        self.done.push((file, origin));
        let files = || self.done.iter().map(|(file, _)| file);
        self.bar.show(Progress {
            bytes: files().map(|file| file.bytes).sum(),
            total_bytes: 0,
            items: files().map(|file| file.keys).sum(),
        });
        Ok(())
    }
}
