//! Runs the applications' scripts on the leaders that they are forwarded to.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;

use super::lock;
use crate::TestRuntime;
use crate::machine::Machine;
use trilith_cluster::ring::driver::{Imported, Served, Service};
use trilith_redis::command::Reply;

struct ScriptHost(TestRuntime);

impl Service for ScriptHost {
    fn import_script(&self, exported: Bytes) -> Pin<Box<dyn Served<Imported>>> {
        let imported = match lock::import(&exported, &self.0) {
            Some(script) => Imported::Script(script),
            None => Imported::Rejected(Reply::error("ERR unknown script")),
        };
        Box::pin(async { imported })
    }
}

/// Makes a machine's node, if it has one, run the scripts of other nodes.
pub(crate) fn serve_scripts(machine: &Machine) {
    if let Some(node) = &machine.node {
        node.set_service(Arc::new(ScriptHost(machine.process.clone())));
    }
}
