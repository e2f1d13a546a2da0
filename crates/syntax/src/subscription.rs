//! CREATE, ALTER and DROP SUBSCRIPTION.

use crate::keywords::Keyword as K;
use crate::names::folded;
use crate::parser::Parser;
use types::Result;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscriptionStatement {
    pub name: String,
    pub action: Action,
    /// Those behind WITH, SET or SKIP.
    pub options: Vec<(String, Option<String>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Create {
        connection: String,
        publications: Vec<String>,
    },
    Alter(Alteration),
    RefreshSequences,
    Drop {
        if_exists: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Alteration {
    Connection(String),
    SetPublications(Vec<String>),
    AddPublications(Vec<String>),
    DropPublications(Vec<String>),
    Refresh,
    Enable(bool),
    Set,
    Skip,
    /// `None`: the current role.
    Owner(Option<String>),
    Rename(String),
}

impl SubscriptionStatement {
    /// Its command tag.
    pub fn command(&self) -> &'static str {
        match self.action {
            Action::Create { .. } => "CREATE SUBSCRIPTION",
            Action::Alter(_) | Action::RefreshSequences => "ALTER SUBSCRIPTION",
            Action::Drop { .. } => "DROP SUBSCRIPTION",
        }
    }
}

impl Parser<'_> {
    pub(crate) fn subscription_statement(&mut self) -> Result<Option<SubscriptionStatement>> {
        let mut verbs = [K::Create, K::Alter, K::Drop].into_iter();
        let Some(verb) = verbs.find(|verb| self.eat_all(&[*verb, K::Subscription])) else {
            return Ok(None);
        };
        let if_exists = verb == K::Drop && self.eat_all(&[K::If, K::Exists]);
        let name = folded(&self.column_id()?);
        let action = match verb {
            K::Create => {
                self.expect(K::Connection)?;
                Action::Create {
                    connection: self.string()?,
                    publications: self.subscribed_publications()?,
                }
            }
            K::Alter if self.eat_all(&[K::Refresh, K::Sequences]) => Action::RefreshSequences,
            K::Alter => Action::Alter(self.subscription_alteration()?),
            _ => {
                self.eat_any(&[K::Cascade, K::Restrict]);
                Action::Drop { if_exists }
            }
        };
        let has_options = matches!(action, Action::Alter(Alteration::Set | Alteration::Skip))
            || self.eat(K::With);
        let options = has_options.then(|| self.plain_options()).transpose()?;
        Ok(Some(SubscriptionStatement {
            name,
            action,
            options: options.unwrap_or_default(),
        }))
    }

    fn subscription_alteration(&mut self) -> Result<Alteration> {
        Ok(if self.eat(K::Connection) {
            Alteration::Connection(self.string()?)
        } else if self.eat(K::Set) {
            match self.at(K::Publication) {
                true => Alteration::SetPublications(self.subscribed_publications()?),
                false => Alteration::Set,
            }
        } else if self.eat(K::Add) {
            Alteration::AddPublications(self.subscribed_publications()?)
        } else if self.eat(K::Drop) {
            Alteration::DropPublications(self.subscribed_publications()?)
        } else if self.eat(K::Refresh) {
            self.expect(K::Publication)?;
            Alteration::Refresh
        } else if let Some(word) = self.eat_any(&[K::Enable, K::Disable]) {
            Alteration::Enable(word == K::Enable)
        } else if self.eat(K::Skip) {
            Alteration::Skip
        } else if self.eat_all(&[K::Owner, K::To]) {
            match self.eat_any(&[K::CurrentUser, K::CurrentRole, K::SessionUser]) {
                Some(_) => Alteration::Owner(None),
                None => Alteration::Owner(Some(folded(&self.role()?))),
            }
        } else {
            self.expect_all(&[K::Rename, K::To])?;
            Alteration::Rename(folded(&self.column_id()?))
        })
    }

    fn subscribed_publications(&mut self) -> Result<Vec<String>> {
        self.expect(K::Publication)?;
        self.list(|parser| Ok(folded(&parser.column_id()?)))
    }
}
