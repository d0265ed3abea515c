//! Selects the intact files that yield the latest state.

use super::valid_prefix::{StopReason, ValidPrefix};
use super::{CheckedFile, SkippedFile};
use trilith_redis::archive::aof::{File, Manifest, Positions, names};
use trilith_store::sorted::{SortedMap, sort_short};

/// A sequence of files that yields a consistent state.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// The files to load, in order.
    pub files: Vec<CheckedFile>,
    /// The last timestamp in the files.
    pub until: Option<u64>,
    /// The log positions that the files reach, if recorded.
    positions: Option<Positions>,
    /// Whether the plan includes everything written to the archive, except for a torn tail.
    pub is_complete: bool,
    /// Intact files that cannot be used because an earlier file is missing or corrupt.
    pub skipped: Vec<SkippedFile>,
}

/// Selects the plan that yields the latest state. `files` holds the manifest's usable files.
pub(super) fn choose(
    manifest: Option<&Manifest>,
    files: &SortedMap<String, CheckedFile>,
    dump: Option<&CheckedFile>,
) -> Option<Plan> {
    let dump_plan = dump.map(snapshot_only);
    let mut plans: Vec<Plan> = Vec::new();
    if let Some(manifest) = manifest {
        plans.extend(plans_from_bases(manifest, files));
        plans.extend(dump.and_then(|dump| plan_from_dump(manifest, files, dump)));
    }
    let dump_positions = dump_plan.as_ref().and_then(|plan| plan.positions.clone());
    let includes_dump = |plan: &Plan| match (&dump_positions, &plan.positions) {
        (Some(required), Some(positions)) => {
            positions.covers(required) || has_advanced(positions, required)
        }
        (required, _) => required.is_none(),
    };
    let rank = |plan: &Plan| {
        // Another server's AOF records no log positions, so it ranks as the newest.
        let is_foreign = plan.is_complete && plan.positions.is_none();
        let until = is_foreign.then_some(u64::MAX).or(plan.until);
        (until, includes_dump(plan), plan.is_complete)
    };
    let mut ranks: Vec<_> = plans.iter().map(rank).collect();
    ranks.extend(dump_plan.iter().map(|plan| (plan.until, true, false)));
    plans.extend(dump_plan);
    // On a tie, take the first plan.
    let best = (0..plans.len()).rev().max_by_key(|&index| ranks[index])?;
    Some(plans.swap_remove(best))
}

/// Whether any range has advanced since `before`. One is enough, as other ranges may have left the node meanwhile.
/// Timestamps cannot be used instead, because the archive's timestamps stop advancing after a backward clock step.
fn has_advanced(positions: &Positions, before: &Positions) -> bool {
    let mut ranges = before.iter();
    ranges.any(|(range, index)| index > 0 && positions.get(range) > Some(index))
}

fn snapshot_only(dump: &CheckedFile) -> Plan {
    let summary = dump.snapshot.as_ref();
    Plan {
        files: vec![dump.clone()],
        until: summary.and_then(|summary| summary.seconds),
        positions: summary.and_then(|summary| summary.positions.clone()),
        is_complete: false,
        skipped: Vec::new(),
    }
}

/// Builds a plan from each intact base file and the AOFs after it, newest first.
fn plans_from_bases(manifest: &Manifest, files: &SortedMap<String, CheckedFile>) -> Vec<Plan> {
    let all = incremental_files(manifest);
    let mut bases: Vec<&File> = manifest.files().filter(|file| file.is_base()).collect();
    sort_short(&mut bases, |base| std::cmp::Reverse(base.seq));
    let mut plans = Vec::new();
    if manifest.base.is_none() {
        // The AOF started from an empty keyspace.
        let current = manifest.incrementals.iter().collect();
        plans.extend(plan_from_base(None, current, files));
    }
    for base in bases {
        let is_newest = manifest.base.as_ref() == Some(base);
        let later_files: Vec<&File> = match base.first_incremental {
            Some(first) => Vec::from_iter(all.iter().copied().filter(|file| file.seq >= first)),
            None if is_newest => manifest.incrementals.iter().collect(),
            None => continue,
        };
        let checked = files.get(&base.name);
        let is_intact = |checked: &&CheckedFile| {
            let commands = checked.commands.as_ref();
            commands.is_none_or(|commands| commands.stop.is_none())
        };
        if let Some(checked) = checked.filter(is_intact) {
            plans.extend(plan_from_base(Some((base, checked)), later_files, files));
        }
    }
    // A chain that reaches the end of the AOF is newer than one that stops early, whatever the clock showed.
    if plans.iter().any(|plan| plan.is_complete) {
        plans.retain(|plan| plan.is_complete);
    }
    plans
}

