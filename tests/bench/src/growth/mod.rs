//! Benchmark of growth: the objects of each kind are created, changed and deleted one by one, at one size and at ten times
//! it, on new nodes with a server and an agent.
//!
//! A few objects cost milliseconds, so the two sizes alternate for several rounds on one node, and each figure of processor time
//! is that of the round with the median ratio. For memory each size has a node of its own: the history keeps earlier rounds.
mod cases;

use crate::{
    figure::{Figure, percentile},
    meter::Meter,
    process::{Process, with_data_plane},
    testbed::Testbed,
};
use anyhow::{Result, ensure};
use cases::Case;
use sampan_api::{Key, plugin, rpc};
use sampan_session::{Session, WriteOptions};
use serde_json::json;
use std::{ops::Range, time::Duration};

const FACTOR: usize = 10;
const TARGET_RATIO: f64 = 12.0;
const TIMEOUT: Duration = Duration::from_secs(60);

/// The number of the first measured object. Those before it load the controllers of their kind, and make the allocator return
/// about 2 MB that the start has left.
const FIRST_NUMBER: usize = 11;

/// A step needs no further round once this many more have met the target than have missed it, or the reverse.
const DECIDING_LEAD: usize = 3;
const MAX_ROUNDS: usize = 15;

/// Less growth than this counts as this much: the allocator takes memory in larger steps than a few objects need.
const MIN_GROWTH_BYTES: f64 = 1e6;

/// A reading varies by about 0.6 MB, which would decide the ratio of a kind whose larger size grows by more than the first of
/// these. Both sizes are then raised until it grows by about the second.
const RAISED_BYTES: (f64, f64) = (5e6, 50e6);

/// Makes the allocator return free memory at once. Otherwise the start's buffers count as the node's memory before the first
/// object, and their later return hides megabytes of growth.
const EAGER_PURGE: (&str, &str) = ("MIMALLOC_PURGE_DELAY", "0");

#[derive(Debug, clap::Args)]
pub struct GrowthOptions {
    /// Run only these kinds, separated by commas (`growth`)
    #[arg(long, value_delimiter = ',')]
    kind: Vec<String>,
    /// The smaller number of objects (`growth`)
    #[arg(long, default_value_t = 20)]
    size: usize,
}

#[derive(Clone, Copy)]
enum Step {
    Create,
    Change,
    Delete,
}

const STEPS: [(Step, &str); 3] = [
    (Step::Create, "create"),
    (Step::Change, "change"),
    (Step::Delete, "delete"),
];

/// What the steps have cost at one size.
struct Cost {
    /// The processor time of each step.
    seconds: Vec<f64>,
    /// The largest anonymous memory after a step.
    bytes: f64,
}

struct Round {
    small: Cost,
    large: Cost,
}

impl Round {
    fn ratio(&self, step: Step) -> f64 {
        self.large.seconds[step as usize] / self.small.seconds[step as usize]
    }
}

