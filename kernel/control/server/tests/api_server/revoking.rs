//! Tests of revocations, and of the end of open calls.
use crate::{
    nodes::register,
    roles::{channel, grant, rule},
    test_server::{TestServer, selection},
    tokens::{whoami, with},
};
use sampan_api::{
    ApiError, Key, Operation, Plan, Reason, Write,
    rpc::{
        self, certificates_client::CertificatesClient, objects_client::ObjectsClient, revoke_request::Target,
        trust_client::TrustClient,
    },
};
use sampan_auth::{
    pki::{Authority, Identity, KeyPair, MASTERS},
    revocation,
};
use sampan_tls::{Certificate, Request};
use serde_json::json;
use std::time::Duration;
use tonic::{Streaming, transport::Channel};

const TIMEOUT: Duration = Duration::from_secs(30);

async fn issue(by: Channel, user: &str) -> Result<KeyPair, ApiError> {
    let request = Request::new().unwrap();
    let (user, csr_pem) = (user.to_owned(), request.csr_pem.clone());
    let answer = TrustClient::new(by).issue(rpc::IssueRequest { user, csr_pem }).await?;
    Ok(request.answered(answer.into_inner().cert_pem))
}

async fn renew(bench: &TestServer, pair: &KeyPair) -> KeyPair {
    let request = Request::new().unwrap();
    let asked = rpc::RenewRequest {
        csr_pem: request.csr_pem.clone(),
        ..Default::default()
    };
    let answer = CertificatesClient::new(bench.channel(Some(pair))).renew(asked).await;
    request.answered(answer.unwrap().into_inner().cert_pem)
}

async fn revoke(by: Channel, target: Target) -> Result<(), ApiError> {
    let request = rpc::RevokeRequest {
        target: Some(target),
        ..Default::default()
    };
    TrustClient::new(by).revoke(request).await?;
    Ok(())
}

fn certificate(pair: &KeyPair) -> Target {
    Target::Certificate(Certificate::of_pem(&pair.cert_pem).unwrap().der().to_vec().into())
}

async fn expect(bench: &TestServer, revoked: &[&KeyPair], valid: &[&KeyPair]) {
    for pair in revoked {
        test_support::until_async!(whoami(bench.channel(Some(pair)), &[]).await.is_err_and(|error| error.is_revoked()),
            within TIMEOUT, every 20 ms, "a revoked certificate is accepted");
    }
    for pair in valid {
        whoami(bench.channel(Some(pair)), &[]).await.unwrap();
    }
}

async fn watch(by: Channel, headers: &[(&str, &str)]) -> Streaming<rpc::WatchEvent> {
    let request = rpc::WatchRequest {
        selection: selection("ingresses"),
        revision: 0,
        ..Default::default()
    };
    ObjectsClient::new(by)
        .watch(with(request, headers))
        .await
        .unwrap()
        .into_inner()
}

async fn end_of<T>(mut stream: Streaming<T>) -> ApiError {
    loop {
        match tokio::time::timeout(TIMEOUT, stream.message())
            .await
            .expect("the stream ends")
        {
            Ok(message) => assert!(message.is_some(), "it ends without an error"),
            Err(status) => return status.into(),
        }
    }
}

#[tokio::test]
async fn a_revocation_covers_renewals_but_no_later_certificate() {
    let mut bench = TestServer::start().await;
    let laptop = issue(bench.admin(), "anna").await.unwrap();
    let desktop = issue(bench.admin(), "anna").await.unwrap();
    let [old, other_old] = [(); 2].map(|()| {
        let (request, who) = (
            Request::new().unwrap(),
            Identity::new("anna".into(), vec![MASTERS.into()]),
        );
        let without_lineage = bench.server().authority().sign_client(&who, &request.csr_pem);
        request.answered(without_lineage.unwrap())
    });
    let (copy, old_copy) = (renew(&bench, &laptop).await, renew(&bench, &other_old).await);
    let events = watch(bench.channel(Some(&copy)), &[]).await;

    revoke(bench.admin(), certificate(&laptop)).await.unwrap();
    end_of(events).await;
    expect(&bench, &[&laptop, &copy], &[&desktop, &old]).await;
    revoke(bench.admin(), certificate(&old)).await.unwrap();
    expect(&bench, &[&old, &other_old, &old_copy], &[&desktop]).await;
    revoke(bench.admin(), Target::User("anna".into())).await.unwrap();
    let later = issue(bench.admin(), "anna").await.unwrap();
    bench.restart().await.unwrap();
    expect(&bench, &[&desktop, &copy], &[&later]).await;
    bench.stop().await;
}

