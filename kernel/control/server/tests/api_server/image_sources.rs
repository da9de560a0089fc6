//! Tests who may learn from which nodes an image can be fetched, and who may get it.
use crate::test_server::{TestServer, pod_on};
use sampan_api::rpc::{AuthorizeImageRequest, FindImageRequest, image_sources_client::ImageSourcesClient};
use tonic::Code;

#[tokio::test]
async fn a_node_gets_only_the_images_of_its_own_pods() {
    let server = TestServer::start().await;
    let mut pod = pod_on("web", "n1");
    pod["spec"]["containers"][0]["image"] = "example.com/private:1".into();
    server.objects().create(pod).await.unwrap();
    let find = async |caller: &str, image: &str| {
        let request = FindImageRequest {
            image: image.to_owned(),
            manifest: "sha256:a".to_owned(),
            // Only a server may ask for another node.
            node: "n1".to_owned(),
            ..Default::default()
        };
        let found = ImageSourcesClient::new(server.agent(caller)).find(request).await;
        found.map(drop).map_err(|status| status.code())
    };
    assert_eq!(find("n1", "example.com/private:1").await, Ok(()));
    assert_eq!(find("n1", "example.com/private:2").await, Err(Code::PermissionDenied));
    assert_eq!(find("n2", "example.com/private:1").await, Err(Code::PermissionDenied));
    for (node, is_allowed) in [("n1", true), ("n2", false)] {
        let (node, image) = (node.to_owned(), "example.com/private:1".to_owned());
        let mut holder = ImageSourcesClient::new(server.agent("n3"));
        assert_eq!(
            holder.authorize(AuthorizeImageRequest { node, image }).await.is_ok(),
            is_allowed
        );
    }
    server.stop().await;
}
