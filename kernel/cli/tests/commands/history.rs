//! Tests of `history`. `multi_node/plan_trial.rs` reads it after a change of leader.
use harness::test_server::{NGINX, TestServer};
use serde_json::{Value, json};

fn records(stage: &TestServer, words: &str) -> Vec<Value> {
    let mut history: Value = serde_json::from_str(&stage.ok(&format!("history {words} -o json"))).unwrap();
    assert_eq!(history["gaps"], json!([]), "{history}");
    serde_json::from_value(history["records"].take()).unwrap()
}

#[test]
fn the_history_names_users_and_plugins_also_after_a_crash() {
    let mut stage = TestServer::new();
    assert_eq!(stage.feed("apply -f -", NGINX).code, 0);
    let name = stage.ok("get deploy -o jsonpath={.items[0].metadata.name}");
    let set = stage.until("get rs -o name", |names| !names.is_empty());
    stage.ok("create rolebinding anna --clusterrole=edit --user=anna");
    stage.ok(&format!("scale deploy/{name} --replicas=7 --as anna"));
    stage.until("get rs -o jsonpath={.items[0].spec.replicas}", |replicas| {
        replicas == "7"
    });
    stage.ok(&format!("delete deploy/{name}"));
    stage.until("get rs -o name", str::is_empty);
    stage.kill();
    stage.again();

    let mut of_users = records(&stage, &format!("deploy {name}"));
    of_users.retain(|record| record["origin"]["user"].is_string());
    let seen: Vec<_> = of_users
        .iter()
        .map(|record| format!("{} {}", record["action"], record["by"]))
        .collect();
    assert_eq!(
        seen,
        [
            r#""created" "admin""#,
            r#""changed" "admin, as anna""#,
            r#""deleted" "admin""#
        ]
    );
    assert_eq!(of_users[1]["changes"][0]["path"], "spec.replicas");
    assert_eq!(of_users[1]["changes"][0]["after"], "7");

    let of_set = records(&stage, set.trim());
    let (first, last) = (&of_set[0]["origin"], of_set.last().unwrap());
    assert_eq!([&first["plugin"], &first["reconciled"]["name"]], ["deployment", &name]);
    assert!(first["digest"].is_string(), "{first}");
    assert_eq!(last["action"], "deleted");
    let collector = last["origin"]["plugin"].as_str().unwrap();
    assert!(records(&stage, &format!("--plugin {collector}")).contains(last));

    let done = stage.run(&format!("history deploy/{name} --limit 1"));
    assert_eq!(done.out.lines().count(), 2, "{done:?}");
    assert!(
        done.err.contains("raise --limit") && done.err.contains("reaches back to 20"),
        "{done:?}"
    );
    assert!(stage.refused("history deploy/typo").contains("does not exist"));
    assert!(stage.refused("history --plugin typo").contains("does not exist"));
}

#[test]
fn the_history_of_a_custom_object_outlasts_its_definition() {
    let stage = TestServer::new();
    assert_eq!(stage.feed("apply -f -", super::plans::WIDGETS).code, 0);
    assert_eq!(records(&stage, "widget/one")[0]["action"], "created");
    stage.ok("delete crd widgets.example.com");
    assert_eq!(
        records(&stage, "widgets.example.com/one").last().unwrap()["action"],
        "deleted"
    );
}

#[test]
fn the_history_needs_the_right_to_get_and_has_no_value_of_a_secret() {
    let stage = TestServer::new();
    stage.ok("create secret generic key --from-literal=password=first");
    stage.ok(r#"patch secret key -p {"stringData":{"password":"second"}}"#);
    let hidden = json!([{"path": "data.password", "before": "(hidden)", "after": "(hidden)"}]);
    assert_eq!(records(&stage, "secret/key")[1]["changes"], hidden);
    stage.ok("create rolebinding anna --clusterrole=view --user=anna");
    assert!(stage.refused("history secret/key --as anna").contains("Forbidden"));
    assert!(
        stage
            .refused("history --plugin deployment --as anna")
            .contains("Forbidden")
    );
}