#[tokio::test]
async fn a_mistaken_request_changes_nothing() {
    let bench = TestServer::start().await;
    register(&bench, "n1").await;
    let foreign = Authority::make("sampan").unwrap().issue_admin().unwrap();
    let user = |name: &str| Target::User(name.to_owned());
    for (target, why) in [
        (user("admin"), "your own certificate"),
        (user("anna\n"), "control characters"),
        (user("system:node:n1"), "sampan delete node n1"),
        (
            user(&format!("system:server:{}", bench.server().name())),
            "sampan member remove",
        ),
        (certificate(&foreign), "not that of a user of this cluster"),
    ] {
        let error = revoke(bench.admin(), target).await.unwrap_err();
        assert!(error.message.contains(why), "{error}");
    }
    let bob = || channel(&bench, "bob");
    assert_eq!(revoke(bob(), user("anna")).await.unwrap_err().reason, Reason::Forbidden);
    assert_eq!(issue(bob(), "bob").await.unwrap_err().reason, Reason::Forbidden);
    assert_eq!(
        issue(bench.admin(), "system:server:s9").await.unwrap_err().reason,
        Reason::BadRequest
    );
    assert_eq!(revocation::expired(&bench.server().replica().snapshot(), u64::MAX), []);
    bench.stop().await;
}

#[tokio::test]
async fn a_deleted_node_is_refused_even_after_its_name_is_used_again() {
    let bench = TestServer::start().await;
    let join = async || {
        register(&bench, "n1").await;
        bench.server().authority().issue_node("n1", &[]).unwrap()
    };
    let first = join().await;
    let renewed = renew(&bench, &first).await;
    let events = watch(bench.channel(Some(&renewed)), &[]).await;
    bench.objects().delete("nodes", "n1").await.unwrap();
    end_of(events).await;
    let second = join().await;
    expect(&bench, &[&first, &renewed], &[&second]).await;

    let expired_after = |days: u64| {
        let replica = bench.server().replica();
        revocation::expired(&replica.snapshot(), replica.now_millis() + days * 86_400_000).len()
    };
    assert_eq!(expired_after(93), 0, "an ended certificate could claim the Node");
    let plan = Plan::from(Write::new(
        Key::new("nodes", "", "n1"),
        Operation::Delete(Default::default()),
    ));
    for _ in 0..2 {
        let results = bench.objects().commit(vec![(&plan).into()], "once").await.unwrap();
        assert_eq!(results[0].as_ref().unwrap().keys.len(), 1);
    }
    expect(&bench, &[&second], &[]).await;
    assert_eq!([91, 93].map(expired_after), [0, 2]);
    bench.stop().await;
}

#[tokio::test]
async fn idle_streams_end_with_the_role_that_allowed_them() {
    let bench = TestServer::start().await;
    grant(&bench, "ClusterRoleBinding", "bob", json!([rule(&["*"], "*", &["*"])])).await;
    let bob = || channel(&bench, "bob");
    let own = watch(bob(), &[]).await;
    let as_other = watch(bob(), &[("impersonate-user", "anna"), ("impersonate-group", MASTERS)]).await;
    let as_admin = TrustClient::new(bob())
        .follow(rpc::FollowTrustRequest::default())
        .await
        .unwrap();
    grant(
        &bench,
        "ClusterRoleBinding",
        "bob",
        json!([rule(&["get"], "", &["pods"])]),
    )
    .await;
    for error in [
        end_of(own).await,
        end_of(as_other).await,
        end_of(as_admin.into_inner()).await,
    ] {
        assert_eq!(error.reason, Reason::Forbidden, "{error}");
    }
    bench.stop().await;
}
