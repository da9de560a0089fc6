//! Spreads the work on a sequence over threads, and keeps its order: checkpoints, logs and snapshot files are read so.
use std::{
    io, panic,
    sync::mpsc::sync_channel,
    thread::{self, Builder},
};

/// More workers would only wait for the one producer and the one consumer.
const MAX_WORKERS: usize = 4;

/// Items that wait before each worker, and after it.
const QUEUE_CAPACITY: usize = 1;

/// Runs `produce` on this thread, `transform` for each item on several others, and `consume` on one more, in the order of the
/// items. The producer gets a function that sends an item; it blocks while the queues are full, and returns false some time
/// after the consumer has failed.
///
/// Returns the results of the producer and of the consumer. The consumer gets all items up to its first error.
///
/// # Errors
/// If a thread cannot be started.
pub fn run<T: Send, U: Send, P, E: Send>(
    produce: impl FnOnce(&mut dyn FnMut(T) -> bool) -> P,
    transform: impl Fn(T) -> U + Sync,
    consume: impl FnMut(U) -> Result<(), E> + Send,
) -> io::Result<(P, Result<(), E>)> {
    let workers = thread::available_parallelism().map_or(1, |cores| cores.get().min(MAX_WORKERS));
    let named = |name: &str| Builder::new().name(name.to_owned());
    let transform = &transform;

    thread::scope(|scope| {
        let mut inputs = Vec::new();
        let mut outputs = Vec::new();
        for _ in 0..workers {
            let (input, items) = sync_channel::<T>(QUEUE_CAPACITY);
            let (results, output) = sync_channel::<U>(QUEUE_CAPACITY);
            let work = move || items.iter().all(|item| results.send(transform(item)).is_ok());
            named("transform").spawn_scoped(scope, work)?;
            inputs.push(input);
            outputs.push(output);
        }

        // Both ends visit the workers in turn, which keeps the order.
        let consumer = named("consume").spawn_scoped(scope, move || {
            let mut results = outputs.iter().cycle().map_while(|output| output.recv().ok());
            results.try_for_each(consume)
        })?;

        let mut turns = inputs.iter().cycle();
        let produced = produce(&mut |item| turns.next().is_some_and(|input| input.send(item).is_ok()));
        drop(inputs);

        let consumed = consumer.join().unwrap_or_else(|panic| panic::resume_unwind(panic));
        Ok((produced, consumed))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_items_arrive_in_order() {
        let mut seen = Vec::new();
        let consume = |item: u32| {
            seen.push(item);
            Ok::<_, ()>(())
        };
        let results = run(|send| (0..101).all(send), |item: u32| item + 1, consume);
        assert_eq!(results.unwrap(), (true, Ok(())));
        assert_eq!(seen, Vec::from_iter(1..102));
    }

    #[test]
    fn the_first_error_stops_the_producer() {
        let consume = |item: u32| if item < 7 { Ok(()) } else { Err(item) };
        let results = run(|send| (0..1000).all(send), |item: u32| item, consume);
        assert_eq!(results.unwrap(), (false, Err(7)));
    }
}
