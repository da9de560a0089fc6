//! Tests of network plugins that trap, loop, fail now and then or return invalid routes: the last good datapath stays.
use super::*;

#[test]
fn failing_network_plugins_leave_the_last_good_datapath() {
    with_group_under_load(async |group, _, load| {
        let file = component(group, test_plugins::HOSTILE, "hostile-network");
        for how in ["trap", "outside", "loop"] {
            let config = format!(r#"--plugin-config {{"how":"{how}"}}"#);
            let begun = Instant::now();
            let done = group.run(
                0,
                &format!("plugin load {file} --name {how} --slot routes {config} --activate"),
            );
            assert_eq!(done.code, Some(1), "{done:?}");
            assert!(
                done.err.contains(&format!("the plugin {how} has failed on n")),
                "{done:?}"
            );
            until(group, "each node has stopped calling it", || {
                complaints(group, how).1 == 3
            })
            .await;
            println!("{how}: no node calls it any more after {:?}", begun.elapsed());
            assert_eq!(complaints(group, how).0, 9, "three attempts on each node");
            let list = group.ok(0, "plugin list");
            let line = list.lines().find(|line| line.starts_with(&format!("{how} "))).unwrap();
            let is_named = |host: &usize| line.contains(&format!("n{host}"));
            assert!(NODES.iter().all(is_named) && line.ends_with(" ago)"), "{list}");
            load.flow.goes_on(how);
            for host in NODES {
                assert_eq!(peers(group, host).len(), 2, "{how}");
            }
            group.ok(0, "plugin activate routes");
            group.ok(0, &format!("plugin remove {how}"));
        }
        load.end();
    });
}

#[test]
fn a_network_plugin_that_traps_once_is_called_again_at_once() {
    with_group_under_load(async |group, _, load| {
        let file = component(group, test_plugins::HOSTILE, "hostile-network");
        let config = r#"--plugin-config {"how":"stumble","after":3}"#;
        group.ok(
            0,
            &format!("plugin load {file} --name stumble --slot routes {config} --activate"),
        );
        until(group, "it is active", || group.ok(0, "plugin list").contains("stumble")).await;
        // The plugin traps in its fourth call. The new instance repeats the first three calls, one of which now has
        // another result.
        let begun = Instant::now();
        group.ok(0, &format!("label node n{HUB} hidden=yes"));
        for host in NODES {
            until(group, "the change is applied", || peers(group, host).len() == 1).await;
        }
        println!("called again, and the change applied, after {:?}", begun.elapsed());
        assert!(begun.elapsed().as_secs() < 15, "{:?}", begun.elapsed());
        until(group, "the plugin has trapped", || complaints(group, "stumble").0 > 0).await;
        group.ok(0, "plugin activate routes");
        until(group, "all nodes are peers again", || peers(group, NODES[0]).len() == 2).await;
        load.flow.end();
    });
}
