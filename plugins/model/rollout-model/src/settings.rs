//! The annotations by which users change how a Deployment's rollouts are judged.
use std::ops::RangeInclusive;

/// With this annotation set to `false`, a Deployment rolls out without a trial.
pub const JUDGE: &str = "rollout.sampan.dev/judge";

/// This annotation of a Deployment sets the time for which a trial compares answers.
pub const PATIENCE_SECONDS: &str = "rollout.sampan.dev/patience-seconds";

/// This annotation of a Deployment sets the time after which a request without an answer counts as failed in a trial.
pub const MAX_LATENCY: &str = "rollout.sampan.dev/max-latency-ms";

/// This annotation of a Deployment names the template revision whose trial is to pass. The controller removes it.
pub const PROMOTE: &str = "rollout.sampan.dev/promote";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    pub is_judged: bool,
    pub patience_ms: u64,
    pub max_latency_ms: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            is_judged: true,
            patience_ms: 10_000,
            max_latency_ms: 5_000,
        }
    }
}

impl Settings {
    /// Reads the annotations of a Deployment.
    ///
    /// # Errors
    /// The key of an invalid annotation, and what it must be.
    pub fn read<'a>(annotation: impl Fn(&str) -> Option<&'a str>) -> Result<Self, (&'static str, String)> {
        let number = |key: &'static str, range: RangeInclusive<u64>| {
            let parse = |text: &str| text.parse().ok().filter(|number| range.contains(number));
            let expected = || format!("must be a whole number from {} to {}", range.start(), range.end());
            let parsed = annotation(key).map(|text| parse(text).ok_or_else(|| (key, expected())));
            parsed.transpose()
        };
        let is_judged = annotation(JUDGE).map_or(Ok(true), str::parse);

        let default = Settings::default();
        Ok(Settings {
            is_judged: is_judged.map_err(|_| (JUDGE, "must be \"true\" or \"false\"".to_owned()))?,
            patience_ms: number(PATIENCE_SECONDS, 2..=3600)?.map_or(default.patience_ms, |seconds| seconds * 1000),
            max_latency_ms: number(MAX_LATENCY, 1..=3_600_000)?.unwrap_or(default.max_latency_ms),
        })
    }
}
