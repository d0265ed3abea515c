//! EXPLAIN of collections and other databases.

use crate::ring::driver::tests::*;

#[test]
fn explain_reports_the_type_and_layout_of_a_key() {
    let cluster = Cluster::single_node((1, 1, 1), 1);
    let large = format!("RPUSH large{}", " element".repeat(1_000));
    cluster.run(0, &["SET text v", "HSET small f v", &large, "MOVE large 2"]);
    let explain = |database, key| {
        let command = command(&format!("EXPLAIN FIELDS TYPE {key}")).in_database(database);
        let replies = cluster.execute_batch(0, vec![command]);
        let [Reply::Array(keys)] = &replies[..] else {
            panic!("{replies:?}")
        };
        let [Reply::Map(fields)] = &keys[..] else {
            panic!("{keys:?}")
        };
        let field = |name| {
            let found = fields.iter().find(|(other, _)| *other == bulk(name));
            format_reply(&found.unwrap().1)
        };
        let names = ["database", "type", "layout", "elements"];
        names.map(field).join(" ")
    };
    assert_eq!(explain(0, "text"), ":0 $string $-1 $-1");
    assert_eq!(explain(0, "small"), ":0 $hash $packed :1");
    assert_eq!(explain(0, "large"), ":0 $-1 $-1 $-1");
    assert_eq!(explain(2, "large"), ":2 $list $large :1000");
    let explained = cluster.query_text(0, "EXPLAIN HGET small f");
    assert!(explained.contains("packed hash of length 1"));
}
