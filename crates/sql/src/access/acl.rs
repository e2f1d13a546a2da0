//! Access control lists: which role has which privileges on an object, and from whom.

use crate::catalog::descriptor::ObjectId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::{BitAnd, BitOr, Sub};

/// As a grantee: every role.
pub const PUBLIC: ObjectId = 0;

/// Letters and names of the privileges, in the order of their bits.
const NAMES: [(char, &str); 13] = [
    ('a', "INSERT"),
    ('r', "SELECT"),
    ('w', "UPDATE"),
    ('d', "DELETE"),
    ('D', "TRUNCATE"),
    ('x', "REFERENCES"),
    ('t', "TRIGGER"),
    ('X', "EXECUTE"),
    ('U', "USAGE"),
    ('C', "CREATE"),
    ('T', "TEMPORARY"),
    ('c', "CONNECT"),
    ('m', "MAINTAIN"),
];

/// A set of privileges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Privileges(u16);

impl Privileges {
    pub const NONE: Self = Self(0);
    pub const INSERT: Self = Self::of("a");
    pub const SELECT: Self = Self::of("r");
    pub const UPDATE: Self = Self::of("w");
    pub const DELETE: Self = Self::of("d");
    pub const TRUNCATE: Self = Self::of("D");
    pub const REFERENCES: Self = Self::of("x");
    pub const TRIGGER: Self = Self::of("t");
    pub const EXECUTE: Self = Self::of("X");
    pub const USAGE: Self = Self::of("U");
    pub const CREATE: Self = Self::of("C");
    pub const TEMPORARY: Self = Self::of("T");
    pub const CONNECT: Self = Self::of("c");
    pub const MAINTAIN: Self = Self::of("m");
    pub const OF_COLUMNS: Self = Self::of("arwx");
    pub const ANY: Self = Self((1 << NAMES.len()) - 1);

    /// By PostgreSQL's letters; others mean nothing.
    pub const fn of(letters: &str) -> Self {
        let (mut bits, mut rest) = (0, letters.as_bytes());
        while let [letter, others @ ..] = rest {
            let mut bit = 0;
            while bit < NAMES.len() {
                bits |= ((NAMES[bit].0 as u8 == *letter) as u16) << bit;
                bit += 1;
            }
            rest = others;
        }
        Self(bits)
    }

    /// By a name in any case.
    pub fn named(name: &str) -> Option<Self> {
        if name.eq_ignore_ascii_case("temp") {
            return Some(Self::TEMPORARY);
        }
        Self::ANY
            .each()
            .find(|one| one.name().eq_ignore_ascii_case(name))
    }

    pub fn is_empty(self) -> bool {
        self == Self::NONE
    }

    pub fn has_any(self, others: Self) -> bool {
        !(self & others).is_empty()
    }

    pub fn each(self) -> impl Iterator<Item = Self> {
        (0..NAMES.len())
            .map(|bit| Self(1 << bit))
            .filter(move |one| self.has_any(*one))
    }

    /// Of the first one, which there must be.
    pub fn name(self) -> &'static str {
        NAMES[self.0.trailing_zeros() as usize].1
    }

    /// Of the first one, which there must be.
    pub fn letter(self) -> char {
        NAMES[self.0.trailing_zeros() as usize].0
    }
}

impl BitOr for Privileges {
    type Output = Self;
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Privileges {
    type Output = Self;
    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Sub for Privileges {
    type Output = Self;
    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

/// What one role has granted to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclItem {
    pub grantee: ObjectId,
    pub grantor: ObjectId,
    pub privileges: Privileges,
    /// Those that the grantee may pass on.
    pub options: Privileges,
}

/// In the order of the grants; one item for each grantee and grantor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acl(pub Vec<AclItem>);

impl Acl {
    /// Grants without options.
    pub fn of(grantor: ObjectId, grants: &[(ObjectId, Privileges)]) -> Acl {
        let item = |&(grantee, privileges)| AclItem {
            grantee,
            grantor,
            privileges,
            options: Privileges::NONE,
        };
        grants.iter().map(item).collect()
    }

    pub fn grant(&mut self, new: AclItem) {
        match self.item_like(&new) {
            Some(item) => {
                item.privileges = item.privileges | new.privileges;
                item.options = item.options | new.options;
            }
            None if new.privileges.is_empty() => {}
            None => self.0.push(new),
        }
    }

    /// Takes these privileges and options away. Returns the options that are lost.
    pub fn revoke(&mut self, old: AclItem) -> Privileges {
        let Some(item) = self.item_like(&old) else {
            return Privileges::NONE;
        };
        let lost = item.options & old.options;
        item.privileges = item.privileges - old.privileges;
        item.options = item.options - lost;
        self.0.retain(|item| !item.privileges.is_empty());
        lost
    }

    pub fn names(&self, role: ObjectId) -> bool {
        self.0
            .iter()
            .any(|item| item.grantee == role || item.grantor == role)
    }

    /// By grantee, as PostgreSQL keeps default privileges.
    pub fn sorted(mut self) -> Acl {
        self.0.sort_by_key(|item| (item.grantee, item.grantor));
        self
    }

    fn item_like(&mut self, other: &AclItem) -> Option<&mut AclItem> {
        let mut items = self.0.iter_mut();
        items.find(|item| (item.grantee, item.grantor) == (other.grantee, other.grantor))
    }
}

impl FromIterator<AclItem> for Acl {
    fn from_iter<T: IntoIterator<Item = AclItem>>(items: T) -> Self {
        let mut acl = Acl::default();
        items.into_iter().for_each(|item| acl.grant(item));
        acl
    }
}

/// The privileges on an object, as its descriptor has them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants {
    /// `None` until the first change: see [`super::ObjectKind::initial_acl`].
    pub acl: Option<Acl>,
    /// By position; none of them is empty.
    pub columns: BTreeMap<usize, Acl>,
}

impl Grants {
    /// Of a schema `public`, on which all roles have these privileges.
    pub fn of_public_schema(owner: ObjectId, public: Privileges) -> Grants {
        let own = super::ObjectKind::Schema.all();
        Grants {
            acl: Some(Acl::of(owner, &[(owner, own), (PUBLIC, public)])),
            columns: BTreeMap::new(),
        }
    }

    /// The new owner takes the place of the old one.
    pub fn change_owner(&mut self, old: ObjectId, new: ObjectId) {
        let now = |role| if role == old { new } else { role };
        for acl in self.acl.iter_mut().chain(self.columns.values_mut()) {
            *acl = acl
                .0
                .iter()
                .map(|item| AclItem {
                    grantee: now(item.grantee),
                    grantor: now(item.grantor),
                    ..*item
                })
                .collect();
        }
    }

    pub fn names(&self, role: ObjectId) -> bool {
        self.acl
            .iter()
            .chain(self.columns.values())
            .any(|acl| acl.names(role))
    }
}
