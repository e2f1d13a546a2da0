//! GRANT and REVOKE, default privileges, and what is done to all that a role owns.

use super::access::*;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use crate::{Statement, folded};
use sqlparser::ast::{DropBehavior, Ident};
use types::routine::RoutineKind;
use types::{Error, Result, SqlState};

/// Kinds of objects: the word for one, and for all.
const KINDS: [(K, Option<K>, GrantedKind); 10] = [
    (K::Table, Some(K::Tables), GrantedKind::Table),
    (K::Sequence, Some(K::Sequences), GrantedKind::Sequence),
    (K::Function, Some(K::Functions), GrantedKind::Function),
    (K::Procedure, Some(K::Procedures), GrantedKind::Procedure),
    (K::Routine, Some(K::Routines), GrantedKind::Routine),
    (K::Schema, Some(K::Schemas), GrantedKind::Schema),
    (K::Type, Some(K::Types), GrantedKind::Type),
    (K::Domain, None, GrantedKind::Type),
    (K::Database, None, GrantedKind::Database),
    (K::Language, None, GrantedKind::Language),
];

impl Parser<'_> {
    /// After GRANT.
    pub fn grant(&mut self) -> Result<Statement> {
        self.grant_or_revoke(false)
    }

    /// After REVOKE.
    pub fn revoke(&mut self) -> Result<Statement> {
        self.grant_or_revoke(true)
    }

    fn grant_or_revoke(&mut self, revokes: bool) -> Result<Statement> {
        let mut members = MemberChange {
            revokes,
            ..MemberChange::default()
        };
        if revokes && !self.at(K::Grant) && self.is(1, K::Option) {
            *self.member_option(&mut members)? = Some(false);
            self.expect_all(&[K::Option, K::For])?;
            members.roles = self.list(Self::role)?;
            return self.members(members);
        }
        let mut change = self.privileges(revokes)?;
        if self.eat(K::On) {
            let (kind, objects) = self.granted_objects()?;
            self.grantees(&mut change)?;
            return Ok(AccessStatement::Privileges {
                change,
                kind,
                objects,
            }
            .into());
        }
        // They were names of roles.
        for (name, columns) in change.privileges {
            if !columns.is_empty() {
                return Err(Error::new(
                    SqlState::INVALID_GRANT_OPERATION,
                    "column names cannot be included in GRANT/REVOKE ROLE",
                ));
            }
            let name = name.filter(|_| !change.grant_option);
            members.roles.push(Ident::with_quote(
                '"',
                name.ok_or_else(|| self.unexpected())?,
            ));
        }
        self.members(members)
    }

    fn members(&mut self, mut change: MemberChange) -> Result<Statement> {
        self.expect(if change.revokes { K::From } else { K::To })?;
        change.members = self.list(Self::role)?;
        if !change.revokes && self.eat(K::With) {
            self.list(|p| {
                let option = p.member_option(&mut change)?;
                let word = p.eat_any(&[K::Option, K::True, K::False]);
                *option = Some(word.ok_or_else(|| p.unexpected())? != K::False);
                Ok(())
            })?;
        }
        change.granted_by = self.granted_by()?;
        change.cascade = change.revokes && self.ends_with_cascade();
        let tag = if change.revokes {
            "REVOKE ROLE"
        } else {
            "GRANT ROLE"
        };
        Ok(AccessStatement::Members { change, tag }.into())
    }

    fn member_option<'c>(&mut self, change: &'c mut MemberChange) -> Result<&'c mut Option<bool>> {
        let first = self.peek();
        match folded(&self.label()?).as_str() {
            "admin" => Ok(&mut change.admin),
            "inherit" => Ok(&mut change.inherit),
            "set" => Ok(&mut change.set),
            other => Err(self.refuse(first, format!("unrecognized role option \"{other}\""))),
        }
    }

    /// After ALTER DEFAULT PRIVILEGES.
    pub(super) fn default_privileges(&mut self) -> Result<Statement> {
        let (mut creators, mut schemas) = (Vec::new(), Vec::new());
        loop {
            if self.eat_all(&[K::For, K::Role]) || self.eat_all(&[K::For, K::User]) {
                creators = self.list(Self::role)?;
            } else if self.eat_all(&[K::In, K::Schema]) {
                schemas = self.list(Self::column_id)?;
            } else {
                break;
            }
        }
        let revokes = self.eat(K::Revoke);
        if !revokes {
            self.expect(K::Grant)?;
        }
        let mut change = self.privileges(revokes)?;
        self.expect(K::On)?;
        if self.at(K::Large) {
            return Err(Error::unsupported("GRANT on LARGE OBJECTS"));
        }
        let kind = self.plural_kind(&[K::Procedures])?;
        self.grantees(&mut change)?;
        Ok(AccessStatement::DefaultPrivileges {
            change,
            kind,
            creators,
            schemas,
        }
        .into())
    }

    /// After REASSIGN.
    pub fn reassign_owned(&mut self) -> Result<Statement> {
        self.expect_all(&[K::Owned, K::By])?;
        let roles = self.list(Self::role)?;
        self.expect(K::To)?;
        Ok(AccessStatement::ReassignOwned {
            roles,
            to: self.role()?,
        }
        .into())
    }

    /// After DROP.
    pub(super) fn drop_owned(&mut self) -> Result<Statement> {
        self.expect_all(&[K::Owned, K::By])?;
        let roles = self.list(Self::role)?;
        Ok(AccessStatement::DropOwned {
            roles,
            cascade: self.ends_with_cascade(),
        }
        .into())
    }

    fn ends_with_cascade(&mut self) -> bool {
        self.drop_behavior() == Some(DropBehavior::Cascade)
    }

    fn granted_by(&mut self) -> Result<Option<Ident>> {
        match self.eat_all(&[K::Granted, K::By]) {
            true => self.role().map(Some),
            false => Ok(None),
        }
    }

    /// From TO or FROM to the end.
    fn grantees(&mut self, change: &mut PrivilegeChange) -> Result<()> {
        self.expect(if change.revokes { K::From } else { K::To })?;
        change.grantees = self.list(|p| {
            p.eat(K::Group);
            p.role()
        })?;
        change.grant_option |= !change.revokes && self.eat_all(&[K::With, K::Grant, K::Option]);
        change.granted_by = self.granted_by()?;
        change.cascade = change.revokes && self.ends_with_cascade();
        Ok(())
    }

    fn privileges(&mut self, revokes: bool) -> Result<PrivilegeChange> {
        let grant_option = revokes && self.eat_all(&[K::Grant, K::Option, K::For]);
        let privileges = if self.eat(K::All) {
            self.eat(K::Privileges);
            vec![(None, self.optional_columns()?)]
        } else {
            self.list(|p| match p.at_all(&[K::Alter, K::System]) {
                true => Err(Error::unsupported("GRANT on PARAMETER")),
                false => Ok((Some(folded(&p.label()?)), p.optional_columns()?)),
            })?
        };
        Ok(PrivilegeChange {
            revokes,
            privileges,
            grant_option,
            ..PrivilegeChange::default()
        })
    }

    fn plural_kind(&mut self, refused: &[K]) -> Result<GrantedKind> {
        let mut kinds = KINDS.iter();
        let found = kinds.find(|(_, plural, _)| {
            plural.is_some_and(|word| !refused.contains(&word) && self.eat(word))
        });
        found
            .map(|(_, _, kind)| *kind)
            .ok_or_else(|| self.unexpected())
    }

    fn granted_objects(&mut self) -> Result<(GrantedKind, GrantedObjects)> {
        if self.eat(K::All) {
            let kind = self.plural_kind(&[K::Schemas, K::Types])?;
            self.expect_all(&[K::In, K::Schema])?;
            return Ok((
                kind,
                GrantedObjects::AllInSchemas(self.list(Self::column_id)?),
            ));
        }
        if self.eat(K::Foreign) {
            let kind = match self.eat(K::Server) {
                true => GrantedKind::Server,
                false => self
                    .expect_all(&[K::Data, K::Wrapper])
                    .map(|()| GrantedKind::Wrapper)?,
            };
            return Ok((kind, GrantedObjects::Named(self.qualified_names()?)));
        }
        // A table may have the name of a kind.
        let is_name = self.is(1, K::To)
            || self.is(1, K::From)
            || self.is(1, Symbol::Comma)
            || self.is(1, Symbol::Dot);
        if !is_name && self.at_any(&[K::Large, K::Parameter, K::Tablespace]) {
            let what = self.token_text(self.peek()).to_ascii_uppercase();
            return Err(Error::unsupported(format!("GRANT on {what}")));
        }
        let found = KINDS.iter().find(|(word, ..)| !is_name && self.eat(*word));
        let kind = found.map_or(GrantedKind::Table, |(_, _, kind)| *kind);
        let routine = match kind {
            GrantedKind::Function => Some(RoutineKind::Function),
            GrantedKind::Procedure => Some(RoutineKind::Procedure),
            GrantedKind::Routine => None,
            _ => return Ok((kind, GrantedObjects::Named(self.qualified_names()?))),
        };
        Ok((
            kind,
            GrantedObjects::Routines(self.list(|p| p.routine_name(routine))?),
        ))
    }
}
