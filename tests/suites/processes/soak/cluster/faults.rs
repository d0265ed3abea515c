//! The faults of a round. Each leaves a quorum, so clients must make progress while it lasts.

use std::fs::{self, File};
use std::io::{self, Write};
use std::thread::sleep;
use std::time::Duration;

use trilith_store::random::Random;
use trilith_tests::cluster::poll_for;

use super::TIMEOUT;
use super::clients::Load;
use super::nodes::{Nodes, STABLE_NODE};

/// Longer than an election, and than libfaketime takes to apply a clock step.
const MIN_FAULT_TIME: Duration = Duration::from_millis(2100);

/// The sizes of clock steps, both shorter and longer than the workload's TTLs.
const CLOCK_STEPS_S: [i64; 3] = [3, 1000, 7200];

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillLeader,
    KillAny,
    Pause,
    FullDisk,
    Failover,
    JoinAndDrain,
    SkewOneClock,
    /// Steps all clocks. The step stays in effect during later faults.
    StepForward,
    StepBack,
}

pub fn inject_all(nodes: &mut Nodes, load: &Load, rng: &mut Random) -> io::Result<()> {
    let mut faults = vec![
        Fault::KillLeader,
        Fault::KillAny,
        Fault::Pause,
        Fault::FullDisk,
        Fault::Failover,
        Fault::JoinAndDrain,
        Fault::SkewOneClock,
        Fault::StepForward,
        Fault::StepBack,
    ];
    while !faults.is_empty() {
        nodes.await_ready()?;
        load.set_addresses(nodes.addresses());
        load.await_progress()?;
        let fault = faults.swap_remove(rng.index(faults.len()));
        inject(fault, nodes, load, rng)?;
    }
    // Redis and the restore tools use the real time.
    nodes.set_clocks(0)?;
    nodes.await_ready()?;
    for node in nodes.cluster.running() {
        nodes.close_aof_gap(node)?;
    }
    sustain_fault(load)
}

fn inject(fault: Fault, nodes: &mut Nodes, load: &Load, rng: &mut Random) -> io::Result<()> {
    let (running, leader) = (nodes.cluster.running(), nodes.leader()?);
    let step_s = CLOCK_STEPS_S[rng.index(CLOCK_STEPS_S.len())];
    let node = match fault {
        Fault::KillLeader if leader == STABLE_NODE => nodes.fail_over()?,
        Fault::KillLeader => leader,
        // Skip `STABLE_NODE`, which is first in the list.
        Fault::KillAny | Fault::JoinAndDrain => running[1 + rng.index(running.len() - 1)],
        _ => running[rng.index(running.len())],
    };
    eprintln!("  {fault:?}: node {node}, leader {leader}, step {step_s} s; {load}");
    match fault {
        Fault::KillLeader | Fault::KillAny => {
            nodes.kill(node)?;
            sustain_fault(load)?;
            nodes.cluster.restart(node)
        }
        Fault::Pause => {
            nodes.cluster.pause(node)?;
            sustain_fault(load)?;
            nodes.cluster.resume(node)
        }
        Fault::FullDisk => fill_disk(nodes, node, load),
        Fault::Failover => nodes.fail_over().map(drop),
        Fault::JoinAndDrain => {
            nodes.join()?;
            load.set_addresses(nodes.addresses());
            nodes.drain_and_remove(node)
        }
        Fault::SkewOneClock => {
            nodes.skew_clock(node, if rng.coin_flip() { step_s } else { -step_s })?;
            sustain_fault(load)?;
            nodes.skew_clock(node, 0)
        }
        Fault::StepForward => nodes.set_clocks(step_s).and_then(|()| sustain_fault(load)),
        Fault::StepBack => nodes.set_clocks(-step_s).and_then(|()| sustain_fault(load)),
    }
}

fn sustain_fault(load: &Load) -> io::Result<()> {
    sleep(MIN_FAULT_TIME);
    load.await_progress()
}

fn fill_disk(nodes: &Nodes, node: usize, load: &Load) -> io::Result<()> {
    let failures = || {
        let log = nodes.cluster.output(node);
        log.matches("temporarily rejecting writes").count()
    };
    let before = failures();
    let path = nodes.cluster.data_dir(node).join("ballast");
    let mut ballast = File::create(&path)?;
    let mut fill = || while ballast.write_all(&[0; 64 << 10]).is_ok() {};
    poll_for("a full disk", TIMEOUT, || {
        fill();
        (failures() > before).then_some(())
    })?;
    // Take the space that the node has freed in the meantime.
    fill();
    sustain_fault(load)?;
    fs::remove_file(path)
}
