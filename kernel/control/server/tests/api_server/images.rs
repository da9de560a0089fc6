//! Test of images for all nodes while one of them is dead.
use crate::nodes::{NodeClock, register, serve_node};
use sampan_api::{
    ApiError,
    rpc::{self, runtime_client::RuntimeClient},
};
use tokio_stream::StreamExt;

#[tokio::test]
async fn images_reach_the_other_nodes_when_one_is_dead() {
    let (bench, clock) = NodeClock::start_server().await;
    for name in ["n1", "n2"] {
        serve_node(&bench, name, name).await;
    }
    register(&bench, "n3").await;
    let mut runtime = RuntimeClient::new(bench.admin());
    let archive = || {
        futures::stream::iter([rpc::LoadImageRequest {
            data: vec![1; 10].into(),
            node: String::new(),
        }])
    };
    // It still counts as ready, so the image should be there.
    let error = ApiError::from(runtime.load_image(archive()).await.unwrap_err());
    assert!(error.message.contains("node \"n3\" cannot be reached"), "{error}");
    assert!(error.message.contains("succeeded on 2 of 3 nodes"), "{error}");
    let pulling = runtime.pull_image(rpc::PullImageRequest::default()).await.unwrap();
    let steps: Vec<_> = pulling.into_inner().collect().await;
    let pulled = steps.iter().filter(|step| step.is_ok()).count();
    assert!(pulled == 2 && steps[2].is_err(), "{steps:?}");

    clock.advance_until_lost(&bench, "n3", &["n1", "n2"]).await;
    let left_out = "node \"n3\" was left out: it is not ready";
    let loaded = runtime.load_image(archive()).await.unwrap();
    assert_eq!(loaded.metadata().get("warning").unwrap(), left_out);
    assert_eq!(loaded.into_inner().images, ["n1-10", "n2-10"]);
    let pulling = runtime.pull_image(rpc::PullImageRequest::default()).await.unwrap();
    assert_eq!(pulling.metadata().get("warning").unwrap(), left_out);
    let steps: Vec<_> = pulling.into_inner().collect().await;
    assert!(steps.len() == 2 && steps.iter().all(Result::is_ok), "{steps:?}");
    let removed = runtime.remove_image(rpc::RemoveImageRequest::default()).await.unwrap();
    assert_eq!(removed.metadata().get("warning").unwrap(), left_out);
    bench.stop().await;
}
