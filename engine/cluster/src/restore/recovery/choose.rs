//! Chooses the files that make the newest state, among those that are sound.

use super::sound::{Sound, Stop};
use super::{Looked, PassedOver};
use trilith_redis::archive::aof::{File, Manifest, Positions, names};
use trilith_store::sorted::{SortedMap, sort_short};

/// A state that can be loaded.
#[derive(Clone, Debug)]
pub(super) struct Choice {
    /// The files, in order.
    pub steps: Vec<Looked>,
    /// The last second in them.
    pub until: Option<u64>,
    /// The entries up to which they are complete, if they say so.
    at: Option<Positions>,
    /// Whether everything that was written is there, except for a torn tail.
    pub is_whole: bool,
    /// Files that are sound, and useless because earlier ones are missing.
    pub left: Vec<PassedOver>,
}

/// Chooses the files that make the newest state. `files` are the usable ones that the manifest names.
pub(super) fn choose(
    manifest: Option<&Manifest>,
    files: &SortedMap<String, Looked>,
    dump: Option<&Looked>,
) -> Option<Choice> {
    let dumped = dump.map(snapshot_alone);
    let mut choices: Vec<Choice> = Vec::new();
    if let Some(manifest) = manifest {
        choices.extend(since_bases(manifest, files));
        choices.extend(dump.and_then(|dump| since_dump(manifest, files, dump)));
    }
    let dumped_at = dumped.as_ref().and_then(|dumped| dumped.at.clone());
    let has_dumped = |choice: &Choice| match (&dumped_at, &choice.at) {
        (Some(dumped), Some(at)) => at.covers(dumped) || is_later(at, dumped),
        (dumped, _) => dumped.is_none(),
    };
    let rank = |choice: &Choice| {
        // A log that another program wrote does not say how far it goes: it counts as complete.
        let is_foreign = choice.is_whole && choice.at.is_none();
        let until = if is_foreign {
            Some(u64::MAX)
        } else {
            choice.until
        };
        (until, has_dumped(choice), choice.is_whole)
    };
    let mut ranks: Vec<_> = choices.iter().map(rank).collect();
    ranks.extend(dumped.iter().map(|dumped| (dumped.until, true, false)));
    choices.extend(dumped);
    // The first of equally new ones.
    let best = (0..choices.len()).rev().max_by_key(|&place| ranks[place])?;
    Some(choices.swap_remove(best))
}

/// Whether some range has advanced since `before`. Others may have left the node meanwhile, and the seconds cannot tell,
/// because the archive's time stands still after a clock has stepped back.
fn is_later(at: &Positions, before: &Positions) -> bool {
    let mut ranges = before.iter();
    ranges.any(|(range, index)| index > 0 && at.get(range) > Some(index))
}

/// Only the snapshot.
fn snapshot_alone(dump: &Looked) -> Choice {
    let found = dump.snapshot.as_ref();
    Choice {
        steps: vec![dump.clone()],
        until: found.and_then(|found| found.seconds),
        at: found.and_then(|found| found.at.clone()),
        is_whole: false,
        left: Vec::new(),
    }
}

/// Each sound base with the files since, the newest first.
fn since_bases(manifest: &Manifest, files: &SortedMap<String, Looked>) -> Vec<Choice> {
    let all = increments(manifest);
    let mut bases: Vec<&File> = manifest.files().filter(|file| file.is_base()).collect();
    sort_short(&mut bases, |base| std::cmp::Reverse(base.seq));
    let mut choices = Vec::new();
    if manifest.base.is_none() {
        // The log began with an empty keyspace.
        let current = manifest.incrementals.iter().collect();
        choices.extend(go_on(None, current, files));
    }
    for base in bases {
        let is_newest = manifest.base.as_ref() == Some(base);
        let since: Vec<&File> = match base.first_incremental {
            Some(first) => all
                .iter()
                .copied()
                .filter(|file| file.seq >= first)
                .collect(),
            None if is_newest => manifest.incrementals.iter().collect(),
            None => continue,
        };
        let looked = files.get(&base.name);
        let is_sound = |looked: &&Looked| {
            let commands = looked.commands.as_ref();
            commands.is_none_or(|commands| commands.stop.is_none())
        };
        if let Some(looked) = looked.filter(is_sound) {
            choices.extend(go_on(Some((base, looked)), since, files));
        }
    }
    // A chain that reaches the end of the AOF is newer than one that stops early, whatever the clock showed.
    if choices.iter().any(|choice| choice.is_whole) {
        choices.retain(|choice| choice.is_whole);
    }
    choices
}

