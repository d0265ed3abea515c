//! A rolling restart, as an orchestrator does it: it stops each node cleanly, and waits only until that one is ready.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::simulation::Simulation;
use trilith_store::storage::faulty::CrashMode;

/// How long a node is down.
const DOWN_MS: u64 = 300;

/// See the module.
pub(super) struct Rolling {
    /// The machines that are yet to be restarted, the current one last.
    machines: Vec<usize>,
    stage: Stage,
}

enum Stage {
    Running,
    /// Set once it has handed over its ranges.
    SteppingDown(Arc<AtomicBool>),
    /// It accepts no new clients.
    Draining,
    Closing(Arc<AtomicBool>),
    Starting,
}

impl Rolling {
    pub(super) fn new(machines: Vec<usize>) -> Self {
        let stage = Stage::Running;
        Self { machines, stage }
    }
}

impl Simulation {
    /// Takes the next step that is due. Returns whether every machine has been restarted.
    pub(super) fn roll(&mut self, rolling: &mut Rolling) -> bool {
        let Some(&index) = rolling.machines.last() else {
            return true;
        };
        let machine = &mut self.cluster.machines[index];
        match &rolling.stage {
            Stage::Running => {
                let is_done = Arc::<AtomicBool>::default();
                rolling.stage = Stage::SteppingDown(Arc::clone(&is_done));
                machine.spawn(|node| async move {
                    node.step_down().await;
                    is_done.store(true, Relaxed);
                });
            }
            Stage::SteppingDown(is_done) if is_done.load(Relaxed) => {
                (machine.is_draining, rolling.stage) = (true, Stage::Draining);
            }
            Stage::Draining => {
                let is_closed = Arc::<AtomicBool>::default();
                rolling.stage = Stage::Closing(Arc::clone(&is_closed));
                machine.spawn(|node| async move {
                    is_closed.store(node.close().await.is_ok(), Relaxed)
                });
            }
            Stage::Closing(is_closed) if is_closed.load(Relaxed) => {
                rolling.stage = Stage::Starting;
                self.kill(index, CrashMode::PowerLoss, DOWN_MS);
            }
            Stage::Starting if machine.is_ready() => {
                machine.is_draining = false;
                rolling.machines.pop();
                rolling.stage = Stage::Running;
            }
            Stage::SteppingDown(_) | Stage::Closing(_) | Stage::Starting => {}
        }
        false
    }
}