/// Returns all incremental files in order, including superseded ones.
fn incremental_files(manifest: &Manifest) -> Vec<&File> {
    let mut all: Vec<&File> = manifest.files().filter(|file| !file.is_base()).collect();
    sort_short(&mut all, |file| file.seq);
    all
}

/// Builds a plan from a base file and the valid commands after it. Returns `None` if there are no files.
fn plan_from_base(
    base: Option<(&File, &CheckedFile)>,
    later_files: Vec<&File>,
    files: &SortedMap<String, CheckedFile>,
) -> Option<Plan> {
    let mut plan = Plan {
        files: base.iter().map(|(_, checked)| (*checked).clone()).collect(),
        until: None,
        positions: None,
        is_complete: true,
        skipped: Vec::new(),
    };
    let mut next_seq = None;
    if let Some((file, checked)) = base {
        let snapshot = checked.snapshot.as_ref();
        plan.until = file.time.max(snapshot.and_then(|summary| summary.seconds));
        plan.positions = snapshot.and_then(|summary| summary.positions.clone());
        plan.advance_time(checked.commands.as_ref());
        next_seq = file.first_incremental;
    }
    plan.append(&later_files, next_seq, files);
    (!plan.files.is_empty()).then_some(plan)
}

/// Builds a plan from the RDB snapshot and the commands after it. The AOFs must start before the snapshot and end after it.
fn plan_from_dump(
    manifest: &Manifest,
    files: &SortedMap<String, CheckedFile>,
    dump: &CheckedFile,
) -> Option<Plan> {
    let dump_positions = dump.snapshot.as_ref()?.positions.as_ref()?;
    let all = incremental_files(manifest);
    let begins_before = |file: &&&File| {
        let checked = files.get(&file.name);
        let prefix = checked.and_then(|checked| checked.commands.as_ref());
        let start = prefix.and_then(|prefix| prefix.start_positions.as_ref());
        start.is_some_and(|start| dump_positions.covers(start))
    };
    let first = all.iter().rev().find(begins_before)?.seq;
    let later_files: Vec<&File> = all.into_iter().filter(|file| file.seq >= first).collect();
    let mut plan = Plan {
        is_complete: true,
        ..snapshot_only(dump)
    };
    plan.append(&later_files, Some(first), files);
    for file in &mut plan.files {
        let Some(commands) = &file.commands else {
            continue;
        };
        if commands.overlap.is_ambiguous {
            return None;
        }
        file.start = file.start.max(commands.overlap.covered_until);
    }
    // AOFs that end before the snapshot would revert some keys to values older than the snapshot's.
    let reaches_dump = plan.positions.as_ref()?.covers(dump_positions);
    reaches_dump.then_some(plan)
}

impl Plan {
    fn advance_time(&mut self, commands: Option<&ValidPrefix>) {
        let timestamp_range = commands.and_then(|commands| commands.timestamp_range);
        self.until = self.until.max(timestamp_range.map(|(_, last)| last));
    }

    /// Whether `commands` continue this plan without a gap, judging by the recorded positions.
    fn is_continued_by(&self, commands: &ValidPrefix) -> bool {
        let (Some(positions), Some(start)) = (&self.positions, &commands.start_positions) else {
            return true;
        };
        let is_reached = |(range, index)| positions.get(range).is_none_or(|last| last >= index);
        start.iter().all(is_reached)
    }

    /// Appends `later_files` in order, up to the first that is missing or incomplete.
    fn append(
        &mut self,
        later_files: &[&File],
        mut next_seq: Option<u64>,
        files: &SortedMap<String, CheckedFile>,
    ) {
        for (index, file) in later_files.iter().enumerate() {
            let checked = files.get(&file.name);
            let found = checked.and_then(|checked| Some((checked, checked.commands.as_ref()?)));
            let is_next = next_seq.is_none_or(|next| next == file.seq);
            let found = found.filter(|(_, commands)| is_next && self.is_continued_by(commands));
            let Some((checked, commands)) = found else {
                return self.mark_incomplete(&later_files[index..], files);
            };
            next_seq = file.seq.checked_add(1);
            self.advance_time(Some(commands));
            self.positions = commands.positions.clone();
            self.files.push(checked.clone());
            let is_last = index + 1 == later_files.len();
            match &commands.stop {
                None => {}
                Some(StopReason::Torn(_)) if is_last => {}
                Some(_) => return self.mark_incomplete(&later_files[index + 1..], files),
            }
        }
    }

    /// Marks the plan as incomplete, and records `rest` as skipped.
    fn mark_incomplete(&mut self, rest: &[&File], files: &SortedMap<String, CheckedFile>) {
        self.is_complete = false;
        let rest = rest.iter().filter(|file| files.contains_key(&file.name));
        self.skipped.extend(rest.map(|file| SkippedFile {
            object: names::in_directory(&file.name),
            offset: None,
            reason: "an earlier file is missing or corrupt".to_owned(),
        }));
    }
}
