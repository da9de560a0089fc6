//! `cluster list`.
use crate::cluster::record::{self, Record};
use anyhow::Result;
use sampan_hosts::leftovers::processes;
use sampan_output::{Table, formats::Format, terminal};
use sampan_printers::age::Moment;
use sampan_session::failure::ErrorTracker;
use serde::Serialize;

#[derive(Serialize)]
struct Row {
    name: String,
    status: &'static str,
    servers: Count,
    nodes: Count,
    api: String,
    ingress: String,
    created: String,
    kubeconfig: String,
}

#[derive(Serialize)]
struct Count {
    running: usize,
    total: usize,
}

impl Row {
    fn of(record: Record) -> Self {
        let runs = |machine: &&String| {
            let flag = format!("\0--data-dir\0{}\0", record.data_dir(machine).display());
            !processes(|line| line.contains(&flag)).is_empty()
        };
        let count = |machines: &[String]| Count {
            running: machines.iter().filter(runs).count(),
            total: machines.len(),
        };

        let machines = record.machines();
        let (servers, nodes) = machines.split_at(record.spec.servers.into());
        let servers = count(servers);
        let nodes = count(nodes);

        let status = match &record.urls {
            _ if processes(|line| record.is_supervisor(line)).is_empty() => "Stopped",
            None => "Starting",
            Some(_) if servers.running + nodes.running < machines.len() => "Degraded",
            Some(_) => "Running",
        };

        let [_, kubeconfig] = record.configs().map(|path| path.display().to_string());
        let urls = record.urls.unwrap_or_default();
        Row {
            name: record.name,
            status,
            servers,
            nodes,
            api: urls.api,
            ingress: urls.ingress,
            created: record.created,
            kubeconfig,
        }
    }
}

pub fn run(output: Option<&str>) -> Result<()> {
    let format = output.map(Format::parse).transpose()?.unwrap_or_default();
    let root = record::root()?;
    let mut errors = ErrorTracker::default();
    let records = record::names(&root)?
        .into_iter()
        .filter_map(|name| errors.note(Record::load(&root.join(name)))?);
    let rows = Vec::from_iter(records.map(Row::of));
    match format {
        Format::Name => rows.iter().for_each(|row| println!("{}", row.name)),
        Format::Table | Format::Wide if rows.is_empty() => terminal::note(&format!(
            "No clusters found in {}: create one with `sampan cluster create NAME`",
            root.display()
        )),
        Format::Table | Format::Wide => print!("{}", table(rows, format == Format::Wide)),
        _ => print!("{}", format.value(&serde_json::json!({ "items": rows }))?),
    }
    errors.finish()
}

fn table(rows: Vec<Row>, is_wide: bool) -> String {
    let headers = ["NAME", "STATUS", "SERVERS", "NODES", "API", "INGRESS", "AGE"];
    let mut table = Table::new(headers.into_iter().chain(is_wide.then_some("KUBECONFIG")));
    for row in rows {
        let [servers, nodes] = [row.servers, row.nodes].map(|count| format!("{}/{}", count.running, count.total));
        let age = Moment::now().since(&row.created);
        let cells = [
            row.name,
            row.status.to_owned(),
            servers,
            nodes,
            row.api,
            row.ingress,
            age,
        ];
        table.row(cells.into_iter().chain(is_wide.then_some(row.kubeconfig)));
    }
    table.to_text(true)
}
