//! Judges the certificates of Ingresses and Gateways, from the server's description of a Secret (`NAME/certificate`).
use serde_json::Value;

/// A certificate is reported this long before its end, as by ingress-nginx. A short-lived one is reported in the last fifth of
/// its life, since cert-manager renews it before the last third.
const WARNING_MS: u64 = 10 * 24 * 60 * 60 * 1000;

/// The reason and the message of a problem.
pub type Problem = (&'static str, String);

/// Returns the times at which a certificate begins, is due for a warning, and ends.
fn times(description: &Value) -> Option<[u64; 3]> {
    let begins = description["beginsMs"].as_u64()?;
    let ends = description["endsMs"].as_u64()?;
    Some([begins, ends - WARNING_MS.min(ends.saturating_sub(begins) / 5), ends])
}

/// Returns the problem that the certificate in a Secret has at a time.
pub fn of_time(secret: &str, description: &Value, now_ms: u64) -> Option<Problem> {
    let [begins, warns, ends] = times(description)?;
    let end = description["ends"].as_str()?;
    let (reason, what) = match now_ms {
        now if now >= ends => (
            "CertificateExpired",
            format!("has expired at {end}, so clients refuse it: renew it"),
        ),
        now if now >= warns => ("CertificateExpiring", format!("expires at {end}: renew it")),
        now if now < begins => (
            "CertificateNotYetValid",
            "is not valid yet: check the clock of its issuer".to_owned(),
        ),
        _ => return None,
    };
    Some((reason, format!("the certificate in Secret \"{secret}\" {what}")))
}

/// Returns the next time at which [`of_time`] has another result.
pub fn next_change(description: &Value, now_ms: u64) -> Option<u64> {
    times(description)?.into_iter().find(|at| *at > now_ms)
}

/// Returns a problem if the certificate in a Secret is not for a host, which may be a wildcard.
pub fn of_host(secret: &str, description: &Value, host: &str) -> Option<Problem> {
    let names = Vec::from_iter(description["names"].as_array()?.iter().filter_map(Value::as_str));
    let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
    let covers = |name: &&str| {
        [Some(host), wildcard.as_deref()]
            .into_iter()
            .flatten()
            .any(|one| one.eq_ignore_ascii_case(name))
    };
    (!names.iter().any(covers)).then(|| {
        let names = names.join(", ");
        let message =
            format!("clients refuse the certificate in Secret \"{secret}\" for {host}: it is for {names:.200}");
        ("CertificateNameMismatch", message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const DAY: u64 = 24 * 60 * 60 * 1000;

    #[test]
    fn a_certificate_is_reported_near_its_end() {
        for (days, today, expected, next) in [
            (90, 0, "CertificateNotYetValid", Some(1)),
            (90, 80, "", Some(81)),
            (90, 81, "CertificateExpiring", Some(91)),
            (90, 91, "CertificateExpired", None),
            (5, 4, "", Some(5)),
            (5, 5, "CertificateExpiring", Some(6)),
        ] {
            let description = json!({"beginsMs": DAY, "endsMs": (1 + days) * DAY, "ends": "then"});
            let reason = of_time("tls", &description, today * DAY).map_or("", |(reason, _)| reason);
            assert_eq!(reason, expected, "day {today} of {days}");
            assert_eq!(next_change(&description, today * DAY), next.map(|day| day * DAY));
        }
    }

    #[test]
    fn a_wildcard_covers_one_label() {
        let description = json!({"names": ["Shop.example", "*.lab.example"]});
        let hosts = [
            "shop.example",
            "a.lab.example",
            "*.lab.example",
            "a.b.lab.example",
            "lab.example",
            "*.example",
        ];
        assert_eq!(
            hosts.map(|host| of_host("tls", &description, host).is_none()),
            [true, true, true, false, false, false]
        );
        assert_eq!(
            of_host("tls", &json!({}), "shop.example"),
            None,
            "an older server names none"
        );
    }
}
