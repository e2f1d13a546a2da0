//! Types that users made: how names and object ids find them, and the copies of them in other descriptors.

use super::Catalog;
use super::descriptor::*;
use super::lookups::Key;
use super::row_types::{
    DERIVED_ID_STEP, built_in_row_type, relation_of_rows, row_type_of_catalog, row_type_oid,
};
use crate::context::ExprSettings;
use std::sync::Arc;
use types::SqlType;

impl Catalog {
    pub fn named_type(&self, oid: ObjectId) -> Option<&Arc<NamedType>> {
        self.types.get(&oid)
    }

    pub fn named_types(&self, database: ObjectId) -> impl Iterator<Item = &Arc<NamedType>> {
        self.types
            .values()
            .filter(move |named| named.database == database)
    }

    pub fn type_in(&self, schema: ObjectId, name: &str) -> Option<&Arc<NamedType>> {
        self.look_up(Key::name(schema, name))
            .filter_map(|it| self.named_type(it))
            .find(|it| it.name == name)
    }

    /// Finds a type that a user made, or a row type, by an optionally qualified name along the search path.
    pub fn resolve_type(
        &self,
        database: ObjectId,
        search_path: &[String],
        schema: Option<&str>,
        name: &str,
    ) -> Option<Arc<NamedType>> {
        if let Some(extension) = self.extension_with_type(database, name)
            && self.reaches(extension, search_path, schema)
            && let Some(found) = extension.type_named(name)
        {
            return Some(found);
        }
        let within = |schema: &str| {
            let schema = self.qualifying_schema(database, search_path, schema)?.oid;
            let own = self.type_in(schema, name).cloned();
            own.or_else(|| self.relation_in(schema, name)?.named_type())
        };
        match schema {
            Some(schema) => within(schema),
            None => search_path.iter().find_map(|schema| within(schema)),
        }
    }

    /// The same for the name of a value's type, which may be an array's: `mood`, `_mood`.
    pub fn resolve_sql_type(
        &self,
        database: ObjectId,
        search_path: &[String],
        schema: Option<&str>,
        name: &str,
    ) -> Option<SqlType> {
        let find = |name: &str| match self.resolve_type(database, search_path, schema, name) {
            Some(found) => Some(found.sql_type.clone()),
            None => row_type_of_catalog(schema, name),
        };
        find(name).or_else(|| find(name.strip_prefix('_')?).map(SqlType::array_of))
    }

    /// The type with this object id and modifier, built in or not.
    pub fn sql_type(&self, oid: u32, modifier: i32) -> Option<SqlType> {
        if let Some(built_in) = SqlType::from_oid_typmod(oid, modifier) {
            return Some(built_in);
        }
        let Some((named, is_array)) = self.user_type(oid) else {
            return built_in_row_type(oid);
        };
        let own = named.sql_type.clone();
        Some(if is_array {
            SqlType::array_of(own)
        } else {
            own
        })
    }

    /// The type that a user made which has this object id, and whether the id is that of its arrays.
    fn user_type(&self, oid: u32) -> Option<(Arc<NamedType>, bool)> {
        if oid < super::descriptor::FIRST_USER_OBJECT_ID {
            return None;
        }
        if let Some(named) = self.any_type(oid) {
            return Some((named, false));
        }
        let of_rows = oid
            .checked_sub(2 * DERIVED_ID_STEP)
            .and_then(|oid| self.relation(oid)?.named_type());
        let element = of_rows.or_else(|| {
            self.types
                .values()
                .find(|named| named.type_oids().1 == oid)
                .cloned()
        });
        Some((element?, true))
    }

    /// What a row of `pg_type` outside of `pg_catalog` stands for, and whether it is the array of that.
    pub fn listed_type(&self, settings: &ExprSettings, oid: u32) -> Option<(Arc<NamedType>, bool)> {
        self.listed_in(
            self.database_by_name(&settings.database)
                .map_or(0, |own| own.oid),
            oid,
        )
    }

