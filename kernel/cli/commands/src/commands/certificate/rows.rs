//! Certificates as table rows, as a page and as JSON.
use jiff::Timestamp;
use sampan_api::rpc;
use sampan_output::{
    Table, tabwriter,
    terminal::{self, Color, paint},
};
use sampan_printers::{age, columns::or_none};
use sampan_session::ContextCertificate;
use sampan_tls::{Certificate, Validity, lifetimes};
use serde_json::{Value, json};

const UNKNOWN: &str = "<unknown>";
const CONTEXT: &str = "context";

/// A certificate and its owner.
pub struct Row {
    name: String,
    role: String,
    certificate: Option<Certificate>,
    /// Error, if the certificate could not be read.
    pub problem: String,
}

impl Row {
    pub fn of(message: rpc::Certificate) -> Self {
        let read = Certificate::of_der(&message.der);
        let problem = match &read {
            Err(error) if message.problem.is_empty() => error.to_string(),
            _ => message.problem,
        };
        Row {
            name: message.name,
            role: message.role,
            certificate: read.ok(),
            problem,
        }
    }

    pub fn of_context(shown: &ContextCertificate) -> Self {
        Row {
            name: shown.context.clone(),
            role: CONTEXT.to_owned(),
            certificate: Some(shown.certificate.clone()),
            problem: String::new(),
        }
    }

    /// Returns the time of issue. The authority's certificate is backdated, so its time of issue is computed from its expiry.
    fn issued(&self, certificate: &Certificate) -> Timestamp {
        let of_authority = certificate.not_after.checked_sub(lifetimes::AUTHORITY).ok();
        let of_authority = of_authority.filter(|_| self.role == "authority");
        of_authority.unwrap_or_else(|| certificate.issued())
    }

    /// Time of the next automatic renewal; only servers and nodes renew automatically.
    fn renews(&self, certificate: &Certificate) -> Option<Timestamp> {
        matches!(self.role.as_str(), "server" | "node").then(|| certificate.renews())
    }

    fn renews_in(&self, certificate: &Certificate, now: Timestamp) -> String {
        match self.renews(certificate) {
            Some(due) if due <= now => "due".to_owned(),
            Some(due) => age::human(now.duration_until(due).as_secs()),
            None if self.role == CONTEXT => "by hand".to_owned(),
            None => "never".to_owned(),
        }
    }

    /// The expiry date, and whether it has passed.
    fn expires(certificate: &Certificate, now: Timestamp) -> (String, bool) {
        let over = certificate.validity(now) == Validity::Over;
        let word = if over { " (expired)" } else { "" };
        (format!("{}{word}", certificate.not_after), over)
    }

    pub fn value(&self) -> Value {
        let Some(certificate) = &self.certificate else {
            return json!({"name": self.name, "role": self.role, "problem": self.problem});
        };
        json!({
            "name": self.name,
            "role": self.role,
            "subject": {"user": certificate.user, "groups": certificate.groups},
            "issuer": certificate.issuer,
            "names": alternatives(certificate),
            "serial": certificate.serial,
            "lineage": certificate.lineage.name(),
            "fingerprint": certificate.fingerprint,
            "key": certificate.key,
            "notBefore": certificate.not_before,
            "notAfter": certificate.not_after,
            "issued": self.issued(certificate),
            "renews": self.renews(certificate),
        })
    }
}

fn alternatives(certificate: &Certificate) -> Vec<String> {
    let addresses = certificate.addresses.iter().map(ToString::to_string);
    certificate.names.iter().cloned().chain(addresses).collect()
}

