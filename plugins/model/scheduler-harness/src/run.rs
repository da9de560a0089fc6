//! Runs a policy on a trace and reports the results.
use super::{Kernel, PodShape, Step, Subject, Trace};
use crate::types::{Placement, Pod, PodGroup, Refusal, Rule};
use std::{
    collections::BTreeMap,
    fmt::Write,
    time::{Duration, Instant},
};

/// The number of pods per call, as in the kernel.
const BATCH: usize = 256;
/// The number of waiting pods that are tried again whenever others arrive.
const AGAIN: usize = 64;
/// The maximum number of problems in a report.
const MOST_PROBLEMS: usize = 20;

/// The results of a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// One line per pod and attempt. The same policy gives the same text, byte for byte.
    pub answers: String,
    /// The number of pods that were placed, and of attempts that failed.
    pub placed: usize,
    pub refused: usize,
    /// Invalid answers.
    pub problems: Vec<String>,
    /// The duration of each call of `place`, and the number of its answers.
    pub calls: Vec<(Duration, usize)>,
    /// The number of nodes at the end, and of those with pods.
    pub nodes: usize,
    pub used_nodes: usize,
    /// The share of all CPU and memory that is requested at the end, in percent.
    pub cpu: u64,
    pub memory: u64,
}

/// Runs a policy on a trace.
///
/// # Errors
/// Returns how the policy failed.
pub fn run(trace: &Trace, subject: &mut impl Subject) -> Result<Report, String> {
    let mut runner = Runner::default();
    for step in &trace.steps {
        runner.step(step, subject)?;
    }
    if runner.kernel.has_changes() {
        runner.kernel.sync(subject)?;
    }
    Ok(runner.finish())
}

/// A run in progress.
#[derive(Default)]
struct Runner {
    kernel: Kernel,
    /// Waiting pods by number.
    waiting: BTreeMap<u32, PodShape>,
    came: u32,
    clock: u32,
    report: Report,
}

impl Runner {
    fn step(&mut self, step: &Step, subject: &mut impl Subject) -> Result<(), String> {
        self.clock += 1;
        match step {
            Step::Node(shape) => {
                self.kernel.put_node(shape);
            }
            Step::NodeGone(name) => self.kernel.remove_node(name),
            Step::Ended(pods) => {
                for pod in pods {
                    self.waiting.remove(pod);
                    self.kernel.drop_nomination(*pod);
                    self.kernel.release(*pod);
                }
            }
            Step::Pods { count, together, pod } => {
                self.remove_victims();
                let again: Vec<u32> = self.waiting.keys().take(AGAIN).copied().collect();
                self.ask(&again, false, subject)?;
                let new: Vec<u32> = (self.came + 1..=self.came + count).collect();
                self.came += count;
                self.waiting.extend(new.iter().map(|id| (*id, pod.clone())));
                let size = if *together { new.len() } else { BATCH };
                for batch in new.chunks(size.max(1)) {
                    self.ask(batch, *together, subject)?;
                }
            }
        }
        Ok(())
    }

    /// Removes the victims of earlier calls.
    fn remove_victims(&mut self) {
        let ending = self.kernel.pods.iter().filter(|(_, placed)| placed.ending);
        let ending: Vec<u32> = ending.map(|(pod, _)| *pod).collect();
        ending.into_iter().for_each(|pod| self.kernel.release(pod));
    }

    fn ask(&mut self, ids: &[u32], together: bool, subject: &mut impl Subject) -> Result<(), String> {
        let mut pods: Vec<Pod> = Vec::new();
        for id in ids {
            if let Some(shape) = self.waiting.get(id) {
                pods.push(self.kernel.waiting(*id, shape));
            }
        }
        if self.kernel.has_changes() {
            self.kernel.sync(subject)?;
        }
        let count = pods.len() as u32;
        let group = PodGroup {
            first: 0,
            count,
            least: count,
        };
        let mut left = &pods[..];
        while !left.is_empty() {
            let groups: &[PodGroup] = if together { &[group] } else { &[] };
            let started = Instant::now();
            let placement = subject.place(left, groups)?;
            let took = subject.took().unwrap_or_else(|| started.elapsed());
            self.report.calls.push((took, placement.nodes.len()));
            let answered = placement.nodes.len().clamp(1, left.len());
            self.note(&left[..answered], &placement);
            left = &left[answered..];
        }
        Ok(())
    }

