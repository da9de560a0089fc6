//! Fuzzes the reader of HTTP/2 at `kubelet.sock`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    sampan_devices::registration(input);
});
