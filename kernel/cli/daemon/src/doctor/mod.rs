//! `doctor`: checks the requirements of a node on this machine, without changing anything.
mod containers;
mod disk;
mod kernel;
mod network;

use crate::pod_limits::MAX_PODS;
use anyhow::Result;
use clap::{Args, ValueEnum};
use sampan_api::dual_stack::DEFAULT_MAX_PODS;
use sampan_manifests::{json::pretty, yaml};
use sampan_output::{Table, terminal};
use serde::Serialize;
use std::{net::SocketAddr, path::PathBuf, process::ExitCode};

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  sampan doctor\n  sudo sampan doctor --data-dir /srv/sampan\n  sampan doctor -o json"
)]
pub struct DoctorArgs {
    /// Data directory to check [default: that of `sampan up`]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Address to check for the server
    #[arg(long, value_name = "ADDRESS", default_value_t = crate::up::LISTEN)]
    listen: SocketAddr,
    /// Number of pods to check the limits for [default: as at the last start of `sampan up`, else 250]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(MAX_PODS))]
    max_pods: Option<u32>,
    /// Output format
    #[arg(short = 'o', long, value_enum)]
    output: Option<Output>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Output {
    Json,
    Yaml,
}

/// Result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Ok,
    /// A feature is missing or slow.
    Warn,
    /// A node cannot run, or cannot start containers.
    Fail,
}

/// A check and its result.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    pub check: &'static str,
    #[serde(rename = "level")]
    pub severity: Severity,
    /// What the check found.
    pub found: String,
    /// How to fix it; empty if nothing is missing.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub remedy: String,
}

impl Finding {
    pub fn ok(check: &'static str, found: impl Into<String>) -> Self {
        Finding::new(Severity::Ok, check, found.into(), String::new())
    }

    pub fn warn(check: &'static str, found: impl Into<String>, remedy: impl Into<String>) -> Self {
        Finding::new(Severity::Warn, check, found.into(), remedy.into())
    }

    pub fn fail(check: &'static str, found: impl Into<String>, remedy: impl Into<String>) -> Self {
        Finding::new(Severity::Fail, check, found.into(), remedy.into())
    }

    fn new(severity: Severity, check: &'static str, found: String, remedy: String) -> Self {
        Finding {
            check,
            severity,
            found,
            remedy,
        }
    }
}

pub fn run(args: &DoctorArgs) -> Result<ExitCode> {
    let data = crate::up::data_dir(args.data_dir.as_deref())?;
    let root = rustix::process::geteuid().is_root();
    let pods = args.max_pods.or_else(|| crate::up::saved_max_pods(&data));

    let findings = vec![
        kernel::version(),
        kernel::rights(root),
        containers::cgroups(root),
        containers::overlay(root, &data),
        containers::seccomp(),
        containers::apparmor(root),
        network::namespaces(root),
        network::veth(root),
        network::nft(root),
        network::tracking(),
        network::firewall(root, args.listen.port()),
        network::tun(root),
        network::dns(root),
        network::port(args.listen),
        kernel::inotify(),
        kernel::limits(pods.unwrap_or(DEFAULT_MAX_PODS), root),
        kernel::memory(),
        disk::directory(&data),
        disk::space(&data),
        disk::sync(&data),
        kernel::clock(&data),
    ];

    match args.output {
        Some(Output::Json) => print!("{}", pretty(&serde_json::to_value(&findings)?)),
        Some(Output::Yaml) => print!("{}", yaml::to_text(&serde_json::to_value(&findings)?)?),
        None => print!("{}", page(&findings, terminal::colours())),
    }

    let failed = findings.iter().any(|finding| finding.severity == Severity::Fail);
    Ok(if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn page(findings: &[Finding], colours: bool) -> String {
    let mut table = Table::new(["STATUS", "CHECK", "FOUND"]).coloured(colours);
    for finding in findings {
        let status = match finding.severity {
            Severity::Ok => "ok",
            Severity::Warn => "warn",
            Severity::Fail => "FAIL",
        };
        table.row([status, finding.check, &finding.found]);
        if !finding.remedy.is_empty() {
            table.row(["", "", &format!("-> {}", finding.remedy)]);
        }
    }
    let count = |severity| findings.iter().filter(|finding| finding.severity == severity).count();
    let warn = count(Severity::Warn);
    let fail = count(Severity::Fail);
    let verdict = match (warn, fail) {
        (0, 0) => "This machine meets all requirements of a node.".to_owned(),
        (warn, 0) => format!("A node can run on this machine (warnings: {warn})."),
        (_, fail) => format!("A node or its containers cannot run on this machine: {fail} of the checks failed."),
    };
    format!("{}\n{verdict}\n", table.to_text(false))
}

/// Reads and trims a small file of procfs or sysfs; `None` if it cannot be read.
fn kernel_text(path: &str) -> Option<String> {
    std::fs::read_to_string(path).ok().map(|text| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_says_what_is_missing_and_how_to_get_it() {
        let findings = [Finding::ok("kernel", "6.1"), Finding::fail("disk", "full", "make room")];
        let text = page(&findings, false);
        assert!(
            text.contains("FAIL   disk     full\n") && text.contains("-> make room"),
            "{text}"
        );
        assert!(
            text.ends_with("A node or its containers cannot run on this machine: 1 of the checks failed.\n"),
            "{text}"
        );
    }

    #[test]
    fn every_check_answers_here() {
        let args = DoctorArgs {
            data_dir: Some(std::env::temp_dir()),
            listen: "127.0.0.1:0".parse().unwrap(),
            max_pods: None,
            output: Some(Output::Json),
        };
        // The verdict depends on the machine.
        let _ = run(&args).unwrap();
    }
}
