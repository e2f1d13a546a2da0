//! The parser's cursor with the variables in reach, and how SQL is cut out of a body.

use super::{
    Access, Declared, Fragment, FragmentId, Header, Program, RESULT, Reference, Step, Target,
    Variable, VariableId,
};
use crate::Statement;
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind, tokenize};
use crate::names::{folded, folded_token};
use crate::parser::{MAX_DEPTH, Parser};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use types::{Error, Result, SqlState};

pub(super) struct Reader<'t> {
    parser: Parser<'t>,
    pub program: Program,
    /// The routine, then the blocks and loops that are open.
    pub scopes: Vec<Scope>,
    parameters: usize,
    depth: usize,
    /// A byte of the text, and its line.
    counted: (usize, u32),
}

#[derive(Default)]
pub(super) struct Scope {
    pub label: Option<String>,
    pub is_loop: bool,
    pub names: BTreeMap<String, VariableId>,
}

impl<'t> Deref for Reader<'t> {
    type Target = Parser<'t>;

    fn deref(&self) -> &Parser<'t> {
        &self.parser
    }
}

impl DerefMut for Reader<'_> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.parser
    }
}

impl<'t> Reader<'t> {
    pub fn read(
        text: &'t str,
        header: &Header<'_>,
        body: impl FnOnce(&mut Self) -> Result<Vec<Step>>,
    ) -> Result<Program> {
        let mut reader = Reader {
            parser: Parser::new(text)?,
            program: Program::default(),
            scopes: Vec::new(),
            parameters: header.parameters,
            depth: 0,
            counted: (0, 1),
        };
        reader.open_scope(Some(header.name.to_string()), false);
        for name in header.variables {
            reader.add_variable(name, Declared::Given);
        }
        match body(&mut reader).and_then(|steps| reader.expect_end().map(|()| steps)) {
            Ok(steps) => Ok(Program {
                steps,
                ..reader.program
            }),
            Err(mut error) => {
                // A client would look for it in its own statement.
                error.fields.position = None;
                Err(error.context(format!(
                    "compilation of function \"{}\" near line {}",
                    header.name,
                    reader.line()
                )))
            }
        }
    }

    /// Of the next token.
    pub fn line(&mut self) -> u32 {
        let (from, line) = self.counted;
        let to = self.peek().start().max(from);
        self.counted = (to, line + self.text[from..to].matches('\n').count() as u32);
        self.counted.1
    }

