//! Rules of tables and views (manual, chapter 39). They are defined by `ddl::rule` and applied by `dml::rules`.

use super::Catalog;
use super::descriptor::{ObjectId, View};
use super::lookups::Key;
use super::routines::Enabled;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use types::routine::Event;

/// What is done beside or in place of an INSERT, UPDATE or DELETE.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rule {
    pub oid: ObjectId,
    pub name: String,
    pub event: Event,
    pub is_instead: bool,
    /// SQL text of its condition. Here and in the actions, relations are qualified by their schemas.
    pub when: Option<String>,
    /// SQL text of each action.
    pub body: Vec<String>,
    /// Tables and views that the texts name.
    pub depends_on: Vec<ObjectId>,
    #[serde(rename = "is_enabled", with = "Switch")]
    pub enabled: Enabled,
    pub comment: Option<String>,
}

/// How [`Rule::enabled`] is stored. Earlier builds know only the first form.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Switch {
    IsOn(bool),
    ByRole(Enabled),
}

impl Switch {
    fn serialize<S: Serializer>(enabled: &Enabled, to: S) -> Result<S::Ok, S::Error> {
        let stored = match enabled {
            Enabled::Origin | Enabled::Never => Switch::IsOn(enabled.holds(false)),
            Enabled::Replica | Enabled::Always => Switch::ByRole(*enabled),
        };
        Serialize::serialize(&stored, to)
    }

    fn deserialize<'d, D: Deserializer<'d>>(from: D) -> Result<Enabled, D::Error> {
        Ok(match Deserialize::deserialize(from)? {
            Switch::IsOn(true) => Enabled::Origin,
            Switch::IsOn(false) => Enabled::Never,
            Switch::ByRole(enabled) => enabled,
        })
    }
}

impl Rule {
    /// `is_replica`: what `session_replication_role` says.
    pub fn is_for(&self, event: Event, is_replica: bool) -> bool {
        self.enabled.holds(is_replica) && self.event == event
    }

    /// Nothing is left of a statement that it is for.
    pub fn replaces(&self) -> bool {
        self.is_instead && self.when.is_none()
    }
}

impl View {
    /// A trigger or a rule does what such a statement asks, so that it does not go to the relation below.
    pub fn carries_out(&self, event: Event, is_replica: bool) -> bool {
        self.has_instead_of(event)
            || self
                .rules
                .iter()
                .any(|it| it.is_for(event, is_replica) && it.replaces())
    }
}

impl Catalog {
    /// The rules of a database, each with its table or view.
    pub fn rules(&self, database: ObjectId) -> impl Iterator<Item = (ObjectId, &Rule)> {
        let key = Key::Rules(database);
        let tables = self.tables_under(key).map(|it| (it.oid, &it.rules));
        let views = self.look_up(key).filter_map(|it| self.view(it));
        let views = views.map(|it| (it.oid, &it.rules));
        (tables.chain(views)).flat_map(|(oid, all)| all.iter().map(move |it| (oid, it)))
    }
}
