//! Commands and categories that Redis 8.8 or Valkey 9.1 has and Trilith does not.
//!
//! ACL files written for those servers name them. Such a rule has no effect, but it is kept, so that `-hexpire` still
//! holds in a version that implements HEXPIRE. Any other unknown name is an error: `-flushal` must not pass for a rule.

use trilith::ring::meta::{Map, UserChange};

/// The first semantics whose nodes accept these names. An older node would disable the user.
const SINCE_SEMANTICS: u8 = 4;

const COMMANDS: &str = "
    arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop
    arring arscan arseek arset client|capa client|import-source clusterscan cluster|addslots cluster|addslotsrange
    cluster|bumpepoch cluster|cancelslotmigrations cluster|count-failure-reports cluster|delslots
    cluster|delslotsrange cluster|failover cluster|flushslot cluster|flushslots cluster|forget
    cluster|getslotmigrations cluster|meet cluster|migrateslots cluster|migration cluster|myshardid
    cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch cluster|setslot cluster|slot-stats
    cluster|syncslots commandlog commandlog|get commandlog|help commandlog|len commandlog|reset delex delifeq
    digest failover hexpire hexpireat hexpiretime hgetdel hgetex hotkeys hotkeys|get hotkeys|help hotkeys|reset
    hotkeys|start hotkeys|stop hpersist hpexpire hpexpireat hpexpiretime hpttl hsetex httl increx latency|graph
    migrate module module|help module|list module|load module|loadex module|unload msetex pfdebug pfselftest psync
    replconf replicaof restore-asking role script|show sentinel slaveof sync trimslots vadd vcard vdim vemb
    vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim waitaof xackdel xcfgset xdelex
    xidmprecord xnack";

/// All but the first belong to the modules that are distributed with those servers.
const CATEGORIES: &str = "array bloom cms cuckoo json search tdigest timeseries topk";

/// What precedes the dot in the commands of those modules, as in `json.get`.
const MODULES: &str = "_ft bf cf cms ft json search tdigest timeseries topk ts";

/// Whether `target`, the lowercase name in a rule, is one of them.
pub(super) fn contains(target: &str) -> bool {
    let has = |list: &str, name: &str| list.split_ascii_whitespace().any(|known| known == name);
    match (target.strip_prefix('@'), target.split_once('.')) {
        (Some(category), _) => has(CATEGORIES, category),
        (None, Some((module, command))) => has(MODULES, module) && !command.is_empty(),
        (None, None) => has(COMMANDS, target),
    }
}

/// A rule among `changes` that some member of the cluster is too old to read.
pub(super) fn too_new<'a>(changes: &'a [UserChange], map: &Map) -> Option<&'a str> {
    if map.semantics >= SINCE_SEMANTICS {
        return None;
    }
    let users = changes.iter().filter_map(|change| change.after.as_deref());
    users
        .flat_map(str::split_ascii_whitespace)
        .map(|rule| rule.trim_end_matches(')'))
        .find(|rule| rule.strip_prefix(['+', '-']).is_some_and(contains))
}

#[cfg(test)]
mod tests {
    use trilith::ring::{NodeId, Quorum};

    use super::*;

    #[test]
    fn rules_that_older_members_cannot_read_wait_for_the_upgrade() {
        let mut map = Map::alone(NodeId(1), "127.0.0.1:1".into(), "a".into(), Quorum::ALONE);
        let change = |rules: &str| {
            [UserChange {
                name: "app".to_owned(),
                before: None,
                after: Some(rules.to_owned()),
            }]
        };
        let newer = change("on -@all +get (~a -@all +hexpire)");
        map.semantics = SINCE_SEMANTICS - 1;
        assert_eq!(too_new(&newer, &map), Some("+hexpire"));
        assert_eq!(too_new(&change("on ~json.a -@all +get"), &map), None);
        map.semantics = SINCE_SEMANTICS;
        assert_eq!(too_new(&newer, &map), None);
    }
}