    pub(crate) fn listed_in(&self, database: ObjectId, oid: u32) -> Option<(Arc<NamedType>, bool)> {
        self.user_type(oid).or_else(|| {
            let mut types = self.extension_of_type(database, oid)?.types();
            let named = types.find(|it| <[u32; 2]>::from(it.type_oids()).contains(&oid))?;
            let is_array = named.sql_type.oid() != oid;
            Some((named, is_array))
        })
    }

    /// What `format_type` shows for such a row.
    pub fn listed_type_name(&self, settings: &ExprSettings, oid: u32) -> Option<String> {
        self.modified_type_name(settings, oid, -1)
    }

    /// The same with a modifier, if it is an extension's type that takes one.
    pub fn modified_type_name(
        &self,
        settings: &ExprSettings,
        oid: u32,
        modifier: i32,
    ) -> Option<String> {
        let (named, is_array) = self.listed_type(settings, oid)?;
        let mut name = self.type_name(&settings.search_path, &named);
        if SqlType::from_oid_typmod(oid, modifier).is_some_and(|own| own.typmod() != -1) {
            name += &format!("({modifier})");
        }
        Some(name + if is_array { "[]" } else { "" })
    }

    /// A type's name, with its schema if the search path does not find it, and quoted where SQL needs it.
    pub fn type_name(&self, search_path: &[String], named: &NamedType) -> String {
        let name = crate::ddl::quote_ident(&named.name);
        let visible = self
            .resolve_type(named.database, search_path, None, &named.name)
            .is_some_and(|found| found.oid == named.oid);
        match self.schema(named.schema).filter(|_| !visible) {
            Some(schema) => format!("{}.{name}", crate::ddl::quote_ident(&schema.name)),
            None => name,
        }
    }

    /// Gives a descriptor that comes in the types as they are now; a type that comes in is given to those that
    /// are here.
    pub(super) fn renew_types(&mut self, descriptor: &mut Descriptor) {
        match descriptor {
            Descriptor::Table(table) => {
                for sql_type in table.types_mut() {
                    self.renewed(sql_type);
                }
                let columns = table.live_columns();
                self.column_types
                    .extend(columns.filter_map(|(_, it)| relation_of_rows(&it.sql_type)));
                self.renew_row_type(table.oid, || SqlType::Composite(table.row_type()));
            }
            Descriptor::View(view) => {
                for (_, sql_type) in &mut view.columns {
                    self.renewed(sql_type);
                }
                // The types of views that have each other's rows would grow with each change.
                let own = row_type_oid(view.oid);
                if !view.columns.iter().any(|(_, it)| it.contains(own)) {
                    self.renew_row_type(view.oid, || SqlType::Composite(view.row_type()));
                }
            }
            Descriptor::Type(named) => {
                named
                    .inner_types_mut()
                    .into_iter()
                    .for_each(|own| self.renewed(own));
                let parts = named.parts();
                self.column_types
                    .extend(parts.filter_map(|it| relation_of_rows(&it.sql_type)));
                self.renew_in_types(named.oid, &named.sql_type);
                if named.sql_type.oid() == named.oid {
                    self.renew_in_relations(&named.sql_type);
                }
            }
            _ => {}
        }
    }

    fn renew_row_type(&mut self, relation: ObjectId, row_type: impl FnOnce() -> SqlType) {
        if self.may_be_column_type(relation) {
            let row = row_type();
            self.renew_in_types(row.oid(), &row);
            self.renew_in_relations(&row);
        } else if self.is_view_column_type(relation) {
            self.renew_in_views(&row_type());
        }
    }

    fn renew_in_types(&mut self, oid: ObjectId, new: &SqlType) {
        self.types.update(
            |other| other.sql_type.contains(oid),
            |other| {
                let types = other.inner_types_mut();
                types.into_iter().for_each(|own| renew(own, new));
            },
        );
    }

