//! Tracks the disk operations in progress on a store's own files, so that a node can detect a stalled disk.

use parking_lot::Mutex;
use trilith::Object;
use trilith::storage::Operation;

/// The operations in progress, oldest first. There is at most one for each thread.
#[derive(Default)]
pub(super) struct Operations(Mutex<State>);

#[derive(Default)]
struct State {
    running: Vec<Operation>,
    last_id: u64,
}

/// Keeps an operation registered as in progress until it is dropped.
#[must_use]
pub(super) struct OperationGuard<'a> {
    operations: &'a Operations,
    id: u64,
}

impl Operations {
    /// Registers an operation, unless it is on the archive, whose stalls must not make a node unhealthy. An operation must
    /// not span two fsyncs, or a disk that is merely slow would count as stalled.
    pub(super) fn begin(
        &self,
        action: &'static str,
        object: Option<&Object>,
    ) -> Option<OperationGuard<'_>> {
        if object.is_some_and(super::is_archive) {
            return None;
        }
        let mut state = self.0.lock();
        state.last_id += 1;
        let (id, object) = (state.last_id, object.cloned());
        state.running.push(Operation { id, action, object });
        Some(OperationGuard {
            operations: self,
            id,
        })
    }

    pub(super) fn oldest(&self) -> Option<Operation> {
        self.0.lock().running.first().cloned()
    }
}

impl Drop for OperationGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.operations.0.lock();
        state.running.retain(|operation| operation.id != self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_operation_is_reported_unless_it_is_on_the_archive() {
        let operations = Operations::default();
        let _archive = operations.begin("syncing", Some(&Object::Archive("dump.rdb".into())));
        assert_eq!(operations.oldest(), None);
        let sync = operations.begin("syncing", Some(&Object::Segment(1)));
        let _read = operations.begin("reading", Some(&Object::Table(2)));
        assert_eq!(operations.oldest().unwrap().action, "syncing");
        drop(sync);
        assert_eq!(operations.oldest().unwrap().action, "reading");
    }
}
