//! Functions in a cluster.

use super::*;

const LIBRARY: &str = "#!lua name=counters
redis.register_function('add', function(keys)
    local sum = (redis.call('get', keys[1]) or 0) + 1
    redis.call('set', keys[1], sum)
    return sum
end)";

#[test]
fn a_function_is_known_to_every_node_and_runs_at_those_with_a_replica() {
    let directory = scratch();
    let options = ClusterOptions::default().quorum(2, 2, 1).moves_at_once(64);
    let cluster = options.start(directory.path()).unwrap();
    let call = |node, words: &[&str]| cluster.connect(node).unwrap().call(words).unwrap();
    assert_eq!(
        call(1, &["FUNCTION", "LOAD", LIBRARY]),
        Reply::bulk("counters")
    );
    let mut sums = Vec::new();
    // A replica that has left its range stays for a moment.
    await_some("a redirection by the third node", PATIENCE, || {
        let mut moved = 0;
        for node in 0..3 {
            match call(node, &["FCALL", "add", "1", "counter"]) {
                Reply::Integer(sum) => sums.push(sum),
                Reply::Error(text) if text.starts_with("MOVED") => moved += 1,
                Reply::Error(text) if text.starts_with("TRYAGAIN") => return None,
                other => panic!("node {node}: {other:?}"),
            }
        }
        (moved == 1).then_some(())
    })
    .unwrap();
    assert!(sums.iter().copied().eq(1..=sums.len() as i64), "{sums:?}");
}
