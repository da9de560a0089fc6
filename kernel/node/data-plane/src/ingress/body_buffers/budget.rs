//! A limited resource, of which no client gets all.
use parking_lot::Mutex;
use std::{collections::HashMap, net::IpAddr, sync::Arc};

/// One client may have this part of a budget, so that its unfinished uploads keep no other client out.
const SHARES: usize = 4;

pub struct Budget {
    pub limit: usize,
    used: Mutex<Used>,
}

#[derive(Default)]
struct Used {
    total: usize,
    /// No number is 0.
    by_client: HashMap<IpAddr, usize>,
}

/// It counts towards its budget until it is dropped.
pub struct Reservation {
    budget: Arc<Budget>,
    client: IpAddr,
    amount: usize,
}

impl Budget {
    pub fn new(limit: usize) -> Arc<Self> {
        let used = Mutex::default();
        Arc::new(Budget { limit, used })
    }

    /// Returns an empty reservation.
    pub fn reservation(self: &Arc<Self>, client: IpAddr) -> Reservation {
        Reservation {
            budget: self.clone(),
            client,
            amount: 0,
        }
    }

    #[cfg(test)]
    pub fn is_unused(&self) -> bool {
        let used = self.used.lock();
        used.total == 0 && used.by_client.is_empty()
    }
}

impl Reservation {
    pub fn amount(&self) -> usize {
        self.amount
    }

    /// Returns false if the budget has no room.
    pub fn grow(&mut self, more: usize) -> bool {
        let mut used = self.budget.used.lock();
        let limit = self.budget.limit;
        let own = used.by_client.get(&self.client).copied().unwrap_or(0) + more;
        let has_room = own <= limit / SHARES && used.total + more <= limit;
        if has_room {
            used.total += more;
            used.by_client.insert(self.client, own);
            self.amount += more;
        }
        has_room
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut used = self.budget.used.lock();
        used.total -= self.amount;
        match used.by_client.get_mut(&self.client) {
            Some(own) if *own > self.amount => *own -= self.amount,
            _ => drop(used.by_client.remove(&self.client)),
        }
    }
}
