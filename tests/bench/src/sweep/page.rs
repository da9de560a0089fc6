//! Makes the calls with which a page of the dashboard opens, without a browser.
use crate::{meter::Meter, process::Process};
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::{
    fs,
    io::{BufRead, BufReader},
    process::Command,
};

/// Starts the dashboard and makes the calls of a case. Returns its processor time in seconds and its peak memory in bytes.
pub fn open(dashboard: &mut Command, case: &str) -> Result<(f64, f64)> {
    let (process, output) = Process::piped(dashboard)?;
    let url = BufReader::new(output)
        .lines()
        .next()
        .context("the dashboard has ended")??;
    let (address, token) = url.split_once("#token=").context("the dashboard's URL has no token")?;

    let calls = &case[case.find('{').context("the page has no call")?..];
    for call in serde_json::Deserializer::from_str(calls).into_iter() {
        let call: Value = call?;
        read(address, token, &call).with_context(|| call.to_string())?;
    }

    let status = fs::read_to_string(format!("/proc/{}/status", process.id()))?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kilobytes: f64 = peak.context("no VmHWM")?.trim_end_matches("kB").trim().parse()?;
    Ok((Meter::of(vec![process.id()]).read()?, kilobytes * 1024.0))
}

/// Reads the response to a call until the page has all that it first shows.
fn read(address: &str, token: &str, call: &Value) -> Result<()> {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--no-buffer", "--noproxy", "*", "--max-time", "120"])
        .args(["--oauth2-bearer", token, "--data", &call.to_string()])
        .arg(format!("{address}api"));
    let (_curl, output) = Process::piped(&mut curl)?;

    let name = call["call"].as_str().unwrap_or_default();
    let mut unsynced = call["sources"].as_array().map_or(0, Vec::len);
    let mut has_answer = false;
    for line in BufReader::new(output).lines() {
        let line: Value = serde_json::from_str(&line?)?;
        if let Some(error) = line["error"].as_str().filter(|error| !error.is_empty()) {
            bail!("{error}");
        }
        unsynced -= usize::from(line["synced"] == true);
        let is_complete = match name {
            "watch" => unsynced == 0,
            "logs" => line["lines"].is_array(),
            "problems" | "summaries" => line["verdict"] != "loading",
            "search" => false,
            _ => true,
        };
        if is_complete {
            return Ok(());
        }
        has_answer = true;
    }
    if name == "search" && has_answer {
        return Ok(());
    }
    bail!("the response has ended early")
}
