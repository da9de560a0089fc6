//! Tests of commands in running containers.
use crate::test_pod::{Pod, start_pod, wait_for};
use sampan_shim::{ClientError, ErrorKind, ExecResult, ExecSync, MAX_EXEC_OUTPUT, Reply, Request, Rootfs};
use std::time::{Duration, Instant};

fn exec(pod: &mut Pod, container: &str, script: &str, timeout: u64) -> Result<ExecResult, ClientError> {
    let args = ["sh", "-c", script].map(str::to_owned).to_vec();
    run(pod, container, args, timeout)
}

fn run(pod: &mut Pod, container: &str, args: Vec<String>, timeout: u64) -> Result<ExecResult, ClientError> {
    let container = container.to_owned();
    match pod.client.request(Request::ExecSync(ExecSync {
        container,
        args,
        timeout,
    }))? {
        Reply::ExecSync(result) => Ok(result),
        other => panic!("{other:?}"),
    }
}

fn refusal(result: Result<ExecResult, ClientError>) -> (ErrorKind, String) {
    match result {
        Err(ClientError::Refused(error)) => (error.kind, error.message),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_command_sees_what_its_container_sees() {
    let Some(mut pod) = start_pod() else { return };
    let facts = "id -u; cat /tmp/mark; echo $HOME; pwd; hostname; cat /proc/self/cgroup; for n in pid mnt cgroup net; \
                 do readlink /proc/self/ns/$n; done; grep -E '^(Cap|Seccomp:|NoNewPrivs)' /proc/self/status";
    let mut spec = pod.script("web", &format!("echo here > /tmp/mark; {facts}; sleep 1000"));
    spec.user.uid = 1000;
    spec.cwd = Some("/tmp".to_owned());
    spec.mounts.push(sampan_shim::Mount {
        target: "/tmp".to_owned(),
        source: sampan_shim::MountSource::Tmpfs { size: 0 },
        readonly: false,
        writable_submounts: false,
        within: None,
        propagation: sampan_shim::Propagation::default(),
    });
    pod.start(&spec).unwrap();
    wait_for("the container's facts", || pod.printed("web").contains("Seccomp:"));
    let result = exec(&mut pod, "web", facts, 10_000).unwrap();
    assert_eq!(result.exit_code, 0);
    assert!(!result.timed_out);
    assert_eq!(result.output, pod.printed("web"));
    assert!(
        result.output.starts_with("1000\nhere\n/\n/tmp\nboat\n"),
        "{}",
        result.output
    );
    // The shim was in the first container's namespaces. A second container is isolated all the same.
    let spec = pod.script("other", "echo $$; ls /tmp");
    assert_eq!(pod.run(&spec).1, "1\n");
    let processes = exec(&mut pod, "web", "ps -o args", 10_000).unwrap().output;
    assert!(processes.contains("sleep 1000"), "{processes}");
}

#[test]
fn its_end_is_reported_as_it_was() {
    let Some(mut pod) = start_pod() else { return };
    let spec = pod.script("web", "sleep 1000");
    pod.start(&spec).unwrap();
    let failed = exec(&mut pod, "web", "echo out; echo err >&2; exit 3", 10_000).unwrap();
    assert_eq!((failed.exit_code, failed.output.as_str()), (3, "out\nerr\n"));
    let killed = exec(&mut pod, "web", "kill -9 $$", 10_000).unwrap();
    assert_eq!(killed.exit_code, 137);
    // All output is read, and truncated. Background processes are not waited for.
    let long = exec(
        &mut pod,
        "web",
        "head -c 1000000 /dev/zero | tr '\\0' x; sleep 1000 &",
        10_000,
    )
    .unwrap();
    assert_eq!((long.exit_code, long.output.len()), (0, MAX_EXEC_OUTPUT));
    let (kind, message) = refusal(run(&mut pod, "web", vec!["no-such-program".to_owned()], 10_000));
    assert_eq!(kind, ErrorKind::StartFailed);
    assert!(
        message.contains("exec \"no-such-program\": no such program in PATH"),
        "{message}"
    );
}

#[test]
fn it_ends_when_its_time_is_up_or_its_container_ends() {
    let Some(mut pod) = start_pod() else { return };
    let spec = pod.script("web", "sleep 1000");
    pod.start(&spec).unwrap();
    let begun = Instant::now();
    // On a busy machine, the first limit can pass before the shell has started.
    let late = [200, 2000, 10_000]
        .into_iter()
        .map(|limit| exec(&mut pod, "web", "echo begun; sleep 1000 | cat", limit).unwrap())
        .find(|late| !late.output.is_empty())
        .unwrap();
    assert!(
        late.timed_out && late.exit_code == 137 && late.output == "begun\n",
        "{late:?}"
    );
    assert!(begun.elapsed() >= Duration::from_millis(200));
    wait_for("the end of all but the container's own", || {
        let left = exec(&mut pod, "web", "ps -o args | grep -c '^sleep'", 10_000).unwrap();
        left.output == "1\n"
    });
    let mut other = sampan_shim::Client::connect(&pod.dir).unwrap();
    let ended = std::thread::spawn(move || {
        let args = vec!["sleep".to_owned(), "1000".to_owned()];
        let container = "web".to_owned();
        other.request(Request::ExecSync(ExecSync {
            container,
            args,
            timeout: 60_000,
        }))
    });
    wait_for("the command", || {
        exec(&mut pod, "web", "ps -o args | grep -c '^sleep'", 10_000)
            .unwrap()
            .output
            == "2\n"
    });
    let mut watcher = pod.watcher();
    pod.signal("web", 9);
    assert_eq!(crate::test_pod::exit_of(&mut watcher, "web").signal, Some(9));
    let Ok(Reply::ExecSync(result)) = ended.join().unwrap() else {
        panic!("no result")
    };
    assert_eq!((result.exit_code, result.timed_out), (137, false));
    assert_eq!(refusal(exec(&mut pod, "web", "true", 1000)).0, ErrorKind::Conflict);
}

#[test]
fn a_command_that_cannot_run_is_refused() {
    let Some(mut pod) = start_pod() else { return };
    assert_eq!(refusal(exec(&mut pod, "web", "true", 1000)).0, ErrorKind::NotFound);
    let mut spec = pod.script("runner", "sleep 1000");
    spec.rootfs = Rootfs::Host;
    spec.args[0] = "/bin/sh".to_owned();
    pod.start(&spec).unwrap();
    let (kind, message) = refusal(exec(&mut pod, "runner", "true", 1000));
    assert!(kind == ErrorKind::Invalid && message.contains("Wasm"), "{message}");
    let spec = pod.script("web", "sleep 1000");
    pod.start(&spec).unwrap();
    assert_eq!(refusal(run(&mut pod, "web", vec![], 1000)).0, ErrorKind::Invalid);
}

#[test]
fn a_seccomp_profile_holds_for_the_program_and_for_commands_but_not_for_the_setup() {
    let Some(mut pod) = start_pod() else { return };
    let profile = r#"{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
        {"names": ["mkdir", "mkdirat", "capset", "setgroups"], "action": "SCMP_ACT_ERRNO", "errnoRet": 28}]}"#;
    std::fs::write(pod.home.path().join("p.json"), profile).unwrap();
    let script = "mkdir /a 2>&1; grep CapPrm /proc/$$/status; true";
    for (name, uid, no_new_privileges, held) in [
        ("a", 0, false, "a80425fb"),
        ("b", 7, false, "00000000"),
        ("c", 7, true, "00000000"),
    ] {
        let mut spec = pod.script(name, &format!("{script}; sleep 600"));
        (spec.user.uid, spec.no_new_privileges) = (uid, no_new_privileges);
        spec.seccomp_profile = Some(sampan_shim::SeccompProgram::load(pod.home.path(), "p.json", &[]).unwrap());
        pod.start(&spec).unwrap();
        wait_for("the container's output", || pod.printed(name).contains("CapPrm"));
        for printed in [pod.printed(name), exec(&mut pod, name, script, 60_000).unwrap().output] {
            assert!(
                printed.contains("No space left") && printed.trim().ends_with(held),
                "{printed}"
            );
        }
    }
}
