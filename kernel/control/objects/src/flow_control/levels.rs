//! The seats and queues of the priority levels.
//!
//! A level that has used its own seats borrows those that others may lend and do not use. A lender never waits for its own
//! seats: until the borrowers have finished, the server then has more requests than seats. So it has when a request for
//! several seats gets the last free one.
use parking_lot::Mutex;
use rand::{SeedableRng, rngs::StdRng, seq::index};
use sampan_api::views::{
    LimitedPriorityLevelConfiguration as Limited, PriorityLevelConfigurationSpec, QueuingConfiguration,
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};
use tokio::sync::oneshot;

/// The seats of a server, as in Kubernetes by default.
const CONCURRENCY_LIMIT: usize = 600;

#[derive(Clone, Copy, Default)]
pub struct Limits {
    is_exempt: bool,
    pub nominal: usize,
    lendable: usize,
    borrowable: usize,
    /// `None` if requests are rejected and not queued.
    queuing: Option<Queuing>,
}

#[derive(Clone, Copy)]
struct Queuing {
    queues: usize,
    hand: usize,
    length: usize,
}

fn number(value: &Value) -> Option<usize> {
    value.as_u64()?.try_into().ok()
}

/// The spec of a level. Its seats also depend on the shares of the others.
#[derive(Clone, Copy, Default)]
pub struct LevelSpec {
    is_exempt: bool,
    pub shares: usize,
    lendable_percent: Option<usize>,
    borrowable_percent: Option<usize>,
    queuing: Option<Queuing>,
}

impl LevelSpec {
    pub fn of(spec: &Value) -> Self {
        let spec = PriorityLevelConfigurationSpec::new(spec);
        let is_exempt = spec.type_() == "Exempt";
        // An exempt level has the first two fields of a limited one. A number that is missing gets no default here.
        let own = if is_exempt {
            spec.exempt().json()
        } else {
            spec.limited().json()
        };
        let queuing = Limited::new(own).limit_response().queuing().json();

        let at_least_one = |value: &Value| number(value).unwrap_or(0).max(1);
        let queues = at_least_one(&queuing[QueuingConfiguration::QUEUES]);
        LevelSpec {
            is_exempt,
            shares: number(&own[Limited::NOMINAL_CONCURRENCY_SHARES]).unwrap_or(0),
            lendable_percent: number(&own[Limited::LENDABLE_PERCENT]),
            borrowable_percent: number(&own[Limited::BORROWING_LIMIT_PERCENT]),
            queuing: queuing.is_object().then(|| Queuing {
                queues,
                hand: at_least_one(&queuing[QueuingConfiguration::HAND_SIZE]).min(queues),
                length: at_least_one(&queuing[QueuingConfiguration::QUEUE_LENGTH_LIMIT]),
            }),
        }
    }

    pub fn limits(&self, all_shares: usize) -> Limits {
        let nominal = (CONCURRENCY_LIMIT * self.shares).div_ceil(all_shares.max(1));
        let part = |percent: usize| (nominal * percent + 50) / 100;
        Limits {
            is_exempt: self.is_exempt,
            nominal,
            lendable: self.lendable_percent.map_or(0, part),
            borrowable: self.borrowable_percent.map_or(usize::MAX, part),
            queuing: self.queuing,
        }
    }
}

/// The number of seats that a request waits for, and the signal of its turn.
type Waiter = (usize, oneshot::Sender<()>);

#[derive(Default)]
struct PriorityLevel {
    spec: LevelSpec,
    limits: Limits,
    used: usize,
    /// The queues that are not empty, with the number of each waiting request.
    queues: BTreeMap<usize, VecDeque<(u64, Waiter)>>,
    /// The queue whose turn is next, or the first after it.
    turn: usize,
}

impl PriorityLevel {
    /// Returns the most seats of one request, as in Kubernetes.
    fn max_width(&self) -> usize {
        let Limits { nominal, queuing, .. } = self.limits;
        let of_hand = nominal / queuing.map_or(1, |queuing| queuing.hand);
        (nominal * 15).div_ceil(100).min(of_hand).max(1)
    }

    fn borrowed(&self) -> usize {
        if self.limits.is_exempt {
            0
        } else {
            self.used.saturating_sub(self.limits.nominal)
        }
    }

