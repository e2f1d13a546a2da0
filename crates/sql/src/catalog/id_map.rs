//! A map by object id that is cheap to copy, and to compare with its copies.
//!
//! Each definition copies the catalog and the changes of its transaction, and is then asked what it has changed. Neighbouring
//! ids lie in one *page*, which copies share until one of them writes to it. So both take a step for each page and for each entry
//! of the changed pages, while lookups and scans cost about what they do in a plain tree.

use super::descriptor::ObjectId;
use super::reads::{Read, note};
use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A table takes some ten ids: with ten thousand tables, there are 200 pages of 50.
const PAGE_IDS: ObjectId = 512;

/// Never empty.
type Page<V> = Arc<BTreeMap<ObjectId, V>>;

/// Iterates in the order of the ids.
#[derive(Clone, Debug)]
pub struct IdMap<V> {
    pages: Arc<BTreeMap<ObjectId, Page<V>>>,
}

impl<V> Default for IdMap<V> {
    fn default() -> Self {
        IdMap {
            pages: Arc::default(),
        }
    }
}

impl<V: Clone + 'static> IdMap<V> {
    pub fn get(&self, oid: &ObjectId) -> Option<&V> {
        note(|| Read::Object(*oid));
        self.pages.get(&(oid / PAGE_IDS))?.get(oid)
    }

    pub fn contains_key(&self, oid: &ObjectId) -> bool {
        self.get(oid).is_some()
    }

    pub fn len(&self) -> usize {
        self.all_pages().map(|page| page.len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.all_pages().next().is_none()
    }

    pub fn keys(&self) -> impl Iterator<Item = &ObjectId> {
        self.all_pages().flat_map(|page| page.keys())
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.all_pages().flat_map(|page| page.values())
    }

    pub fn insert(&mut self, oid: ObjectId, value: V) {
        let page = Arc::make_mut(&mut self.pages).entry(oid / PAGE_IDS);
        Arc::make_mut(page.or_default()).insert(oid, value);
    }

    pub fn remove(&mut self, oid: &ObjectId) -> Option<V> {
        // Nothing is copied for an id that is not here.
        self.get(oid)?;
        let pages = Arc::make_mut(&mut self.pages);
        let page = Arc::make_mut(pages.get_mut(&(oid / PAGE_IDS))?);
        let value = page.remove(oid);
        if page.is_empty() {
            pages.remove(&(oid / PAGE_IDS));
        }
        value
    }

    fn all_pages(&self) -> impl Iterator<Item = &Page<V>> {
        note(|| Read::All(TypeId::of::<V>()));
        self.pages.values()
    }
}

impl<T: Clone> IdMap<Arc<T>> {
    /// Changes the values that are `wanted`. The others stay shared.
    pub fn update(&mut self, wanted: impl Fn(&T) -> bool, change: impl Fn(&mut T)) {
        for page in Arc::make_mut(&mut self.pages).values_mut() {
            if page.values().any(|it| wanted(it)) {
                for value in Arc::make_mut(page).values_mut().filter(|it| wanted(it)) {
                    change(Arc::make_mut(value));
                }
            }
        }
    }

    /// The ids under which the two maps do not have the very same value.
    pub fn unshared(&self, other: &Self) -> Vec<ObjectId> {
        if Arc::ptr_eq(&self.pages, &other.pages) {
            return Vec::new();
        }
        let empty = Page::default();
        let in_page = |page: ObjectId| {
            let [own, other] = [self, other].map(|it| it.pages.get(&page).unwrap_or(&empty));
            unshared(own, other)
        };
        let pages = unshared(&self.pages, &other.pages);
        pages.into_iter().flat_map(in_page).collect()
    }
}

fn unshared<T>(
    left: &BTreeMap<ObjectId, Arc<T>>,
    right: &BTreeMap<ObjectId, Arc<T>>,
) -> Vec<ObjectId> {
    let (mut found, mut right) = (Vec::new(), right.iter().peekable());
    for (key, value) in left {
        while let Some((earlier, _)) = right.next_if(|it| it.0 < key) {
            found.push(*earlier);
        }
        let other = right.next_if(|it| it.0 == key);
        if other.is_none_or(|it| !Arc::ptr_eq(it.1, value)) {
            found.push(*key);
        }
    }
    found.extend(right.map(|it| *it.0));
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn copies_keep_their_entries_and_know_how_they_differ(
            steps in prop::collection::vec((0..12_u32, 0..3_u8), 1..30)
        ) {
            let id = |number: u32| number * (PAGE_IDS / 3);
            let (mut map, mut model) = (IdMap::default(), BTreeMap::new());
            let mut copies = Vec::new();
            for (step, (number, action)) in steps.into_iter().enumerate() {
                let oid = id(number);
                match action {
                    0 => {
                        map.insert(oid, Arc::new((oid, step)));
                        model.insert(oid, Arc::new((oid, step)));
                    }
                    1 => prop_assert_eq!(map.remove(&oid), model.remove(&oid)),
                    _ => {
                        map.update(|it| it.0 == oid, |it| it.1 = step);
                        model.entry(oid).and_modify(|it| *it = Arc::new((oid, step)));
                    }
                }
                copies.push((map.clone(), model.clone()));
            }
            for (copy, then) in copies {
                prop_assert!(copy.values().eq(then.values()));
                prop_assert_eq!(copy.is_empty(), then.is_empty());
                let changed = (0..12).map(id).filter(|it| then.get(it) != model.get(it));
                prop_assert_eq!(copy.unshared(&map), Vec::from_iter(changed));
            }
        }
    }

    #[test]
    fn a_change_copies_one_page() {
        let mut map = IdMap::default();
        (0..4 * PAGE_IDS).for_each(|oid| map.insert(oid, Arc::new(oid)));
        let copy = map.clone();
        map.remove(&0);
        map.update(|it| *it == 2 * PAGE_IDS, |it| *it = 0);
        assert_eq!(unshared(&map.pages, &copy.pages), [0, 2]);
    }
}
