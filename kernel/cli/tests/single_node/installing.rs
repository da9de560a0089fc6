//! Tests of `install` and `uninstall` on two hosts. A script takes the place of `systemctl`, and runs the unit's command.
use harness::{
    cluster::SLEEP,
    leftovers,
    network::{Network, ip, possible},
    tools::{busybox, have},
};
use serde_json::json;
use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

/// The calls of systemctl(1) that the two commands make, for a unit of the type `notify`.
const SYSTEMCTL: &str = r#"#!/bin/sh
cd "$SYSTEMD_UNIT_PATH"
runs() { [ -f pid ] && grep -qs '^State:.[^Z]' "/proc/$(cat pid)/status"; }
stop() { runs && kill "$(cat pid)"; while runs; do sleep 0.05; done; rm -f pid; }
start() {
    env -u SAMPAN_CONFIG sh -c "exec $(sed -n 's/^ExecStart=//p' loaded)" >log 2>&1 &
    echo $! >pid
    until grep -qs 'is ready on' log; do runs || { cat log >&2; exit 1; }; sleep 0.05; done
}
case $1 in
show) if runs; then echo active; else echo inactive; fi ;;
daemon-reload) rm -f loaded; [ ! -f sampan.service ] || cp sampan.service loaded ;;
enable) touch enabled ;;
disable) rm -f enabled ;;
stop) stop ;;
start | restart) stop; rm -f log; start ;;
*) exit 1 ;;
esac
"#;

struct Host<'a> {
    network: &'a Network,
    number: usize,
    dir: tempfile::TempDir,
}

impl<'a> Host<'a> {
    fn new(network: &'a Network, number: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let systemctl = dir.path().join("systemctl");
        fs::write(&systemctl, SYSTEMCTL).unwrap();
        fs::set_permissions(systemctl, Permissions::from_mode(0o755)).unwrap();
        Host { network, number, dir }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn command(&self, program: &str, args: &str) -> Command {
        let mut command = self.network.command(self.number, Path::new(program));
        let search_path = format!("{}:{}", self.dir.path().display(), std::env::var("PATH").unwrap());
        command.args(args.split_whitespace()).current_dir(self.dir.path());
        command
            .env("PATH", search_path)
            .env("SYSTEMD_UNIT_PATH", self.dir.path());
        command.env("SAMPAN_CONFIG", self.path("contexts")).env("NO_COLOR", "1");
        command.env("HTTP_PROXY", "http://127.0.0.1:1");
        command
    }

    /// Runs `sampan`, checks its exit code, and returns all that it prints.
    #[track_caller]
    fn sampan(&self, code: i32, args: &str) -> String {
        let done = self.command(env!("CARGO_BIN_EXE_sampan"), args).output().unwrap();
        let printed = String::from_utf8([done.stdout, done.stderr].concat()).unwrap();
        assert_eq!(done.status.code(), Some(code), "sampan {args}: {printed}");
        printed.trim().to_owned()
    }

    /// Returns the host's interfaces, routes and packet filters.
    fn network_state(&self) -> String {
        let script = "ip -o link | cut -d: -f2; ip -4 route show table all; ip rule; nft list ruleset";
        let done = self.command("sh", "-ec").arg(script).output().unwrap();
        assert!(done.status.success(), "{done:?}");
        String::from_utf8(done.stdout).unwrap()
    }
}

impl Drop for Host<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", fs::read_to_string(self.path("log")).unwrap_or_default());
        }
        let pods = leftovers::pods(&self.path("data"));
        leftovers::wipe(self.dir.path(), &pods);
        leftovers::wipe(&self.path("data"), &pods);
    }
}

/// Runs a test in a thread of its own, which the network moves to another namespace.
fn with_hosts(test: fn(&Host<'_>, &Host<'_>)) {
    if !possible() || !have(&["busybox", "nft"]) {
        return;
    }
    let run = std::thread::spawn(move || {
        let network = Network::new(2);
        test(&Host::new(&network, 0), &Host::new(&network, 1));
    });
    if let Err(cause) = run.join() {
        std::panic::resume_unwind(cause);
    }
}

