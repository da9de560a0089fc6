//! Tests of reboots: the agent finds files of an earlier boot, whose processes are gone.
use crate::{
    control_plane::manifest,
    support::{SLEEP, TestNode, container},
};
use sampan_agent::Agent;
use serde_json::{Value, json};
use std::{
    fs,
    path::Path,
    process::{Child, Command},
    time::Duration,
};

/// Simulates a reboot: shim, cgroups and mounts are gone, and files remain, except for those that were not synced.
fn lose_power(bench: &TestNode, uid: &str) {
    let dir = bench.pod_dir(uid);
    let info: sampan_shim::ShimInfo = serde_json::from_slice(&fs::read(dir.join("shim/shim.json")).unwrap()).unwrap();
    let pid = rustix::process::Pid::from_raw(info.pid).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::KILL).unwrap();
    test_support::until!(!info.is_alive(), within Duration::from_secs(120), every 5 ms, "the shim does not end");
    sampan_shim::sweep_cgroups(&format!("{}/{uid}", bench.config.cgroup)).unwrap();
    let _ = rustix::mount::unmount(bench.config.data.join("memory"), rustix::mount::UnmountFlags::DETACH);
    for volume in fs::read_dir(dir.join("volumes")).into_iter().flatten().flatten() {
        let _ = rustix::mount::unmount(volume.path(), rustix::mount::UnmountFlags::DETACH);
    }
}