/// Prints the figures of each kind as soon as it has them. Fails at the end if a kind could not be measured.
pub fn run(options: &GrowthOptions, as_json: bool) -> Result<()> {
    ensure!(
        rustix::process::geteuid().is_root(),
        "the datapath needs root: run this benchmark as root"
    );
    ensure!(options.size > 0, "--size must be at least 1");
    let mut cases = cases::all()?;
    let mut kinds = Vec::new();
    for name in &options.kind {
        let kind = cases::kind_named(name)?;
        ensure!(cases.iter().any(|case| case.is_of(kind)), "the kind {name} has no case");
        kinds.push(kind);
    }
    cases.retain(|case| kinds.is_empty() || kinds.iter().any(|kind| case.is_of(*kind)));
    sampan_manifests::custom_kinds::register_definition(&cases::definition());
    let mut failures = Vec::new();
    for case in &cases {
        match compare(case, options.size) {
            Ok(figures) => figures.iter().for_each(|figure| figure.print(as_json)),
            Err(error) => failures.push(format!("{}: {error:#}", case.title)),
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

fn is_decided(rounds: &[Round]) -> bool {
    let is_clear = |(step, _): &(Step, &str)| {
        let missed = rounds.iter().filter(|round| round.ratio(*step) > TARGET_RATIO).count();
        let met = rounds.len() - missed;
        met.abs_diff(missed) >= DECIDING_LEAD
    };
    rounds.len() == MAX_ROUNDS || STEPS.iter().all(is_clear)
}

fn compare(case: &Case, size: usize) -> Result<Vec<Figure>> {
    let mut figures = compare_time(case, size)?;
    figures.push(compare_memory(case, size)?);
    Ok(figures)
}

fn figure(case: &Case, size: usize, what: &str, ratio: f64) -> Figure {
    let title = format!("{}, {} to {size}: {what}", case.title, FACTOR * size);
    Figure {
        target: Some(TARGET_RATIO),
        ..Figure::new("growth", &title, ratio, "times")
    }
}

fn compare_time(case: &Case, size: usize) -> Result<Vec<Figure>> {
    let rounds = on_new_node(case, &[], async |session, process| {
        let mut rounds = Vec::new();
        while !is_decided(&rounds) {
            let first = FIRST_NUMBER + rounds.len() * (1 + FACTOR) * size;
            let small = measure(session, process, case, first..first + size).await?;
            let large = measure(session, process, case, first + size..first + (1 + FACTOR) * size).await?;
            rounds.push(Round { small, large });
        }
        Ok(rounds)
    })?;
    let figure_of = |(step, name): (Step, &str)| {
        let (mut sorted, count) = (Vec::from_iter(&rounds), rounds.len());
        sorted.sort_by(|one, other| one.ratio(step).total_cmp(&other.ratio(step)));
        let median = sorted[count / 2];
        let [few, many] = [&median.small, &median.large].map(|cost| cost.seconds[step as usize] * 1e3);
        let what = format!("{name}, processor time ({many:.0} to {few:.1} ms, {count} rounds)");
        figure(case, size, &what, many / few)
    };
    Ok(STEPS.map(figure_of).into())
}

fn compare_memory(case: &Case, mut size: usize) -> Result<Figure> {
    let growth = |count: usize| {
        on_new_node(case, &[EAGER_PURGE], async |session, process| {
            let before = process.anonymous_memory()?;
            let cost = measure(session, process, case, FIRST_NUMBER..FIRST_NUMBER + count).await?;
            Ok((cost.bytes - before).max(MIN_GROWTH_BYTES))
        })
    };
    let mut many = growth(FACTOR * size)?;
    if (RAISED_BYTES.0..RAISED_BYTES.1).contains(&many) {
        size *= (RAISED_BYTES.1 / many).ceil() as usize;
        many = growth(FACTOR * size)?;
    }
    let few = if many > MIN_GROWTH_BYTES {
        percentile(&mut [growth(size)?, growth(size)?, growth(size)?], 0.5)
    } else {
        many
    };
    let what = format!("memory ({:.1} to {:.1} MB)", many / 1e6, few / 1e6);
    Ok(figure(case, size, &what, many / few))
}

/// Starts a node with these environment variables, and does work on it once it is ready for the objects of a case.
fn on_new_node<T: Send>(
    case: &Case,
    variables: &'static [(&str, &str)],
    work: impl AsyncFnOnce(&Session, &Process) -> Result<T> + Send,
) -> Result<T> {
    let lab = Testbed::single_with(&[], variables)?;
    // Services and NetworkPolicies select this pod.
    lab.pod("web", 0)?;
    let (access, process) = (lab.access()?, lab.process(0));
    lab.host(0).inside(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let session = Session::open(&access, TIMEOUT)?;
            prepare(&session).await?;
            measure(&session, process, case, 1..FIRST_NUMBER).await?;
            work(&session, process).await
        })
    })
}

/// Creates the class of the claims, the target of the autoscalers, and the custom kind.
async fn prepare(session: &Session) -> Result<()> {
    let class = json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "immediate"},
        "provisioner": "local"});
    let labels = json!({"app": "idle"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "idle"},
        "spec": {"replicas": 0, "selector": {"matchLabels": labels}, "template": template}});
    for object in [class, target, cases::definition()] {
        session.create(&object, WriteOptions::default()).await?;
    }
    // The write of a Plugin makes the server store its built-in components now, and not during a step.
    let label = json!({"metadata": {"labels": {"changed": "true"}}});
    session
        .merge(&Key::new(plugin::RESOURCE, "", cases::PLUGIN), &label, 0)
        .await?;
    Ok(())
}

async fn measure(session: &Session, process: &Process, case: &Case, numbers: Range<usize>) -> Result<Cost> {
    let mut meter = Meter::of(with_data_plane(process.id()));
    let (mut seconds, mut bytes) = (Vec::new(), 0.0_f64);
    let mut before = meter.read()?;
    for (step, _) in STEPS {
        for number in numbers.clone() {
            write(session, case, step, number).await?;
        }
        tokio::time::sleep(case.delay).await;
        let after = meter.when_idle(before).await?;
        seconds.push(after - before);
        bytes = bytes.max(process.anonymous_memory()?);
        before = after;
    }
    Ok(Cost { seconds, bytes })
}

async fn write(session: &Session, case: &Case, step: Step, number: usize) -> Result<()> {
    let key = case.key(number);
    match step {
        Step::Create => session.create(&case.object(number)?, WriteOptions::default()).await?,
        Step::Change => session.merge(&key, &case.change(number)?, 0).await?,
        Step::Delete => {
            let request = rpc::DeleteRequest {
                key: Some((&key).into()),
                ..rpc::DeleteRequest::default()
            };
            session.delete(request).await?
        }
    };
    Ok(())
}