fn starts_no_cluster_without_its_data(host: &Host<'_>) {
    let systemctl = |verb| host.command("./systemctl", verb).output().unwrap();
    systemctl("stop");
    fs::rename(host.path("data"), host.path("unmounted")).unwrap();
    let printed = String::from_utf8(systemctl("start").stderr).unwrap();
    assert!(printed.contains("this machine belongs to a cluster"), "{printed}");
    fs::rename(host.path("unmounted"), host.path("data")).unwrap();
}

/// Only the unit still names the directory whose interfaces and rules must go.
fn is_purged_after_an_edit_of_its_data_dir(host: &Host<'_>, network_before: &str) {
    let config = fs::read_to_string(host.path("config.yaml")).unwrap();
    let edited = config.replace("data-dir:", "data-dir: edited\n#");
    fs::write(host.path("config.yaml"), edited).unwrap();
    assert!(host.sampan(1, "uninstall --purge").contains("--purge --data-dir"));
    assert_ne!(host.network_state(), network_before);
    host.sampan(0, "uninstall");
    assert_eq!(host.network_state(), network_before);
    assert!(host.path("data/node").exists());
    fs::write(host.path("config.yaml"), config).unwrap();
    host.sampan(0, "uninstall --purge --config-file config.yaml");
}

const OWN_FILES: &str =
    "--config-file config.yaml --data-dir data --log-dir data/node/log --kubelet-dir data/node/kubelet";

#[test]
fn an_installed_cluster_keeps_its_pods_until_it_is_uninstalled() {
    with_hosts(|first, second| {
        let before = [first.network_state(), second.network_state()];
        let server = format!("{}:7443", ip(0));
        let output = first.sampan(0, &format!("install {OWN_FILES} --name a --listen {server}"));
        assert_eq!(output.contains("is unoptimised"), cfg!(debug_assertions), "{output}");
        assert!(output.contains("node \"a\" of cluster \"sampan\" is Ready"), "{output}");
        assert!(first.path("enabled").exists());
        let unit = fs::read_to_string(first.path("loaded")).unwrap();
        let variables = unit
            .lines()
            .find_map(|line| line.strip_prefix("EnvironmentFile=-"))
            .unwrap();
        assert!(fs::read_to_string(variables).unwrap().contains("HTTP_PROXY="));
        busybox(&first.path("busybox"));
        first.sampan(0, "image build busybox -t busybox:1 --cmd sh");
        let container = json!({"name": "c", "image": "busybox:1", "command": ["sh", "-c", SLEEP]});
        let pod =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": {"containers": [container]}});
        fs::write(first.path("pod.yaml"), pod.to_string()).unwrap();
        first.sampan(0, "apply -f pod.yaml");
        first.sampan(0, "wait pod/p --for=condition=Ready");
        let started = "exec p -- cat /proc/1/stat";
        let start_time = |host: &Host<'_>| host.sampan(0, started).split(' ').nth(21).unwrap().to_owned();
        let (pods, at) = (leftovers::pods(&first.path("data")), start_time(first));

        // A second run changes one setting, and keeps the others.
        first.sampan(0, "install --quota 1Gi");
        assert!(first.sampan(0, "member list -o wide").contains("1.0GiB"));
        assert_eq!(start_time(first), at);

        let token = first.sampan(0, "token create").lines().next().unwrap().to_owned();
        let output = second.sampan(
            0,
            &format!("install {OWN_FILES} --name b --join {server} --token {token}"),
        );
        assert!(output.contains("node \"b\" of cluster \"sampan\" is Ready"), "{output}");
        for file in ["config.yaml", "sampan.service"] {
            assert!(!fs::read_to_string(second.path(file)).unwrap().contains(&token));
        }
        first.sampan(0, "wait node/b --for=condition=Ready --timeout=0");

        for host in [first, second] {
            starts_no_cluster_without_its_data(host);
        }
        is_purged_after_an_edit_of_its_data_dir(second, &before[1]);
        let config = fs::read_to_string(first.path("config.yaml")).unwrap();
        // Only the unit still names the directory of the pods.
        let invalid = config.replace("data-dir:", "data-dir: moved\nunknown:");
        fs::write(first.path("config.yaml"), invalid).unwrap();
        assert!(first.sampan(1, "uninstall --purge").contains("config.yaml"));
        assert!(first.sampan(0, "uninstall").contains("config.yaml"));
        fs::write(first.path("config.yaml"), config).unwrap();
        assert_eq!([first.network_state(), second.network_state()], before);
        assert_eq!(leftovers::traces(&first.path("data"), &pods), Vec::<String>::new());
        assert_eq!(leftovers::processes(first.dir.path()), Vec::<i32>::new());
        for name in ["data", "config.yaml", "sampan.service", "enabled"] {
            assert!(!second.path(name).exists(), "{name}");
        }
        assert!(!first.path("sampan.service").exists());

        // The data and the settings were kept.
        first.sampan(0, "install --config-file config.yaml --stop-pods");
        first.sampan(0, "get node/b pod/p");
        let output = first.sampan(0, "uninstall --purge");
        assert!(
            output.contains("the snapshots stay in") && first.path("data/snapshot.key").exists(),
            "{output}"
        );
        assert!(!first.path("data/server").exists());
        first.sampan(0, "uninstall --purge --delete-snapshots --data-dir data");
        assert!(!first.path("data").exists());
        assert!(!fs::read_to_string(first.path("contexts")).unwrap().contains(&server));
    });
}

