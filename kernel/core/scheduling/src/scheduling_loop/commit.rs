//! Commits the plans of the loop, after admission has reviewed them.
use super::SchedulingLoop;
use sampan_api::{ApiError, Plan};
use sampan_replica::Results;

impl SchedulingLoop {
    /// Returns a result for each plan. One that admission refuses is not committed, and has that refusal.
    pub(super) fn commit(&self, term: u64, plans: Vec<Plan>) -> Result<Results, ApiError> {
        let Some(reviewed) = self
            .control_plane
            .review_placements(&plans, &self.replica.shared_snapshot())
        else {
            return self.replica.commit_blocking_in(term, plans);
        };

        let mut admitted = Vec::new();
        let verdicts: Vec<_> = reviewed
            .into_iter()
            .map(|plan| plan.map(|plan| admitted.push(plan)))
            .collect();
        let mut committed = self.replica.commit_blocking_in(term, admitted)?.into_iter();

        let missing = || Err(ApiError::internal("a plan has no result"));
        let result = |verdict: Result<(), ApiError>| verdict.and_then(|()| committed.next().unwrap_or_else(missing));
        Ok(verdicts.into_iter().map(result).collect())
    }
}
