//! Tests of the hooks of devices.
use crate::test_pod::{Pod, start_pod};
use sampan_shim::{ContainerSpec, Hook, HookStage, Hooks, Request};
use std::fs;

/// Sets `$state` and `$root`.
const READ: &str = r#"state=$(cat); cd "$(echo "$state" | sed 's/.*"bundle":"\([^"]*\).*/\1/')";
    root=$(sed 's/.*"path":"\([^"]*\).*/\1/' config.json)"#;

fn hook(stage: HookStage, script: &str) -> Hook {
    Hook {
        stage,
        path: "/bin/sh".to_owned(),
        args: ["sh", "-c", script].map(str::to_owned).to_vec(),
        env: Vec::new(),
        timeout: None,
    }
}

fn with_hooks(pod: &Pod, script: &str, list: Vec<Hook>) -> ContainerSpec {
    let hooks = Hooks {
        id: "1".to_owned(),
        node_pid: std::process::id(),
        list,
    };
    ContainerSpec {
        hooks: Some(hooks),
        ..pod.script("web", script)
    }
}

#[test]
fn hooks_run_in_their_order_and_namespaces() {
    use HookStage::*;
    let Some(mut pod) = start_pod() else { return };
    let notes = pod.home.path().join("notes");
    let note = |stage| {
        let facts = r#"$(echo "$state" | sed 's/.*"status":"\([a-z]*\).*/\1/') $(uname -n | grep -x boat)"#;
        hook(stage, &format!("{READ}; echo {stage:?} {facts} >> {}", notes.display()))
    };
    let mut list = vec![
        hook(Poststart, "false"),
        hook(CreateContainer, &format!("{READ}; echo made > \"${{root:?}}/made\"")),
        hook(StartContainer, "id -u > /dev/shm/user"),
    ];
    list.extend([Poststop, Poststart, CreateContainer, CreateRuntime, Prestart].map(note));
    let mut spec = with_hooks(&pod, "cat /made /dev/shm/user", list);
    (spec.readonly_rootfs, spec.user.uid) = (true, 7);
    assert_eq!(pod.run(&spec).1, "made\n7\n");
    pod.client.request(Request::Shutdown).unwrap();
    assert_eq!(
        fs::read_to_string(notes).unwrap(),
        "Prestart creating\nCreateRuntime creating\nCreateContainer creating boat\nPoststart running\nPoststop stopped\n"
    );
}

#[test]
fn a_hook_that_fails_or_hangs_prevents_the_start() {
    let Some(mut pod) = start_pod() else { return };
    let hanging = Hook {
        timeout: Some(1),
        ..hook(HookStage::CreateContainer, "sleep 600")
    };
    let missing = Hook {
        path: "/missing".to_owned(),
        ..hook(HookStage::StartContainer, "")
    };
    for (one, why) in [
        (
            hook(HookStage::Prestart, "echo no driver >&2; exit 3"),
            "exit code 3: no driver",
        ),
        (hanging, "no end within 1 s"),
        (missing, "no such file or directory"),
    ] {
        let spec = with_hooks(&pod, "true", vec![one]);
        let error = pod.start(&spec).unwrap_err().to_string();
        assert!(error.ends_with(why), "{error}");
    }
}