/// Formats a table with one row per certificate.
pub fn table(rows: &[Row], wide: bool, now: Timestamp) -> String {
    let mut headers = vec!["NAME", "ROLE", "SUBJECT", "ISSUED", "EXPIRES", "RENEWS IN"];
    headers.extend(
        wide.then_some(["KEY", "SERIAL", "FINGERPRINT", "NAMES"])
            .into_iter()
            .flatten(),
    );
    let mut table = Table::new(headers);
    for row in rows {
        let mut cells = vec![row.name.clone(), row.role.clone()];
        match &row.certificate {
            None => cells.extend([UNKNOWN, UNKNOWN, UNKNOWN, UNKNOWN].map(str::to_owned)),
            Some(certificate) => {
                cells.push(certificate.user.clone());
                cells.push(row.issued(certificate).to_string());
                cells.push(Row::expires(certificate, now).0);
                cells.push(row.renews_in(certificate, now));
                if wide {
                    cells.push(certificate.key.clone());
                    cells.push(certificate.serial.clone());
                    cells.push(certificate.fingerprint.clone());
                    cells.push(alternatives(certificate).join(","));
                }
            }
        }
        table.row(cells);
    }
    table.to_text(true)
}

/// Formats all fields of one certificate.
pub fn page(row: &Row, now: Timestamp) -> String {
    let Some(certificate) = &row.certificate else {
        return format!("{}\n", row.problem);
    };

    let (expires, over) = Row::expires(certificate, now);
    let expires = if over && terminal::colours() {
        paint(Color::Bad, &expires)
    } else {
        expires
    };
    let left = now.duration_until(certificate.not_after).as_secs();
    let left = if over {
        String::new()
    } else {
        format!(" (in {})", age::human(left))
    };

    let text = format!(
        "Name:\t{}\nUser:\t{}\nGroups:\t{}\nIssuer:\t{}\nNames:\t{}\nKey:\t{}\nSerial:\t{}\nSHA-256:\t{}\nIssued:\t{}\n\
         Valid from:\t{}\nExpires:\t{expires}{left}\n",
        row.name,
        certificate.user,
        or_none(&certificate.groups.join(", ")),
        certificate.issuer,
        or_none(&alternatives(certificate).join(", ")),
        certificate.key,
        certificate.serial,
        certificate.fingerprint,
        row.issued(certificate),
        certificate.not_before,
    );
    tabwriter::align(&text, 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sampan_auth::pki::Authority;

    #[test]
    fn each_certificate_has_a_line_even_if_its_holder_is_unreachable() {
        let authority = Authority::make("lab").unwrap();
        let node = authority.issue_node("n1", &["10.0.0.1".to_owned()]).unwrap();
        let node = Certificate::of_pem(&node.cert_pem).unwrap();
        let message = |role: &str, name: &str, der: &[u8], problem: &str| rpc::Certificate {
            role: role.into(),
            name: name.into(),
            der: der.to_vec().into(),
            problem: problem.into(),
            ..Default::default()
        };
        let rows = [
            Row::of(message("authority", "lab", authority.certificate().der(), "")),
            Row::of(message("node", "n1", node.der(), "")),
            Row::of(message(
                "node",
                "n2",
                &[],
                "node \"n2\" cannot be asked: it does not answer",
            )),
        ];
        let text = table(&rows, false, node.issued());
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[1].contains("authority") && lines[1].ends_with("never"), "{text}");
        assert!(
            lines[2].contains("system:node:n1") && lines[2].contains(&node.not_after.to_string()),
            "{text}"
        );
        assert!(lines[2].contains(" 7d") || lines[2].ends_with(" 8d"), "{text}");
        let age = rows[0].issued(&authority.certificate()).duration_until(node.issued());
        assert_eq!(age.as_hours(), 0, "{text}");
        assert!(lines[3].contains("<unknown>"), "{text}");
        assert!(table(&rows, true, node.issued()).contains("n1,10.0.0.1"));
        let late = table(&rows, false, node.not_after + jiff::SignedDuration::from_secs(1));
        assert!(late.contains("(expired)") && late.contains("due"), "{late}");
        assert_eq!(rows[1].value()["subject"]["groups"][0], "system:nodes");
        assert_eq!(
            rows[2].value()["problem"],
            "node \"n2\" cannot be asked: it does not answer"
        );
    }
}
