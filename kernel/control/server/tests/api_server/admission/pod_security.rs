//! Pod Security levels.
use super::{assert_refused, namespace, with, within};
use crate::test_server::{TestServer, deployment, pod};
use sampan_api::{Reason, rpc::PatchType};
use serde_json::{Value, json};

fn label(mode: &str, value: &str) -> Value {
    json!({format!("pod-security.kubernetes.io/{mode}"): value})
}

fn pod_with(spec: Value, context: Value) -> Value {
    let containers = json!({"containers": [{"name": "a", "image": "i", "securityContext": context}]});
    with(pod("p", ""), json!({"spec": with(containers, spec)}))
}

#[tokio::test]
async fn baseline_refuses_access_to_the_host() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    assert_refused(
        client.create(namespace("typo", label("enforce", "strict"))).await,
        "Unsupported value",
    );
    client
        .create(namespace(
            "base",
            with(label("enforce", "baseline"), label("warn", "restricted")),
        ))
        .await
        .unwrap();
    for (spec, context, words) in [
        (
            json!({"hostNetwork": true}),
            json!({}),
            "host namespaces (hostNetwork=true)",
        ),
        (
            json!({"volumes": [{"name": "v", "hostPath": {"path": "/"}}]}),
            json!({}),
            "hostPath volumes (volume \"v\")",
        ),
        (
            json!({}),
            json!({"privileged": true}),
            "privileged (container \"a\" must not set securityContext.privileged=true)",
        ),
        (
            json!({}),
            json!({"capabilities": {"add": ["SYS_ADMIN"]}}),
            "non-default capabilities",
        ),
        (
            json!({"securityContext": {"seccompProfile": {"type": "Unconfined"}}}),
            json!({}),
            "seccompProfile (pod must",
        ),
    ] {
        let words = format!("pods \"p\" is forbidden: violates PodSecurity \"baseline:latest\": {words}");
        assert_eq!(
            assert_refused(client.create(within("base", pod_with(spec, context))).await, &words).reason,
            Reason::Forbidden
        );
    }
    let warnings = client.create(within("base", pod("p", ""))).await.unwrap().warnings;
    assert!(
        warnings[0].starts_with("would violate PodSecurity \"restricted:latest\": allowPrivilegeEscalation != false"),
        "{warnings:?}"
    );
    server.stop().await;
}

#[tokio::test]
async fn restricted_refuses_pods_and_warns_of_templates() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    client
        .create(namespace("strict", label("enforce", "restricted")))
        .await
        .unwrap();
    assert_eq!(
        client
            .create(within("strict", deployment("d", 1, "i")))
            .await
            .unwrap()
            .warnings
            .len(),
        1
    );
    let confined = json!({"securityContext": {"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}}});
    let context = json!({"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}});
    for (more, words) in [
        (json!({"runAsUser": 0}), "runAsUser=0"),
        (json!({"runAsNonRoot": false}), "runAsNonRoot != true"),
        (json!({"capabilities": {"add": ["CHOWN"]}}), "unrestricted capabilities"),
    ] {
        assert_refused(
            client
                .create(within(
                    "strict",
                    pod_with(confined.clone(), with(context.clone(), more)),
                ))
                .await,
            words,
        );
    }
    client
        .create(within("strict", pod_with(confined, context)))
        .await
        .unwrap();
    server.stop().await;
}

#[tokio::test]
async fn pods_from_before_a_level_stay_and_keep_their_images() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    client
        .create(pod_with(json!({}), json!({"privileged": true})))
        .await
        .unwrap();
    let labelled = json!({"metadata": {"labels": label("enforce", "baseline")}});
    let warnings = client
        .patch("namespaces", "default", PatchType::Merge, labelled)
        .await
        .unwrap()
        .warnings;
    assert_eq!(warnings[1], "p: privileged");
    client
        .patch(
            "pods",
            "p",
            PatchType::Merge,
            json!({"metadata": {"labels": {"a": "b"}}}),
        )
        .await
        .unwrap();
    let image = json!({"spec": {"containers": [{"name": "a", "image": "other"}]}});
    assert_refused(
        client.patch("pods", "p", PatchType::Strategic, image).await,
        "violates PodSecurity",
    );
    server.stop().await;
}

#[tokio::test]
async fn a_pod_that_is_not_bound_cannot_be_made_privileged() {
    let server = TestServer::start().await;
    let mut client = server.objects();
    let labelled = json!({"metadata": {"labels": label("enforce", "baseline")}});
    client
        .patch("namespaces", "default", PatchType::Merge, labelled)
        .await
        .unwrap();
    client.create(pod("p", "")).await.unwrap();
    let privileged = json!({"containers": [{"name": "a", "securityContext": {"privileged": true}}]});
    for spec in [privileged, json!({"hostPID": true})] {
        assert_refused(
            client
                .patch("pods", "p", PatchType::Strategic, json!({"spec": spec}))
                .await,
            "violates PodSecurity",
        );
    }
    server.stop().await;
}
