//! Tests commands: arguments, environment, files, network, exit codes and limits.
use crate::{output, process, servers::cached};
use harness::guests;
use sampan_sandbox::Compiler;
use sampan_wasm::{Mount, Pool, WorkloadEngine, WorkloadSpec, precompile, time_commands};
use std::{
    fs::File,
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    time::{Duration, Instant, UNIX_EPOCH},
};

fn command(args: &[&str]) -> WorkloadSpec {
    let args = args.iter().map(|arg| (*arg).to_owned()).collect();
    WorkloadSpec {
        args,
        ..cached("command")
    }
}

#[test]
fn only_the_engine_of_spares_loads_code_without_a_write() {
    let (cache, spec) = (tempfile::tempdir().unwrap(), cached("command"));
    let (dir, digest) = (cache.path().to_owned(), spec.digest.as_deref());
    precompile(&Compiler::default(), &spec.module, digest, &dir, "").unwrap();
    let entry = File::open(dir.read_dir().unwrap().next().unwrap().unwrap().path()).unwrap();
    entry.set_modified(UNIX_EPOCH).unwrap();
    for (engine, writes) in [
        (WorkloadEngine::for_spares(dir.clone()), false),
        (WorkloadEngine::new(Some(dir), Pool::of(1)), true),
    ] {
        engine.unwrap().load(&spec.module, digest).unwrap();
        assert_eq!(entry.metadata().unwrap().modified().unwrap() != UNIX_EPOCH, writes);
    }
}

#[test]
fn it_gets_its_arguments_and_environment_and_no_more() {
    let env = vec!["NAME=value".to_owned(), "EQUALS=a=b".to_owned(), "EMPTY=".to_owned()];
    let (code, out, err) = output(&WorkloadSpec {
        env,
        // The other tests start compiled code.
        digest: None,
        cache: None,
        ..command(&["show", "a b", ""])
    });
    assert_eq!(code, 0, "{err}");
    assert!(out.contains("args [\"a b\", \"\"]\n"), "{out}");
    let given: Vec<&str> = out.lines().filter(|line| line.starts_with("env ")).collect();
    assert_eq!(given, ["env NAME=value", "env EQUALS=a=b", "env EMPTY="]);
    assert!(err.contains("this is stderr\n"), "{err}");
}

#[test]
fn its_exit_code_is_the_process_s() {
    for code in [0, 1, 7] {
        assert_eq!(output(&command(&["exit", &code.to_string()])).0, code);
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    for code in [0, 7, 255] {
        std::fs::write(file.path(), wat::parse_str(exits_with(code)).unwrap()).unwrap();
        let spec = WorkloadSpec {
            module: file.path().to_owned(),
            ..WorkloadSpec::default()
        };
        assert_eq!(output(&spec).0, code);
    }
}

/// Toolchains without components produce modules for WASI preview 1.
#[test]
fn a_core_module_is_a_command_too() {
    let text = r#"(module
        (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "args_sizes_get" (func $args (param i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
        (memory (export "memory") 1)
        (data (i32.const 0) "\10\00\00\00\05\00\00\00")
        (data (i32.const 16) "ahoy\0a")
        (func (export "_start")
            (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 64)))
            (drop (call $args (i32.const 64) (i32.const 68)))
            (call $exit (i32.load (i32.const 64)))))"#;
    let home = tempfile::tempdir().unwrap();
    let (file, cache) = (home.path().join("module"), home.path().join("cache"));
    std::fs::write(&file, wat::parse_str(text).unwrap()).unwrap();
    let spec = WorkloadSpec {
        module: file.clone(),
        cache: Some(cache.clone()),
        args: vec!["a".to_owned(), "b".to_owned()],
        ..WorkloadSpec::default()
    };
    assert!(precompile(&Compiler::default(), &file, None, &cache, "").unwrap());
    // The program's name makes three.
    let (code, out, err) = output(&spec);
    assert!(
        code == 3 && out.contains("ahoy\n") && err.is_empty(),
        "{code} {out} {err}"
    );
    let grows = r#"(module (memory 1) (func (export "_start") (loop
        (br_if 0 (i32.ne (memory.grow (i32.const 16)) (i32.const -1))) unreachable)))"#;
    std::fs::write(&file, wat::parse_str(grows).unwrap()).unwrap();
    let (code, _, err) = output(&WorkloadSpec {
        memory_limit: Some(8 << 20),
        ..spec
    });
    assert!(code == 137 && err.contains("8 MiB"), "{code} {err}");
}

