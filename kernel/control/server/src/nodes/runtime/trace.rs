//! Traces a packet across nodes, by asking each node for its part.
use crate::node_clients::NodeClients;
use sampan_api::{ApiError, rpc};
use std::collections::VecDeque;

/// Maximum number of nodes on one path.
const MAX_NODES: usize = 16;
/// Maximum number of requests to nodes.
const MAX_REQUESTS: usize = 256;

/// Returns all steps, with the steps of each path in sequence.
pub async fn trace(clients: &NodeClients, mut request: rpc::TraceRequest) -> Result<rpc::TraceResponse, ApiError> {
    if request.namespace.is_empty() {
        sampan_api::DEFAULT_NAMESPACE.clone_into(&mut request.namespace);
    }
    let (mut node, on_host) = clients.place_of_pod(&request.namespace, &request.pod)?;
    request.on_host = on_host;
    let protocol = request.protocol.clone();
    let first = node.client.trace(request).await;
    let first = first.map_err(|status| node.explain(status))?.into_inner().steps;
    let steps = walk(first, &protocol, |request| ask(clients, request)).await;
    Ok(rpc::TraceResponse { steps })
}

async fn ask(clients: &NodeClients, request: rpc::TraceRequest) -> Result<Vec<rpc::TraceStep>, ApiError> {
    let mut node = clients.node_named(&request.node)?;
    let answer = node.client.trace(request).await;
    Ok(answer.map_err(|status| node.explain(status))?.into_inner().steps)
}

/// A packet that continues on another node.
struct NextHop {
    step: rpc::TraceStep,
    /// The nodes that it has been to.
    passed: Vec<String>,
}

/// Follows all packets that the first node forwards to other nodes.
async fn walk<F>(
    first: Vec<rpc::TraceStep>,
    protocol: &str,
    ask: impl Fn(rpc::TraceRequest) -> F + Send,
) -> Vec<rpc::TraceStep>
where
    F: Future<Output = Result<Vec<rpc::TraceStep>, ApiError>> + Send,
{
    let mut next_hops: VecDeque<NextHop> = next_hops(&first, &[]).collect();
    let mut steps = first;
    let mut asked = 0;
    while let Some(NextHop { step, passed }) = next_hops.pop_front() {
        let text = |text: String, verdict: rpc::TraceVerdict| {
            vec![rpc::TraceStep {
                node: step.next_node.clone(),
                what: "node".to_owned(),
                text,
                verdict: verdict.into(),
                ..rpc::TraceStep::default()
            }]
        };

        let mut more = if passed.contains(&step.next_node) {
            // The packet has not changed, so it will take the same path until its hop limit is reached.
            let circle = format!("{}, {}", passed.join(", "), step.next_node);
            text(format!("routing loop: {circle}"), rpc::TraceVerdict::Stops)
        } else if passed.len() >= MAX_NODES || asked >= MAX_REQUESTS {
            let why = format!(
                "not followed further, after {} nodes on this path and {asked} in total",
                passed.len()
            );
            text(why, rpc::TraceVerdict::GoesOn)
        } else {
            asked += 1;
            let answer = ask(request_of(&step, protocol)).await;
            answer.unwrap_or_else(|error| text(format!("no answer: {error}"), rpc::TraceVerdict::Stops))
        };

        more.iter_mut().for_each(|next| next.way = step.way);
        next_hops.extend(self::next_hops(&more, &passed));
        let before = steps.iter().rposition(|before| before.way == step.way);
        let after = before.map_or(steps.len(), |at| at + 1);
        steps.splice(after..after, more);
    }
    steps
}

/// Returns the request for the next node, with the packet as it arrives there.
fn request_of(step: &rpc::TraceStep, protocol: &str) -> rpc::TraceRequest {
    rpc::TraceRequest {
        node: step.next_node.clone(),
        from_node: step.node.clone(),
        source: step.source.clone(),
        address: step.address.clone(),
        port: step.port,
        protocol: protocol.to_owned(),
        ..rpc::TraceRequest::default()
    }
}

fn next_hops(steps: &[rpc::TraceStep], passed: &[String]) -> impl Iterator<Item = NextHop> {
    let going_on = steps.iter().filter(|step| !step.next_node.is_empty());
    going_on.map(|step| NextHop {
        passed: passed.iter().chain([&step.node]).cloned().collect(),
        step: step.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    fn to(node: &str, next: &str, way: u32) -> rpc::TraceStep {
        rpc::TraceStep {
            node: node.to_owned(),
            next_node: next.to_owned(),
            text: format!("to {next}"),
            way,
            ..rpc::TraceStep::default()
        }
    }

    /// Walks nodes that forward to `next`. Returns the steps, and the nodes asked.
    async fn walked(
        first: &[rpc::TraceStep],
        next: impl Fn(&str) -> String + Send + Sync,
    ) -> (Vec<String>, Vec<String>) {
        let asked = Mutex::new(Vec::new());
        let ask = |request: rpc::TraceRequest| {
            let who = format!("{} from {}", request.node, request.from_node);
            asked.lock().unwrap().push(who);
            let next = next(&request.node);
            async move {
                match &*next {
                    "away" => Err(ApiError::unavailable("is away")),
                    next => Ok(vec![to(&request.node, next, 0)]),
                }
            }
        };
        let steps = walk(first.to_vec(), "tcp", ask).await;
        let line = |step: &rpc::TraceStep| format!("{} {}: {}", step.way, step.node, step.text);
        (steps.iter().map(line).collect(), asked.into_inner().unwrap())
    }

    #[tokio::test]
    async fn each_node_is_asked_on_from_the_one_before() {
        let next = |node: &str| if node == "hub" { "c" } else { "" }.to_owned();
        let (lines, asked) = walked(&[to("a", "hub", 1), to("a", "b", 2)], next).await;
        assert_eq!(
            lines,
            ["1 a: to hub", "1 hub: to c", "1 c: to ", "2 a: to b", "2 b: to "]
        );
        assert_eq!(asked, ["hub from a", "b from a", "c from hub"]);
        let (lines, _) = walked(&[to("a", "b", 0)], |_| "away".to_owned()).await;
        assert!(lines[1].starts_with("0 b: no answer: "), "{lines:?}");
    }

    #[tokio::test]
    async fn a_circle_ends_where_it_closes_and_is_reported() {
        let next = |node: &str| if node == "b" { "c" } else { "b" }.to_owned();
        let (lines, asked) = walked(&[to("a", "b", 0)], next).await;
        assert_eq!(lines.last().unwrap(), "0 b: routing loop: a, b, c, b");
        assert_eq!(asked.len(), 2);
    }

    #[tokio::test]
    async fn an_endless_way_is_cut_and_reported() {
        let (lines, asked) = walked(&[to("a", "x", 0)], |node| format!("{node}x")).await;
        assert_eq!(asked.len(), MAX_NODES - 1);
        assert!(
            lines.last().unwrap().contains("not followed further, after 16 nodes"),
            "{lines:?}"
        );
        let many: Vec<rpc::TraceStep> = (1..=300).map(|way| to("a", "b", way)).collect();
        let (lines, asked) = walked(&many, |_| String::new()).await;
        assert_eq!((lines.len(), asked.len()), (600, MAX_REQUESTS));
        assert!(lines.last().unwrap().contains("not followed further"), "{lines:?}");
    }
}
