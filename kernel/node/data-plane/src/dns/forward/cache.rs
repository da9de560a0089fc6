//! Cache of upstream answers, bounded in number and size.
use super::{super::message::Question, UpstreamAnswer};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

/// Maximum number of answers.
const MAX_ENTRIES: usize = 8192;
/// Maximum size of all answers, as DNS messages. In memory they take several times as much.
const MAX_BYTES: usize = 2 << 20;
/// Maximum TTL of answers and of negative answers, in seconds.
const MAX_TTL: u32 = 3600;
const MAX_NEGATIVE_TTL: u32 = 60;

#[derive(Debug)]
struct CachedAnswer {
    answer: Arc<UpstreamAnswer>,
    at: Instant,
    until: Instant,
    bytes: usize,
    /// Position in the order of insertion.
    sequence: u64,
}

/// Caches upstream answers. Callers pass the current time.
///
/// `by_sequence` has one entry for each answer in `kept`, and `bytes` is the sum of their sizes.
#[derive(Debug, Default)]
pub struct Cache {
    kept: HashMap<Question, CachedAnswer>,
    by_sequence: BTreeMap<u64, Question>,
    bytes: usize,
    sequence: u64,
}

impl Cache {
    /// Returns an answer with its remaining TTL, if it has not expired.
    pub fn get(&self, question: &Question, now: Instant) -> Option<UpstreamAnswer> {
        let kept = self.kept.get(question).filter(|kept| now < kept.until)?;
        let mut answer = (*kept.answer).clone();
        let age = u32::try_from(now.saturating_duration_since(kept.at).as_secs()).unwrap_or(u32::MAX);
        for record in answer.answers.iter_mut().chain(&mut answer.authorities) {
            record.ttl = record.ttl.saturating_sub(age);
        }
        Some(answer)
    }

    /// Stores an answer of the given size, if it may be cached. Evicts the oldest answers if there are too many.
    pub fn put(&mut self, question: Question, answer: Arc<UpstreamAnswer>, bytes: usize, now: Instant) {
        let Some(seconds) = answer.lifetime().filter(|seconds| *seconds > 0) else {
            return;
        };
        let longest = if answer.answers.is_empty() {
            MAX_NEGATIVE_TTL
        } else {
            MAX_TTL
        };
        self.remove(&question);
        self.sequence += 1;
        self.bytes += bytes;
        self.by_sequence.insert(self.sequence, question.clone());
        let kept = CachedAnswer {
            answer,
            at: now,
            until: now + Duration::from_secs(seconds.min(longest).into()),
            bytes,
            sequence: self.sequence,
        };
        self.kept.insert(question, kept);
        while self.kept.len() > MAX_ENTRIES || self.bytes > MAX_BYTES {
            let Some((_, oldest)) = self.by_sequence.pop_first() else {
                return;
            };
            self.remove(&oldest);
        }
    }

    fn remove(&mut self, question: &Question) {
        if let Some(kept) = self.kept.remove(question) {
            self.by_sequence.remove(&kept.sequence);
            self.bytes -= kept.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hickory_proto::{
        op::ResponseCode,
        rr::{
            Name, RData, Record, RecordType,
            rdata::{A, SOA},
        },
    };
    use std::net::Ipv4Addr;

    fn question(number: usize) -> Question {
        let name = Name::from_ascii(format!("n{number}.example.")).unwrap();
        Question {
            name,
            kind: RecordType::A,
        }
    }

    fn address(ttl: u32) -> Arc<UpstreamAnswer> {
        let record = Record::from_rdata(question(0).name, ttl, RData::A(A(Ipv4Addr::LOCALHOST)));
        let code = ResponseCode::NoError;
        Arc::new(UpstreamAnswer {
            code,
            answers: vec![record],
            authorities: vec![],
        })
    }

    #[test]
    fn answers_age_and_go() {
        let (mut cache, now) = (Cache::default(), Instant::now());
        let later = |seconds| now + Duration::from_secs(seconds);
        cache.put(question(0), address(30), 100, now);
        assert_eq!(cache.get(&question(0), later(10)).unwrap().answers[0].ttl, 20);
        assert!(cache.get(&question(0), later(30)).is_none());
        cache.put(question(1), address(0), 100, now);
        assert!(cache.get(&question(1), now).is_none());
        let (a, b) = (question(1).name, question(2).name);
        let soa = SOA::new(a.clone(), b, 1, 1, 1, 1, 7);
        let nothing = |authorities| UpstreamAnswer {
            code: ResponseCode::NXDomain,
            answers: vec![],
            authorities,
        };
        cache.put(question(2), Arc::new(nothing(vec![])), 100, now);
        assert!(cache.get(&question(2), now).is_none(), "it has no TTL");
        let with_soa = nothing(vec![Record::from_rdata(a, 50, RData::SOA(soa))]);
        cache.put(question(2), Arc::new(with_soa), 100, now);
        assert!(cache.get(&question(2), later(6)).is_some() && cache.get(&question(2), later(7)).is_none());
    }

    #[test]
    fn there_is_an_end_to_it() {
        let (mut cache, now) = (Cache::default(), Instant::now());
        for number in 0..MAX_ENTRIES + 10 {
            cache.put(question(number), address(30), 100, now);
        }
        assert!(cache.get(&question(9), now).is_none() && cache.get(&question(10), now).is_some());
        assert_eq!((cache.kept.len(), cache.by_sequence.len()), (MAX_ENTRIES, MAX_ENTRIES));
        cache.put(question(10), address(30), MAX_BYTES - 150, now);
        assert!(cache.kept.len() <= 2 && cache.get(&question(10), now).is_some());
        cache.put(question(10), address(30), MAX_BYTES + 1, now);
        assert_eq!((cache.kept.len(), cache.bytes), (0, 0));
    }
}