#[test]
fn a_refused_installation_changes_nothing() {
    with_hosts(|host, _| {
        for (flags, expected) in [
            ("--token t", "--token requires --join"),
            ("--join 127.0.0.1:1", "must specify --token"),
            ("--force-new-cluster", "cannot be used with `sampan install`"),
            ("--cluster-cidr 10.0.0.0/33", "10.0.0.0/33"),
        ] {
            let output = host.sampan(1, &format!("install {OWN_FILES} {flags}"));
            assert!(output.contains(expected), "{flags}: {output}");
            assert!(!host.path("config.yaml").exists() && !host.path("sampan.service").exists());
        }
        let foreign = "[Service]\nExecStart=/usr/local/bin/sampan up --quota 1Gi\n";
        fs::write(host.path("sampan.service"), foreign).unwrap();
        assert!(
            host.sampan(1, &format!("install {OWN_FILES}"))
                .contains("--replace-unit")
        );
        fs::write(host.path("config.yaml"), "data-dir: data\n").unwrap();
        let output = host.sampan(1, "uninstall --config-file config.yaml");
        assert!(output.contains("has not written"), "{output}");
        assert_eq!(fs::read_to_string(host.path("sampan.service")).unwrap(), foreign);

        // No interface has this address.
        let output = host.sampan(
            1,
            &format!("install {OWN_FILES} --replace-unit --listen {}:7443", ip(1)),
        );
        assert!(
            output.contains("journalctl -u sampan") && output.contains("7443"),
            "{output}"
        );
        assert_eq!(fs::read_to_string(host.path("sampan.service.old")).unwrap(), foreign);

        let output = host.sampan(0, "uninstall --data-dir mistyped");
        assert!(output.contains("mistyped does not exist"), "{output}");
        assert!(host.path("sampan.service").exists());

        // `--purge` removes only what a data directory has.
        fs::write(host.path("data/mine"), "").unwrap();
        host.sampan(0, "uninstall --purge --delete-snapshots");
        assert_eq!(fs::read_dir(host.path("data")).unwrap().count(), 1);
    });
}
