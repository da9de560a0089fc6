//! Converts between the agent's time, which is never set, and the wall clock.
use super::Millis;

/// A shim reports an event within this time.
const MAX_REPORT_DELAY: Millis = 60_000;

/// The relation of the two clocks. A wall clock that is set counts as having been wrong since the agent's start: times since
/// then move with it, and those of earlier agents stay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WallTime {
    /// The agent's start, at which both clocks showed the same.
    pub begun: Millis,
    /// By how much the wall clock was set ahead since then.
    pub offset_ms: i64,
}

impl WallTime {
    /// Returns a time of the agent by the wall clock.
    pub fn of(self, at: Millis) -> Millis {
        if at < self.begun {
            return at;
        }
        at.saturating_add_signed(self.offset_ms)
    }

    /// Returns the agent's time for a recent reading of the wall clock, or `now` if the clock was set since that reading.
    pub fn to_agent(self, wall: Millis, now: Millis) -> Millis {
        let at = wall.saturating_add_signed(-self.offset_ms);
        if at.abs_diff(now) > MAX_REPORT_DELAY { now } else { at }
    }
}