    #[recursive::recursive]
    pub fn deeper<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth >= MAX_DEPTH {
            return Err(Error::new(
                SqlState::STATEMENT_TOO_COMPLEX,
                "stack depth limit exceeded",
            ));
        }
        self.count_operand()?;
        self.depth += 1;
        let read = read(self);
        self.depth -= 1;
        read
    }

    /// Takes a word or an operator.
    pub fn eat_text(&mut self, text: &str) -> bool {
        let found = self.token_text(self.peek()).eq_ignore_ascii_case(text);
        if found {
            self.next();
        }
        found
    }

    pub fn expect_text(&mut self, text: &str) -> Result<()> {
        match self.eat_text(text) {
            true => Ok(()),
            false => Err(self.unexpected()),
        }
    }

    pub fn expect_assignment(&mut self) -> Result<()> {
        match self.eat(Symbol::ColonEqual) {
            true => Ok(()),
            false => self.expect_text("="),
        }
    }

    pub fn name(&mut self) -> Result<String> {
        Ok(folded(&self.label()?))
    }

    pub fn separated<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(Symbol::Comma) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    // ---- variables --------------------------------------------------------------------------

    /// Returns its level.
    pub fn open_scope(&mut self, label: Option<String>, is_loop: bool) -> usize {
        self.scopes.push(Scope {
            label,
            is_loop,
            ..Scope::default()
        });
        self.scopes.len() - 1
    }

    pub fn innermost(&mut self) -> &mut Scope {
        self.scopes
            .last_mut()
            .expect("the routine's own scope stays open")
    }

    pub fn add_variable(&mut self, name: &str, declared: Declared) -> VariableId {
        let id = self.program.variables.len();
        self.program.variables.push(Variable {
            name: name.to_string(),
            declared,
            constant: false,
            not_null: false,
            default: None,
            is_read: false,
            cursor: None,
        });
        self.innermost().names.insert(name.to_string(), id);
        id
    }

    /// The variable that a dotted name begins with, and how many of its parts name it.
    pub fn find(&self, path: &[String]) -> Option<(VariableId, usize)> {
        self.scopes.iter().rev().find_map(|scope| match path {
            [label, name, ..]
                if scope.label.as_ref() == Some(label) && scope.names.contains_key(name) =>
            {
                Some((scope.names[name], 2))
            }
            _ => Some((*scope.names.get(path.first()?)?, 1)),
        })
    }

    /// The variable that comes next, and how many tokens name it.
    pub fn peek_variable(&self) -> Option<(VariableId, usize)> {
        if self.at(TokenKind::Parameter) {
            let number: usize = self.token_text(self.peek())[1..].parse().ok()?;
            if number == 0 {
                return self.find(&[RESULT.into()]);
            }
            return (1..=self.parameters)
                .contains(&number)
                .then(|| (number - 1, 1));
        }
        let mut path = vec![folded_token(self.peek(), self.text)?];
        if self.is(1, Symbol::Dot) {
            path.extend(folded_token(self.peek_at(2), self.text));
        }
        self.find(&path)
            .map(|(variable, parts)| (variable, 2 * parts - 1))
    }

    pub fn variable(&mut self) -> Result<VariableId> {
        let Some((variable, tokens)) = self.peek_variable() else {
            return Err(Error::syntax(format!(
                "\"{}\" is not a known variable",
                self.name()?
            )));
        };
        for _ in 0..tokens {
            self.next();
        }
        Ok(variable)
    }

    pub fn target(&mut self) -> Result<Target> {
        let mut target = Target::from(self.variable()?);
        let Variable { name, constant, .. } = &self.program.variables[target.variable];
        if *constant {
            return Err(Error::new(
                SqlState::ERROR_IN_ASSIGNMENT,
                format!("variable \"{name}\" is declared CONSTANT"),
            ));
        }
        loop {
            if self.eat(Symbol::Dot) {
                target.path.push(Access::Field(self.name()?));
            } else if self.eat(Symbol::LeftBracket) {
                target.path.push(self.subscript_or_slice()?);
                self.expect(Symbol::RightBracket)?;
            } else {
                self.program.targets.push(target.clone());
                return Ok(target);
            }
        }
    }

    fn subscript_or_slice(&mut self) -> Result<Access> {
        let mut lower = None;
        if !self.eat(Symbol::Colon) {
            let first = self.expression_until(&[":"])?;
            if !self.eat(Symbol::Colon) {
                return Ok(Access::Subscript(first));
            }
            lower = Some(first);
        }
        let upper = match self.at(Symbol::RightBracket) {
            true => None,
            false => Some(self.expression_until(&[])?),
        };
        Ok(Access::Slice([lower, upper]))
    }

    // ---- SQL --------------------------------------------------------------------------------

    /// The text up to a semicolon, a closing bracket or one of `ends`, outside of brackets, CASE and BEGIN ATOMIC.
    pub fn text_until(&mut self, ends: &[&str]) -> Result<&'t str> {
        self.text_within(&mut 0, ends, false)
    }

    /// The same from within so many `brackets`, and on return those that are open. `finds_into`: it ends at INTO also within them.
    pub fn text_within(
        &mut self,
        brackets: &mut u32,
        ends: &[&str],
        finds_into: bool,
    ) -> Result<&'t str> {
        let first = self.peek();
        let (mut cases, mut is_label) = (0, false);
        // The actions of a rule and the body of a routine have semicolons of their own.
        let kind = if self.is(1, K::Or) { 3 } else { 1 };
        let is_definition = self.at(K::Create)
            && [K::Rule, K::Function, K::Procedure]
                .into_iter()
                .any(|it| self.is(kind, it));
        loop {
            let token = self.peek();
            let is_end = |end: &&str| self.token_text(token).eq_ignore_ascii_case(end);
            match token.kind {
                TokenKind::Broken => return Err(self.unexpected()),
                TokenKind::Symbol(Symbol::Semicolon) if is_definition && *brackets + cases > 0 => {}
                TokenKind::End | TokenKind::Symbol(Symbol::Semicolon) => break,
                TokenKind::Symbol(Symbol::LeftParen | Symbol::LeftBracket) => *brackets += 1,
                TokenKind::Symbol(Symbol::RightParen | Symbol::RightBracket) if *brackets == 0 => {
                    break;
                }
                TokenKind::Symbol(Symbol::RightParen | Symbol::RightBracket) => *brackets -= 1,
                TokenKind::Keyword(K::Into) if finds_into && !is_label && !is_definition => break,
                _ if *brackets > 0 || is_label => {}
                TokenKind::Keyword(K::Case) => cases += 1,
                TokenKind::Keyword(K::Begin) if is_definition && self.is(1, K::Atomic) => {
                    cases += 1
                }
                TokenKind::Keyword(K::End) if cases > 0 => cases -= 1,
                _ if cases == 0 && ends.iter().any(is_end) => break,
                _ => {}
            }
            is_label =
                self.at(Symbol::Dot) || self.at(K::As) || self.at(K::Insert) || self.at(K::Merge);
            self.next();
        }
        Ok(self.text_from(first))
    }

    pub fn expression_until(&mut self, ends: &[&str]) -> Result<FragmentId> {
        let text = self.text_until(ends)?;
        self.fragment(text, true)
    }

    pub fn fragment(&mut self, text: &str, is_expression: bool) -> Result<FragmentId> {
        if text.is_empty() {
            return Err(self.error_at(self.peek(), "missing expression"));
        }
        let parsed = match is_expression {
            true => Statement::parse(&format!("SELECT {text}")),
            false => Statement::parse(text),
        };
        let statement = match parsed {
            // Programs have branches for features that they do not use.
            Err(refusal) if refusal.state == SqlState::FEATURE_NOT_SUPPORTED => {
                Statement::Refused(refusal)
            }
            parsed => parsed?,
        };
        let references = match statement.takes_parameters() {
            true => self.references(text)?,
            false => Vec::new(),
        };
        for reference in &references {
            self.program.variables[reference.variable].is_read = true;
        }
        self.program.fragments.push(Fragment {
            text: text.to_string(),
            is_expression,
            statement,
            references,
        });
        Ok(self.program.fragments.len() - 1)
    }

    /// The parameters up to the highest `$n` of a text, then each of its names that is a variable's.
    fn references(&self, text: &str) -> Result<Vec<Reference>> {
        let mut highest = 0;
        let mut paths = BTreeSet::new();
        let mut tokens = tokenize(text)?.into_iter().peekable();
        while let Some(token) = tokens.next() {
            if token.text(text) == RESULT && self.find(&[RESULT.into()]).is_some() {
                return Err(Error::unsupported("the variable $0 in an expression")
                    .hint("Give it a name with ALIAS FOR $0."));
            }
            if token.kind == TokenKind::Parameter {
                highest = highest.max(token.text(text)[1..].parse().unwrap_or(usize::MAX));
            }
            let mut path = Vec::from_iter(folded_token(token, text));
            while tokens
                .next_if(|next| next.kind == TokenKind::Symbol(Symbol::Dot))
                .is_some()
            {
                let part = tokens.next().filter(|_| !path.is_empty());
                path.extend(part.and_then(|part| folded_token(part, text)));
            }
            paths.insert(path);
        }
        if highest > self.parameters {
            return Err(Error::new(
                SqlState::UNDEFINED_PARAMETER,
                format!("there is no parameter ${highest}"),
            ));
        }
        let numbered = (0..highest).map(|variable| Reference {
            path: Vec::new(),
            variable,
            field: None,
        });
        let named = paths.into_iter().filter_map(|path| {
            let (variable, parts) = self.find(&path)?;
            let field = path.get(parts).cloned();
            (path.len() <= parts + 1).then_some(Reference {
                path,
                variable,
                field,
            })
        });
        Ok(numbered.chain(named).collect())
    }
}
