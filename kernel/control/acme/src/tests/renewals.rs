//! When a certificate is ordered again, and what failures and delays do.
use super::*;
use crate::{
    authority::interpret,
    record::Phase,
    review::Due,
    step::{RenewalAdvice, follow_advice},
    transport::LastAnswer,
    turns::Turns,
};
use sampan_api::acme::LETS_ENCRYPT_STAGING;

const NONE: [&str; 0] = [];

fn with_certificate(hosts: &[&str]) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.put(&ingress("shop", "web", "tls", hosts));
    assert_eq!(cluster.issue().len(), 1);
    cluster
}

#[test]
fn a_failed_renewal_keeps_the_certificate_and_warns() {
    let mut cluster = with_certificate(&["a.test"]);
    cluster.now += 59 * DAY;
    assert_eq!(cluster.issue(), NONE);

    cluster.now += DAY;
    let (key, request) = cluster.due_orders().remove(0);
    let before = cluster.state.get(&key);
    cluster.fail(&key, &request, &Failure::Away("refused".into()));
    assert!(request.is_renewal && cluster.state.get(&key) == before);
    assert!(cluster.warnings().starts_with("shop/web CertificateRenewalFailed"));
    assert_eq!(cluster.record("shop", "tls").phase, Phase::RenewalFailed);
    assert_eq!(cluster.issue(), NONE, "it waits");

    cluster.now = cluster.review().wake_at.unwrap();
    assert_eq!(cluster.issue(), ["a.test"]);
    assert_eq!(cluster.warnings(), "");
}

#[test]
fn a_new_host_is_ordered_at_once_and_a_removed_one_leaves_with_the_renewal() {
    let mut cluster = with_certificate(&["a.test"]);
    cluster.put(&ingress("shop", "web", "tls", &["a.test", "b.test"]));
    assert_eq!(cluster.issue(), ["a.test b.test"]);

    cluster.put(&ingress("shop", "web", "tls", &["b.test"]));
    assert_eq!(cluster.issue(), NONE);
    cluster.delete_ingress("shop", "web");
    cluster.review();
    cluster.put(&ingress("shop", "again", "tls", &["b.test"]));
    assert_eq!(cluster.issue(), NONE);

    // The new host may never be validated.
    cluster.put(&ingress("shop", "again", "tls", &["b.test", "c.test"]));
    cluster.now += 61 * DAY;
    assert_eq!(cluster.issue(), ["b.test"]);
    assert_eq!(cluster.issue(), ["b.test c.test"]);
}

#[test]
fn production_replaces_staging_but_not_the_reverse() {
    let mut cluster = Cluster::new();
    cluster.put(&ingress("shop", "web", "tls", &["a.test"]));
    for (directory, orders) in [(LETS_ENCRYPT_STAGING, 1), (LETS_ENCRYPT, 1), (LETS_ENCRYPT_STAGING, 0)] {
        cluster.settings.directory = directory.to_owned();
        assert_eq!(cluster.issue().len(), orders, "{directory}");
    }
}

#[test]
fn the_authority_chooses_the_time_of_a_renewal() {
    let cluster = with_certificate(&["a.test"]);
    let now = cluster.now;
    let mut issued = cluster.record("shop", "tls").issued.unwrap();
    let mut advise = |days: Option<(u32, u32)>, random| {
        let advice = days.map(|(start, end)| RenewalAdvice {
            window: now + start * DAY..now + end * DAY,
            ask_again_in: 1000 * DAY,
        });
        follow_advice(&mut issued, advice, random, now);
        [issued.renew_at, issued.ask_at].map(|time| now.duration_until(time).as_hours())
    };

    assert_eq!(advise(None, 0.5), [60 * 24, 6]);
    assert_eq!(advise(Some((70, 72)), 0.5), [71 * 24, 24]);
    assert_eq!(
        advise(Some((70, 72)), 0.0),
        [71 * 24, 24],
        "the same window keeps its time"
    );
    assert_eq!(advise(Some((9, 8)), 0.5), [71 * 24, 6]);
    assert_eq!(advise(Some((91, 92)), 0.5), [71 * 24, 6]);
    assert_eq!(advise(Some((0, 2)), 0.5), [24, 24]);
}

