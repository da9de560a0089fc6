//! Test of a leader that is paused, isolated, or cut off in one direction.
use crate::multi_node::{group::with_group, load::Load, server_crashes::MAX_WRITE_GAP};
use std::time::{Duration, Instant};

/// How long a failure lasts, which is longer than any election.
const PARTITION_DURATION: Duration = Duration::from_secs(3);

#[test]
fn no_write_is_lost_when_the_leader_is_paused_or_isolated() {
    with_group(None, async |group| {
        let load = Load::start(group).await;
        for what in ["paused", "isolated", "unable to send", "unable to receive"] {
            tokio::time::sleep(Duration::from_millis(300)).await;
            let leader = group.leader().await;
            let others = [(leader + 1) % 3, (leader + 2) % 3];
            let at = Instant::now();
            match what {
                "paused" => group.pause(leader),
                "isolated" => group.network.cut(leader),
                "unable to send" => others.iter().for_each(|other| group.network.block(leader, *other)),
                _ => others.iter().for_each(|other| group.network.block(*other, leader)),
            }
            let held = load.resumed(at).await;
            println!("leader s{leader} {what}: the next write was acknowledged after {held:?}");
            assert!(held < MAX_WRITE_GAP);
            tokio::time::sleep(PARTITION_DURATION.saturating_sub(at.elapsed())).await;
            match what {
                "paused" => group.resume(leader),
                "isolated" => group.network.reconnect(leader),
                "unable to send" => others.iter().for_each(|other| group.network.unblock(leader, *other)),
                _ => others.iter().for_each(|other| group.network.unblock(*other, leader)),
            }
            let healed = Instant::now();
            group.settled().await;
            println!("all servers have caught up after {:?}", healed.elapsed());
        }
        load.end(group).await;
    });
}
