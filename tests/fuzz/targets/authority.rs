//! Fuzzes the headers that clients send to the sockets for devices.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    sampan_devices::authority(input);
});