    /// Gives a seat to the first request of the next queue. Returns false if none waits.
    fn seat_next(&mut self) -> bool {
        let next = self.queues.range(self.turn..).next();
        let Some((&at, queue)) = next.or(self.queues.first_key_value()) else {
            return false;
        };
        let first = queue.front().map(|(number, _)| *number);
        if let Some((width, waiter)) = first.and_then(|number| self.leave(at, number)) {
            self.used += width;
            // If the request has ended, its `Seat` is about to be dropped, which frees the seat.
            let _ = waiter.send(());
        }
        self.turn = at + 1;
        true
    }

    /// Removes a request from a queue, if it still waits there.
    fn leave(&mut self, at: usize, number: u64) -> Option<Waiter> {
        let queue = self.queues.get_mut(&at)?;
        let (_, waiter) = queue.remove(queue.iter().position(|(known, _)| *known == number)?)?;
        if queue.is_empty() {
            self.queues.remove(&at);
        }
        Some(waiter)
    }
}

#[derive(Default)]
struct LevelTable {
    by_uid: BTreeMap<Arc<str>, PriorityLevel>,
    /// The number of the last request that was queued.
    queued: u64,
}

impl LevelTable {
    fn has_seat(&self, level: &PriorityLevel) -> bool {
        let offered = |one: &PriorityLevel| one.limits.lendable.min(one.limits.nominal.saturating_sub(one.used));
        let sum = |of: &dyn Fn(&PriorityLevel) -> usize| self.by_uid.values().map(of).sum::<usize>();
        level.limits.is_exempt
            || level.used < level.limits.nominal
            || (level.borrowed() < level.limits.borrowable && sum(&PriorityLevel::borrowed) < sum(&offered))
    }

    /// Gives free seats to waiting requests. Of several levels, the one that has borrowed least goes first.
    fn dispatch(&mut self) {
        loop {
            let waiting = self
                .by_uid
                .iter()
                .filter(|(_, level)| !level.queues.is_empty() && self.has_seat(level));
            let next = waiting
                .min_by_key(|(_, level)| level.borrowed())
                .map(|(uid, _)| uid.clone());
            if !next
                .and_then(|uid| self.by_uid.get_mut(&uid))
                .is_some_and(PriorityLevel::seat_next)
            {
                return;
            }
        }
    }
}

#[derive(Default)]
pub struct PriorityLevels(Mutex<LevelTable>);

/// A seat, or a place in a queue that becomes one. Dropping it gives up either.
pub struct Seat {
    all: Arc<PriorityLevels>,
    level: Arc<str>,
    /// The number of seats.
    pub width: usize,
    /// The queue and the number of a request that had to wait.
    place: Option<(usize, u64)>,
}

impl PriorityLevels {
    /// Sets or removes levels by uid, and divides the seats anew. A level that remains keeps its requests; the requests of a
    /// removed level stop waiting.
    pub fn configure(&self, changed: BTreeMap<Arc<str>, Option<LevelSpec>>) {
        let mut levels = self.0.lock();
        for (uid, spec) in changed {
            match spec {
                Some(spec) => levels.by_uid.entry(uid).or_default().spec = spec,
                None => drop(levels.by_uid.remove(&uid)),
            }
        }
        let all_shares = levels.by_uid.values().map(|level| level.spec.shares).sum();
        for level in levels.by_uid.values_mut() {
            level.limits = level.spec.limits(all_shares);
        }
        levels.dispatch();
    }

    /// Takes up to `width` seats of a level. If none is free, the request joins the shortest of the queues that its flow may use, and has
    /// the seat once the receiver is ready.
    pub fn take(
        self: &Arc<Self>,
        uid: &Arc<str>,
        width: usize,
        flow: impl FnOnce() -> u64,
    ) -> Result<(Seat, Option<oneshot::Receiver<()>>), &'static str> {
        let levels = &mut *self.0.lock();
        let width = levels.by_uid.get(uid).map_or(1, |level| width.min(level.max_width()));
        let seat = |place| Seat {
            width,
            all: self.clone(),
            level: uid.clone(),
            place,
        };

        let is_free = levels.by_uid.get(uid).is_some_and(|level| levels.has_seat(level));
        let Some(level) = levels.by_uid.get_mut(uid) else {
            return Ok((seat(None), None));
        };
        if is_free {
            level.used += width;
            return Ok((seat(None), None));
        }

