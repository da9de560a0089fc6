//! Pod Security levels.
use super::{
    assert_refused, namespace,
    plugins::{activate, load_into, named, until_active},
    with, within,
};
use crate::test_server::{TestServer, config_with, deployment, pod_on};
use sampan_api::{
    Reason,
    rpc::{self, PatchType, plugins_client::PluginsClient},
};
use serde_json::{Value, json};

const PLUGIN: &str = "pod-security";
const SLOT: &str = "pod-security.kubernetes.io";

async fn start() -> TestServer {
    TestServer::start_as(|dir| config_with(PLUGIN, dir)).await
}

fn label(mode: &str, value: &str) -> Value {
    json!({format!("pod-security.kubernetes.io/{mode}"): value})
}

fn pod_with(spec: Value, context: Value) -> Value {
    let containers = json!({"containers": [{"name": "a", "image": "i", "securityContext": context}]});
    with(pod_on("p", ""), json!({"spec": with(containers, spec)}))
}

#[tokio::test]
async fn baseline_refuses_access_to_the_host() {
    let server = start().await;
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
    let warnings = client.create(within("base", pod_on("p", ""))).await.unwrap().warnings;
    assert!(
        warnings[0].starts_with("would violate PodSecurity \"restricted:latest\": allowPrivilegeEscalation != false"),
        "{warnings:?}"
    );
    server.stop().await;
}

#[tokio::test]
async fn restricted_refuses_pods_and_warns_of_templates() {
    let server = start().await;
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
    let server = start().await;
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
    let server = start().await;
    let mut client = server.objects();
    let labelled = json!({"metadata": {"labels": label("enforce", "baseline")}});
    client
        .patch("namespaces", "default", PatchType::Merge, labelled)
        .await
        .unwrap();
    client.create(pod_on("p", "")).await.unwrap();
    let privileged = json!({"containers": [{"name": "a", "securityContext": {"privileged": true}}]});
    for spec in [privileged, json!({"hostPID": true})] {
        let patched = client
            .patch("pods", "p", PatchType::Strategic, json!({"spec": spec}))
            .await;
        let error = patched.unwrap_err();
        assert!(error.to_string().contains("field is immutable"), "{error}");
    }
    server.stop().await;
}

/// Creates the namespaces `enforce` and `warn`, each with the level `baseline` in that mode.
async fn create_namespaces(server: &TestServer) {
    for mode in ["enforce", "warn"] {
        server
            .objects()
            .create(namespace(mode, label(mode, "baseline")))
            .await
            .unwrap();
    }
}

async fn assert_enforced(server: &TestServer) {
    let pod = within("enforce", pod_with(json!({"hostPID": true}), json!({})));
    assert_refused(server.objects().create(pod).await, "is forbidden: violates PodSecurity");
}

#[tokio::test]
async fn levels_hold_without_an_active_plugin_object() {
    let mut server = TestServer::start_as(|dir| config_with(PLUGIN, dir)).await;
    create_namespaces(&server).await;
    assert_enforced(&server).await;

    server.restart_as(|dir| config_with(PLUGIN, dir)).await.unwrap();
    assert_enforced(&server).await;
    let mut client = server.objects();
    client
        .until("plugins.sampan.dev", PLUGIN, |plugin| {
            plugin["spec"]["mode"] == "Active"
        })
        .await;
    assert_enforced(&server).await;

    let standby = json!({"spec": {"mode": "Standby"}});
    client
        .patch("plugins.sampan.dev", PLUGIN, PatchType::Merge, standby)
        .await
        .unwrap();
    assert_enforced(&server).await;
    let removal = rpc::RemovePluginRequest {
        name: PLUGIN.to_owned(),
        force: true,
    };
    PluginsClient::new(server.admin()).remove(removal).await.unwrap();
    // Once another plugin decides, the registry has seen the removal. It has the name that a user would have chosen.
    load_into(PLUGIN, &server, "own", Some(json!({}))).await;
    activate(&server, "own").await;
    assert_enforced(&server).await;
    server.stop().await;
}

