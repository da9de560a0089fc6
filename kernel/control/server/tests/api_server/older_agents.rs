//! Tests of agents that are too old for a pod of their node.
use crate::test_server::{TestServer, config, json_of, pod_on};
use sampan_api::{
    Object, Operation, Plan, Write,
    pod_needs::LEVEL_HEADER,
    rpc::{self, EventType, objects_client::ObjectsClient},
};

fn own_pods() -> rpc::WatchRequest {
    rpc::WatchRequest {
        selection: Some(rpc::Selection::of("pods").with_fields("spec.nodeName=n1".to_owned())),
        ..Default::default()
    }
}

#[tokio::test]
async fn an_older_agent_never_gets_a_pod_whose_fields_it_would_ignore() {
    let test = TestServer::start().await;
    let mut objects = test.objects();
    for name in ["ending", "own-users", "plain"] {
        let mut pod = pod_on(name, "n1");
        pod["spec"]["hostUsers"] = (name == "plain").into();
        objects.create(pod).await.unwrap();
    }
    objects.delete("pods", "ending").await.unwrap();
    for (level, expected) in [
        (Some(12_u32), &["ending", "own-users", "plain"][..]),
        (None, &["plain"]),
    ] {
        let mut request = tonic::Request::new(own_pods());
        if let Some(level) = level {
            request.metadata_mut().insert(LEVEL_HEADER, level.into());
        }
        let mut events = ObjectsClient::new(test.agent("n1"))
            .watch(request)
            .await
            .unwrap()
            .into_inner();
        let mut added = Vec::new();
        while let Some(event) = events.message().await.unwrap()
            && let Some(pod) = event.object.as_ref().map(json_of)
        {
            added.extend((event.r#type() == EventType::Added).then(|| pod["metadata"]["name"].clone()));
        }
        assert_eq!(added, expected);
        while level.is_none() && objects.get("pods", "ending").await.is_ok() {
            events.message().await.unwrap().unwrap();
        }
    }
    let pod = objects.get("pods", "own-users").await.unwrap();
    assert_eq!(pod["status"]["reason"], "PodFeatureUnsupported");
    assert!(pod["status"]["startTime"].is_string());
    test.stop().await;
}

#[tokio::test]
async fn an_upgrade_of_the_servers_ends_no_pod_whose_field_was_always_ignored() {
    let mut test = TestServer::start_as(|dir| {
        let mut older = config(dir);
        older.build.level = 11;
        older
    })
    .await;
    let mut pod = pod_on("stored", "n1");
    (pod["metadata"]["namespace"], pod["spec"]["hostUsers"]) = ("default".into(), false.into());
    let pod = Object::from_value(&pod).unwrap();
    let create = Write::new(pod.key().unwrap(), Operation::Create(pod));
    test.server().replica().commit_one(Plan::from(create)).await.unwrap();
    let first_event = async |test: &TestServer| {
        let events = ObjectsClient::new(test.agent("n1")).watch(own_pods()).await.unwrap();
        events.into_inner().message().await.unwrap().unwrap().r#type()
    };
    assert_eq!(first_event(&test).await, EventType::Added);
    test.restart_as(config).await.unwrap();
    test.objects()
        .until("clusters.sampan.dev", "cluster", |cluster| {
            cluster["status"]["level"] != 11
        })
        .await;
    assert_eq!(first_event(&test).await, EventType::Added);
    test.stop().await;
}
