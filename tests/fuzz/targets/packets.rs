//! Fuzzes the overlay's handling of IP packets.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    sampan_overlay::packets(input);
});
