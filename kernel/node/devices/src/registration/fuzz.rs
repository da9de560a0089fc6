//! The body of the fuzz target `registration`.
use crate::{Config, Counts, Devices};
use std::path::PathBuf;
use tokio::{
    io, runtime,
    sync::{mpsc, watch},
};

/// Answers the bytes of a connection. Returns whether they register a plugin.
pub fn registration(input: &[u8]) -> bool {
    let config = Config {
        sockets: PathBuf::new(),
        resources: PathBuf::new(),
        pods: PathBuf::new(),
        record: "".into(),
        cdi: Vec::new(),
        boot: String::new(),
    };
    let devices = Devices::new(config, watch::Sender::new(Counts::new()));
    // A node without room for another resource writes no file.
    for number in 0..super::MAX_RESOURCES {
        devices
            .resources
            .lock()
            .entry(format!("example.com/{number}"))
            .or_default();
    }
    let (sender, accepted) = mpsc::unbounded_channel();
    if let Ok(runtime) = runtime::Builder::new_current_thread().build() {
        let _ = runtime.block_on(devices.answer(io::join(input, io::sink()), sender));
    }
    !accepted.is_empty()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_seeds_are_valid() {
        seeded::check_fuzz_seeds("registration", super::registration);
    }
}
