//! Tests that tokens and Secrets reach the node's disk only with `--store-secrets`.
use crate::{
    control_plane::manifest,
    reboots::{boot, cut_power, reboot},
    support::{SLEEP, TestNode, container},
};
use serde_json::{Value, json};
use std::{fs, os::unix::fs::MetadataExt, path::Path, time::Duration};

const TOKEN: &str = "/var/run/secrets/kubernetes.io/serviceaccount/token";

/// Returns the files with a text on the file system of a directory, without the logs of containers.
pub fn files_with(dir: &Path, text: &str) -> Vec<String> {
    let (disk, mut found) = (dir.metadata().unwrap().dev(), Vec::new());
    for entry in fs::read_dir(dir).unwrap().flatten() {
        let Ok(file) = entry.metadata() else { continue };
        if file.dev() != disk || ["log", "logs", "images"].iter().any(|name| entry.file_name() == *name) {
            continue;
        }
        if file.is_dir() {
            found.extend(files_with(&entry.path(), text));
        } else if file.is_file() && fs::read_to_string(entry.path()).is_ok_and(|content| content.contains(text)) {
            found.push(entry.path().display().to_string());
        }
    }
    found
}

/// Waits for a run of the pod, and returns the token that it has started with.
async fn token(bench: &TestNode, pod: &Value, attempt: u32) -> String {
    let log = test_support::until_async!(let log = bench.log(pod, attempt); log.ends_with("end\n"),
        within Duration::from_secs(60), every 25 ms, "run {attempt} does not start: {log:?}");
    let record = bench
        .pod_dir(pod["metadata"]["uid"].as_str().unwrap())
        .join("record.json");
    test_support::until_async!(fs::read_to_string(&record).unwrap().contains("\"running\":"),
        within Duration::from_secs(30), every 25 ms, "the agent does not record the start");
    log.trim_end_matches("end\n").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_on_the_disk_only_if_the_node_stores_secrets() {
    let Some(mut bench) = TestNode::start().await else {
        return;
    };
    let main = container("main", &format!("cat {TOKEN} 2>/dev/null; echo end; {SLEEP}"));
    let pod = bench.create_pod("web", json!({"containers": [main], "serviceAccountName": "reader"}));
    let (data, first) = (bench.config.data.clone(), token(&bench, &pod, 0).await);
    assert!(first.starts_with("e30."), "{first}");
    assert_eq!(files_with(&data, &first), [""; 0]);

    // The files of version 0.5 go with the next sandbox, which needs no token.
    bench.plane.pause();
    cut_power(&mut bench, &[&pod]).await;
    let dir = bench.pod_dir(pod["metadata"]["uid"].as_str().unwrap());
    fs::remove_dir_all(dir.join("volumes")).unwrap();
    for file in ["volumes/kube-api-access-node/token", "wasm/main.json"].map(|file| dir.join(file)) {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, &first).unwrap();
    }
    boot(&mut bench).await;
    assert_eq!(token(&bench, &pod, 1).await, "");
    assert_eq!(files_with(&data, &first), [""; 0]);

    bench.plane.resume().await;
    bench.config.stores_secrets = true;
    reboot(&mut bench, &[&pod]).await;
    let stored = token(&bench, &pod, 2).await;
    assert!(stored.starts_with("e30."), "{stored}");
    bench.plane.pause();
    reboot(&mut bench, &[&pod]).await;
    assert_eq!(token(&bench, &pod, 3).await, stored);

    bench.plane.resume().await;
    bench.config.stores_secrets = false;
    reboot(&mut bench, &[&pod]).await;
    token(&bench, &pod, 4).await;
    assert_eq!(files_with(&data, "e30."), [""; 0]);
    bench.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_root_a_secret_is_in_memory_until_its_pod_goes() {
    if !test_support::programs::have(&["busybox"]) {
        return;
    }
    let mut bench = TestNode::prepare(true).await;
    crate::networking::stand_in(&mut bench);
    crate::networking::load_wasm(&bench).await;
    bench.start_agent().await;
    let data = json!({"data": {"PASSWORD": "Y2FsbQ=="}});
    bench.plane.create(&manifest("Secret", "login", data));
    let main = json!({"name": "main", "image": "hello:1", "envFrom": [{"secretRef": {"name": "login"}}],
        "volumeMounts": [{"name": "login", "mountPath": "/login"}]});
    let volumes = json!([{"name": "login", "secret": {"secretName": "login"}}]);
    let pod = bench.create_pod("wasm", json!({"containers": [main], "volumes": volumes}));
    bench.until_log(&pod, "PASSWORD=calm").await;

    let dir = bench.pod_dir(pod["metadata"]["uid"].as_str().unwrap());
    let password = dir.join("volumes/login/PASSWORD").canonicalize().unwrap();
    assert_eq!(fs::read_to_string(&password).unwrap(), "calm");
    assert_eq!(files_with(&bench.config.data, "calm"), [""; 0]);
    bench.finish().await;
    assert!(!password.exists());
}
