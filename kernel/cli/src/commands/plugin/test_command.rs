//! `plugin test`: tests a scheduler plugin on a simulated cluster, without a server.
use super::component;
use crate::harness::Component;
use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use sampan_output::progress::size;
use sampan_sdk::testing::placing::{Report, Trace, fuzz, run as put_through};
use std::{
    fs,
    io::Read,
    path::{Path, PathBuf},
    time::Duration,
};

/// Timeout of a plugin's call in a server.
const CALL_TIMEOUT: Duration = Duration::from_millis(200);

/// Maximum size of a trace. Bytes.
const MAX_TRACE: u64 = 1 << 30;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  sampan plugin test my-policy.wasm
  sampan plugin test my-policy.wasm --nodes 5000 --pods 20000 --seed 7
  sampan plugin test my-policy.wasm --write-trace day.jsonl
  sampan plugin test my-policy.wasm --trace day.jsonl --expect answers.txt")]
pub struct TestArgs {
    /// Path to the plugin's .wasm file
    file: PathBuf,
    /// Config of the plugin, as JSON or @FILE
    #[arg(long, value_name = "JSON")]
    plugin_config: Option<String>,
    /// Seed of the simulated cluster
    #[arg(long, default_value_t = 1, conflicts_with = "trace")]
    seed: u64,
    /// Number of nodes in the simulated cluster
    #[arg(long, default_value_t = 100, conflicts_with = "trace", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    nodes: u32,
    /// Number of pods that are created one after the other
    #[arg(long, default_value_t = 2000, conflicts_with = "trace", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pods: u32,
    /// Read the changes of nodes and pods from this file of JSON lines
    #[arg(long, value_name = "FILE")]
    trace: Option<PathBuf>,
    /// Write the changes of nodes and pods to this file, for --trace
    #[arg(long, value_name = "FILE")]
    write_trace: Option<PathBuf>,
    /// Write the decision for each pod to this file
    #[arg(long, value_name = "FILE")]
    answers: Option<PathBuf>,
    /// Fail unless the decisions equal those in this file, written by --answers or by `cargo test` in the plugin's project
    #[arg(long, value_name = "FILE")]
    expect: Option<PathBuf>,
    /// Number of random clusters to check for decisions that depend on the order of updates
    #[arg(long, default_value_t = 10, value_name = "SEEDS")]
    fuzz: u64,
}

/// # Errors
/// If the plugin cannot be loaded, fails, or returns invalid or unexpected decisions.
pub fn run(args: &TestArgs) -> Result<()> {
    let bytes = component::read(&args.file)?;
    let config = args.plugin_config.as_deref().map(super::config).transpose()?;
    let component = Component::load(&bytes, config.as_deref().unwrap_or("{}"))?;
    println!("{} ({})", component.describe(), size(bytes.len() as u64));

    let trace = match &args.trace {
        None => Trace::generate(args.seed, args.nodes, args.pods),
        Some(path) => Trace::read(&text(path)?).map_err(|error| anyhow!("{}: {error}", path.display()))?,
    };
    if let Some(path) = &args.write_trace {
        write(path, &trace.write())?;
    }
    let once = || -> Result<Report> { put_through(&trace, &mut component.instance()?).map_err(|error| anyhow!(error)) };
    let report = once()?;
    print!("{}", words(&report));
    for problem in &report.problems {
        println!("  {problem}");
    }
    if let Some(path) = &args.answers {
        write(path, &report.answers)?;
    }
    let again = once()?;
    if let Some(path) = &args.expect {
        compare(&text(path)?, &report.answers)
            .with_context(|| format!("the decisions differ from {}", path.display()))?;
        println!(
            "expected     the same decisions as in {}, byte for byte",
            path.display()
        );
    }
    compare(&report.answers, &again.answers).context("the decisions of a second run differ")?;
    println!("again        the same decisions in a second run, byte for byte");
    random_changes(&component, args.fuzz)?;
    ensure!(report.problems.is_empty(), "some decisions are invalid: see above");
    Ok(())
}

/// Checks that decisions do not depend on the order of updates.
fn random_changes(component: &Component, seeds: u64) -> Result<()> {
    if !component.instance()?.explains() {
        println!("fuzz         skipped: a plugin of contract 0.1 cannot explain its decisions");
        return Ok(());
    }
    for seed in 0..seeds {
        let make = || component.instance().map_err(|error| format!("{error:#}"));
        if let Err(found) = fuzz(seed, make) {
            bail!(
                "random changes, seed {}, round {}: {}",
                found.seed,
                found.round,
                found.what
            );
        }
    }
    println!("fuzz         {seeds} seeds: the decisions do not depend on the order of updates");
    Ok(())
}

fn words(report: &Report) -> String {
    let ms = |per_mille: usize| report.latency(per_mille).as_secs_f64() * 1e3;
    let late = report.calls.iter().filter(|(took, _)| *took > CALL_TIMEOUT).count();
    let late = match late {
        0 => String::new(),
        late => format!(
            "; {late} exceeded the server's timeout of {} ms",
            CALL_TIMEOUT.as_millis()
        ),
    };
    format!(
        "placed       {} pods, {} requests were refused\n\
         nodes        {} of {} in use, cpu {} %, memory {} %\n\
         calls        {} of place: p50 {:.2} ms, p99 {:.2} ms, {:.1} µs a pod{late}\n",
        report.placed,
        report.refused,
        report.used_nodes,
        report.nodes,
        report.cpu,
        report.memory,
        report.calls.len(),
        ms(500),
        ms(990),
        report.micros_each(),
    )
}

/// Fails with the first line in which two sets of decisions differ.
fn compare(expected: &str, found: &str) -> Result<()> {
    let (mut expected, mut found) = (expected.lines(), found.lines());
    for number in 1.. {
        match (expected.next(), found.next()) {
            (None, None) => break,
            (one, other) if one == other => {}
            (one, other) => {
                let or_end = |line: Option<&str>| line.unwrap_or("<the end>").to_owned();
                bail!("line {number}: \"{}\" against \"{}\"", or_end(one), or_end(other));
            }
        }
    }
    Ok(())
}

fn text(path: &Path) -> Result<String> {
    let what = || format!("cannot read {}", path.display());
    let mut text = String::new();
    let file = fs::File::open(path).with_context(what)?;
    file.take(MAX_TRACE + 1).read_to_string(&mut text).with_context(what)?;
    ensure!(
        text.len() as u64 <= MAX_TRACE,
        "{} is larger than {}",
        path.display(),
        size(MAX_TRACE)
    );
    Ok(text)
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::compare;

    #[test]
    fn the_first_difference_is_named() {
        assert!(compare("a\nb\n", "a\nb\n").is_ok());
        let error = compare("a\nb\n", "a\nc\n").unwrap_err().to_string();
        assert_eq!(error, "line 2: \"b\" against \"c\"");
        let error = compare("a\n", "a\nc\n").unwrap_err().to_string();
        assert_eq!(error, "line 2: \"<the end>\" against \"c\"");
    }
}
