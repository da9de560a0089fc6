//! WASI preview 1 with arguments and standard streams only. The clock starts at the time of the request, and random numbers start anew
//! in each call, so the same request gets the same answer. The linker answers all other functions with `EBADF`.
use super::capabilities;
use crate::{
    host::{Level, fail, log},
    memory::{read, read_array, read_text, write},
};
use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
};

const SUCCESS: u32 = 0;
const EBADF: u32 = 8;

const REALTIME_CLOCK: u32 = 0;

/// The start of the other clocks, and the date outside of a review: 2000-01-01, in nanoseconds. Go refuses to start at 0.
const START_TIME: u64 = 946_684_800_000_000_000;

#[link(wasm_import_module = "policy")]
unsafe extern "C" {
    #[cfg_attr(target_arch = "wasm32", link_name = "_start")]
    safe fn start();
    safe fn _initialize();
}

#[link(wasm_import_module = "linker")]
unsafe extern "C" {
    /// While this is set, each function of a policy with `_start` returns after its current call.
    safe fn set_exiting(is_exiting: bool);
}

/// The state of one call.
#[derive(Default)]
struct Process {
    /// Each ends with a NUL.
    arguments: String,
    may_exit: bool,
    stdin: VecDeque<u8>,
    /// Without it, the output goes to the log.
    stdout: Option<Vec<u8>>,
    /// The line that is being written to the log.
    line: Vec<u8>,
    /// The last line, or the first lines of a panic.
    cause: String,
    elapsed: u64,
    random: u64,
}

thread_local! {
    static PROCESS: RefCell<Process> = RefCell::default();
    static REQUEST_TIME: Cell<u64> = const { Cell::new(START_TIME) };
}

/// Sets the date that the following calls see, in milliseconds since 1970.
pub fn set_time(time_ms: u64) {
    REQUEST_TIME.set(time_ms.saturating_mul(1_000_000));
}

impl Process {
    fn log_line(&mut self) {
        let line = std::mem::take(&mut self.line);
        let line = String::from_utf8_lossy(&line);
        let is_panic = |text: &str| text.starts_with("panic: ") || text.contains(" panicked at ");
        if line.is_empty() || line.starts_with("note: run with `RUST_BACKTRACE") {
            return;
        }
        if !is_panic(&self.cause) {
            self.cause = line.to_string();
        } else if self.cause.ends_with(':') {
            self.cause += &format!(" {line}");
        }
        // A trap follows a panic, and the server reports the last error as its cause.
        log(
            if is_panic(&self.cause) {
                Level::Error
            } else {
                Level::Info
            },
            &line,
        );
    }
}

/// Returns the result of a call into the policy, and its standard output.
fn run<T>(process: Process, call: impl FnOnce() -> T) -> (T, Vec<u8>) {
    PROCESS.set(process);
    let result = call();
    set_exiting(false);
    let mut process = PROCESS.take();
    process.log_line();
    (result, process.stdout.unwrap_or_default())
}

pub fn run_command(argument: &str, input: String) -> String {
    let process = Process {
        arguments: format!("policy.wasm\0{argument}\0"),
        may_exit: true,
        stdin: input.into_bytes().into(),
        stdout: Some(Vec::new()),
        ..Process::default()
    };
    String::from_utf8_lossy(&run(process, || start()).1).into_owned()
}

/// TinyGo's policies register their functions in `main`, which may end with an exit.
pub fn start_reactor() {
    let process = Process {
        may_exit: true,
        ..Process::default()
    };
    run(process, || {
        _initialize();
        start();
    });
}

pub fn call_reactor<T>(call: impl FnOnce() -> T) -> T {
    run(Process::default(), call).0
}

fn put(address: u32, number: u32) -> u32 {
    write(address, &number.to_le_bytes());
    SUCCESS
}

/// Returns the addresses and lengths in an array of `iovec`.
fn buffers(array: u32, count: u32) -> impl Iterator<Item = [u32; 2]> {
    (0..count).map(move |index| [0, 4].map(|field| u32::from_le_bytes(read_array(array + 8 * index + field))))
}

/// Kubewarden's host call for commands, which read the response or the error from their standard input.
#[unsafe(no_mangle)]
extern "C" fn call(
    _binding: u32,
    _binding_length: u32,
    namespace: u32,
    namespace_length: u32,
    operation: u32,
    operation_length: u32,
    payload: u32,
    length: u32,
) -> u32 {
    let namespace = read_text(namespace, namespace_length);
    let operation = read_text(operation, operation_length);
    let answer = capabilities::call(&namespace, &operation, &read_text(payload, length));
    let (Ok(text) | Err(text)) = &answer;
    PROCESS.with_borrow_mut(|process| process.stdin.extend(text.as_bytes()));
    answer.is_err().into()
}

