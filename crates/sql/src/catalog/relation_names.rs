//! Which relation has a name in a schema.
//!
//! Descriptors come one by one, in any order: after `a` has become `b` and `b` has become `a`, one of them is
//! put first, and for a moment both have one name. So a name is not a place for one object that the last
//! one takes: it keeps every object whose descriptor says it, and an object that goes takes away nothing but its
//! own claim. Once all descriptors of a commit are in, each name has one claim left.

use super::descriptor::ObjectId;
use super::reads::{Read, note};
use imbl::OrdMap;
use smallvec::SmallVec;

#[derive(Clone, Debug, Default)]
pub(super) struct RelationNames {
    /// (schema, name) → the relations that say so, the latest to do so last. Never empty. Copies of the catalog share it.
    claims: OrdMap<(ObjectId, String), SmallVec<[ObjectId; 2]>>,
}

impl RelationNames {
    pub fn claim(&mut self, schema: ObjectId, name: &str, oid: ObjectId) {
        let key = (schema, name.to_string());
        let mut claims = self.claims.get(&key).cloned().unwrap_or_default();
        claims.retain(|claimant| *claimant != oid);
        claims.push(oid);
        self.claims.insert(key, claims);
    }

    /// Takes back the claim of this object, and of no other.
    pub fn release(&mut self, schema: ObjectId, name: &str, oid: ObjectId) {
        let key = (schema, name.to_string());
        if let Some(claims) = self.claims.get_mut(&key) {
            claims.retain(|claimant| *claimant != oid);
            if claims.is_empty() {
                self.claims.remove(&key);
            }
        }
    }

    pub fn get(&self, schema: ObjectId, name: &str) -> Option<ObjectId> {
        note(|| Read::Name(schema, name.to_string()));
        self.claims
            .get(&(schema, name.to_string()))?
            .last()
            .copied()
    }

    pub fn of_schema(&self, schema: ObjectId) -> impl Iterator<Item = (&str, ObjectId)> {
        note(|| Read::Names(schema));
        self.claims
            .range((schema, String::new())..)
            .take_while(move |((of, _), _)| *of == schema)
            .filter_map(|((_, name), claims)| Some((name.as_str(), *claims.last()?)))
    }
}

#[cfg(test)]
mod tests {
    use crate::catalog::descriptor::*;
    use crate::catalog::{Catalog, Relation};
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// Schema and name of each view, by object id.
    type Model = BTreeMap<ObjectId, (ObjectId, u8)>;

    fn view(oid: ObjectId, schema: ObjectId, name: u8) -> Descriptor {
        Descriptor::View(View {
            origins: Default::default(),
            triggers: Vec::new(),
            rules: Vec::new(),
            oid,
            database: 1,
            schema,
            name: name.to_string(),
            owner: 10,
            grants: Default::default(),
            options: Vec::new(),
            version: 1,
            columns: Vec::new(),
            query: String::new(),
            domains: BTreeMap::new(),
            defaults: BTreeMap::new(),
            depends_on: Vec::new(),
            grouped_by_keys: Vec::new(),
            used_columns: Vec::new(),
            known_columns: Vec::new(),
            comment: None,
            rule_comment: None,
            column_comments: BTreeMap::new(),
        })
    }

    /// States of a few objects under few names, of which no two have the same.
    fn states() -> impl Strategy<Value = Model> {
        let place = (20..23_u32, 0..4_u8);
        prop::collection::btree_map(100..108_u32, place, 0..8).prop_map(|mut objects| {
            let mut taken = Vec::new();
            objects.retain(|_, place| {
                let free = !taken.contains(place);
                taken.push(*place);
                free
            });
            objects
        })
    }

    proptest! {
        /// From one state to the next, object by object in any order.
        #[test]
        fn names_find_their_objects_whatever_the_order_of_changes(
            steps in prop::collection::vec((states(), any::<u64>()), 1..6)
        ) {
            let mut catalog = Catalog::default();
            let mut before = Model::new();
            for (state, order) in steps {
                let mut oids: Vec<_> = (100..108).collect();
                oids.sort_by_key(|oid: &u32| (order ^ u64::from(*oid)).wrapping_mul(0x9e37_79b9_7f4a_7c15));
                for oid in oids {
                    match state.get(&oid) {
                        Some((schema, name)) if before.get(&oid) != Some(&(*schema, *name)) => {
                            catalog.put(view(oid, *schema, *name));
                        }
                        Some(_) => {}
                        None => catalog.remove(oid),
                    }
                }
                for schema in 20..23 {
                    for name in 0..4 {
                        let found = catalog.relation_in(schema, &name.to_string());
                        let expected = state.iter().find(|(_, place)| **place == (schema, name));
                        prop_assert_eq!(
                            found.map(|relation: Relation| relation.oid()),
                            expected.map(|(oid, _)| *oid)
                        );
                    }
                    let listed = catalog.relation_names(schema).count();
                    prop_assert_eq!(listed, state.values().filter(|place| place.0 == schema).count());
                }
                before = state;
            }
        }
    }
}
