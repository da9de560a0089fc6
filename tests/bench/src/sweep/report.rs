//! Ranks the results, and prints them as a table or as JSON.
use serde_json::{Value, json};

/// Less processor time than this counts as this much in ratios, since it is mostly noise. Seconds.
const MIN_SECONDS: f64 = 0.02;

/// What one run of a case has cost. Times are in seconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cost {
    pub wall: f64,
    pub client: f64,
    pub server: f64,
    pub peak_bytes: f64,
    pub requests: f64,
}

impl Cost {
    fn processor(&self) -> f64 {
        (self.client + self.server).max(MIN_SECONDS)
    }

    pub fn value(&self) -> Value {
        json!({"wall_ms": self.wall * 1e3, "client_ms": self.client * 1e3, "server_ms": self.server * 1e3,
            "peak_mb": self.peak_bytes / 1e6, "requests": self.requests})
    }
}

/// The costs at the usual size and at ten times that, or the reason of a failure.
pub type Costs = Result<[Cost; 2], String>;

pub struct Row {
    pub title: String,
    pub job_growth: f64,
    pub costs: Costs,
    pub peer: Option<Costs>,
}

impl Row {
    pub fn failure(&self) -> Option<String> {
        match (&self.costs, &self.peer) {
            (Err(error), _) => Some(error.clone()),
            (_, Some(Err(error))) => Some(format!("the peer: {error}")),
            _ => None,
        }
    }

    /// Returns a figure of the larger size, divided by that of the usual size.
    fn growth(&self, figure: fn(&Cost) -> f64) -> Option<f64> {
        let [usual, large] = self.costs.as_ref().ok()?;
        Some(figure(large) / figure(usual)).filter(|ratio| ratio.is_finite())
    }

    /// Returns a figure divided by the peer's, at the size where that is worse.
    fn ratio(&self, figure: fn(&Cost) -> f64) -> Option<f64> {
        let (own, peer) = (self.costs.as_ref().ok()?, self.peer.as_ref()?.as_ref().ok()?);
        Some((figure(&own[0]) / figure(&peer[0])).max(figure(&own[1]) / figure(&peer[1])))
    }

    /// Returns the factor by which the processor time grows faster than the job, or exceeds the peer's.
    fn excess(&self) -> f64 {
        match self.growth(Cost::processor) {
            Some(growth) if self.failure().is_none() => {
                (growth / self.job_growth).max(self.ratio(Cost::processor).unwrap_or(0.0))
            }
            _ => f64::INFINITY,
        }
    }

    fn value(&self) -> Value {
        let sizes = |costs: &Costs| costs.as_ref().ok().map(|costs| costs.map(|cost| cost.value()));
        let growth = json!({"job": self.job_growth, "wall": self.growth(|cost| cost.wall), "processor": self.growth(Cost::processor),
            "peak": self.growth(|cost| cost.peak_bytes), "requests": self.growth(|cost| cost.requests)});
        json!({"bench": "sweep", "case": self.title, "failure": self.failure(), "excess": self.excess(),
            "sizes": sizes(&self.costs), "growth": growth, "peer_sizes": self.peer.as_ref().and_then(sizes),
            "ratio": {"wall": self.ratio(|cost| cost.wall), "processor": self.ratio(Cost::processor)}})
    }

    fn text(&self) -> String {
        let (Ok([usual, large]), None) = (&self.costs, self.failure()) else {
            return format!("FAILED  {}: {}", self.title, self.failure().unwrap_or_default());
        };
        let both = |figure: fn(&Cost) -> f64| format!("{:>6.0} {:<6.0}", figure(usual), figure(large));
        let factor =
            |factor: Option<f64>| factor.map_or_else(|| "     -".to_owned(), |factor| format!("{factor:>6.2}"));
        let cells = [
            factor(Some(self.excess())),
            both(|cost| cost.wall * 1e3),
            both(|cost| cost.client * 1e3),
            both(|cost| cost.server * 1e3),
            both(|cost| cost.peak_bytes / 1e6),
            both(|cost| cost.requests),
            factor(self.growth(Cost::processor)),
            format!("{:>3}", self.job_growth),
            factor(self.ratio(Cost::processor)),
            factor(self.ratio(|cost| cost.wall)),
        ];
        format!("{}  {}", cells.join(" "), self.title)
    }
}

/// Prints the rows, the worst first.
pub fn print(rows: &mut [Row], as_json: bool) {
    rows.sort_by(|one, other| other.excess().total_cmp(&one.excess()));
    if as_json {
        rows.iter().for_each(|row| println!("{}", row.value()));
        return;
    }
    println!("                 at the usual size, and at ten times that                      growth of  ratio to peer");
    println!(
        "EXCESS    WALL MS      CLIENT MS     SERVER MS      PEAK MB       REQUESTS      CPU JOB    CPU   WALL  CASE"
    );
    rows.iter().for_each(|row| println!("{}", row.text()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_rank_before_fast_growth_and_a_faster_peer() {
        let costs = |seconds: [f64; 2]| {
            Ok(seconds.map(|client| Cost {
                client,
                ..Cost::default()
            }))
        };
        let row = |costs, peer| Row {
            title: "get".to_owned(),
            job_growth: 10.0,
            costs,
            peer,
        };
        assert_eq!(row(costs([1.0, 10.0]), None).excess(), 1.0);
        assert_eq!(row(costs([1.0, 100.0]), None).excess(), 10.0);
        assert_eq!(row(costs([1.0, 2.0]), Some(costs([0.25, 4.0]))).excess(), 4.0);

        let failed = || Err("refused".to_owned());
        for row in [row(failed(), None), row(costs([1.0, 1.0]), Some(failed()))] {
            assert_eq!(row.excess(), f64::INFINITY);
            assert!(row.text().starts_with("FAILED") && row.value()["failure"].is_string());
        }
    }
}
