//! A stub resolver, by hosts(5) and resolv.conf(5). That of the C library can neither read other files than the node's nor
//! choose the source address of its queries.
use super::source::SourceAddresses;
use hickory_proto::{
    op::{Message, MessageType, OpCode, Query, ResponseCode},
    rr::{Name, RecordType},
};
use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UdpSocket,
    time::timeout,
};

const PORT: u16 = 53;

/// Bytes of the longest name, with its last dot.
const MAX_NAME: usize = 254;

pub(super) struct Resolver {
    hosts: String,
    servers: Vec<SocketAddr>,
    search: Vec<String>,
    ndots: usize,
    attempts: u8,
    timeout: Duration,
}

impl Resolver {
    /// Takes the texts of both files.
    pub fn new(hosts: String, conf: &str) -> Self {
        let values = |key: &'static str| {
            let lines = conf.lines().filter_map(move |line| line.strip_prefix(key));
            lines.flat_map(str::split_whitespace)
        };
        let option = |name: &str| values("options").find_map(|option| option.strip_prefix(name)?.parse::<u8>().ok());
        let server = |text: &str| Some(SocketAddr::new(text.parse().ok()?, PORT));
        Resolver {
            hosts,
            servers: values("nameserver").filter_map(server).collect(),
            search: values("search").map(str::to_owned).collect(),
            ndots: option("ndots:").unwrap_or(1).into(),
            attempts: option("attempts:").unwrap_or(2).clamp(1, 5),
            timeout: Duration::from_secs(option("timeout:").unwrap_or(5).clamp(1, 30).into()),
        }
    }

    /// Returns at least one address. Servers are asked for the families that the source has, in its order.
    pub async fn lookup(&self, source: &SourceAddresses, name: &str) -> io::Result<Vec<IpAddr>> {
        if let Ok(address) = name.trim_matches(['[', ']']).parse() {
            return Ok(vec![address]);
        }
        let mut found = self.in_hosts(name);
        let mut candidates = self.candidates(name).into_iter();
        while found.is_empty() {
            // Wasmtime knows a failed lookup by the standard library's words.
            let unknown = || io::Error::other("failed to lookup address information: no such name");
            let candidate = candidates.next().ok_or_else(unknown)?;
            for own in &source.0 {
                let kind = if own.is_ipv4() { RecordType::A } else { RecordType::AAAA };
                let answer = self.ask(source, Query::query(candidate.clone(), kind)).await?;
                found.extend(answer.answers.iter().filter_map(|record| record.data.ip_addr()));
            }
        }
        Ok(found)
    }

    fn in_hosts(&self, name: &str) -> Vec<IpAddr> {
        let of_line = |line: &str| {
            let mut words = line.split('#').next()?.split_whitespace();
            let address: IpAddr = words.next()?.parse().ok()?;
            words.any(|word| word.eq_ignore_ascii_case(name)).then_some(address)
        };
        self.hosts.lines().filter_map(of_line).collect()
    }

    /// Returns the full names that a name may stand for, in the order in which they are tried.
    fn candidates(&self, name: &str) -> Vec<Name> {
        if name.len() > MAX_NAME {
            return Vec::new();
        }
        let domains = self.search.iter().filter(|_| !name.ends_with('.'));
        let mut all: Vec<String> = domains.map(|domain| format!("{name}.{domain}")).collect();
        let is_first = name.matches('.').count() >= self.ndots;
        all.insert(if is_first { 0 } else { all.len() }, name.to_owned());
        let full = |text: &String| Name::from_str_relaxed(format!("{}.", text.trim_end_matches('.'))).ok();
        all.iter().filter_map(full).collect()
    }

    /// Returns the first definite answer, or else the last failure that a server has reported.
    async fn ask(&self, source: &SourceAddresses, question: Query) -> io::Result<Message> {
        let mut query = Message::new(rand::random(), MessageType::Query, OpCode::Query);
        query.metadata.recursion_desired = true;
        query.queries.push(question);
        let mut failure = None;
        for _ in 0..self.attempts {
            for server in &self.servers {
                if let Ok(Ok(answer)) = timeout(self.timeout, exchange(source, *server, &query)).await {
                    match answer.metadata.response_code {
                        ResponseCode::NoError | ResponseCode::NXDomain => return Ok(answer),
                        _ => failure = Some(answer),
                    }
                }
            }
        }
        failure.ok_or_else(|| io::Error::other("failed to lookup address information: no name server answers"))
    }
}

/// Sends a query by UDP, and again by TCP if the answer is truncated.
async fn exchange(source: &SourceAddresses, server: SocketAddr, query: &Message) -> io::Result<Message> {
    let parse = |bytes: &[u8]| {
        let answer = Message::from_vec(bytes).ok();
        let answer = answer.filter(|answer| answer.metadata.id == query.metadata.id && answer.queries == query.queries);
        answer.ok_or(io::ErrorKind::InvalidData)
    };
    let bytes = query.to_vec().map_err(io::Error::other)?;
    let mut buffer = vec![0; 4096];
    let socket = UdpSocket::bind(source.towards(server.ip())?).await?;
    socket.connect(server).await?;
    socket.send(&bytes).await?;
    let length = socket.recv(&mut buffer).await?;
    let answer = parse(&buffer[..length])?;
    if !answer.metadata.truncation {
        return Ok(answer);
    }
    let mut stream = source.connect(server).await?;
    let framed = [&(bytes.len() as u16).to_be_bytes()[..], &bytes[..]].concat();
    stream.write_all(&framed).await?;
    buffer.resize(stream.read_u16().await?.into(), 0);
    stream.read_exact(&mut buffer).await?;
    Ok(parse(&buffer)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hickory_proto::rr::{RData, Record, rdata::A};

    #[tokio::test]
    async fn names_are_searched_from_the_source_address() {
        let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let mut resolver = Resolver::new("10.0.0.9 other alias # web".to_owned(), "search a b\noptions ndots:2");
        resolver.servers.push(server.local_addr().unwrap());
        tokio::spawn(async move {
            let mut buffer = [0; 512];
            while let Ok((length, SocketAddr::V4(client))) = server.recv_from(&mut buffer).await {
                let mut message = Message::from_vec(&buffer[..length]).unwrap();
                let name = message.queries[0].name().clone();
                if name.to_string() == "web.b." {
                    message
                        .answers
                        .push(Record::from_rdata(name, 1, RData::A(A(*client.ip()))));
                }
                server.send_to(&message.to_vec().unwrap(), client).await.unwrap();
            }
        });
        let source = SourceAddresses(vec![[127, 0, 0, 7].into()]);
        assert_eq!(resolver.lookup(&source, "web").await.unwrap(), source.0);
        assert_eq!(
            resolver.lookup(&source, "ALIAS").await.unwrap(),
            [IpAddr::from([10, 0, 0, 9])]
        );
        assert!(resolver.lookup(&source, "web.").await.is_err());
        let first = |name| resolver.candidates(name)[0].to_string();
        assert_eq!(["x.y", "x.y.z"].map(first), ["x.y.a.", "x.y.z."]);
    }
}
