//! Fuzzes the compiler and the evaluator of CEL.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    sampan_expressions::cel(input);
});