fn exits_with(code: i32) -> String {
    format!(
        r#"(component
            (import "wasi:cli/exit@0.2.0" (instance $exit (export "exit-with-code" (func (param "status-code" u8)))))
            (core func $exit (canon lower (func $exit "exit-with-code")))
            (core module $m
                (import "exit" "with" (func $exit (param i32)))
                (func (export "run") (result i32) (call $exit (i32.const {code})) unreachable))
            (core instance $c (instantiate $m (with "exit" (instance (export "with" (func $exit))))))
            (func $run (result (result)) (canon lift (core func $c "run")))
            (instance $run (export "run" (func $run)))
            (export "wasi:cli/run@0.2.0" (instance $run)))"#
    )
}

#[test]
fn a_trap_is_134_and_says_where() {
    let (code, _, err) = output(&command(&["trap"]));
    assert_eq!(code, 134);
    assert!(
        err.contains("as intended") && err.contains("guest-command.wasm: it trapped: "),
        "{err}"
    );
    assert!(err.contains("wasm backtrace"), "{err}");
}

#[test]
fn memory_over_the_limit_is_137() {
    let (code, _, err) = output(&WorkloadSpec {
        memory_limit: Some(32 << 20),
        ..command(&["memory"])
    });
    assert_eq!(code, 137, "{err}");
    assert!(err.contains("more than the 32 MiB of memory"), "{err}");
    // The initial memory alone exceeds the limit.
    let (code, _, err) = output(&WorkloadSpec {
        memory_limit: Some(64 << 10),
        ..command(&["show"])
    });
    assert_eq!(code, 137, "{err}");
}

#[test]
fn a_deadline_ends_what_loops_and_what_waits() {
    for what in ["loop", "sleep"] {
        let started = Instant::now();
        let (code, _, err) = output(&WorkloadSpec {
            deadline_ms: Some(300),
            ..command(&[what])
        });
        assert_eq!(code, 124, "{what}: {err}");
        assert!(err.contains("it did not end within 300 ms"), "{err}");
        assert!(started.elapsed() >= Duration::from_millis(300));
    }
}

#[test]
fn sigterm_ends_it() {
    use std::os::unix::process::ExitStatusExt;
    for what in ["loop", "sleep"] {
        let (mut command, _file) = process(&command(&[what]));
        let mut child = command.spawn().unwrap();
        std::thread::sleep(Duration::from_millis(300));
        let pid = rustix::process::Pid::from_child(&child);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
        let status = child.wait().unwrap();
        // The signal itself ends a process that has not started its command yet.
        assert!(
            status.code() == Some(143) || status.signal() == Some(15),
            "{what}: {status}"
        );
    }
}

#[test]
fn it_sees_the_directories_it_is_given_and_no_other() {
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("file"), "content").unwrap();
    std::os::unix::fs::symlink("/etc/passwd", home.path().join("out")).unwrap();
    let spec = |readonly, args: &[&str]| {
        let mounts = vec![Mount {
            host: home.path().to_owned(),
            volume: None,
            guest: "/data".to_owned(),
            readonly,
        }];
        WorkloadSpec {
            mounts,
            ..command(args)
        }
    };
    let out = |spec: &WorkloadSpec| output(spec).1;
    assert!(out(&spec(true, &["read", "/data/file"])).contains("content"));
    assert!(out(&spec(true, &["read", "/data/out"])).contains("no: "));
    assert!(out(&spec(true, &["read", "/data/../etc/passwd"])).contains("no: "));
    assert!(out(&command(&["read", "/etc/passwd"])).contains("no: "));
    assert!(out(&spec(true, &["write", "/data/new"])).contains("no: "));
    assert!(!home.path().join("new").exists());
    assert!(out(&spec(false, &["write", "/data/new"])).contains("yes"));
    assert_eq!(std::fs::read_to_string(home.path().join("new")).unwrap(), "written");
    let gone = Mount {
        host: home.path().join("gone"),
        volume: None,
        guest: "/gone".to_owned(),
        readonly: true,
    };
    let (code, _, err) = output(&WorkloadSpec {
        mounts: vec![gone],
        ..command(&["show"])
    });
    assert_eq!(code, 126);
    assert!(
        err.contains("cannot mount the directory") && err.contains("at /gone"),
        "{err}"
    );
}

#[test]
fn a_part_of_a_volume_that_became_a_link_is_not_mounted() {
    let home = tempfile::tempdir().unwrap();
    let (volume, part) = (home.path().join("volume"), home.path().join("volume/part"));
    std::fs::create_dir_all(&part).unwrap();
    std::fs::write(part.join("file"), "inside").unwrap();
    std::fs::write(home.path().join("file"), "outside").unwrap();
    let mounts = vec![Mount {
        host: part.clone(),
        volume: Some(volume),
        guest: "/data".to_owned(),
        readonly: true,
    }];
    let spec = WorkloadSpec {
        mounts,
        ..command(&["read", "/data/file"])
    };
    assert!(output(&spec).1.contains("inside"));
    std::fs::remove_dir_all(&part).unwrap();
    std::os::unix::fs::symlink("..", &part).unwrap();
    let (code, out, _) = output(&spec);
    assert_eq!(code, 126, "{out}");
}

