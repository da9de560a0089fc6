//! A watch ends with the token of its client, also while nothing that it watches changes.
use crate::{
    roles::binding,
    test_server::{TestServer, selection},
    tokens::{account, token, with},
};
use sampan_api::{
    ApiError, Reason,
    rpc::{self, objects_client::ObjectsClient},
};
use serde_json::json;
use std::time::Duration;

/// Opens a watch without objects. The future that it returns waits for the end, and returns its message.
pub async fn idle_watch(bench: &TestServer, token: &str) -> impl Future<Output = String> + use<> {
    let request = rpc::WatchRequest {
        selection: selection("jobs"),
        revision: 0,
        ..Default::default()
    };
    let request = with(request, &[("authorization", &format!("Bearer {token}"))]);
    let mut client = ObjectsClient::new(bench.channel(None));
    let mut events = client.watch(request).await.unwrap().into_inner();
    let bookmark = events.message().await.unwrap().unwrap();
    assert_eq!(bookmark.r#type(), rpc::EventType::Bookmark);
    async move {
        let ended = tokio::time::timeout(Duration::from_secs(30), events.message()).await;
        let error = ApiError::from(ended.expect("the watch ends").unwrap_err());
        assert_eq!(error.reason, Reason::Unauthorized, "{error}");
        error.message
    }
}

#[tokio::test]
async fn a_watch_ends_with_the_secret_or_the_account_of_its_token() {
    let bench = TestServer::start().await;
    let mut admin = bench.objects();
    let mut role = binding("ClusterRoleBinding", "view", "system:serviceaccount:default:robot");
    role["metadata"]["name"] = "robot".into();
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}});
    for object in [account("robot"), role, secret] {
        admin.create(object).await.unwrap();
    }
    let spec = json!({"boundObjectRef": {"apiVersion": "v1", "kind": "Secret", "name": "s"}});
    let bound = idle_watch(&bench, &token(&mut admin, "robot", spec).await.unwrap()).await;
    let plain = idle_watch(&bench, &token(&mut admin, "robot", json!({})).await.unwrap()).await;
    let labels = json!({"metadata": {"labels": {"a": "b"}}});
    let changed = admin.patch("serviceaccounts", "robot", rpc::PatchType::Merge, labels);
    changed.await.unwrap();
    admin.delete("secrets", "s").await.unwrap();
    assert!(bound.await.ends_with("its secret was deleted"));
    admin.delete("serviceaccounts", "robot").await.unwrap();
    assert!(plain.await.ends_with("its serviceaccount was deleted"));
    bench.stop().await;
}
