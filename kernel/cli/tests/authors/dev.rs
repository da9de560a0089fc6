//! Tests of `new` and `dev`: a project runs, follows its edits, outlasts a broken one, and leaves nothing behind.
use crate::authors::bench::{Projects, has_crates, ok, run};
use harness::{
    cargo::{clean, succeeds_or_skips},
    paths::{binary, root},
    throwaway::Home,
    tools::{find, have},
};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    env, fs,
    io::{BufRead, BufReader, Lines, PipeReader},
    path::{Path, PathBuf},
    process::{Child, Command},
};

/// Returns a command of `sampan` that runs in a directory, with the toolchains that `.ci/packages` installs.
fn sampan(home: &Home, dir: &Path, words: &str) -> Command {
    // `timeout` ends a command whose awaited line never comes, and passes signals on.
    let mut command = clean("timeout");
    command
        .args(["--foreground", "600"])
        .arg(binary())
        .args(words.split(' '))
        .current_dir(dir);
    command.envs(
        home.command("")
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    command.env(
        "PATH",
        format!(
            "{}:{}",
            env::var("PATH").unwrap(),
            root().join("target/python/bin").display()
        ),
    );
    command
}

struct Dev {
    child: Child,
    lines: Lines<BufReader<PipeReader>>,
    dir: PathBuf,
}

impl Dev {
    fn start(home: &Home, dir: &Path, words: &str) -> Self {
        let (reader, writer) = std::io::pipe().unwrap();
        let child = sampan(home, dir, words)
            .stdout(writer.try_clone().unwrap())
            .stderr(writer)
            .spawn()
            .unwrap();
        Dev {
            child,
            lines: BufReader::new(reader).lines(),
            dir: dir.to_owned(),
        }
    }

    /// Returns the rest of the next line that has a text.
    #[track_caller]
    fn until(&mut self, text: &str) -> String {
        for line in self.lines.by_ref().map(Result::unwrap) {
            println!("{line}");
            if let Some((_, rest)) = line.split_once(text) {
                return rest.to_owned();
            }
            assert!(
                !line.contains("Save a file to try again"),
                "it has failed before {text:?}"
            );
        }
        panic!("it has ended before {text:?}");
    }

    fn address(&mut self) -> String {
        self.until(" answers at ").split(',').next().unwrap().to_owned()
    }

    fn edit(&self, file: &str, old: &str, new: &str) {
        let text = fs::read_to_string(self.dir.join(file)).unwrap();
        assert!(text.contains(old), "{file} lacks {old}");
        fs::write(self.dir.join(file), text.replace(old, new)).unwrap();
    }

    fn interrupt(&mut self) -> bool {
        let _ = kill_process(Pid::from_child(&self.child), Signal::INT);
        self.child.wait().unwrap().success()
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        if self.child.try_wait().unwrap().is_none() {
            self.interrupt();
        }
    }
}

fn get(address: &str) -> String {
    ok(test_support::programs::command("curl").args(["-sS", "--noproxy", "*", "--max-time", "60", address]))
}

/// Creates a workload's project, and runs its test.
fn create(home: &Home, language: &str, commands: &[&str]) -> Option<PathBuf> {
    ok(&mut sampan(
        home,
        home.path(),
        &format!("new shop --language {language}"),
    ));
    let dir = home.path().join("shop");
    for words in commands {
        let (program, words) = words.split_once(' ').unwrap();
        let mut command = clean(program);
        command.current_dir(&dir).args(words.split(' '));
        if words == "fetch" {
            succeeds_or_skips(&mut command).then_some(())?;
        } else {
            ok(&mut command);
        }
    }
    Some(dir)
}

/// Runs a workload on a throwaway cluster, with a good and a broken edit.
fn edit_while_it_runs(home: &Home, dir: &Path, source: &str) {
    let mut dev = Dev::start(home, dir, "dev --port 0");
    let address = dev.address();
    assert_eq!(get(&address), "Hello from shop\n");
    dev.until("GET /");
    dev.edit(source, "Hello from", "Greetings from");
    assert_eq!(
        (dev.address(), get(&address)),
        (address.clone(), "Greetings from shop\n".to_owned())
    );
    dev.edit(source, "Greetings from", "\")(");
    dev.until("The last good version keeps running");
    assert_eq!(get(&address), "Greetings from shop\n");
    assert!(dev.interrupt());
    assert_eq!(home.ok("cluster list -o name"), "");
    dev.edit(source, "\")(", "Hello from");
}

#[test]
fn a_component_in_rust_follows_its_edits_and_leaves_nothing() {
    let (home, _projects) = (Home::default(), Projects::take());
    let Some(dir) = create(&home, "rust", &["cargo fetch", "cargo test"]).filter(|_| have(&["curl"])) else {
        return;
    };
    edit_while_it_runs(&home, &dir, "src/lib.rs");

    home.ok("cluster create lab --rootless");
    home.ok("create service clusterip shop --tcp=80");
    let mut dev = Dev::start(&home, &dir, "dev --port 0 --context lab");
    dev.until("service/shop exists, and this `sampan dev` has not made it");
    dev.until("Save a file");
    dev.edit(
        "manifests.yaml",
        "kind: Service\nmetadata:\n  name: \"shop\"",
        "kind: Service\nmetadata:\n  name: door",
    );
    assert_eq!(get(&dev.address()), "Hello from shop\n");
    let second = run(&mut sampan(&home, &dir, "dev --port 0 --context lab"));
    assert!(
        String::from_utf8_lossy(&second.stderr).contains("another `sampan dev` runs this folder"),
        "{second:?}"
    );
    let job = "{apiVersion: batch/v1, kind: Job, metadata: {name: migrate}, spec: {suspend: true,
  template: {spec: {restartPolicy: Never, containers: [{name: shop, image: shop}]}}}}";
    dev.edit("manifests.yaml", "---\n", &format!("---\n{job}\n---\n"));
    dev.until("job.batch/migrate created");
    dev.edit("src/lib.rs", "Hello from", "Bye from");
    assert_eq!(get(&dev.address()), "Bye from shop\n");
    assert!(dev.interrupt() && !dir.join(".sampan-dev").exists());
    assert_eq!(home.ok("get all -o name"), "service/kubernetes\nservice/shop\n");
    assert!(!home.ok("image ls").contains("shop"));
}

