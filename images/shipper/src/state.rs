//! The file with positions and counts, with which the next shipper of a node continues.
use serde_json::{Value, json};
use std::{collections::BTreeMap, fmt, fs, io, path::Path};

/// A record's place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// A hash of the log's name and of the file's first record. A file's name changes, and its inode is used again.
    pub file: u64,
    pub offset: u64,
}

/// The progress in one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// For each stream, the first record that is not sent. They differ while one has an incomplete line.
    pub next: [Position; 2],
    /// The time of the last line.
    pub nanos: u64,
}

/// The fate of all lines so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub sent: u64,
    /// Sent again, and recognized by Elasticsearch.
    pub duplicate: u64,
    /// Refused by the receiver for good.
    pub refused: u64,
    /// Removed by the node while the receiver was too slow.
    pub dropped: u64,
    /// Records that are not in the CRI format.
    pub malformed: u64,
    /// Times that files were removed before a shipper could count their lines.
    pub gaps: u64,
}

impl Counts {
    pub fn arrived(&self) -> u64 {
        self.sent + self.duplicate
    }

    pub fn losses(&self) -> u64 {
        self.refused + self.dropped + self.malformed + self.gaps
    }

    fn fields(&mut self) -> [(&'static str, &mut u64); 6] {
        [
            ("sent", &mut self.sent),
            ("duplicate", &mut self.duplicate),
            ("refused", &mut self.refused),
            ("dropped", &mut self.dropped),
            ("malformed", &mut self.malformed),
            ("gaps", &mut self.gaps),
        ]
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut counts = *self;
        let pairs = counts.fields().map(|(name, count)| format!("{name}={count}"));
        f.write_str(&pairs.join(" "))
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct State {
    /// By `NAMESPACE_POD_UID/CONTAINER/RUN.log`.
    pub logs: BTreeMap<String, Progress>,
    pub counts: Counts,
}

impl State {
    /// Reads the file. Without a valid one, all logs are sent from their beginning.
    pub fn load(path: &Path) -> State {
        let state = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return State::default(),
            read => read.ok().and_then(|text| State::parse(&text)),
        };
        state.unwrap_or_else(|| {
            eprintln!("cannot read {}: all logs are sent again", path.display());
            State::default()
        })
    }

    fn parse(text: &[u8]) -> Option<State> {
        let mut value: Value = serde_json::from_slice(text).ok()?;
        let mut state = State::default();
        for (name, count) in state.counts.fields() {
            *count = value.get("counts")?.get(name)?.as_u64()?;
        }
        let logs: BTreeMap<String, [u64; 5]> = serde_json::from_value(value.get_mut("logs")?.take()).ok()?;
        for (name, [out, out_offset, err, err_offset, nanos]) in logs {
            let next = [(out, out_offset), (err, err_offset)].map(|(file, offset)| Position { file, offset });
            state.logs.insert(name, Progress { next, nanos });
        }
        (value["format"] == 1).then_some(state)
    }

    /// Replaces the file in one step. It is not synced: an older one only has lines sent again.
    pub fn save(mut self, path: &Path) -> io::Result<()> {
        let numbers = |Progress {
                           next: [out, err],
                           nanos,
                       }| [out.file, out.offset, err.file, err.offset, nanos];
        let logs = self.logs.iter().map(|(name, progress)| (name, numbers(*progress)));
        let logs: BTreeMap<_, _> = logs.collect();
        let counts = BTreeMap::from(self.counts.fields().map(|(name, count)| (name, *count)));
        let new = path.with_extension("new");
        fs::write(&new, json!({"format": 1, "counts": counts, "logs": logs}).to_string())?;
        fs::rename(new, path)
    }
}
