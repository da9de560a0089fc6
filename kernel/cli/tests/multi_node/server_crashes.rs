//! Test that kills leaders and followers repeatedly.
use crate::multi_node::{group::with_group, load::Load};
use std::time::{Duration, Instant};

const ROUNDS: usize = 6;
/// The longest time without a write after a leader's death on a busy machine. The target is 2 s.
pub const MAX_WRITE_GAP: Duration = Duration::from_secs(10);

#[test]
fn no_write_is_lost_when_servers_are_killed_repeatedly() {
    with_group(None, async |group| {
        let load = Load::start(group).await;
        for round in 0..ROUNDS {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let leader = group.leader().await;
            let leads = round % 2 == 0;
            let victim = if leads {
                leader
            } else {
                (leader + 1 + round / 2 % 2) % 3
            };
            let at = Instant::now();
            group.kill(victim);
            let held = load.resumed(at).await;
            let what = if leads { "leader" } else { "follower" };
            println!("round {round}: {what} s{victim} killed, the next write was acknowledged after {held:?}");
            assert!(held < MAX_WRITE_GAP);
            group.start(victim).await;
            group.settled().await;
        }
        load.end(group).await;
    });
}
