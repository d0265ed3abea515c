//! `trilith cluster nodes`: lists the members with their full IDs.

use super::Output;
use super::args::ConnectArgs;
use super::report::ClusterReport;
use super::status::render::{state_cell, status_json};
use crate::tools::error::CliError;
use crate::tools::output::table::{Cell, Palette, Severity, Table, plain};

pub fn nodes(args: &ConnectArgs) -> Result<Output, CliError> {
    let report = ClusterReport::query(&args.client())?;
    let json = status_json(&report);
    Ok(Output {
        text: table(&report, Palette::for_stdout()),
        json: json["members"].clone(),
    })
}

fn table(report: &ClusterReport, palette: Palette) -> String {
    let mut table = Table::new(&[
        "node",
        "address",
        "zone",
        "#weight",
        "state",
        "#leaders",
        "#replicas",
        "#map",
        "",
    ]);
    for member in &report.status.members {
        let (version, comment) = match report.replies.get(&member.id) {
            Some(Ok(status)) if member.id == report.status.me => {
                (status.version.to_string(), plain("queried"))
            }
            Some(Ok(status)) => (status.version.to_string(), plain("")),
            Some(Err(reason)) => ("-".to_owned(), Cell::new(reason, Severity::Bad)),
            None => ("-".to_owned(), plain("")),
        };
        table.add_row(vec![
            plain(member.id),
            plain(&member.address),
            plain(&member.zone),
            plain(member.weight),
            state_cell(report, member),
            plain(member.leaders),
            plain(member.replicas),
            plain(version),
            comment,
        ]);
    }
    table.render(palette)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::{NODES, healthy_report};

    #[test]
    fn members_are_listed_with_their_full_ids() {
        let mut report = healthy_report();
        report.replies.insert(NODES[1], Err("timed out".into()));
        assert_eq!(
            table(&report, Palette::OFF),
            "node              address         zone  weight  state             leaders  replicas  map\n\
             1a00000000000001  127.0.0.1:7001  a          1  active                 86       256    7  queried\n\
             2b00000000000002  127.0.0.1:7002  b          1  active, no reply       85       256    -  timed out\n\
             3c00000000000003  127.0.0.1:7003  c          1  active                 85       256    7\n"
        );
    }
}