/// Simulates another process that has the shim's pid after the reboot, and even the same start time in ticks.
fn give_its_pid_away(shim_dir: &Path) -> Child {
    let other = Command::new("/bin/sleep").arg("600").spawn().unwrap();
    let stat = fs::read_to_string(format!("/proc/{}/stat", other.id())).unwrap();
    let ticks: u64 = stat
        .rsplit_once(')')
        .unwrap()
        .1
        .split_ascii_whitespace()
        .nth(19)
        .unwrap()
        .parse()
        .unwrap();
    let info = json!({"pid": other.id(), "startTicks": ticks, "boot": "the boot before"});
    fs::write(shim_dir.join("shim.json"), info.to_string()).unwrap();
    other
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_reboot_pods_start_again() {
    let Some(mut bench) = TestNode::start().await else {
        return;
    };
    let script = format!("echo boot >> /memory/boots; cat /memory/boots; {SLEEP}");
    let mut main = container("main", &script);
    main["volumeMounts"] = json!([{"name": "memory", "mountPath": "/memory"}]);
    let volumes = json!([{"name": "memory", "emptyDir": {"medium": "Memory"}}]);
    let always = bench.create_pod("always", json!({"containers": [main], "volumes": volumes}));
    let torn = bench.create_script("torn", "Always", SLEEP);
    let never = bench.create_script("never", "Never", SLEEP);
    bench.create_script("job", "Never", "echo done");
    for pod in ["always", "torn", "never"] {
        bench.plane.until_phase(pod, "Running").await;
    }
    bench.plane.until_phase("job", "Succeeded").await;
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let boot_id = bench.plane.get("nodes", "n1").unwrap()["status"]["nodeInfo"]["bootID"].clone();
    assert_eq!(boot_id, boot.trim());

    // The agent must have ended before its shims do, or it would record their end.
    bench.agent.take().unwrap().shutdown(false).await;
    let uid = |pod: &Value| pod["metadata"]["uid"].as_str().unwrap().to_owned();
    for pod in [&always, &torn, &never] {
        lose_power(&bench, &uid(pod));
    }
    let mut other = give_its_pid_away(&bench.pod_dir(&uid(&always)).join("shim"));
    // The last writes did not reach the disk.
    fs::write(bench.pod_dir(&uid(&torn)).join("record.json"), "").unwrap();
    fs::write(bench.pod_dir(&uid(&torn)).join("shim/shim.json"), "").unwrap();

    bench.start_agent().await;
    for pod in ["always", "torn"] {
        let again = |pod: &Value| {
            let container = &pod["status"]["containerStatuses"][0];
            container["restartCount"] == 1 && container["state"]["running"].is_object()
        };
        bench.plane.until("pods", pod, again).await;
    }
    bench.plane.until_phase("never", "Failed").await;
    let done = bench.plane.get("pods", "job").unwrap();
    assert_eq!(
        done["status"]["phase"], "Succeeded",
        "a pod that had ended does not run again"
    );
    assert_eq!(done["status"]["containerStatuses"][0]["restartCount"], 0);
    test_support::until_async!(!bench.log(&always, 1).is_empty(),
        within Duration::from_secs(15), every 25 ms, "the restarted container logs nothing");
    assert_eq!(bench.log(&always, 1), "boot\n", "its volume in memory is new");
    assert!(
        other.try_wait().unwrap().is_none(),
        "the process that has the pid now is not killed"
    );
    other.kill().unwrap();
    other.wait().unwrap();
    bench.finish().await;
}

/// Creates a pod that prints its variables and its addresses. It needs the ConfigMap `site`, and maybe a Secret.
fn create_configured(bench: &TestNode, name: &str, secret: Option<&str>) -> Value {
    let script =
        "echo $A $(cat /site/A) $WEB_SERVICE_HOST $PASSWORD; cat /proc/1/uid_map; ip addr show dev eth0; echo end";
    let mut main = container("main", &format!("{script}; {SLEEP}"));
    let mut from = vec![
        json!({"configMapRef": {"name": "site"}}),
        json!({"configMapRef": {"name": "absent", "optional": true}}),
    ];
    from.extend(secret.map(|name| json!({"secretRef": {"name": name}})));
    main["envFrom"] = from.into();
    main["volumeMounts"] = json!([{"name": "site", "mountPath": "/site"}]);
    let volumes = json!([{"name": "site", "configMap": {"name": "site"}}]);
    bench.create_pod(
        name,
        json!({"containers": [main], "volumes": volumes, "hostUsers": secret.is_none()}),
    )
}

/// Waits for a run of such a pod, and returns its line of variables, its range of users and its address.
async fn printed(bench: &TestNode, pod: &Value, attempt: u32) -> [String; 3] {
    let log = test_support::until_async!(let log = bench.log(pod, attempt); log.ends_with("end\n"),
        within Duration::from_secs(60), every 25 ms, "run {attempt} does not start: {log:?}");
    let address = log.split_whitespace().skip_while(|word| *word != "inet").nth(1);
    [log.lines().next(), log.lines().nth(1), address].map(|text| text.unwrap().to_owned())
}

/// Cuts the power of a node, and starts it again without waiting for a server.
pub async fn reboot(bench: &mut TestNode, pods: &[&Value]) {
    cut_power(bench, pods).await;
    boot(bench).await;
}

pub async fn cut_power(bench: &mut TestNode, pods: &[&Value]) {
    bench.agent.take().unwrap().shutdown(false).await;
    for pod in pods {
        lose_power(bench, pod["metadata"]["uid"].as_str().unwrap());
    }
}

pub async fn boot(bench: &mut TestNode) {
    // The image now counts as pulled with a Secret that no pod has.
    let index = bench.config.data.join("images/index.json");
    let mut names: Value = serde_json::from_slice(&fs::read(&index).unwrap()).unwrap();
    names["images"][0]["logins"] = json!([format!("sha256:{}", "0".repeat(64))]);
    fs::write(index, names.to_string()).unwrap();
    // This cluster has no plugins, and a node without stored plans would wait half a minute for them.
    let plans = json!({"version": 1, "datapaths": {"service": []}, "ports": {}});
    fs::write(bench.config.data.join("network.json"), plans.to_string()).unwrap();
    bench.agent = Some(Agent::start(bench.config.clone()).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn without_servers_pods_start_with_their_addresses_and_objects() {
    if !crate::support::can_run_containers() {
        return;
    }
    let mut bench = TestNode::prepare(false).await;
    bench.config.stores_secrets = true;
    bench.load_busybox().await;
    let service = json!({"spec": {"clusterIP": "10.96.0.9", "ports": [{"port": 80}]}});
    for (kind, name, fields) in [
        ("ConfigMap", "site", json!({"data": {"A": "one"}})),
        ("Secret", "login", json!({"data": {"PASSWORD": "Y2FsbQ=="}})),
        ("Service", "web", service),
    ] {
        bench.plane.create(&manifest(kind, name, fields));
    }
    bench.start_agent().await;
    // The first address is free again, so a new assignment would differ.
    bench.create_script("job", "Never", "true");
    bench.plane.until_phase("job", "Succeeded").await;
    let plain = create_configured(&bench, "plain", None);
    let secret = create_configured(&bench, "secret", Some("login"));
    let before = [printed(&bench, &plain, 0).await, printed(&bench, &secret, 0).await];
    assert_eq!(before[1][0], "one one 10.96.0.9 calm");
    for pod in ["plain", "secret"] {
        bench.plane.until_phase(pod, "Running").await;
    }

    bench.plane.pause();
    reboot(&mut bench, &[&plain, &secret]).await;
    let after = [printed(&bench, &plain, 1).await, printed(&bench, &secret, 1).await];
    assert_eq!(after, before);

    let record = |bench: &TestNode, pod: &Value| {
        let dir = bench.pod_dir(pod["metadata"]["uid"].as_str().unwrap());
        fs::read_to_string(dir.join("record.json")).unwrap()
    };
    test_support::until_async!([&plain, &secret].iter().all(|pod| record(&bench, pod).contains("\"running\":")),
        within Duration::from_secs(30), every 25 ms, "the agent does not record the starts");
    bench.config.stores_secrets = false;
    reboot(&mut bench, &[&plain, &secret]).await;
    assert_eq!(printed(&bench, &plain, 2).await, before[0]);
    let cause = "Secret default/login on its disk only with --store-secrets";
    test_support::until_async!(let text = record(&bench, &secret); text.contains(cause),
        within Duration::from_secs(60), every 25 ms, "the status names no cause: {text}");
    bench.plane.resume().await;
    assert_eq!(printed(&bench, &secret, 2).await, before[1]);

    let objects = bench.config.data.join("objects");
    bench.agent.take().unwrap().shutdown(true).await;
    assert_eq!(fs::read_dir(objects).unwrap().count(), 0);
    bench.finish().await;
}
