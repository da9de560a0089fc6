//! Tests of the span and the log line of each request.
use crate::{
    roles::client,
    test_server::{TestServer, config_map, key},
};
use rustls_pki_types::{CertificateDer, pem::PemObject};
use sampan_api::{
    Key, Operation, Plan, Write,
    rest::RestRequest,
    rpc::{self, objects_client::ObjectsClient},
};
use sampan_tls::ClientCertificate;
use serde_json::json;
use std::{fs, sync::Arc};

#[tokio::test]
async fn one_filter_selects_the_requests_about_an_object() {
    let log = tempfile::NamedTempFile::new().unwrap();
    // Global, since a subscriber of one thread misses the spans that other tests reach first.
    tracing_subscriber::fmt()
        .with_env_filter("[{object=configmaps/default/traced}]=debug")
        .with_ansi(false)
        .with_writer(log.reopen().unwrap())
        .init();
    let bench = TestServer::start().await;
    let mut objects = bench.objects();
    objects.create(config_map("other", "1")).await.unwrap();
    objects.create(config_map("traced", "1")).await.unwrap();
    client(&bench, "bob").get("cm", "traced").await.unwrap_err();
    let patch = |name| {
        Write::new(
            Key::new("configmaps", "default", name),
            Operation::Merge(json!({"data": {"key": "2"}})),
        )
    };
    let plan = Plan::from(vec![patch("traced"), patch("other")]);
    objects.commit(vec![rpc::Plan::from(&plan)], "").await.unwrap();

    // The gateway calls the services in this way.
    let mut request = tonic::Request::new(rpc::DeleteRequest {
        key: Some(key("configmaps", "traced")),
        ..Default::default()
    });
    let admin = bench.server().authority().issue_admin().unwrap();
    let certificate = CertificateDer::from_pem_slice(admin.cert_pem.as_bytes()).unwrap();
    let rest = RestRequest::new("DELETE", "/api/v1/namespaces/default/configmaps/traced?pretty=true");
    request
        .extensions_mut()
        .insert(ClientCertificate(Arc::new(certificate)));
    request.extensions_mut().insert(Arc::new(rest));
    ObjectsClient::new(bench.server().local_service())
        .delete(request)
        .await
        .unwrap();

    let text = fs::read_to_string(log.path()).unwrap();
    let lines = Vec::from_iter(text.lines().filter(|line| line.contains("finished a request")));
    let expected = [
        ["verb=Objects/Create", "user=admin", "code=Ok"],
        ["verb=Objects/Get", "user=bob", "code=PermissionDenied"],
        ["verb=Objects/Commit", "object=configmaps/default/other", "code=Ok"],
        [
            "verb=Objects/Delete",
            "http=\"DELETE /api/v1/namespaces/default/configmaps/traced\"",
            "code=Ok",
        ],
    ];
    assert_eq!(lines.len(), expected.len(), "{text}");
    for (line, words) in lines.iter().zip(expected) {
        assert!(
            line.contains(" request{") && line.contains("object=configmaps/default/traced"),
            "{line}"
        );
        assert!(words.iter().all(|word| line.contains(word)), "{line}");
    }
    bench.stop().await;
}
