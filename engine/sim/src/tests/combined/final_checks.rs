//! The final checks of a run: replicas, archives, feeds and a backup must all match the leaders' data.

use std::sync::Arc;

use parking_lot::Mutex;

use super::contents::Contents;
use super::feed;
use super::findings::Findings;
use super::records::Records;
use super::restores::Source;
use super::run::Run;
use crate::clients::back_up;
use crate::eviction::data_limit;
use crate::machine::{Machine, poll_now};
use crate::output::Node;
use trilith_cluster::ring::RangeId;
use trilith_store::Runtime;
use trilith_store::storage::faulty::CrashMode;

const MAX_WAIT_MS: u64 = 30_000;
/// Data is compared as of this far in the future, so that a key that expires during the comparison is absent everywhere.
const MARGIN_MS: u64 = 60_000;
/// The time in which the AOF is synced and each consumer catches up.
const CATCH_UP_MS: u64 = 1_200 + feed::INTERVAL_MS;

impl Run {
    /// Ends the load and the faults, and waits for all background work.
    pub(super) fn quiesce(&mut self) {
        for machine in &self.simulation.cluster.machines {
            machine.disk.set_cold_reads(false);
            if let Some(node) = &machine.node {
                node.set_data_limit(data_limit(&self.simulation.setup));
            }
        }
        self.simulation.quiesce();
        self.attach_to_new_processes();
        // Check twice, because missing writes show in the AOF's status only once their gap marker has been written.
        for _ in 0..2 {
            self.wait_until(Self::check_idle);
            self.simulation.run_for(CATCH_UP_MS);
        }
    }

    fn wait_until(&mut self, check: impl Fn(&Self) -> Result<(), String>) {
        let deadline_ms = self.now_ms() + MAX_WAIT_MS;
        while check(self).is_err() && self.now_ms() < deadline_ms {
            self.simulation.run_for(200);
        }
        self.findings.lock().check("timed out", check(self));
    }

    fn running(&self) -> impl Iterator<Item = (usize, &Machine, &Node)> {
        let machines = self.simulation.cluster.machines.iter().enumerate();
        machines.filter_map(|(index, machine)| Some((index, machine, machine.node.as_ref()?)))
    }

    fn check_idle(&self) -> Result<(), String> {
        if Arc::strong_count(&self.connections) > 1 {
            return Err("a client has received no reply".into());
        }
        for (_, machine, node) in self.running() {
            let aof = node.store().archiver().stats().aof;
            if aof.gap_s.is_some() || aof.write_error.is_some() || aof.base_bytes == 0 {
                // Start the rewrite now instead of in up to a minute. If the archiver is busy, the next check tries again.
                let _ = node.store().archiver().rewrite_aof();
                return Err(format!("the AOF is incomplete: {aof:?}"));
            }
            let stored = node.store().ranges().progress();
            for range in self.ranges() {
                let records = records(node, range);
                // Wait until removed replicas are destroyed, seconds later. Even an empty one may cause an AOF gap then.
                let is_stored = stored.contains_key(&range) || !records.keys().is_empty();
                if is_stored && !machine.has_replica(range) {
                    return Err(format!("a removed replica of range {range} remains"));
                }
                records.check_swept(machine.process.wall_ms())?;
            }
        }
        Ok(())
    }

    /// Runs the final checks, and those of the simulation.
    pub(super) fn final_checks(mut self) -> Findings {
        if !self.has_failed() {
            self.compare_all();
        }
        let mut findings = std::mem::take(&mut *self.findings.lock());
        let report = self.simulation.final_checks(0);
        if !report.faults.contains_key("bit-rot") {
            findings.violations.append(&mut findings.corruptions);
        }
        findings.violations.extend(report.violations);
        findings.count("eviction", report.evicted);
        findings.count("expired field", report.expired_fields);
        findings.count("snapshot", report.snapshots);
        for (kind, &times) in &report.faults {
            findings.count(kind, times);
        }
        for phase in &report.phases {
            findings.count(phase.name.split(':').next().unwrap(), 1);
        }
        findings
    }

    fn compare_all(&mut self) {
        let backup = self.back_up();
        let (cluster, mut findings) = (&self.simulation.cluster, self.findings.lock());
        let now_ms = self.running().next().unwrap().1.process.wall_ms();
        let read_ms = now_ms + MARGIN_MS;
        let restore = |source: Source| source.restore(cluster.mode(), now_ms, read_ms);
        for (index, machine, node) in self.running() {
            let ranges = self.ranges().filter(|&range| machine.has_replica(range));
            let expected = self.leaders_contents(ranges, read_ms);
            let mut compare = |subject: &str, actual: Result<Contents, String>| {
                findings.count(&format!("key in {subject}"), expected.0.len() as u64);
                let result = actual.and_then(|actual| expected.compare(&actual));
                findings.check(&format!("{subject} of {}", node.id()), result);
            };
            compare("replica", self.checked_contents(node, read_ms));
            let disk = || machine.disk.after_crash(CrashMode::PowerLoss);
            compare("archive", restore(Source::Archive(disk())));
            compare("AOF", restore(Source::Aof(disk())));
            if self.has_total_order() {
                let mut replicated = self.processes[&index].replica_data.lock();
                compare("feed", Ok(Contents::of_model(&mut replicated, read_ms)));
            }
        }
        let expected = self.leaders_contents(self.ranges(), read_ms);
        findings.count("key in backup", expected.0.len() as u64);
        let result = restore(backup).and_then(|actual| expected.compare(&actual));
        findings.check("backup", result);
    }

    fn leaders_contents(&self, ranges: impl Iterator<Item = RangeId>, read_ms: u64) -> Contents {
        let cluster = &self.simulation.cluster;
        let of_range = |range| {
            let leader = cluster.leader_of(range).expect("the cluster has converged");
            let node = cluster.machines[leader.machine].node.as_ref().unwrap();
            Contents::of_node(node, &records(node, range), read_ms).0
        };
        Contents(ranges.flat_map(of_range).collect())
    }

    fn checked_contents(&self, node: &Node, read_ms: u64) -> Result<Contents, String> {
        let (mut contents, mut keys) = (Contents::default(), 0);
        for range in self.ranges() {
            let records = records(node, range);
            records.check()?;
            keys += records.keys().len() as u64;
            contents.add(Contents::of_node(node, &records, read_ms));
        }
        match node.store().dbsize() {
            counted if counted == keys => Ok(contents),
            counted => Err(format!("it has {keys} keys, but counts {counted}")),
        }
    }

    /// Backs up each range, from a follower if it has one.
    fn back_up(&mut self) -> Source {
        let files = Arc::new(Mutex::new(Vec::new()));
        for range in self.ranges() {
            let (cluster, files) = (&self.simulation.cluster, Arc::clone(&files));
            let replicas = cluster.replicas(range).into_iter();
            let source = replicas.min_by_key(|replica| replica.is_leader).unwrap();
            cluster.machines[source.machine].spawn(|node| async move {
                let file = back_up(&node, range, 512).await;
                files.lock().push(file.expect("all faults have ended"));
            });
        }
        self.wait_until(|_| match Arc::strong_count(&files) {
            1 => Ok(()),
            _ => Err("the backup has not finished".into()),
        });
        Source::Backup(std::mem::take(&mut files.lock()))
    }
}

fn records(node: &Node, range: RangeId) -> Records {
    let records = poll_now(Records::read(node, range)).unwrap();
    records.expect("all faults have ended")
}
