//! The cost that evaluations may have. A unit is one step, one item of a list, or ten bytes of text, as in Kubernetes; so the
//! limits bound both time and memory.
use crate::error::{EvalError, Evaluated};

const PER_EXPRESSION: u64 = 1_000_000;
const PER_OBJECT: u64 = 10_000_000;

/// The cost that is left for the expressions about one object: 10 million by default, and 1 million for each.
#[derive(Clone, Debug)]
pub struct Budget {
    total: u64,
    expression: u64,
}

impl Default for Budget {
    fn default() -> Self {
        Budget::new(PER_OBJECT)
    }
}

impl Budget {
    pub fn new(total: u64) -> Self {
        Budget {
            total,
            expression: PER_EXPRESSION,
        }
    }

    pub(crate) fn begin_expression(&mut self) {
        self.expression = PER_EXPRESSION;
    }

    pub(crate) fn charge(&mut self, cost: usize) -> Evaluated<()> {
        let cost = cost as u64;
        let total = self.total;
        let expression = self.expression;
        self.total = total.saturating_sub(cost.min(expression));
        self.expression = expression.saturating_sub(cost);
        if cost.min(expression) > total {
            Err(EvalError::OutOfBudget)
        } else if cost > expression {
            Err(EvalError::CostLimit)
        } else {
            Ok(())
        }
    }

    pub(crate) fn charge_bytes(&mut self, bytes: usize) -> Evaluated<()> {
        self.charge(bytes / 10)
    }
}
