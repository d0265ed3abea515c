//! A rolling restart as an orchestrator performs it: each node is shut down cleanly, and the next follows as soon as it is
//! ready.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::simulation::Simulation;
use trilith_store::storage::faulty::CrashMode;

const DOWNTIME_MS: u64 = 300;

pub(super) struct RollingRestart {
    /// The machines still to be restarted, with the current one last.
    machines: Vec<usize>,
    stage: Stage,
}

enum Stage {
    Running,
    /// The flag is set once the node has handed over its ranges.
    SteppingDown(Arc<AtomicBool>),
    /// The node accepts no new clients.
    Draining,
    Closing(Arc<AtomicBool>),
    Starting,
}

impl RollingRestart {
    pub(super) fn new(machines: Vec<usize>) -> Self {
        let stage = Stage::Running;
        Self { machines, stage }
    }
}

impl Simulation {
    /// Advances the restart to its next stage, if that is due. Returns whether every machine has been restarted.
    pub(super) fn advance_restart(&mut self, restart: &mut RollingRestart) -> bool {
        let Some(&index) = restart.machines.last() else {
            return true;
        };
        let machine = &mut self.cluster.machines[index];
        match &restart.stage {
            Stage::Running => {
                let is_done = Arc::<AtomicBool>::default();
                restart.stage = Stage::SteppingDown(Arc::clone(&is_done));
                machine.spawn(|node| async move {
                    node.step_down().await;
                    is_done.store(true, Relaxed);
                });
            }
            Stage::SteppingDown(is_done) if is_done.load(Relaxed) => {
                (machine.is_draining, restart.stage) = (true, Stage::Draining);
            }
            Stage::Draining => {
                let is_closed = Arc::<AtomicBool>::default();
                restart.stage = Stage::Closing(Arc::clone(&is_closed));
                machine.spawn(|node| async move {
                    is_closed.store(node.close().await.is_ok(), Relaxed)
                });
            }
            Stage::Closing(is_closed) if is_closed.load(Relaxed) => {
                restart.stage = Stage::Starting;
                self.kill_and_restart(index, CrashMode::PowerLoss, DOWNTIME_MS);
            }
            Stage::Starting if machine.is_ready() => {
                machine.is_draining = false;
                restart.machines.pop();
                restart.stage = Stage::Running;
            }
            Stage::SteppingDown(_) | Stage::Closing(_) | Stage::Starting => {}
        }
        false
    }
}
