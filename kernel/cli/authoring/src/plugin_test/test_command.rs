//! `plugin test`: tests a plugin without a server: a scheduler on a simulated cluster, any other on a set of objects.
mod admission;
mod applying;
mod existing;
mod nodes;
mod objects;
mod servers;
mod storage;
mod transcript;

use crate::{
    args::{FUZZ, NODES, PODS, SEED, TestArgs},
    component,
    plugin_test::harness::Component,
};
use anyhow::{Context, Result, anyhow, bail, ensure};
use objects::Objects;
use sampan_api::plugin::World;
use sampan_output::{progress::size, terminal};
use sampan_sandbox::Loaded;
use scheduler_harness::{Report, Trace, fuzz, run as put_through};
use std::{fs, io::Read, path::Path, sync::Arc, time::Duration};
use transcript::Transcript;

/// Timeout of a plugin's call in a server.
const CALL_TIMEOUT: Duration = Duration::from_millis(200);

/// Maximum size of a trace. Bytes.
const MAX_TRACE: u64 = 1 << 30;

/// # Errors
/// If the plugin cannot be loaded, fails, or returns invalid or unexpected decisions.
pub fn run(args: &TestArgs) -> Result<()> {
    let bytes = read_adapted(&args.file)?;
    let config = args.plugin_config.as_deref().map(component::config).transpose()?;
    let (world, component) = Component::load_any(&bytes, config.as_deref().unwrap_or("{}"))?;
    check_flags(args, world)?;
    println!("{} ({})", component.describe(), size(bytes.len() as u64));
    match world {
        World::Scheduler => test_scheduler(args, &component),
        World::Admission => {
            let cases = admission::Cases::read(&args.files, &args.existing, &args.grant, component.loaded())?;
            run_twice(args, component.loaded(), |out| cases.review(component.loaded(), out))
        }
        _ => test_on_objects(args, world, component.loaded()),
    }
}

/// Reads a plugin, and makes a component of a policy for Kubewarden or OPA, as a server does.
fn read_adapted(path: &Path) -> Result<Vec<u8>> {
    let bytes = component::read(path)?;
    let adapted = sampan_worlds::adapters::adapt(&bytes, sampan_builtin::POLICY_ADAPTER);
    Ok(adapted.with_context(|| path.display().to_string())?.unwrap_or(bytes))
}

/// Refuses the flags that have no effect in a world.
fn check_flags(args: &TestArgs, world: World) -> Result<()> {
    let simulates = args.trace.is_some()
        || args.write_trace.is_some()
        || (args.seed, args.nodes, args.pods, args.fuzz) != (SEED, NODES, PODS, FUZZ);
    ensure!(
        world == World::Scheduler || !simulates,
        "the plugin is for the world {world}: --seed, --nodes, --pods, --fuzz and traces are for schedulers; use -f"
    );
    ensure!(
        world != World::Scheduler || args.files.filename.is_empty(),
        "a scheduler is not tested on objects: use --trace in place of -f"
    );
    ensure!(
        matches!(world, World::Storage | World::Admission) || args.grant.is_empty(),
        "the plugin is for the world {world}: --grant is for storage drivers and admission plugins"
    );
    ensure!(
        world == World::Admission || args.existing.is_empty(),
        "the plugin is for the world {world}: --existing is for admission plugins"
    );
    Ok(())
}

fn test_on_objects(args: &TestArgs, world: World, loaded: &Loaded) -> Result<()> {
    let objects = Arc::new(Objects::read(&args.files)?);
    let once = |out: &mut Transcript| match world {
        World::Controller => servers::controller(loaded, &objects, out),
        World::Conversion => servers::conversion(loaded, &objects, out),
        World::Network => nodes::network(loaded, &objects, out),
        World::Ingress => nodes::ingress(loaded, &objects, out),
        World::Ipam => nodes::ipam(loaded, &objects, out),
        World::Storage => storage::driver(loaded, &objects, &args.grant, out),
        World::Filter => Err(anyhow!(
            "a {world} is not tested on objects: load it, and send requests to an Ingress that names it"
        )),
        _ => {
            out.line(
                world,
                "only loaded and configured: `plugin test` has no calls for this world",
            );
            Ok(())
        }
    };
    run_twice(args, loaded, once)
}

/// Prints the answers of a run, and compares them with those of another.
fn run_twice(args: &TestArgs, loaded: &Loaded, once: impl Fn(&mut Transcript) -> Result<()>) -> Result<()> {
    let mut first = Transcript::default();
    let mut second = Transcript::default();
    let ended = once(&mut first);
    first
        .answers
        .lines()
        .for_each(|line| println!("{}", terminal::printable(line)));
    print_log(loaded);
    ended?;
    println!("{}", first.timing(loaded.world_deadline()));
    if let Some(path) = &args.answers {
        write(path, &first.answers)?;
    }
    once(&mut second)?;
    check_answers(args, &first.answers, &second.answers)
}

fn print_log(loaded: &Loaded) {
    for line in loaded.log().after(0) {
        println!("log          {:5} {}", line.level.name().to_uppercase(), line.message);
    }
}

/// Compares the decisions with the expected ones, and with those of a second run.
fn check_answers(args: &TestArgs, first: &str, second: &str) -> Result<()> {
    if let Some(path) = &args.expect {
        compare(&text(path)?, first).with_context(|| format!("the decisions differ from {}", path.display()))?;
        println!(
            "expected     the same decisions as in {}, byte for byte",
            path.display()
        );
    }
    compare(first, second).context("the decisions of a second run differ")?;
    println!("again        the same decisions in a second run, byte for byte");
    Ok(())
}

fn test_scheduler(args: &TestArgs, component: &Component) -> Result<()> {
    let trace = match &args.trace {
        None => Trace::generate(args.seed, args.nodes, args.pods),
        Some(path) => Trace::read(&text(path)?).map_err(|error| anyhow!("{}: {error}", path.display()))?,
    };
    if let Some(path) = &args.write_trace {
        write(path, &trace.write())?;
    }
    let once = || -> Result<Report> { put_through(&trace, &mut component.instance()?).map_err(|error| anyhow!(error)) };
    let report = once();
    print_log(component.loaded());
    let report = report?;
    print!("{}", words(&report));
    for problem in &report.problems {
        println!("  {problem}");
    }
    if let Some(path) = &args.answers {
        write(path, &report.answers)?;
    }
    check_answers(args, &report.answers, &once()?.answers)?;
    random_changes(component, args.fuzz)?;
    ensure!(report.problems.is_empty(), "some decisions are invalid: see above");
    Ok(())
}

/// Checks that decisions do not depend on the order of updates.
fn random_changes(component: &Component, seeds: u64) -> Result<()> {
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
    let mut expected = expected.lines();
    let mut found = found.lines();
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
