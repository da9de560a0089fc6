//! Fuzzes the reader of the log's records.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    sampan_replica::log_records(input);
});
