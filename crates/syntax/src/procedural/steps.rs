//! The statements of PL/pgSQL.

use super::reader::Reader;
use super::{Access, Action, Declared, FragmentId, Into, Item, Over, Raise, Sql, Step, Target};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::{Statement, folded};
use sqlparser::ast::{DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments};
use types::{Error, Result};

/// Each item, its name in GET DIAGNOSTICS, and its name in RAISE.
const ITEMS: &[(Item, &str, &str)] = &[
    (Item::RowCount, "row_count", ""),
    (Item::CallStack, "pg_context", ""),
    (Item::RoutineOid, "pg_routine_oid", ""),
    (Item::Code, "returned_sqlstate", "errcode"),
    (Item::Message, "message_text", "message"),
    (Item::Detail, "pg_exception_detail", "detail"),
    (Item::Hint, "pg_exception_hint", "hint"),
    (Item::Context, "pg_exception_context", ""),
    (Item::Column, "column_name", "column"),
    (Item::Constraint, "constraint_name", "constraint"),
    (Item::DataType, "pg_datatype_name", "datatype"),
    (Item::Table, "table_name", "table"),
    (Item::Schema, "schema_name", "schema"),
];

impl Reader<'_> {
    /// Up to the word that ends a block, a loop or a branch.
    pub fn steps(&mut self) -> Result<Vec<Step>> {
        const ENDS: [&str; 6] = ["end", "else", "elsif", "elseif", "when", "exception"];
        let mut steps = Vec::new();
        while self.at_assignment() || !ENDS.iter().any(|end| self.at_word(end)) {
            if !self.eat(K::Null) {
                let label = self.block_label()?;
                let line = self.line();
                let action = self.deeper(|reader| reader.action(label))?;
                steps.push(Step { line, action });
            }
            self.expect(Symbol::Semicolon)?;
        }
        Ok(steps)
    }

    fn at_assignment(&self) -> bool {
        [
            Symbol::ColonEqual,
            Symbol::Equal,
            Symbol::LeftBracket,
            Symbol::Dot,
        ]
        .iter()
        .any(|next| self.is(1, *next))
    }

    fn action(&mut self, label: Option<String>) -> Result<Action> {
        if self.at_assignment() {
            let target = self.target()?;
            self.expect_assignment()?;
            return Ok(Action::Assign(target, self.expression_until(&[])?));
        }
        if self.at_any(&[K::Declare, K::Begin]) {
            return self.block(label);
        }
        if ["loop", "while", "for", "foreach"]
            .iter()
            .any(|word| self.at_word(word))
        {
            return self.loop_step(label);
        }
        if label.is_some() || self.at_end() {
            return Err(self.unexpected());
        }
        let first = self.next();
        Ok(match self.token_text(first).to_ascii_lowercase().as_str() {
            "if" => self.if_step()?,
            "case" => self.case_step()?,
            word @ ("exit" | "continue") => self.leave(word == "continue")?,
            "return" if self.peek_variable().is_some() && self.is(1, Symbol::Semicolon) => {
                Action::Return(self.last_expression()?)
            }
            "return" if self.eat(K::Next) => Action::ReturnNext(self.last_expression()?),
            "return" if self.eat_word("query") => Action::ReturnQuery(self.sql_until(&[])?),
            "return" => Action::Return(self.last_expression()?),
            "raise" if self.at(Symbol::Semicolon) => Action::RaiseAgain,
            "raise" => Action::Raise(self.raise()?),
            "assert" => {
                let condition = self.expression_until(&[","])?;
                self.eat(Symbol::Comma);
                Action::Assert {
                    condition,
                    message: self.last_expression()?,
                }
            }
            "perform" => {
                let text = format!("SELECT {}", self.text_until(&[])?);
                Action::Perform(self.fragment(&text, false)?)
            }
            "execute" => {
                let text = self.expression_until(&["into", "using"])?;
                let (before, using, after) = (
                    self.destination()?,
                    self.using("into")?,
                    self.destination()?,
                );
                Action::Run {
                    sql: Sql::Dynamic { text, using },
                    into: before.or(after),
                }
            }
            "get" => self.diagnostics()?,
            "open" => Action::Open(self.open()?),
            word @ ("fetch" | "move") => self.fetch_step(word == "move")?,
            "close" => Action::Close(self.variable()?),
            word @ ("commit" | "rollback") => {
                self.eat_all(&[K::And, K::No, K::Chain]);
                Action::EndTransaction {
                    commits: word == "commit",
                    chain: self.eat_all(&[K::And, K::Chain]),
                }
            }
            _ => {
                self.back_to(first.start());
                self.sql_step()?
            }
        })
    }

    fn last_expression(&mut self) -> Result<Option<FragmentId>> {
        (!self.at(Symbol::Semicolon))
            .then(|| self.expression_until(&[]))
            .transpose()
    }

    /// A statement of SQL, with INTO anywhere in it.
    fn sql_step(&mut self) -> Result<Action> {
        let mut brackets = 0;
        let before = self.text_within(&mut brackets, &[], true)?;
        let mut into = self.destination()?;
        let text = format!("{before} {}", self.text_within(&mut brackets, &[], false)?);
        let id = self.fragment(text.trim_end(), false)?;
        if let Some(into) = &mut into {
            let statement = &mut self.program.fragments[id].statement;
            if statement.limit_to(1 + u8::from(into.strict)) && !into.strict {
                let second = self.fragment(text.trim_end(), false)?;
                self.program.fragments[second].statement.limit_to(2);
                into.with_second_row = Some(Sql::Static(second));
            }
        }
        if let Statement::Call(call) = &self.program.fragments[id].statement
            && let FunctionArguments::List(list) = &call.args
        {
            let targets = Vec::from_iter(list.args.iter().map(|it| self.argument_target(it)));
            self.program
                .targets
                .extend(targets.iter().flatten().cloned());
            return Ok(Action::Call { call: id, targets });
        }
        Ok(Action::Run {
            sql: Sql::Static(id),
            into,
        })
    }

    fn argument_target(&self, argument: &FunctionArg) -> Option<Target> {
        let (FunctionArg::Unnamed(arg)
        | FunctionArg::Named { arg, .. }
        | FunctionArg::ExprNamed { arg, .. }) = argument;
        let path: Vec<String> = match arg {
            FunctionArgExpr::Expr(Expr::Identifier(name)) => vec![folded(name)],
            FunctionArgExpr::Expr(Expr::CompoundIdentifier(parts)) => {
                parts.iter().map(folded).collect()
            }
            _ => return None,
        };
        let (variable, parts) = self.find(&path)?;
        let path = path.into_iter().skip(parts).map(Access::Field).collect();
        (!self.program.variables[variable].constant).then_some(Target { variable, path })
    }

    fn destination(&mut self) -> Result<Option<Into>> {
        if !self.eat(K::Into) {
            return Ok(None);
        }
        let strict = self.eat(K::Strict);
        Ok(Some(Into {
            targets: self.separated(Self::target)?,
            strict,
            with_second_row: None,
        }))
    }

    fn using(&mut self, end: &str) -> Result<Vec<FragmentId>> {
        match self.eat(K::Using) {
            true => self.separated(|reader| reader.expression_until(&[",", end])),
            false => Ok(Vec::new()),
        }
    }

    /// A query, or `EXECUTE text USING …`.
    pub fn sql_until(&mut self, ends: &[&str]) -> Result<Sql> {
        if self.eat(K::Execute) {
            let text = self.expression_until(&["using", "loop"])?;
            return Ok(Sql::Dynamic {
                text,
                using: self.using("loop")?,
            });
        }
        let text = self.text_until(ends)?;
        self.fragment(text, false).map(Sql::Static)
    }

    fn if_step(&mut self) -> Result<Action> {
        let mut branches = Vec::new();
        while branches.is_empty() || self.eat_word("elsif") || self.eat_word("elseif") {
            let condition = self.expression_until(&["then"])?;
            self.expect(K::Then)?;
            branches.push((condition, self.steps()?));
        }
        self.eat(K::Else);
        let otherwise = self.steps()?;
        self.expect_all(&[K::End, K::If])?;
        Ok(Action::If {
            branches,
            otherwise,
        })
    }

    fn case_step(&mut self) -> Result<Action> {
        self.open_scope(None, false);
        let mut subject = None;
        if !self.at(K::When) {
            let text = self.text_until(&["when"])?;
            // As any expression of a body, it may have a FROM.
            let value = self
                .fragment(&format!("({text}) AS value"), true)
                .or_else(|error| {
                    (self.fragment(&format!("(SELECT {text}) AS value"), true)).or(Err(error))
                })?;
            subject = Some((value, self.add_variable("case", Declared::Record)));
        }
        let mut branches = Vec::new();
        while self.eat(K::When) {
            let text = self.text_until(&["then"])?;
            let condition = match subject {
                Some(_) => self.fragment(&format!("\"case\".value IN ({text})"), true)?,
                None => self.fragment(text, true)?,
            };
            self.expect(K::Then)?;
            branches.push((condition, self.steps()?));
        }
        let otherwise = self.eat(K::Else).then(|| self.steps()).transpose()?;
        self.expect_all(&[K::End, K::Case])?;
        self.scopes.pop();
        Ok(Action::Case {
            subject,
            branches,
            otherwise,
        })
    }

    fn loop_step(&mut self, label: Option<String>) -> Result<Action> {
        let level = self.open_scope(label, true);
        let over = if self.eat(K::For) {
            self.for_head()?
        } else if self.eat_word("foreach") {
            let targets = self.separated(Self::target)?;
            let slice = self
                .eat_word("slice")
                .then(|| self.unsigned())
                .transpose()?;
            self.expect_all(&[K::In, K::Array])?;
            Over::Array {
                targets,
                slice: slice.unwrap_or(0) as usize,
                array: self.expression_until(&["loop"])?,
            }
        } else {
            Over::Condition(
                self.eat_word("while")
                    .then(|| self.expression_until(&["loop"]))
                    .transpose()?,
            )
        };
        self.expect_text("loop")?;
        let body = self.steps()?;
        self.expect(K::End)?;
        self.expect_text("loop")?;
        self.close_scope()?;
        Ok(Action::Loop { level, over, body })
    }

    /// Loops over integers and cursors declare their variable; those over queries use what is there.
    fn for_head(&mut self) -> Result<Over> {
        let first = self.peek();
        if self.is(1, K::In) && !self.is(2, K::Execute) {
            let name = self.name()?;
            self.next();
            if self
                .peek_variable()
                .is_some_and(|(id, _)| self.program.variables[id].cursor.is_some())
            {
                let open = self.open()?;
                return Ok(Over::Cursor(
                    vec![self.add_variable(&name, Declared::Record).into()],
                    open,
                ));
            }
            let reverse = self.eat_word("reverse");
            let from = self.text_until(&["..", "loop"])?;
            if self.eat(Symbol::DotDot) {
                let (from, to) = (
                    self.fragment(from, true)?,
                    self.expression_until(&["by", "loop"])?,
                );
                let by = self
                    .eat(K::By)
                    .then(|| self.expression_until(&["loop"]))
                    .transpose()?;
                let variable = self.add_variable(&name, Declared::Named(DataType::Integer(None)));
                return Ok(Over::Integers {
                    variable,
                    from,
                    to,
                    by,
                    reverse,
                });
            }
            self.back_to(first.start());
        }
        let targets = self.separated(Self::target)?;
        self.expect(K::In)?;
        Ok(Over::Rows(targets, self.sql_until(&["loop"])?))
    }

    fn leave(&mut self, continues: bool) -> Result<Action> {
        let label = (!self.at(K::When) && !self.at(Symbol::Semicolon))
            .then(|| self.name())
            .transpose()?;
        let level = self.scopes.iter().rposition(|scope| match label {
            Some(_) => scope.label == label,
            None => scope.is_loop,
        });
        let Some(level) = level.filter(|level| !continues || self.scopes[*level].is_loop) else {
            return Err(Error::syntax(match (label, level) {
                (Some(label), None) => format!(
                    "there is no label \"{label}\" attached to any block or loop enclosing this statement"
                ),
                (Some(label), _) => format!("block label \"{label}\" cannot be used in CONTINUE"),
                _ if continues => "CONTINUE cannot be used outside a loop".into(),
                _ => "EXIT cannot be used outside a loop, unless it has a label".into(),
            }));
        };
        let when = self
            .eat(K::When)
            .then(|| self.expression_until(&[]))
            .transpose()?;
        Ok(Action::Leave {
            level,
            continues,
            when,
        })
    }

    fn raise(&mut self) -> Result<Raise> {
        let levels = ["DEBUG", "LOG", "INFO", "NOTICE", "WARNING", "EXCEPTION"];
        let level = levels.into_iter().find(|level| self.eat_word(level));
        let severity = level
            .filter(|level| *level != "EXCEPTION")
            .unwrap_or("ERROR");
        let mut raise = Raise {
            severity,
            condition: None,
            pieces: Vec::new(),
            arguments: Vec::new(),
            options: Vec::new(),
        };
        if self.at_string() {
            raise.pieces = pieces(&self.string()?);
            while self.eat(Symbol::Comma) {
                raise
                    .arguments
                    .push(self.expression_until(&[",", "using"])?);
            }
            if raise.arguments.len() + 1 != raise.pieces.len() {
                let how = if raise.arguments.len() < raise.pieces.len() {
                    "few"
                } else {
                    "many"
                };
                return Err(Error::syntax(format!(
                    "too {how} parameters specified for RAISE"
                )));
            }
        } else if !self.at(K::Using) {
            raise.condition = Some(self.condition_name()?);
        }
        if self.eat(K::Using) {
            raise.options = self.separated(|reader| {
                let Some((item, ..)) = ITEMS.iter().find(|(.., name)| reader.eat_word(name)) else {
                    return Err(
                        reader.error_at(reader.peek(), "unrecognized RAISE statement option")
                    );
                };
                reader.expect_assignment()?;
                Ok((*item, reader.expression_until(&[","])?))
            })?;
        }
        Ok(raise)
    }

    fn diagnostics(&mut self) -> Result<Action> {
        let stacked = !self.eat(K::Current) && self.eat_word("stacked");
        self.expect_text("diagnostics")?;
        let fits = |item: &Item| {
            *item == Item::CallStack || stacked != matches!(item, Item::RowCount | Item::RoutineOid)
        };
        let items = self.separated(|reader| {
            let target = reader.target()?;
            reader.expect_assignment()?;
            match ITEMS
                .iter()
                .find(|(item, name, _)| fits(item) && reader.eat_word(name))
            {
                Some((item, ..)) => Ok((target, *item)),
                None => Err(reader.error_at(reader.peek(), "unrecognized GET DIAGNOSTICS item")),
            }
        });
        items.map(Action::Diagnostics)
    }
}

/// A format of RAISE, cut at each `%`. Two of them stand for the character itself.
fn pieces(format: &str) -> Vec<String> {
    let (mut pieces, mut piece) = (Vec::new(), String::new());
    let mut characters = format.chars().peekable();
    while let Some(character) = characters.next() {
        match character == '%' && characters.next_if_eq(&'%').is_none() {
            true => pieces.push(std::mem::take(&mut piece)),
            false => piece.push(character),
        }
    }
    pieces.push(piece);
    pieces
}