    fn renew_in_relations(&mut self, new: &SqlType) {
        let uses = |sql_type: &SqlType| sql_type.contains(new.oid());
        self.tables.update(
            |table| table.types().any(uses),
            |table| table.types_mut().into_iter().for_each(|it| renew(it, new)),
        );
        self.renew_in_views(new);
    }

    fn renew_in_views(&mut self, new: &SqlType) {
        self.views.update(
            |view| view.columns.iter().any(|(_, it)| it.contains(new.oid())),
            |view| view.columns.iter_mut().for_each(|(_, it)| renew(it, new)),
        );
    }

    /// Brings a copy of a type up to date.
    pub fn renewed(&self, sql_type: &mut SqlType) {
        if let Some(named) = sql_type.user_type().and_then(|oid| self.any_type(oid)) {
            renew(sql_type, &named.sql_type);
        }
    }
}

/// Puts the newest state of a type in place of an older one; other types stay.
pub(crate) fn renew(old: &mut SqlType, new: &SqlType) {
    match old {
        SqlType::Array(element) => renew(element, new),
        _ if old.user_type().is_some() && old.user_type() == new.user_type() => *old = new.clone(),
        SqlType::Composite(own) => own.field_types_mut().for_each(|field| renew(field, new)),
        _ => {}
    }
}

impl Table {
    /// Of its columns and of the expressions of its indexes and its partition key.
    pub fn types(&self) -> impl Iterator<Item = &SqlType> {
        let columns = self.columns.iter().map(|column| &column.sql_type);
        let keys = self.indexes.iter().flat_map(|index| &index.columns);
        let parts = self.partitioning.iter().flat_map(|it| &it.keys);
        let keys = keys.map(|it| &it.key).chain(parts);
        columns.chain(keys.filter_map(|key| match key {
            IndexKey::Expression(_, sql_type) => Some(sql_type),
            IndexKey::Column(_) => None,
        }))
    }

    /// The SQL texts of its defaults, generated columns, checks and indexes, each with the type of its value.
    pub fn expressions(&self) -> Vec<(&String, &SqlType)> {
        let mut all = Vec::new();
        for column in &self.columns {
            all.extend(
                column
                    .default
                    .iter()
                    .chain(&column.generated)
                    .map(|text| (text, &column.sql_type)),
            );
        }
        all.extend(
            self.checks
                .iter()
                .map(|check| (&check.expression, &SqlType::Bool)),
        );
        for index in &self.indexes {
            all.extend(index.predicate.iter().map(|text| (text, &SqlType::Bool)));
            for column in &index.columns {
                if let IndexKey::Expression(text, sql_type) = &column.key {
                    all.push((text, sql_type));
                }
            }
        }
        all
    }

    /// [`Table::types`], and those of what the table becomes.
    pub fn types_mut(&mut self) -> Vec<&mut SqlType> {
        let columns = self.columns.iter_mut().map(|column| &mut column.sql_type);
        let keys = self.indexes.iter_mut().flat_map(|index| &mut index.columns);
        let parts = self.partitioning.iter_mut().flat_map(|it| &mut it.keys);
        let keys = keys.map(|it| &mut it.key).chain(parts);
        let keys = keys.filter_map(|key| match key {
            IndexKey::Expression(_, sql_type) => Some(sql_type),
            IndexKey::Column(_) => None,
        });
        let mut all: Vec<&mut SqlType> = columns.chain(keys).collect();
        if let Some(next) = &mut self.successor {
            all.append(&mut next.types_mut());
        }
        all
    }
}

impl NamedType {
    /// The copies of other types in it.
    fn inner_types_mut(&mut self) -> Vec<&mut SqlType> {
        let attributes = self
            .attributes
            .iter_mut()
            .map(|column| &mut column.sql_type);
        match (&self.domain, &mut self.sql_type) {
            (Some(_), base) => vec![base],
            (None, SqlType::Composite(own)) => attributes.chain(own.field_types_mut()).collect(),
            _ => Vec::new(),
        }
    }
}
