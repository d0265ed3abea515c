//! Commands and categories that Redis 8.8 or Valkey 9.1 has and Trilith does not.
//!
//! ACL files written for those servers name them. Such a rule has no effect, but it is kept, so that `-increx` still
//! applies in a version that implements INCREX. Any other unknown name is an error, so that a typo such as `-flushal` is
//! caught.

const COMMANDS: &str = "
    arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop
    arring arscan arseek arset client|capa client|import-source clusterscan cluster|addslots cluster|addslotsrange
    cluster|bumpepoch cluster|cancelslotmigrations cluster|count-failure-reports cluster|delslots
    cluster|delslotsrange cluster|failover cluster|flushslot cluster|flushslots cluster|forget
    cluster|getslotmigrations cluster|meet cluster|migrateslots cluster|migration cluster|replicate cluster|reset
    cluster|saveconfig cluster|set-config-epoch cluster|setslot cluster|slot-stats cluster|syncslots commandlog
    commandlog|get commandlog|help commandlog|len commandlog|reset failover hotkeys hotkeys|get hotkeys|help
    hotkeys|reset hotkeys|start hotkeys|stop increx latency|graph migrate module|load module|loadex module|unload
    pfdebug pfselftest replicaof restore-asking script|show slaveof trimslots vadd vcard vdim vemb vgetattr vinfo
    vismember vlinks vrandmember vrange vrem vsetattr vsim xcfgset xidmprecord xnack";

/// All but the first belong to the modules that are distributed with those servers.
const CATEGORIES: &str = "array bloom cms cuckoo json search tdigest timeseries topk";

/// The prefixes of those modules' commands, such as `json` in `json.get`.
const MODULES: &str = "_ft bf cf cms ft json search tdigest timeseries topk ts";

/// Whether `target`, the lowercase name in a rule, is a command or category that only Redis or Valkey has.
pub fn contains(target: &str) -> bool {
    let has = |list: &str, name: &str| list.split_ascii_whitespace().any(|item| item == name);
    match (target.strip_prefix('@'), target.split_once('.')) {
        (Some(category), _) => has(CATEGORIES, category),
        (None, Some((module, command))) => has(MODULES, module) && !command.is_empty(),
        (None, None) => has(COMMANDS, target),
    }
}
