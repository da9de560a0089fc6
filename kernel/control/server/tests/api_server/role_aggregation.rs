//! Tests of the controller `role-aggregation` in a server: the first start, upgrades, and the grants of its slot.
use crate::{
    roles::{role, rule},
    test_server::{Client, TestServer, config_with},
};
use sampan_api::{
    plugin,
    rbac::{self, CLUSTER_ROLES},
    rpc,
};
use serde_json::{Value, json};

const PLUGIN: &str = "role-aggregation";

fn widget_rules() -> Value {
    json!([rule(&["get"], "example.com", &["widgets"])])
}

/// Returns a role that [`sum`] selects.
fn part() -> Value {
    let mut part = role("ClusterRole", "part", widget_rules());
    part["metadata"]["labels"] = json!({"to": "sum"});
    part
}

fn sum(rules: Value) -> Value {
    let mut sum = role("ClusterRole", "sum", rules);
    sum["aggregationRule"] = json!({"clusterRoleSelectors": [{"matchLabels": {"to": "sum"}}]});
    sum
}

async fn until_sum_has_rules(client: &mut Client, expected: bool) {
    client
        .until(CLUSTER_ROLES, "sum", |sum| sum["rules"][0].is_object() == expected)
        .await;
}

#[tokio::test]
async fn the_first_roles_need_no_plugin_and_have_the_rules_that_it_would_give_them() {
    let mut server = TestServer::start().await;
    let (mut client, mut first) = (server.objects(), Vec::new());
    for name in ["view", "edit", "admin"] {
        let rules = client.get(CLUSTER_ROLES, name).await.unwrap()["rules"].take();
        assert!(rules[0].is_object(), "{name}");
        first.push((name, rules));
        let stale = json!({"rules": widget_rules()});
        client
            .patch(CLUSTER_ROLES, name, rpc::PatchType::Merge, stale)
            .await
            .unwrap();
    }
    server.restart_as(|dir| config_with(PLUGIN, dir)).await.unwrap();
    let mut client = server.objects();
    client
        .until(plugin::RESOURCE, PLUGIN, |stored| stored["spec"]["mode"] == "Active")
        .await;
    for (name, rules) in first {
        client.until(CLUSTER_ROLES, name, |role| role["rules"] == rules).await;
    }
    server.stop().await;
}

/// The controller has no Plugin object here, as on a new leader during a rolling upgrade.
#[tokio::test]
async fn an_upgrade_keeps_a_plugin_of_the_same_name_and_aggregates_beside_it() {
    let mut server = TestServer::start_as(|dir| config_with("csr-expiry", dir)).await;
    let mut client = server.objects();
    let other = client.get(plugin::RESOURCE, "csr-expiry").await.unwrap();
    let spec = json!({"world": "controller", "slot": PLUGIN, "mode": "Active", "digest": other["spec"]["digest"]});
    let own = json!({"apiVersion": "sampan.dev/v1", "kind": "Plugin", "metadata": {"name": PLUGIN}, "spec": spec});
    client.create(own).await.unwrap();
    client.create(sum(widget_rules())).await.unwrap();
    let before = client.get(plugin::RESOURCE, PLUGIN).await.unwrap();

    server.restart_as(|dir| config_with(PLUGIN, dir)).await.unwrap();
    let mut client = server.objects();
    until_sum_has_rules(&mut client, false).await;
    assert_eq!(
        client.get(plugin::RESOURCE, PLUGIN).await.unwrap()["spec"],
        before["spec"]
    );
    server.stop().await;
}

#[tokio::test]
async fn aggregation_waits_for_a_webhook_that_is_down() {
    let server = TestServer::start_as(|dir| config_with(PLUGIN, dir)).await;
    let mut client = server.objects();
    let updates = json!({"operations": ["UPDATE"], "apiGroups": [rbac::GROUP], "apiVersions": ["v1"],
        "resources": ["clusterroles"]});
    let webhook = json!({"name": "down.example.com", "clientConfig": {"url": "https://127.0.0.1:1/"},
        "rules": [updates], "sideEffects": "None", "admissionReviewVersions": ["v1"]});
    let configuration = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "down"}, "webhooks": [webhook]});
    for object in [configuration, part(), sum(json!([]))] {
        client.create(object).await.unwrap();
    }
    let (replica, events) = (server.server().replica(), sampan_api::Selection::of("events"));
    let names_webhook = || {
        replica
            .snapshot()
            .list(&events)
            .any(|(_, event)| event.may_mention("message", "down.example.com"))
    };
    test_support::until_async!(names_webhook(), within std::time::Duration::from_secs(60), every 10 ms, "no event names the webhook");
    assert!(client.get(CLUSTER_ROLES, "sum").await.unwrap()["rules"][0].is_null());

    client.delete("validatingwebhookconfigurations", "down").await.unwrap();
    until_sum_has_rules(&mut client, true).await;
    server.stop().await;
}

#[tokio::test]
async fn an_aggregated_role_can_be_applied_again_without_a_conflict() {
    let server = TestServer::start_as(|dir| config_with(PLUGIN, dir)).await;
    let mut client = server.objects();
    client.create(part()).await.unwrap();
    for _ in 0..2 {
        let apply = rpc::ServerSideApplyRequest {
            json: sum(json!([])).to_string().into(),
            field_manager: "me".to_owned(),
            ..Default::default()
        };
        client.0.server_side_apply(apply).await.unwrap();
        until_sum_has_rules(&mut client, true).await;
    }
    server.stop().await;
}
