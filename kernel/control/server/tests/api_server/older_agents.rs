//! Tests that an agent which is too old gets no pods.
use crate::test_server::TestServer;
use sampan_api::{
    rpc::{self, objects_client::ObjectsClient},
    runtime_class::LEVEL_HEADER,
};

#[tokio::test]
async fn an_agent_before_the_last_release_cannot_watch_its_pods() {
    let test = TestServer::start().await;
    let watch = async |level: Option<u32>| {
        let mut request = tonic::Request::new(rpc::WatchRequest {
            selection: Some(rpc::Selection::of("pods").with_fields("spec.nodeName=n1".to_owned())),
            ..Default::default()
        });
        if let Some(level) = level {
            request.metadata_mut().insert(LEVEL_HEADER, level.into());
        }
        ObjectsClient::new(test.agent("n1")).watch(request).await.map(drop)
    };

    watch(Some(13)).await.unwrap();
    for level in [Some(12), None] {
        let refusal = watch(level).await.unwrap_err();
        assert!(refusal.message().contains("upgrade it"), "{refusal}");
    }
    test.stop().await;
}
