//! Test of `plugin new`: the project of each world builds, passes its own tests, and loads.
use crate::authors::bench::{Projects, has_crates, ok, run, sampan};
use harness::{cargo::clean, test_server::TestServer};
use sampan_api::plugin::World;
use std::fs;

/// Returns a part of what the project of a world answers to the sample of `plugin test`.
fn expected_answer(world: &str) -> &'static str {
    match world {
        "controller" => r#"patch namespaces shop {"metadata":{"annotations":{"example.com/pods":"2"}}}"#,
        "network" => r#""peer":"node-2""#,
        "ingress" => "of host web.shop.apps.example.com",
        "ipam" => "pods shop/web-2: 10.42.0.3",
        "storage" => "expand of pvc-standard: 2147483648",
        "admission" => r#""team":"sales""#,
        "conversion" => r#""spec":{"replicas":3}"#,
        _ => "only loaded and configured",
    }
}

#[test]
fn a_project_of_each_world_builds_tests_and_loads() {
    if !has_crates() {
        return;
    }
    let stage = TestServer::new();
    let projects = Projects::take();
    let (dir, project) = (&projects.dir, projects.project());
    let target = project.join("target");
    for world in sampan_authoring::project::worlds().map(World::as_str) {
        let name = format!("my-{world}");
        let output = ok(sampan(&format!("plugin new {name} --world {world}")).current_dir(dir));
        assert!(
            output.contains(&format!("{name} created with a plugin of the world {world}")),
            "{output}"
        );
        let _ = fs::remove_dir_all(&project);
        fs::rename(dir.join(&name), &project).unwrap();
        Projects::adopt(&project);
        let cargo = |words: &[&str]| ok(clean("cargo").current_dir(&project).args(words));
        let tested = cargo(&["test"]);
        assert!(tested.contains("test result: ok. "), "{tested}");
        cargo(&["build", "--release", "--target", "wasm32-unknown-unknown"]);
        let module = target.join(format!("wasm32-unknown-unknown/release/my_{world}.wasm"));
        let loaded = stage.ok(&format!("plugin load {} --name {name}", module.display()));
        assert!(loaded.contains(&name), "{loaded}");
        let is_listed = |line: &str| line.starts_with(&name) && line.contains(world);
        assert!(
            stage.ok("plugin list").lines().any(is_listed),
            "{}",
            stage.ok("plugin list")
        );
        if world == "scheduler" {
            let output = ok(sampan("plugin test --fuzz 2 --expect")
                .arg(target.join("tmp/answers.txt"))
                .arg(&module));
            assert!(output.contains("my-scheduler 0.1.0: One pod of an owner"), "{output}");
            assert!(
                output.contains("the same decisions as in"),
                "the native tests and the component decide alike: {output}"
            );
        } else {
            let output = ok(sampan("plugin test").arg(&module));
            assert!(output.contains(expected_answer(world)), "{output}");
        }
    }
    // An existing directory is not overwritten.
    fs::create_dir(dir.join("my-scheduler")).unwrap();
    let again = run(sampan("plugin new my-scheduler").current_dir(dir));
    assert!(!again.status.success());
    let output = String::from_utf8_lossy(&again.stderr).into_owned();
    assert!(output.contains("cannot create my-scheduler"), "{output}");
}
