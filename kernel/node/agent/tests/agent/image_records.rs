//! Tests that a node runs only the recorded image under the name of a built one.
use crate::{
    networking::{load_wasm, stand_in},
    support::{TestNode, waiting},
};
use sampan_api::rpc::LoadedImage;
use sampan_images::{BuildSource, Digest};
use serde_json::{Value, json};

/// No registry listens there.
const NAME: &str = "127.0.0.1:1/hello:1";

#[tokio::test(flavor = "multi_thread")]
async fn a_new_pod_runs_the_recorded_image_or_waits() {
    if !test_support::programs::have(&["busybox"]) {
        return;
    }
    let mut bench = TestNode::prepare(true).await;
    stand_in(&mut bench);
    load_wasm(&bench).await;
    bench.start_agent().await;
    let path = bench.dir.path().join("empty.wasm");
    let store = bench.agent.as_ref().unwrap().images().clone();
    let own = store
        .build(&NAME.parse().unwrap(), BuildSource::Wasm { path })
        .await
        .unwrap();
    drop(store);
    let record = |digest: Digest| {
        bench.plane.record_image(LoadedImage {
            name: NAME.to_owned(),
            digest: digest.to_string(),
            manifest: digest.to_string(),
        });
    };
    let create = |name: &str, policy: &str| {
        let main = json!({"name": "main", "image": NAME, "imagePullPolicy": policy});
        bench.create_pod(name, json!({"containers": [main]}))
    };

    record(own.digest);
    create("current", "Always");
    bench.plane.until_phase("current", "Running").await;
    let events = test_support::until_async!(let events = bench.plane.events("current").concat(); events.contains("Started"),
        within std::time::Duration::from_secs(15), every 25 ms, "{events}");
    assert!(!events.contains("Pulling"), "{events}");

    let rebuilt = Digest::of(b"a build that the node has missed");
    record(rebuilt);
    for (name, policy) in [("always", "Always"), ("absent", "IfNotPresent"), ("never", "Never")] {
        create(name, policy);
        let has_cause = |pod: &Value| waiting(pod)["message"].is_string();
        let pod = bench.plane.until("pods", name, has_cause).await;
        assert!(
            waiting(&pod)["message"]
                .as_str()
                .unwrap()
                .contains(&rebuilt.to_string()),
            "{pod}"
        );
    }
    bench.finish().await;
}
