//! The faults of a round. Each leaves a quorum, so clients must make progress while it lasts.

use std::fs::{self, File};
use std::io::{self, Write};
use std::thread::sleep;
use std::time::Duration;

use trilith::random::Random;
use trilith_tests::cluster::await_some;

use super::TIMEOUT;
use super::clients::Load;
use super::nodes::{Nodes, SURVIVOR};

/// Longer than an election, and than libfaketime takes to notice a step.
const MIN_FAULT_TIME: Duration = Duration::from_millis(2100);

/// Shorter and longer than the TTLs of the workload.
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
    /// A step of all clocks lasts through the faults that follow.
    StepForward,
    StepBack,
}

pub fn inflict_all(nodes: &mut Nodes, load: &Load, random: &mut Random) -> io::Result<()> {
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
        load.direct_to(nodes.addresses());
        load.await_progress()?;
        let fault = faults.swap_remove(random.index(faults.len()));
        inflict(fault, nodes, load, random)?;
    }
    // Redis and the restore tools use the real time.
    nodes.set_clocks(0)?;
    nodes.await_ready()?;
    for node in nodes.cluster.running() {
        nodes.close_aof_gap(node)?;
    }
    endure(load)
}

fn inflict(fault: Fault, nodes: &mut Nodes, load: &Load, random: &mut Random) -> io::Result<()> {
    let (running, leader) = (nodes.cluster.running(), nodes.leader()?);
    let step_s = CLOCK_STEPS_S[random.index(CLOCK_STEPS_S.len())];
    let node = match fault {
        Fault::KillLeader if leader == SURVIVOR => nodes.fail_over()?,
        Fault::KillLeader => leader,
        // The survivor is the first.
        Fault::KillAny | Fault::JoinAndDrain => running[1 + random.index(running.len() - 1)],
        _ => running[random.index(running.len())],
    };
    eprintln!("  {fault:?}: node {node}, leader {leader}, step {step_s} s; {load}");
    match fault {
        Fault::KillLeader | Fault::KillAny => {
            nodes.kill(node)?;
            endure(load)?;
            nodes.cluster.restart(node)
        }
        Fault::Pause => {
            nodes.cluster.pause(node)?;
            endure(load)?;
            nodes.cluster.resume(node)
        }
        Fault::FullDisk => fill_disk(nodes, node, load),
        Fault::Failover => nodes.fail_over().map(drop),
        Fault::JoinAndDrain => {
            nodes.join()?;
            load.direct_to(nodes.addresses());
            nodes.drain_and_remove(node)
        }
        Fault::SkewOneClock => {
            nodes.skew_clock(node, if random.coin_flip() { step_s } else { -step_s })?;
            endure(load)?;
            nodes.skew_clock(node, 0)
        }
        Fault::StepForward => nodes.set_clocks(step_s).and_then(|()| endure(load)),
        Fault::StepBack => nodes.set_clocks(-step_s).and_then(|()| endure(load)),
    }
}

fn endure(load: &Load) -> io::Result<()> {
    sleep(MIN_FAULT_TIME);
    load.await_progress()
}

fn fill_disk(nodes: &Nodes, node: usize, load: &Load) -> io::Result<()> {
    let failures = || {
        let log = nodes.cluster.output(node);
        log.matches("temporarily rejecting writes").count()
    };
    let before = failures();
    let path = nodes.cluster.data(node).join("ballast");
    let mut ballast = File::create(&path)?;
    let mut fill = || while ballast.write_all(&[0; 64 << 10]).is_ok() {};
    await_some("a full disk", TIMEOUT, || {
        fill();
        (failures() > before).then_some(())
    })?;
    // The node has freed what it can.
    fill();
    endure(load)?;
    fs::remove_file(path)
}