/// All incremental files in order, replaced ones included.
fn increments(manifest: &Manifest) -> Vec<&File> {
    let mut all: Vec<&File> = manifest.files().filter(|file| !file.is_base()).collect();
    sort_short(&mut all, |file| file.seq);
    all
}

/// A base and the commands since, as far as they are sound. None if there are no files at all.
fn go_on(
    base: Option<(&File, &Looked)>,
    since: Vec<&File>,
    files: &SortedMap<String, Looked>,
) -> Option<Choice> {
    let mut choice = Choice {
        steps: base.iter().map(|(_, looked)| (*looked).clone()).collect(),
        until: None,
        at: None,
        is_whole: true,
        left: Vec::new(),
    };
    let mut next = None;
    if let Some((file, looked)) = base {
        let snapshot = looked.snapshot.as_ref();
        choice.until = file.time.max(snapshot.and_then(|found| found.seconds));
        choice.at = snapshot.and_then(|found| found.at.clone());
        choice.take_times(looked.commands.as_ref());
        next = file.first_incremental;
    }
    choice.append(&since, next, files);
    (!choice.steps.is_empty()).then_some(choice)
}

/// The snapshot and the commands since, from files that begin before it and end after it.
fn since_dump(
    manifest: &Manifest,
    files: &SortedMap<String, Looked>,
    dump: &Looked,
) -> Option<Choice> {
    let dumped = dump.snapshot.as_ref()?.at.as_ref()?;
    let all = increments(manifest);
    let begins_before = |file: &&&File| {
        let looked = files.get(&file.name);
        let sound = looked.and_then(|looked| looked.commands.as_ref());
        let begins = sound.and_then(|sound| sound.begins.as_ref());
        begins.is_some_and(|begins| dumped.covers(begins))
    };
    let first = all.iter().rev().find(begins_before)?.seq;
    let since: Vec<&File> = all.into_iter().filter(|file| file.seq >= first).collect();
    let mut choice = Choice {
        is_whole: true,
        ..snapshot_alone(dump)
    };
    choice.append(&since, Some(first), files);
    for step in &mut choice.steps {
        let Some(commands) = &step.commands else {
            continue;
        };
        if commands.overlap.is_ambiguous {
            return None;
        }
        step.start = step.start.max(commands.overlap.covered);
    }
    // Otherwise some keys would return to older values than the snapshot's.
    let goes_beyond = choice.at.as_ref().is_some_and(|at| at.covers(dumped));
    goes_beyond.then_some(choice)
}

impl Choice {
    fn take_times(&mut self, commands: Option<&Sound>) {
        let times = commands.and_then(|commands| commands.times);
        self.until = self.until.max(times.map(|(_, last)| last));
    }

    /// Whether these commands follow without a gap, as far as the files say.
    fn goes_on_with(&self, commands: &Sound) -> bool {
        let (Some(at), Some(begins)) = (&self.at, &commands.begins) else {
            return true;
        };
        let mut begins = begins.iter();
        begins.all(|(range, index)| at.get(range).is_none_or(|has| has >= index))
    }

    /// Adds the commands of these files, in order, up to the first file that is missing or incomplete.
    fn append(
        &mut self,
        since: &[&File],
        mut next: Option<u64>,
        files: &SortedMap<String, Looked>,
    ) {
        for (place, file) in since.iter().enumerate() {
            let looked = files.get(&file.name);
            let found = looked.and_then(|looked| Some((looked, looked.commands.as_ref()?)));
            let is_next = next.is_none_or(|next| next == file.seq);
            let found = found.filter(|(_, commands)| is_next && self.goes_on_with(commands));
            let Some((looked, commands)) = found else {
                return self.stop(&since[place..], files);
            };
            next = file.seq.checked_add(1);
            self.take_times(Some(commands));
            self.at = commands.at.clone();
            self.steps.push(looked.clone());
            let is_last = place + 1 == since.len();
            match &commands.stop {
                None => {}
                Some(Stop::Torn(_)) if is_last => {}
                Some(_) => return self.stop(&since[place + 1..], files),
            }
        }
    }

    /// Ends the chain here: the rest cannot be used.
    fn stop(&mut self, rest: &[&File], files: &SortedMap<String, Looked>) {
        self.is_whole = false;
        let rest = rest.iter().filter(|file| files.contains_key(&file.name));
        self.left.extend(rest.map(|file| PassedOver {
            object: names::in_directory(&file.name),
            offset: None,
            why: "an earlier file is missing or corrupt".to_owned(),
        }));
    }
}