fn answered(status: u16, kind: &str, retry_after: Option<Duration>, now: Timestamp) -> Failure {
    let problem = json!({"type": format!("urn:ietf:params:acme:error:{kind}"), "detail": "why"});
    let error = instant_acme::Error::Api(serde_json::from_value(problem).unwrap());
    let status = Some(status.try_into().unwrap());
    interpret(&error, LastAnswer { status, retry_after }, now)
}

#[test]
fn a_delay_outlasts_the_ingress_and_holds_up_others_only_if_the_authority_is_down() {
    for (status, kind, others) in [(429, "rateLimited", 1), (503, "rateLimited", 0)] {
        let mut cluster = Cluster::new();
        cluster.put(&ingress("shop", "web", "tls", &["a.test"]));
        let (key, request) = cluster.due_orders().remove(0);
        cluster.begin(&key, &request).unwrap();
        cluster.fail(&key, &request, &answered(status, kind, Some(5 * HOUR), cluster.now));

        cluster.delete_ingress("shop", "web");
        cluster.review();
        cluster.put(&ingress("shop", "web", "new", &["a.test", "b.test"]));
        cluster.put(&ingress("blog", "web", "tls", &["c.test"]));
        cluster.now += 4 * HOUR;
        assert_eq!(cluster.issue().len(), others);
        cluster.now += HOUR;
        assert_eq!(cluster.issue().len(), 2 - others);
    }
}

#[test]
fn an_unknown_issuer_leads_to_the_flag() {
    let error = instant_acme::Error::Other("invalid peer certificate: UnknownIssuer".into());
    let failure = interpret(&error, LastAnswer::default(), Timestamp::UNIX_EPOCH);
    assert!(failure.message().ends_with("--ca-file"), "{failure}");
}

#[test]
fn only_a_refusal_ends_an_order() {
    let ends = |status, kind| answered(status, kind, None, Timestamp::UNIX_EPOCH).ends_order();
    assert!(ends(403, "unauthorized") && ends(400, "accountDoesNotExist"));
    assert!(!ends(400, "badNonce") && !ends(500, "serverInternal") && !ends(429, "rateLimited"));
}

#[test]
fn one_namespace_leaves_a_share_of_a_domain_to_others() {
    let mut cluster = Cluster::new();
    for number in 0..45 {
        let name = format!("n{number}");
        cluster.put(&ingress("shop", &name, &name, &[&format!("{name}.site.test")]));
    }
    assert_eq!(cluster.issue().len(), 40);
    assert!(cluster.warnings().contains("share of the domain's limit"));

    cluster.put(&ingress("blog", "web", "tls", &["blog.site.test"]));
    assert_eq!(cluster.issue(), ["blog.site.test"]);
}

#[test]
fn namespaces_take_turns() {
    let due = |namespace: &str, number: u32| Due {
        secret: secret(namespace, &number.to_string()),
        since: Timestamp::MIN,
        task: Task::Ask(Issued::default()),
    };
    let crowd = |round: u32| {
        ["a", "b", "c", "d"]
            .into_iter()
            .flat_map(move |one| (0..9).map(move |n| due(one, 9 * round + n)))
    };
    let mut turns = Turns::default();
    let first = turns.admit(crowd(0).collect());
    assert_eq!(
        first
            .iter()
            .filter(|one| one.secret.namespace == first[0].secret.namespace)
            .count(),
        2
    );

    turns.end(&first[0].secret);
    let next = turns.admit(crowd(1).chain([due("z", 0)]).collect());
    assert_eq!(Vec::from_iter(next.iter().map(|one| &*one.secret.namespace)), ["z"]);
}
