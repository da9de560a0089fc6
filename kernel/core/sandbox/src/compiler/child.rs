//! The child process: limits itself, reads Wasm from the file on its stdin, and writes the code to the same file.
use super::{Bounds, EXIT_COMPILED, EXIT_INVALID_WASM, Purpose, confinement::confine, settings::config};
use crate::{code::CompiledCode, error::bounded};
use rustix::process::{Pid, Resource, Rlimit, Signal, getppid, nice, set_parent_process_death_signal, setrlimit};
use std::{
    fs::{self, File},
    io::{self, Read, Seek, Write},
    os::fd::AsFd,
};
use wasmtime::{Engine, Module, component::Component};

const NICE: i32 = 10;

const EMPTY_MODULE: &[u8] = b"\0asm\x01\0\0\0";

/// Exit code of a failure that is not the Wasm's fault.
const EXIT_CHILD_FAILED: u8 = 1;

enum Failure {
    Refused(wasmtime::Error),
    Broken(String),
}

/// Compiles the Wasm on stdin for the parent process and returns the exit code. `args` are the two that the parent
/// added.
pub fn run(args: &[String]) -> u8 {
    let outcome = match args {
        [purpose, parent] => compile_for(purpose, parent),
        _ => Err(Failure::Broken(
            "this subcommand is internal: servers and nodes start it".to_owned(),
        )),
    };
    match outcome {
        Ok(()) => EXIT_COMPILED,
        Err(Failure::Refused(error)) => {
            eprintln!("{}", bounded(format!("{error:#}")));
            EXIT_INVALID_WASM
        }
        Err(Failure::Broken(why)) => {
            eprintln!("{why}");
            EXIT_CHILD_FAILED
        }
    }
}

fn compile_for(purpose: &str, parent: &str) -> Result<(), Failure> {
    let broken = |what: &str, error: &dyn std::fmt::Display| Failure::Broken(format!("{what}: {error}"));
    end_with(parent)?;
    let purpose = Purpose::ALL.into_iter().find(|known| known.name() == purpose);
    let purpose = purpose.ok_or_else(|| Failure::Broken("unknown engine".to_owned()))?;
    let stdin = io::stdin().as_fd().try_clone_to_owned();
    let mut exchange = File::from(stdin.map_err(|error| broken("stdin", &error))?);
    let size = exchange.metadata().map_err(|error| broken("stdin", &error))?.len();
    bound(&Bounds::of(size)).map_err(|error| broken("cannot set resource limits", &error))?;
    let mut wasm = Vec::new();
    exchange
        .read_to_end(&mut wasm)
        .map_err(|error| broken("cannot read the Wasm", &error))?;
    let code = compile(purpose, &wasm)?;
    let written = exchange
        .rewind()
        .and_then(|()| exchange.set_len(0))
        .and_then(|()| exchange.write_all(&code));
    written.map_err(|error| broken("cannot write the code", &error))
}

/// Ties the process to its parent: Linux kills it when the parent ends.
fn end_with(parent: &str) -> Result<(), Failure> {
    set_parent_process_death_signal(Some(Signal::KILL))
        .map_err(|error| Failure::Broken(format!("cannot set the parent-death signal: {error}")))?;
    // The parent may have ended before the signal was set.
    let is_there = parent
        .parse()
        .is_ok_and(|parent| getppid().map(Pid::as_raw_pid) == Some(parent));
    if is_there {
        Ok(())
    } else {
        Err(Failure::Broken("the parent process has ended".to_owned()))
    }
}

fn bound(bounds: &Bounds) -> io::Result<()> {
    nice(NICE)?;
    // The OOM killer should take this process first. Continue if that cannot be set.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    let limit = |resource, most: u64| {
        let most = Some(most);
        setrlimit(
            resource,
            Rlimit {
                current: most,
                maximum: most,
            },
        )
    };
    limit(Resource::Data, bounds.memory)?;
    limit(Resource::Fsize, bounds.code)?;
    limit(Resource::Cpu, bounds.cpu.as_secs())?;
    limit(Resource::Core, 0)?;
    Ok(())
}

fn compile(purpose: Purpose, wasm: &[u8]) -> Result<Vec<u8>, Failure> {
    let engine = Engine::new(&config(purpose)).map_err(|error| Failure::Broken(format!("{error:#}")))?;
    // The first compilation starts the compiler's threads, which a confined process cannot do.
    let started = engine.precompile_module(EMPTY_MODULE);
    started.map_err(|error| Failure::Broken(format!("{error:#}")))?;
    confine().map_err(|error| Failure::Broken(format!("cannot restrict its system calls: {error}")))?;

    let is_module = wasm.starts_with(EMPTY_MODULE);
    let code = if is_module {
        <Module as CompiledCode>::compile(&engine, wasm)
    } else {
        <Component as CompiledCode>::compile(&engine, wasm)
    };
    code.map_err(Failure::Refused)
}
