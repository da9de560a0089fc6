//! Limits how many sandboxes a node creates or removes at a time.
//!
//! Linux does most of that work under global locks. Thousands of pods that begin together would each hold threads and
//! files, and would all reach their timeouts together.
use std::{pin::pin, time::Duration};
use tokio::{sync::Semaphore, time::timeout};

const TURNS: usize = 16;

/// Work that takes longer continues without a turn, so a pod that waits for a volume or an image does not block others.
const MAX_TURN: Duration = Duration::from_secs(2);

/// Each sort of work has turns of its own, so that no new pod waits for thousands of removals.
#[derive(Default)]
pub struct NodeTurns {
    pub creations: Turns,
    pub removals: Turns,
    /// The first runs of dormant pods, and the updates of their volumes.
    pub dormant_starts: Turns,
    pub dormant_volumes: Turns,
}

pub struct Turns {
    free: Semaphore,
    max_turn: Duration,
}

impl Default for Turns {
    fn default() -> Self {
        Turns {
            free: Semaphore::new(TURNS),
            max_turn: MAX_TURN,
        }
    }
}

impl Turns {
    /// Runs `work` once a turn is free, in the order of the calls.
    pub async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let turn = self.free.acquire().await;
        let mut work = pin!(work);
        if let Ok(output) = timeout(self.max_turn, &mut work).await {
            return output;
        }
        drop(turn);
        work.await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt, future::ready};
    use tokio::sync::oneshot;

    fn one_turn(max_turn: Duration) -> Turns {
        let free = Semaphore::new(1);
        Turns { free, max_turn }
    }

    #[tokio::test]
    async fn work_waits_for_a_turn() {
        let (turns, (end, ended)) = (one_turn(Duration::from_secs(3600)), oneshot::channel());
        let (mut first, mut second) = (pin!(turns.run(ended)), pin!(turns.run(ready(2))));
        assert_eq!(first.as_mut().now_or_never(), None);
        assert_eq!(second.as_mut().now_or_never(), None);
        end.send(1).unwrap();
        assert_eq!((first.await, second.await), (Ok(1), 2));
    }

    #[tokio::test]
    async fn slow_work_continues_without_its_turn() {
        let (turns, (end, ended)) = (one_turn(Duration::ZERO), oneshot::channel());
        let both = futures::future::join(turns.run(ended), turns.run(async { end.send(1) }));
        assert_eq!(timeout(Duration::from_secs(60), both).await, Ok((Ok(1), Ok(()))));
    }
}
