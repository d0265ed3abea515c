//! The directories of a cluster's nodes, and whether they are of one cluster.

use std::fs;
use std::path::{Path, PathBuf};

use trilith::ring::NodeId;
use trilith::sorted::SortedSet;
use trilith::sorted::sort_cold;

use super::super::source::Source;
use super::Archive;
use crate::operate::Problem;

/// The nodes' directories that are meant by `from`: each as it is, or those in it, if it has no archive of its own.
pub fn directories(from: &[PathBuf]) -> Vec<PathBuf> {
    let has_archive = |path: &Path| Source::all(path).is_ok_and(|sources| !sources.is_empty());
    let mut all = Vec::new();
    for path in from {
        let mut within = Vec::new();
        if !has_archive(path) {
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            within.extend(entries.map(|entry| entry.path()));
            within.retain(|path| path.join("META").is_file() && has_archive(path));
            sort_cold(&mut within, Ord::cmp);
        }
        match within.is_empty() {
            // What is wrong with it is told when it is looked at.
            true => all.push(path.clone()),
            false => all.append(&mut within),
        }
    }
    all
}

/// Says which nodes of the cluster are not among those whose archives these are.
///
/// # Errors
/// They are not of one cluster.
pub fn check_cluster(archives: &[Archive]) -> Result<Vec<String>, Problem> {
    let maps = archives
        .iter()
        .filter_map(|archive| archive.origin.map.as_ref());
    let Some(newest) = maps.max_by_key(|map| map.version) else {
        return Ok(Vec::new());
    };
    let is_known =
        |node: &NodeId| newest.members.contains_key(node) || newest.removed.contains(node);
    for archive in archives {
        if let Some(node) = archive.origin.node.filter(|node| !is_known(node)) {
            return Err(Problem::failed(
                format!(
                    "{} belongs to a different cluster: node {node:016x} is not in the newest cluster map",
                    archive.directory.display()
                ),
                "specify only data directories from the same cluster",
            ));
        }
    }
    let given: SortedSet<NodeId> = archives
        .iter()
        .filter_map(|archive| archive.origin.node)
        .collect();
    let absent = newest.members.iter();
    let absent = absent.filter(|(node, _)| !given.contains(node));
    let absent: Vec<String> = absent
        .map(|(node, member)| format!("{node:016x} ({})", member.address))
        .collect();
    if absent.is_empty() || given.is_empty() {
        return Ok(Vec::new());
    }
    Ok(vec![format!(
        "No data directory was given for these nodes: {}. Writes that only they had archived are missing (at most \
         the last second).",
        absent.join(", ")
    )])
}