    fn note(&mut self, pods: &[Pod], placement: &Placement) {
        let problems = self.kernel.apply(pods, placement, self.clock);
        let room = MOST_PROBLEMS.saturating_sub(self.report.problems.len());
        self.report.problems.extend(problems.into_iter().take(room));

        for (place, pod) in pods.iter().enumerate() {
            let node = placement.nodes.get(place).copied().unwrap_or(0);
            let name = self.kernel.name_of(node).unwrap_or("nowhere").to_owned();
            if node != 0 {
                self.report.placed += 1;
                self.waiting.remove(&pod.id);
                let _ = writeln!(self.report.answers, "pod {}: {name}", pod.id);
                continue;
            }

            self.report.refused += 1;
            let unplaced = placement
                .unplaced
                .iter()
                .find(|unplaced| unplaced.pod as usize == place);
            let refusal = unplaced.and_then(|unplaced| placement.refusals.get(unplaced.refusal as usize));
            let why = refusal.map_or_else(String::new, |refusal| in_words(&self.kernel, refusal));
            let _ = write!(self.report.answers, "pod {}: {why}", pod.id);
            if let Some(unplaced) = unplaced.filter(|unplaced| unplaced.nominated != 0) {
                let node = self.kernel.name_of(unplaced.nominated).unwrap_or("nowhere");
                let _ = write!(
                    self.report.answers,
                    "; waits for {node}, victims {:?}",
                    unplaced.victims
                );
            }
            self.report.answers.push('\n');
        }
    }

    fn finish(mut self) -> Report {
        let percent = |used: u64, all: u64| (used * 100).checked_div(all).unwrap_or(0);
        let mut cpu = (0, 0);
        let mut memory = (0, 0);
        for node in self.kernel.nodes.values() {
            let classes = self
                .kernel
                .pods_on(node.id)
                .filter_map(|(_, placed)| self.kernel.classes.get(&placed.class));
            let mut used = false;
            for class in classes {
                used = true;
                cpu.0 += class.requests.milli_cpu;
                memory.0 += class.requests.memory >> 20;
            }
            cpu.1 += node.allocatable.milli_cpu;
            memory.1 += node.allocatable.memory >> 20;
            self.report.used_nodes += usize::from(used);
        }
        self.report.nodes = self.kernel.nodes.len();
        (self.report.cpu, self.report.memory) = (percent(cpu.0, cpu.1), percent(memory.0, memory.1));
        self.report
    }
}

impl Report {
    /// Returns a percentile of the durations of the calls, in thousandths.
    pub fn latency(&self, per_mille: usize) -> Duration {
        let mut all: Vec<Duration> = self.calls.iter().map(|(took, _)| *took).collect();
        all.sort_unstable();
        let place = (all.len() * per_mille).div_ceil(1000).saturating_sub(1);
        all.get(place).copied().unwrap_or_default()
    }

    /// Returns the mean duration per answer, in microseconds.
    pub fn micros_each(&self) -> f64 {
        let took: Duration = self.calls.iter().map(|(took, _)| *took).sum();
        let answers: usize = self.calls.iter().map(|(_, answers)| *answers).sum();
        took.as_secs_f64() * 1e6 / answers.max(1) as f64
    }
}

/// Formats a refusal for users.
pub fn in_words(kernel: &Kernel, refusal: &Refusal) -> String {
    let mut text = format!("0/{} nodes are available", refusal.nodes);
    for (place, turned_down) in refusal.turned_down.iter().enumerate() {
        let rule = words_of(kernel, turned_down.rule);
        let _ = write!(
            text,
            "{} {} {rule}",
            if place == 0 { ":" } else { "," },
            turned_down.nodes
        );
    }
    if refusal.for_its_group {
        text.push_str(", for its group");
    }
    text
}

fn words_of(kernel: &Kernel, rule: Rule) -> String {
    let fixed = match rule {
        Rule::Taint(label) => return format!("taint {}={}", kernel.text(label.key), kernel.text(label.value)),
        Rule::Extended(name) => return kernel.text(name).to_owned(),
        Rule::NodeName => "node name",
        Rule::Unschedulable => "cordoned",
        Rule::NodeAffinity => "node affinity",
        Rule::Ports => "host ports",
        Rule::Pods => "pods",
        Rule::Cpu => "cpu",
        Rule::Memory => "memory",
        Rule::EphemeralStorage => "ephemeral storage",
        Rule::SpreadLabel => "spread label",
        Rule::Spread => "spread",
        Rule::Affinity => "affinity",
        Rule::AntiAffinity => "anti-affinity",
        Rule::ExistingAntiAffinity => "existing anti-affinity",
    };
    fixed.to_owned()
}