#[unsafe(no_mangle)]
extern "C" fn proc_exit(code: u32) {
    PROCESS.with_borrow_mut(|process| {
        process.log_line();
        if code != 0 || !process.may_exit {
            fail(&format!("the policy exited with {code}: {}", process.cause));
        }
    });
    set_exiting(true);
}

#[unsafe(no_mangle)]
extern "C" fn args_sizes_get(count: u32, size: u32) -> u32 {
    PROCESS.with_borrow(|process| {
        put(count, process.arguments.matches('\0').count() as u32);
        put(size, process.arguments.len() as u32)
    })
}

#[unsafe(no_mangle)]
extern "C" fn args_get(pointers: u32, mut buffer: u32) -> u32 {
    PROCESS.with_borrow(|process| {
        for (index, argument) in (0..).zip(process.arguments.split_inclusive('\0')) {
            put(pointers + 4 * index, buffer);
            write(buffer, argument.as_bytes());
            buffer += argument.len() as u32;
        }
    });
    SUCCESS
}

#[unsafe(no_mangle)]
extern "C" fn environ_sizes_get(count: u32, size: u32) -> u32 {
    put(count, 0);
    put(size, 0)
}

#[unsafe(no_mangle)]
extern "C" fn environ_get(_pointers: u32, _buffer: u32) -> u32 {
    SUCCESS
}

#[unsafe(no_mangle)]
extern "C" fn fd_fdstat_get(descriptor: u32, status: u32) -> u32 {
    if descriptor > 2 {
        return EBADF;
    }
    // An unknown type of file without flags, and with all rights.
    write(status, [[0; 8], [0xff; 8], [0; 8]].as_flattened());
    SUCCESS
}

#[unsafe(no_mangle)]
extern "C" fn fd_read(descriptor: u32, array: u32, count: u32, total: u32) -> u32 {
    if descriptor != 0 {
        return EBADF;
    }
    PROCESS.with_borrow_mut(|Process { stdin, .. }| {
        let before = stdin.len();
        for [address, length] in buffers(array, count) {
            let length = stdin.len().min(length as usize);
            write(address, &stdin.make_contiguous()[..length]);
            stdin.drain(..length);
        }
        put(total, (before - stdin.len()) as u32)
    })
}

#[unsafe(no_mangle)]
extern "C" fn fd_write(descriptor: u32, array: u32, count: u32, total: u32) -> u32 {
    let bytes = Vec::from_iter(buffers(array, count).map(|[address, length]| read(address, length))).concat();
    PROCESS.with_borrow_mut(|process| {
        match (descriptor, &mut process.stdout) {
            (1, Some(stdout)) => stdout.extend(&bytes),
            (1 | 2, _) => bytes.iter().for_each(|byte| match byte {
                b'\n' => process.log_line(),
                _ => process.line.push(*byte),
            }),
            _ => return EBADF,
        }
        put(total, bytes.len() as u32)
    })
}

/// Each reading takes a microsecond, so that a loop that waits for the clock ends.
#[unsafe(no_mangle)]
extern "C" fn clock_time_get(clock: u32, _precision: u64, time: u32) -> u32 {
    let start = if clock == REALTIME_CLOCK {
        REQUEST_TIME.get()
    } else {
        START_TIME
    };
    PROCESS.with_borrow_mut(|process| {
        process.elapsed += 1000;
        write(time, &(start + process.elapsed).to_le_bytes());
    });
    SUCCESS
}

/// Each event has happened at once: a sleep only advances the clock.
#[unsafe(no_mangle)]
extern "C" fn poll_oneoff(subscriptions: u32, events: u32, count: u32, total: u32) -> u32 {
    for index in 0..count {
        let subscription = subscriptions + 48 * index;
        let event = events + 32 * index;
        let ([kind], [is_absolute]) = (read_array(subscription + 8), read_array(subscription + 40));
        if kind == 0 && is_absolute == 0 {
            PROCESS.with_borrow_mut(|process| process.elapsed += u64::from_le_bytes(read_array(subscription + 24)));
        }
        let user_data = read(subscription, 8);
        write(event, &[&user_data[..], &[0, 0, kind], &[0; 21]].concat());
    }
    put(total, count)
}

#[unsafe(no_mangle)]
extern "C" fn sched_yield() -> u32 {
    SUCCESS
}

#[unsafe(no_mangle)]
extern "C" fn random_get(address: u32, length: u32) -> u32 {
    PROCESS.with_borrow_mut(|Process { random, .. }| {
        let next = |_| {
            // Knuth's linear congruential generator for 64 bits.
            *random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (*random >> 56) as u8
        };
        write(address, &Vec::from_iter((0..length).map(next)));
    });
    SUCCESS
}
