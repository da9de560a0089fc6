//! Tests of network plugin swaps during which agents are killed, and of a slot whose active plugin is removed.
use super::{HUB, NODES, component, load_hub, peers, straight, through_hub, with_group_under_load};
use crate::multi_node::{nodes::until, steady_clients::Steady};
use std::time::Duration;

/// Times between a swap and the kill of an agent: before it knows of the swap, while it adds the new routes, and before
/// it removes the old ones.
const INTO_IT: [Duration; 3] = [Duration::ZERO, Duration::from_millis(400), Duration::from_millis(2500)];

#[test]
fn agents_killed_during_a_swap_end_up_with_the_new_routes() {
    with_group_under_load(async |group, _, load| {
        load_hub(group);
        for (into_it, killed) in INTO_IT.into_iter().zip([NODES[0], HUB, NODES[1]]) {
            for (plugin, by_hub) in [("hub-and-spoke", true), ("routes", false)] {
                group.ok(0, &format!("plugin activate {plugin} --no-wait"));
                tokio::time::sleep(into_it).await;
                group.kill(killed);
                group.start_node(killed).await;
                if by_hub {
                    through_hub(group).await
                } else {
                    straight(group).await
                }
                println!(
                    "n{killed} was killed {into_it:?} after the swap: the connection works again after {:?}",
                    load.flow.goes_on(plugin)
                );
            }
        }
        // When the active plugin is removed, the previous one becomes active.
        group.ok(0, "plugin activate hub-and-spoke");
        through_hub(group).await;
        group.ok(0, "plugin remove hub-and-spoke --force");
        straight(group).await;
        load.flow.goes_on("with the previous plugin");
        // Without any plugin in the slot no node reaches another.
        group.ok(0, "plugin remove routes --force");
        for host in NODES {
            until(group, "no node has a peer", || peers(group, host).is_empty()).await;
        }
        let file = component(group, sampan_builtin::PLUGINS, "routes");
        group.ok(0, &format!("plugin load {file} --name mesh --slot routes --activate"));
        straight(group).await;
        load.flow.goes_on("with another plugin");
        // Requests that were under way when an agent was killed may fail; later ones must not.
        load.requests.iter().for_each(Steady::anew);
        tokio::time::sleep(Duration::from_secs(2)).await;
        load.end();
    });
}