#[test]
#[ignore = "builds each version with componentize-py and jco"]
fn components_in_python_and_javascript_follow_their_edits() {
    assert!(find("componentize-py").is_some());
    for (language, commands, source) in [
        ("python", &["make test"][..], "app.py"),
        ("javascript", &["npm install", "npm test"], "app.js"),
    ] {
        let home = Home::default();
        edit_while_it_runs(&home, &create(&home, language, commands).unwrap(), source);
    }
}

#[test]
fn a_missing_toolchain_is_named_with_its_remedy() {
    for (language, remedy) in [
        ("rust", "rustup"),
        ("python", "install componentize-py"),
        ("javascript", "install npm"),
    ] {
        let home = Home::default();
        let dir = create(&home, language, &[]).unwrap();
        let output = run(home.command("dev").current_dir(dir).env("PATH", ""));
        assert!(
            !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(remedy),
            "{output:?}"
        );
    }
}

#[test]
fn a_copy_of_a_built_in_plugin_is_activated_or_only_compared() {
    if !has_crates() {
        return;
    }
    let (home, projects) = (Home::default(), Projects::take());
    let dir = projects.project();
    ok(&mut sampan(
        &home,
        &projects.dir,
        "plugin new thrifty --from replicaset",
    ));
    Projects::adopt(&dir);
    let mut dev = Dev::start(&home, &dir, "dev");
    dev.until("thrifty loaded and activated (controller, slot replicaset");
    assert!(dev.interrupt());

    home.ok("cluster create lab --rootless");
    home.ok("create deployment web --image=web:1 --replicas=0");
    let mut dev = Dev::start(&home, &dir, "dev --context lab");
    dev.until(" 0 another");
    fs::remove_dir_all(dir.join("golden")).unwrap();
    dev.until("`cargo test` has failed");
    dev.until("The last good version keeps running");
    let policy = include_str!("../../../../plugins/worlds/controller/template/src/lib.rs")
        .replace("\"namespaces\"", "\"replicasets.apps\"");
    fs::write(dir.join("src/lib.rs"), policy).unwrap();
    dev.until("change replicasets.apps default/web-");
    assert!(dev.interrupt());
    assert!(
        !home.ok("plugin list").contains("dev-") && !home.ok("get replicasets -o yaml").contains("example.com/pods")
    );
}

#[test]
#[ignore = "it builds and tests each built-in plugin"]
fn each_built_in_plugin_can_be_copied() {
    let (home, projects) = (Home::default(), Projects::take());
    for builtin in sampan_builtin::DECLARED {
        let _ = fs::remove_dir_all(projects.project());
        ok(&mut sampan(
            &home,
            &projects.dir,
            &format!("plugin new thrifty --from {}", builtin.name),
        ));
        Projects::adopt(&projects.project());
        ok(clean("cargo")
            .current_dir(projects.project())
            .args(["test", "--all-targets"]));
    }
}
