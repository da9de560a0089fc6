//! Resolves names for the data plane itself, with the answers that pods get.
use super::{message::Question, responder::Responder};
use futures::future::BoxFuture;
use hickory_proto::{
    op::ResponseCode,
    rr::{Name, RecordType},
};
use std::{net::IpAddr, sync::Arc};

/// Returns the addresses of a name. None: the name servers have failed.
pub type Resolver = Arc<dyn Fn(&str) -> BoxFuture<'static, Option<Vec<IpAddr>>> + Send + Sync>;

/// `domain` completes a name such as `web.default.svc`.
pub fn of(responder: Arc<Responder>, domain: String) -> Resolver {
    Arc::new(move |name| {
        let name = name.trim_end_matches('.');
        let domain = if name.ends_with(".svc") { &domain[..] } else { "" };
        let name = Name::from_ascii(format!("{name}.{domain}"));
        let responder = responder.clone();
        Box::pin(async move {
            let mut name = name.ok()?.to_lowercase();
            name.set_fqdn(true);
            let ask = |kind| {
                addresses(
                    &responder,
                    Question {
                        name: name.clone(),
                        kind,
                    },
                )
            };
            let (v4, v6) = tokio::join!(ask(RecordType::A), ask(RecordType::AAAA));
            Some([v4?, v6.unwrap_or_default()].concat())
        })
    })
}

async fn addresses(responder: &Responder, question: Question) -> Option<Vec<IpAddr>> {
    let reply = responder.resolve(question).await?;
    let addresses = reply.answers.iter().filter_map(|record| record.data.ip_addr());
    matches!(reply.code, ResponseCode::NoError | ResponseCode::NXDomain).then(|| addresses.collect())
}
