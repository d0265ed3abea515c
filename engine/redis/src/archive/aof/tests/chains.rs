//! Tests of selecting chains of AOF files from a manifest.

use crate::archive::aof::{Chain, Manifest, TimeSpan};
use trilith_store::ErrorKind;

fn names(chain: &Chain) -> Vec<String> {
    chain.files().map(|file| file.name.clone()).collect()
}

fn chains(text: &str) -> Vec<Vec<String>> {
    let manifest = Manifest::decode(text.as_bytes()).unwrap();
    manifest.chains().unwrap().iter().map(names).collect()
}

#[test]
fn every_base_has_a_chain_up_to_the_newest_file() {
    let found = chains(
        "# of x.3.base.rdb: time 30 incr 5\n\
         file x.3.base.rdb seq 3 type b\n\
         file x.3.incr.aof seq 3 type h\n\
         # of x.1.base.rdb: time 10 incr 3\n\
         file x.1.base.rdb seq 1 type h\n\
         # of x.2.base.rdb: time 20 incr 4\n\
         file x.2.base.rdb seq 2 type h\n\
         file x.4.incr.aof seq 4 type h\n\
         file x.5.incr.aof seq 5 type i\n",
    );
    assert_eq!(
        found,
        [
            vec!["x.3.base.rdb", "x.5.incr.aof"],
            vec!["x.2.base.rdb", "x.4.incr.aof", "x.5.incr.aof"],
            vec![
                "x.1.base.rdb",
                "x.3.incr.aof",
                "x.4.incr.aof",
                "x.5.incr.aof"
            ],
        ]
    );
}

#[test]
fn old_bases_with_unknown_or_missing_incrementals_are_skipped() {
    let found = chains(
        "# of x.3.base.rdb: incr 5\n\
         file x.3.base.rdb seq 3 type b\n\
         file x.1.base.rdb seq 1 type h\n\
         # of x.2.base.rdb: incr 3\n\
         file x.2.base.rdb seq 2 type h\n\
         file x.3.incr.aof seq 3 type h\n\
         file x.5.incr.aof seq 5 type i\n",
    );
    assert_eq!(found.len(), 1);
}

#[test]
fn a_missing_file_in_the_newest_chain_is_an_error() {
    let text = "file x.1.base.rdb seq 1 type b\nfile x.3.incr.aof seq 3 type i\nfile x.5.incr.aof seq 5 type i\n";
    let manifest = Manifest::decode(text.as_bytes()).unwrap();
    let error = manifest.chains().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Missing);
    assert!(error.to_string().contains("incremental file 4"), "{error}");
}

#[test]
fn adjacent_and_overlapping_time_spans_are_merged() {
    let span = |from, to| TimeSpan { from, to };
    let spans = [(20, 30), (5, 9), (10, 12), (25, 40), (9, 3)];
    let merged = TimeSpan::merged(spans.map(|(from, to)| span(from, to)).into());
    assert_eq!(merged, [span(5, 12), span(20, 40)]);
    assert!(merged[0].contains(12) && !merged[0].contains(13));
}
