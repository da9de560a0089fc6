//! A measured value, printed as text or JSON.
use serde_json::json;

/// The system that is measured for comparison.
#[derive(Clone, Debug)]
pub struct Peer {
    pub name: &'static str,
    /// The peer's value, or `None` if it is not installed.
    pub value: Option<f64>,
}

/// Returns a peer that was measured in the same run.
pub fn beside(name: &'static str, value: f64) -> Option<Peer> {
    Some(Peer {
        name,
        value: Some(value),
    })
}

/// Returns a peer that is not installed.
pub fn missing(name: &'static str) -> Option<Peer> {
    Some(Peer { name, value: None })
}

/// Returns a peer that may not be installed.
pub fn perhaps_beside(name: &'static str, value: Option<f64>) -> Option<Peer> {
    Some(Peer { name, value })
}

/// A measured value with its comparison.
#[derive(Clone, Debug)]
pub struct Figure {
    pub bench: &'static str,
    pub case: String,
    pub value: f64,
    pub unit: &'static str,
    pub lower_is_better: bool,
    pub peer: Option<Peer>,
    /// The best possible value on this machine, in the same unit.
    pub floor: Option<f64>,
    pub target: Option<f64>,
}

impl Figure {
    /// Creates a value of which less is better, without a comparison.
    pub fn new(bench: &'static str, case: &str, value: f64, unit: &'static str) -> Self {
        Figure {
            bench,
            case: case.to_owned(),
            value,
            unit,
            lower_is_better: true,
            peer: None,
            floor: None,
            target: None,
        }
    }

    pub fn peer_value(&self) -> Option<f64> {
        self.peer.as_ref().and_then(|peer| peer.value)
    }

    /// Returns a value divided by the peer's, unless that is missing or zero.
    fn ratio(&self, value: f64) -> Option<f64> {
        self.peer_value().filter(|peer| *peer != 0.0).map(|peer| value / peer)
    }

    fn ratio_text(&self, value: f64) -> String {
        let text = self.ratio(value).map(|ratio| format!(" (ratio {ratio:.2})"));
        text.unwrap_or_default()
    }

    fn met(&self) -> Option<bool> {
        self.target.map(|target| {
            if self.lower_is_better {
                self.value <= target
            } else {
                self.value >= target
            }
        })
    }

    pub fn print(&self, as_json: bool) {
        if as_json {
            let line = json!({
                "bench": self.bench, "case": self.case, "value": self.value, "unit": self.unit,
                "better": if self.lower_is_better { "lower" } else { "higher" },
                "peer": self.peer.as_ref().map(|peer| peer.name), "peer_value": self.peer_value(),
                "ratio": self.ratio(self.value), "floor": self.floor, "target": self.target, "met": self.met(),
            });
            println!("{line}");
            return;
        }
        let mut line = format!("{} {}: {:.2} {}", self.bench, self.case, self.value, self.unit);
        match &self.peer {
            Some(Peer { name, value: None }) => line.push_str(&format!(", {name} is not installed")),
            Some(Peer {
                name,
                value: Some(value),
            }) => line.push_str(&format!(", {name} {value:.2}{}", self.ratio_text(self.value))),
            None => {}
        }
        if let Some(floor) = self.floor {
            line.push_str(&format!(", limit {floor:.2}"));
        }
        if let (Some(target), Some(met)) = (self.target, self.met()) {
            let verdict = if met { "met" } else { "MISSED" };
            line.push_str(&format!(", target {target:.2}{}: {verdict}", self.ratio_text(target)));
        }
        println!("{line}");
    }
}

/// Returns the value below which a share of the samples lies.
pub fn percentile(samples: &mut [f64], share: f64) -> f64 {
    samples.sort_by(f64::total_cmp);
    let last = samples.len().saturating_sub(1);
    samples
        .get((last as f64 * share).round() as usize)
        .copied()
        .unwrap_or_default()
}
