//! A trace: a sequence of changes of nodes and pods.
use super::{NodeShape, PodShape};
use serde::{Deserialize, Serialize};

/// The maximum number of steps.
const MOST_STEPS: usize = 4 << 20;
/// The maximum number of pods per step.
const MOST_PODS: u32 = 1 << 20;

/// A change of the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Step {
    /// Adds or replaces a node.
    Node(NodeShape),
    /// Removes a node and its pods.
    NodeGone(String),
    /// Creates pods and places them; with `together` all of them or none.
    Pods {
        count: u32,
        #[serde(default)]
        together: bool,
        pod: PodShape,
    },
    /// Removes pods. They are numbered from 1 in the order of their creation. Waiting pods are no longer tried.
    Ended(Vec<u32>),
}

/// A sequence of steps.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Trace {
    pub steps: Vec<Step>,
}

impl Trace {
    /// Parses a trace: one step per line, in JSON. Empty lines and lines that begin with `#` are ignored.
    ///
    /// # Errors
    /// Returns the first invalid line, and what is wrong with it.
    pub fn read(text: &str) -> Result<Self, String> {
        let mut steps = Vec::new();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let step: Step = serde_json::from_str(line).map_err(|error| format!("line {number}: {error}"))?;
            if let Step::Pods { count, .. } = step
                && count > MOST_PODS
            {
                return Err(format!("line {number}: {count} pods at once; the limit is {MOST_PODS}"));
            }
            if steps.len() >= MOST_STEPS {
                return Err(format!("line {number}: more than {MOST_STEPS} steps"));
            }
            steps.push(step);
        }
        Ok(Trace { steps })
    }

    /// Writes the trace in the format that [`Trace::read`] parses.
    pub fn write(&self) -> String {
        let lines = self
            .steps
            .iter()
            .map(|step| serde_json::to_string(step).unwrap_or_default());
        lines.map(|line| line + "\n").collect()
    }
}