#[test]
fn it_speaks_over_the_network_it_is_in() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut asked = [0; 128];
        let read = stream.read(&mut asked).unwrap();
        stream.write_all(b"HTTP/1.0 200 OK\r\n\r\nhello from outside").unwrap();
        String::from_utf8_lossy(&asked[..read]).into_owned()
    });
    let (code, out, err) = output(&command(&["get", &address]));
    assert!(code == 0 && out.contains("hello from outside"), "{out}{err}");
    assert!(server.join().unwrap().starts_with("GET /hello"));
}

#[test]
fn it_is_compiled_ahead_and_then_not_even_read() {
    let home = tempfile::tempdir().unwrap();
    let cache = home.path().join("cache");
    let module = guests::workload("command");
    let digest = sampan_sandbox::digest_of(&std::fs::read(&module).unwrap());
    assert!(precompile(&Compiler::default(), &module, Some(&digest), &cache, "").unwrap());
    assert!(!precompile(&Compiler::default(), &module, Some(&digest), &cache, "").unwrap());
    let spec = WorkloadSpec {
        module: home.path().join("gone.wasm"),
        digest: Some(digest),
        cache: Some(cache),
        ..command(&["exit", "1"])
    };
    assert_eq!(output(&spec).0, 1);
}

#[test]
fn many_run_in_one_process() {
    let engine = WorkloadEngine::new(None, Pool::of(4)).unwrap();
    let component = std::fs::read(guests::workload("command")).unwrap();
    let timing = time_commands(&engine, &component, &[], 50, 2).unwrap();
    assert_eq!(timing.tasks, 50);
    let failed = time_commands(&engine, &component, &["exit".to_owned(), "1".to_owned()], 5, 1);
    assert!(failed.unwrap_err().to_string().contains("exit code 1"));
}

/// Prints figures: `cargo test -- --ignored --nocapture`.
#[test]
#[ignore = "prints figures"]
fn figures() {
    let started = Instant::now();
    let engine = WorkloadEngine::new(None, Pool::of(0)).unwrap();
    println!("engine with its pool: {:?}", started.elapsed());
    let component = std::fs::read(guests::workload("command")).unwrap();
    for threads in [1, 2] {
        let timing = time_commands(&engine, &component, &[], 20_000, threads).unwrap();
        println!(
            "instantiate {:?}, {threads} threads: {:.0} tasks/s",
            timing.instantiate,
            timing.tasks_per_second()
        );
    }
    let home = tempfile::tempdir().unwrap();
    let module = guests::workload("command");
    let digest = sampan_sandbox::digest_of(&component);
    let started = Instant::now();
    precompile(&Compiler::default(), &module, Some(&digest), home.path(), "").unwrap();
    println!("precompile: {:?}", started.elapsed());
    let started = Instant::now();
    let engine = WorkloadEngine::new(Some(home.path().to_owned()), Pool::of(0)).unwrap();
    engine.load(&module, Some(&digest)).unwrap();
    println!("engine and program from the cache: {:?}", started.elapsed());
    let spec = WorkloadSpec {
        digest: Some(digest),
        cache: Some(home.path().to_owned()),
        ..command(&["exit", "0"])
    };
    let started = Instant::now();
    (0..20).for_each(|_| assert_eq!(output(&spec).0, 0));
    println!("process, start to end: {:?}", started.elapsed() / 20);
}

#[test]
fn a_table_may_be_as_large_as_those_of_go() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (elements, expected) in [(500_000, 0), (500_001, 126)] {
        let text = format!(r#"(module (table {elements} funcref) (func (export "_start")))"#);
        std::fs::write(file.path(), wat::parse_str(text).unwrap()).unwrap();
        let (code, _, err) = output(&WorkloadSpec {
            module: file.path().to_owned(),
            ..WorkloadSpec::default()
        });
        assert_eq!(code, expected, "{err}");
    }
}

#[test]
fn sigterm_waits_for_its_clients() {
    let (mut runner, _file) = process(&WorkloadSpec {
        program: Some("named".to_owned()),
        deadline_ms: Some(60_000),
        ..command(&["echo"])
    });
    let mut child = runner.spawn().unwrap();
    let line = BufReader::new(child.stderr.as_mut().unwrap())
        .lines()
        .next()
        .unwrap()
        .unwrap();
    let mut client = TcpStream::connect(line.strip_prefix("named ").unwrap()).unwrap();
    rustix::process::kill_process(rustix::process::Pid::from_child(&child), rustix::process::Signal::TERM).unwrap();
    for _ in 0..10 {
        std::thread::sleep(Duration::from_millis(20));
        client.write_all(b"x").unwrap();
        client.read_exact(&mut [0]).unwrap();
    }
    drop(client);
    assert_eq!(child.wait().unwrap().code(), Some(143));
}