        let queuing = level.limits.queuing.ok_or("concurrency-limit")?;
        let hand = index::sample(&mut StdRng::seed_from_u64(flow()), queuing.queues, queuing.hand);
        let lengths = hand
            .into_iter()
            .map(|at| (level.queues.get(&at).map_or(0, VecDeque::len), at));
        let (_, at) = lengths
            .min()
            .filter(|(length, _)| *length < queuing.length)
            .ok_or("queue-full")?;

        let (waiter, turn) = oneshot::channel();
        levels.queued += 1;
        level
            .queues
            .entry(at)
            .or_default()
            .push_back((levels.queued, (width, waiter)));
        Ok((seat(Some((at, levels.queued))), Some(turn)))
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut levels = self.all.0.lock();
        let Some(level) = levels.by_uid.get_mut(&self.level) else {
            return;
        };
        if self.place.and_then(|(at, number)| level.leave(at, number)).is_none() {
            level.used = level.used.saturating_sub(self.width);
            levels.dispatch();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns seats of which the level `a` has one, and the level `b` the others.
    fn seats(a: &Value, lendable_percent: u32) -> Arc<PriorityLevels> {
        let mut a = json!({"limited": a});
        a["limited"]["nominalConcurrencyShares"] = json!(1);
        let b = json!({"limited": {"nominalConcurrencyShares": CONCURRENCY_LIMIT - 1, "lendablePercent": lendable_percent}});
        let seats = Arc::<PriorityLevels>::default();
        for (uid, spec) in [("a", a), ("b", b)] {
            seats.configure([(uid.into(), Some(LevelSpec::of(&spec)))].into());
        }
        seats
    }

    fn fill(seats: &Arc<PriorityLevels>, level: &str) -> Vec<Seat> {
        std::iter::from_fn(|| Some(seats.take(&level.into(), 1, || 0).ok()?.0)).collect()
    }

    #[test]
    fn a_wide_request_takes_several_seats_but_not_its_whole_level() {
        let seats = seats(&json!({}), 0);
        for (wanted, taken) in [(10, 10), (1000, 90)] {
            let _held = seats.take(&"b".into(), wanted, || 0).unwrap();
            assert_eq!(fill(&seats, "b").len(), CONCURRENCY_LIMIT - 1 - taken);
        }
    }

    #[test]
    fn a_level_borrows_what_others_offer_and_they_get_it_back_at_once() {
        assert_eq!(fill(&seats(&json!({}), 0), "a").len(), 1);
        assert_eq!(fill(&seats(&json!({"borrowingLimitPercent": 200}), 50), "a").len(), 3);
        let seats = seats(&json!({}), 50);
        let borrowing = fill(&seats, "a");
        assert_eq!(borrowing.len(), 1 + CONCURRENCY_LIMIT / 2);
        let own = fill(&seats, "b");
        assert_eq!(own.len(), CONCURRENCY_LIMIT - 1);
        drop(borrowing);
        assert_eq!(fill(&seats, "a").len(), 1);
    }

    #[test]
    fn a_flow_with_full_queues_does_not_hold_up_another() {
        let queuing = json!({"queues": 1000, "handSize": 2, "queueLengthLimit": 5});
        let (seats, level) = (seats(&json!({"limitResponse": {"queuing": queuing}}), 0), "a".into());
        let (running, _) = seats.take(&level, 1, || 1).unwrap();
        let mut waiting = Vec::from_iter((0..10).map(|_| seats.take(&level, 1, || 1).unwrap()));
        assert_eq!(seats.take(&level, 1, || 1).err(), Some("queue-full"));
        drop(waiting.pop());
        waiting.push(seats.take(&level, 1, || 1).unwrap());
        waiting.push(seats.take(&level, 1, || 2).unwrap());
        let mut waiting = Vec::from_iter(waiting.into_iter().enumerate());
        drop(running);
        let mut order = Vec::new();
        while let Some(at) = waiting
            .iter_mut()
            .position(|(_, (_, turn))| turn.as_mut().unwrap().try_recv().is_ok())
        {
            order.push(waiting.remove(at).0);
        }
        assert!(order.len() == 11 && order[..3].contains(&10), "{order:?}");
        assert!(seats.take(&level, 1, || 1).unwrap().1.is_none());
    }
}
