//! What values of `regclass` and its kin become where objects have got other ids.
//!
//! **Guarantee:** different values stay different, so no two keys become one. A value whose object was dropped may be the new id of
//! another object; it gets an id that has become free, and so goes on naming nothing that was restored.

use crate::catalog::Catalog;
use crate::catalog::descriptor::{FIRST_USER_OBJECT_ID, ObjectId};
use crate::catalog::row_types::DERIVED_ID_STEP;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::packed::Value;
use types::packed::regconfig::ConfigId;
use types::{Array, Datum, SqlType};

type Ids = BTreeMap<ObjectId, ObjectId>;

/// See the module. Roles and schemas are apart, since some have small ids, which built-in objects of other kinds have too.
#[derive(Clone, Default, Serialize)]
pub(super) struct Exchange {
    roles: Ids,
    schemas: Ids,
    others: Ids,
}

impl Exchange {
    /// `ids`: the new ones, by those that objects have in `source`.
    pub fn new(ids: &Ids, source: &Catalog) -> Exchange {
        let is_role = |id| source.role(id).is_some();
        let is_schema = |id| source.schema(id).is_some();
        let of = |fits: &dyn Fn(ObjectId, ObjectId) -> bool| {
            let pairs = ids.iter().map(|(old, new)| (*old, *new));
            permutation(pairs.filter(|(old, new)| old != new && fits(*old, *new)))
        };
        Exchange {
            roles: of(&|old, _| is_role(old)),
            schemas: of(&|old, _| is_schema(old)),
            others: of(&|old, new| {
                let are_own =
                    [old, new].map(|id| (FIRST_USER_OBJECT_ID..DERIVED_ID_STEP).contains(&id));
                are_own == [true; 2] && !is_role(old) && !is_schema(old)
            }),
        }
    }

    /// What undoes it.
    pub fn reversed(&self) -> Exchange {
        Exchange {
            roles: reversed(&self.roles),
            schemas: reversed(&self.schemas),
            others: reversed(&self.others),
        }
    }

    /// The same for equal ones.
    pub fn digest(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&super::ledger::encode(self))
    }

    /// `sql_type` is one of names, or an array of such.
    pub fn value(&self, value: &Datum, sql_type: &SqlType) -> Datum {
        match value {
            Datum::Oid(id) => Datum::Oid(self.id(*id, sql_type)),
            Datum::Packed(_) => match ConfigId::unpack(value) {
                Ok(ConfigId(id)) => ConfigId(self.id(id, sql_type)).pack(),
                Err(_) => value.clone(),
            },
            Datum::Array(array) => {
                let mut new = Array::clone(array);
                for element in &mut new.elements {
                    *element = self.value(element, &array.element_type);
                }
                Datum::Array(Arc::new(new))
            }
            _ => value.clone(),
        }
    }

    fn id(&self, id: ObjectId, sql_type: &SqlType) -> ObjectId {
        let (ids, base) = match sql_type {
            SqlType::Regrole => (&self.roles, id),
            SqlType::Regnamespace => (&self.schemas, id),
            // Row types and their arrays follow their relation.
            _ if id / DERIVED_ID_STEP <= 2 => (&self.others, id % DERIVED_ID_STEP),
            _ => return id,
        };
        ids.get(&base).map_or(id, |new| id - base + new)
    }
}

/// Closes each chain of old and new ids to a cycle.
fn permutation(pairs: impl Iterator<Item = (ObjectId, ObjectId)>) -> Ids {
    let back = Ids::from_iter(pairs.map(|(old, new)| (new, old)));
    let mut forth = reversed(&back);
    for (new, mut first) in &back {
        forth.entry(*new).or_insert_with(|| {
            while let Some(earlier) = back.get(first) {
                first = earlier;
            }
            *first
        });
    }
    forth
}

fn reversed(ids: &Ids) -> Ids {
    ids.iter().map(|(old, new)| (*new, *old)).collect()
}
