//! The ways to misbehave that guests of all worlds have.
use std::hint::black_box;

pub fn trap() -> ! {
    panic!("as intended")
}

/// Computes without an end.
pub fn spin() -> ! {
    loop {
        black_box(0);
    }
}

/// Allocates without an end. It does not fill the memory, so that it reaches the limit before a deadline.
pub fn exhaust_memory() -> ! {
    let mut blocks: Vec<Vec<u8>> = Vec::new();
    loop {
        blocks.push(black_box(Vec::with_capacity(1 << 20)));
    }
}