#[tokio::test]
async fn another_plugin_takes_the_slot_and_sees_only_namespaces_with_labels() {
    let server = start().await;
    create_namespaces(&server).await;
    load_into(SLOT, &server, "images", Some(json!({"registries": ["example.com"]}))).await;
    assert_enforced(&server).await;
    activate(&server, "images").await;
    let mut client = server.objects();
    assert_refused(
        client.create(within("enforce", pod_on("p", ""))).await,
        "must be from example.com",
    );
    client.create(pod_on("p", "")).await.unwrap();
    PluginsClient::new(server.admin())
        .rollback(named("images"))
        .await
        .unwrap();
    until_active(&server, PLUGIN).await;
    assert_enforced(&server).await;
    server.stop().await;
}

#[tokio::test]
async fn a_missing_or_failing_plugin_refuses_pods_only_where_a_level_is_enforced() {
    let mut server = TestServer::start().await;
    create_namespaces(&server).await;
    assert_refused(
        server.objects().create(within("enforce", pod_on("p", ""))).await,
        "no plugin for Pod Security",
    );

    load_into(SLOT, &server, "hostile", None).await;
    activate(&server, "hostile").await;
    server.restart_as(|dir| config_with(PLUGIN, dir)).await.unwrap();
    let mut client = server.objects();
    for name in ["trap", "loop", "trap", "trap"] {
        assert_refused(
            client.create(within("enforce", pod_on(name, ""))).await,
            "admission plugin \"hostile\" failed",
        );
    }
    let warnings = client
        .create(within("warn", pod_on("trap", "")))
        .await
        .unwrap()
        .warnings;
    assert!(warnings[0].starts_with("PodSecurity was not checked"), "{warnings:?}");
    client.create(pod_on("trap", "")).await.unwrap();
    server.stop().await;
}

#[tokio::test]
async fn defaults_hold_where_no_label_and_no_exemption_does() {
    let server = start().await;
    let mut client = server.objects();
    let configuration = |fields| {
        let object = json!({"apiVersion": "sampan.dev/v1", "kind": "PodSecurityConfiguration", "metadata": {"name": "default"},
            "defaults": {"enforce": "baseline", "enforce-version": "v1.33", "warn": "privileged"}});
        with(object, fields)
    };
    for (fields, words) in [
        (json!({"metadata": {"name": "other"}}), "one configuration"),
        (json!({"defaults": {"enforce": "strict"}}), "defaults.enforce"),
        (json!({"defaults": {"warn-version": "1.33"}}), "defaults.warn-version"),
    ] {
        assert_refused(client.create(configuration(fields)).await, words);
    }
    let exemptions = json!({"exemptions": {"namespaces": ["exempt"], "runtimeClasses": ["trusted"]}});
    let warnings = client.apply(configuration(exemptions)).await.unwrap().warnings;
    assert!(warnings.concat().contains("the log shipper"), "{warnings:?}");

    let pod = || pod_with(json!({"hostPID": true}), json!({}));
    assert_refused(client.create(pod()).await, "violates PodSecurity \"baseline:v1.33\"");
    let template = json!({"apiVersion": "v1", "kind": "PodTemplate", "metadata": {"name": "t"}, "template": {"spec": pod()["spec"]}});
    assert!(
        client
            .create(template)
            .await
            .unwrap()
            .warnings
            .concat()
            .contains("would violate")
    );
    for (name, level) in [("open", "privileged"), ("exempt", "restricted")] {
        client.create(namespace(name, label("enforce", level))).await.unwrap();
        client.create(within(name, pod())).await.unwrap();
    }
    let unlabel = json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": null}}});
    for (name, words) in [("open", "existing pods"), ("exempt", "has no effect")] {
        let patched = client
            .patch("namespaces", name, PatchType::Merge, unlabel.clone())
            .await;
        assert!(patched.unwrap().warnings.concat().contains(words), "{name}");
    }

    let class = json!({"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": {"name": "trusted"}, "handler": "runc"});
    client.create(class).await.unwrap();
    let trusted = json!({"metadata": {"name": "trusted"}, "spec": {"runtimeClassName": "trusted"}});
    client.create(with(pod(), trusted)).await.unwrap();
    client
        .apply(configuration(json!({"exemptions": {"usernames": ["admin"]}})))
        .await
        .unwrap();
    client.create(pod()).await.unwrap();
    server.stop().await;
}
