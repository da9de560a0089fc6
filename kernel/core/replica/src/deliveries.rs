//! Reports of the connections about messages to other members. The driver passes them on to Raft, which sends a member
//! nothing else until it knows whether a snapshot has arrived.
use parking_lot::Mutex;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// A message to this member was lost.
    Lost(u64),
    /// The state sent to this member has arrived, or was lost.
    State { to: u64, arrived: bool },
}

/// Reports that the driver has not taken yet. Adding one never blocks and never fails, whatever the driver is doing.
#[derive(Default)]
pub struct Deliveries(Mutex<Vec<Delivery>>);

impl Deliveries {
    pub fn report(&self, delivery: Delivery) {
        let mut reports = self.0.lock();
        if !reports.contains(&delivery) {
            reports.push(delivery);
        }
    }

    /// Removes and returns all reports.
    pub fn take(&self) -> Vec<Delivery> {
        std::mem::take(&mut self.0.lock())
    }
}
