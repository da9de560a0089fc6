//! The lists that nodes share, in pages. The keys decide where a page begins, so a change outdates only the page of its object,
//! and a node that joins gets the others as they were encoded for the nodes before it.
use super::{
    Objects,
    batch::{Batch, Queued},
    filter::Filter,
    hash::hash,
    item::Items,
};
use parking_lot::Mutex;
use sampan_api::{Key, Object, rpc::EventType};
use std::{collections::HashMap, sync::Arc};

/// The average number of objects in a page.
const USUAL_OBJECTS: u64 = 64;

/// Bytes of objects above which the cache is emptied.
const MAX_BYTES: usize = 128 << 20;

/// Splits objects that are sorted by key.
pub fn split(objects: impl Iterator<Item = (Key, Arc<Object>)>) -> impl Iterator<Item = Objects> {
    let mut objects = objects.peekable();
    std::iter::from_fn(move || {
        let mut page = vec![objects.next()?];
        while let Some(next) = objects.next_if(|(key, _)| !begins_page(key)) {
            page.push(next);
        }
        Some(page)
    })
}

fn begins_page(key: &Key) -> bool {
    hash((&*key.namespace, &*key.name)).is_multiple_of(USUAL_OBJECTS)
}

pub struct Page {
    objects: Vec<Arc<Object>>,
    pub batches: Vec<Arc<Batch>>,
}

impl Page {
    fn new(filter: &Filter, objects: &Objects, items: &Items) -> Self {
        let added = |(key, object): &(Key, Arc<Object>)| {
            let revision = object.metadata.resource_version;
            Queued {
                kind: EventType::Added,
                item: Some(items.get(key, object, revision, &filter.projection)),
                is_reduced: filter.is_reduced,
                ..Queued::bookmark(revision)
            }
        };
        Page {
            objects: objects.iter().map(|(_, object)| object.clone()).collect(),
            batches: Batch::split(objects.iter().map(added)),
        }
    }

    fn has_exactly(&self, objects: &Objects) -> bool {
        let own = self.objects.iter().map(Arc::as_ptr);
        own.eq(objects.iter().map(|(_, object)| Arc::as_ptr(object)))
    }

    fn bytes(&self) -> usize {
        self.batches.iter().map(|batch| batch.bytes).sum()
    }
}

/// Identifies the versions of a page.
#[derive(Hash, PartialEq, Eq)]
struct PageId {
    first: Option<Key>,
    projection: u64,
    is_reduced: bool,
    /// The address of the filter. It keeps the pages of different selections from replacing each other.
    filter: usize,
}

/// A cache of the newest version of each page.
#[derive(Default)]
pub struct Pages(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    pages: HashMap<PageId, Arc<Page>>,
    bytes: usize,
}

impl Pages {
    /// Returns the page of a result of [`split`].
    pub fn get(&self, filter: &Arc<Filter>, objects: &Objects, items: &Items) -> Arc<Page> {
        let id = PageId {
            first: objects.first().map(|(key, _)| key.clone()),
            projection: filter.projection.id,
            is_reduced: filter.is_reduced,
            filter: Arc::as_ptr(filter).addr(),
        };
        let known = self.0.lock().pages.get(&id).cloned();
        if let Some(known) = known.filter(|known| known.has_exactly(objects)) {
            return known;
        }

        let page = Arc::new(Page::new(filter, objects, items));
        let mut entries = self.0.lock();
        if entries.bytes > MAX_BYTES {
            *entries = Entries::default();
        }
        entries.bytes += page.bytes();
        entries.bytes -= entries.pages.insert(id, page.clone()).map_or(0, |older| older.bytes());
        page
    }

    pub fn clear(&self) {
        // They are freed without the lock.
        let _entries = std::mem::take(&mut *self.0.lock());
    }
}
